"""Work that asyncio has canceled, or that is still running, is no success. Healthy work is."""

import asyncio
import builtins  # Python 3.10 has no ExceptionGroup
import signal
import socket
import sys
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress

import aiohttp
import httpx
import pytest
from harness import TIMEOUT, Server

from lkactor import Client, LeaseLostError, NotRecordedError

needs_task_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="Python 3.10 has no TaskGroup")


def recorded(client: Client) -> bool:
    return client.read("a", "lkactor.once") is not None


@needs_task_groups
@pytest.mark.parametrize("once", [None, "v"])
def test_loss_that_a_task_group_ignores_fails_the_enclosing_block(client: Client, once: str | None) -> None:
    async def child() -> None:
        async with client.session() as session, session.lock("b") as lease:
            asyncio.current_task().cancel()  # like a library that does not take its cancellation back
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
            lease.lost.set()
            await asyncio.sleep(TIMEOUT)

    async def main() -> None:
        async with client.session() as session:  # whose end does not repeat the loss
            with pytest.raises(LeaseLostError, match="lock 'b'"):
                async with session.lock("a", once=once), asyncio.TaskGroup() as group:
                    group.create_task(child())

    asyncio.run(main())
    assert not recorded(client)


@needs_task_groups
def test_losses_that_a_task_group_has_reported_do_not_fail_a_successful_retry(client: Client) -> None:
    leases = []

    async def child(name: str, cleanup: float, all_hold: "asyncio.Barrier") -> None:
        async with client.lock(name) as outer, client.lock(f"{name}/inner") as inner:
            leases.extend([outer, inner])
            try:
                await all_hold.wait()
                await asyncio.sleep(TIMEOUT)
            finally:
                await asyncio.sleep(cleanup)  # during which the group cancels the slower child

    async def main() -> None:
        all_hold = asyncio.Barrier(3)
        async with client.lock("a", once="v"):
            with pytest.raises(builtins.ExceptionGroup) as failure:
                async with asyncio.TaskGroup() as group:
                    group.create_task(child("b", 0, all_hold))
                    group.create_task(child("c", TIMEOUT, all_hold))
                    await all_hold.wait()
                    for lease in leases:
                        lease.lost.set()
            assert failure.group_contains(LeaseLostError)

    asyncio.run(main())
    assert recorded(client)


def test_pending_cancellation_prevents_the_record(client: Client) -> None:
    async def main() -> None:
        async with client.lock("a", once="v"):
            await asyncio.sleep(0)
            asyncio.current_task().cancel()

    pytest.raises(asyncio.CancelledError, asyncio.run, main())
    assert not recorded(client)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="Python 3.10 raises KeyboardInterrupt immediately")
def test_ctrl_c_in_a_plain_block_of_a_task_prevents_the_record(client: Client) -> None:
    async def main() -> None:
        with client.lock("a", once="v"):
            signal.raise_signal(signal.SIGINT)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        pytest.raises(NotRecordedError, asyncio.run, main()).match("canceled")
    finally:
        signal.signal(signal.SIGINT, previous)
    assert not recorded(client)


@pytest.mark.skipif(sys.version_info < (3, 13), reason="healthy tasks have open cancellations too")
def test_swallowed_cancellation_prevents_the_record(client: Client) -> None:
    async def main() -> None:
        async with client.lock("a", once="v"):
            asyncio.current_task().cancel()
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(TIMEOUT)

    pytest.raises(NotRecordedError, asyncio.run, main()).match("uncancel")
    assert not recorded(client)


def test_job_that_returns_unfinished_work_is_not_recorded(client: Client) -> None:
    decorate = client.with_lock("a", once=lambda result: "v")

    @decorate
    async def job(result: object) -> object:
        return result

    async def main() -> None:
        task = asyncio.create_task(asyncio.sleep(TIMEOUT))
        for result in task, task, asyncio.gather(asyncio.sleep(TIMEOUT)), Future():
            with pytest.raises(TypeError, match="job returns an unfinished task"):
                await job(result)
        assert task.cancelled()
        assert not recorded(client)
        finished = asyncio.create_task(asyncio.sleep(0))
        await finished
        assert await job(finished) is finished

    pytest.raises(TypeError, decorate(lambda result: result), Future()).match("unfinished task")
    asyncio.run(main())
    assert recorded(client)


async def use_httpx(answering: str, silent: str) -> None:
    async with httpx.AsyncClient(timeout=TIMEOUT) as http:
        await http.get(answering)
        with pytest.raises(httpx.TimeoutException):
            await http.get(silent, timeout=0.05)


async def use_aiohttp(answering: str, silent: str) -> None:
    async with aiohttp.ClientSession() as http:
        async with http.get(answering) as response:
            await response.read()
        with pytest.raises(asyncio.TimeoutError):
            await http.get(silent, timeout=aiohttp.ClientTimeout(total=0.05))


async def use_task_group(answering: str, silent: str) -> None:
    async def fail() -> None:
        raise KeyError

    with pytest.raises(builtins.ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(TIMEOUT)).cancel()


@pytest.mark.parametrize("work", [use_httpx, use_aiohttp, pytest.param(use_task_group, marks=needs_task_groups)])
def test_healthy_job_that_uses_cancellation_is_recorded(
    server: Server, client: Client, work: Callable[[str, str], Awaitable[None]]
) -> None:
    async def main(*urls: str) -> None:
        async with client.lock("a", once="v"):
            await work(*urls)
        with client.lock("a", once="w"):
            await work(*urls)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(main(f"http://{server.address}/", f"http://127.0.0.1:{silent.getsockname()[1]}/"))
    assert recorded(client)
