"""mypy checks the types that users see. Nothing here runs."""

from typing_extensions import assert_type

import lkactor

client = lkactor.Client()


@client.with_lock("a", lambda day: f"days/{day}")
def plain(day: str) -> int:
    return 1


@client.with_lock("a", latest=lambda day: int(day))
async def in_asyncio(day: str) -> int:
    return 1


@client.with_lock("a", once=lambda day: day)
def plain_once(day: str) -> int:
    return 1


@client.with_lock("a", once=lambda day: day)
async def in_asyncio_once(day: str) -> int:
    return 1


async def results() -> None:
    assert_type(plain("mon"), int)
    assert_type(await in_asyncio("mon"), int)
    assert_type(plain_once("mon"), int | None)
    assert_type(await in_asyncio_once("mon"), int | None)
    plain_once(1)  # type: ignore[arg-type]
    client.with_lock("a", once="mon")  # type: ignore[call-overload]
