import asyncio
import sys
import time

import pytest
from harness import TIMEOUT, token

import lkactor


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, TIMEOUT), debug=True)


async def hold(owner, lock, seconds=0, **options):
    async with owner.lock(lock, **options) as lease:
        await asyncio.sleep(seconds)
        return lease.token


def test_tasks_take_turns_without_blocking_the_loop(client):
    async def main():
        return await asyncio.gather(*(hold(client, "a", 0.01) for _ in range(10)))

    assert sorted(run(main())) == list(range(1, 11))


def test_canceled_task_leaves_queue(server, client):
    async def main():
        async with client.lock("a"):
            waiter = asyncio.create_task(hold(client, "a"))
            await asyncio.to_thread(server.await_counts, "a", 1, 1)
            waiter.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiter
            assert server.counts("a") == (1, 0)

    run(main())


def test_canceled_holder_releases(server, client):
    async def main():
        holder = asyncio.create_task(hold(client, "a", 3600))
        await asyncio.to_thread(server.await_counts, "a", 1, 0)
        holder.cancel()
        with pytest.raises(asyncio.CancelledError):
            await holder
        assert server.counts("a") == (0, 0)

    run(main())


@pytest.mark.parametrize("loss", ["revoked", "expired"])
def test_loss_cancels_task_and_raises_from_block(server, client, fast_keepalives, suspend, loss):
    async def main():
        with pytest.raises(lkactor.LeaseLostError, match=loss):
            async with client.lock("a") as lease:
                server.revoke(lease) if loss == "revoked" else suspend(3600)
                await asyncio.Event().wait()
        assert await hold(client, "a", 0.01) == 2  # the task goes on, and is no longer canceled
        assert sys.version_info < (3, 11) or asyncio.current_task().cancelling() == 0

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_swallowed_cancellation_still_raises(server, client, fast_keepalives):
    async def main():
        async with client.lock("a") as lease:
            server.revoke(lease)
            with pytest.raises(asyncio.CancelledError):
                await asyncio.Event().wait()

    pytest.raises(lkactor.LeaseLostError, run, main())


def test_victim_gets_deadlock_error(server, client):
    async def main():
        async with client.session() as older, older.lock("a"), client.session() as younger:
            with pytest.raises(lkactor.DeadlockError):
                async with younger.lock("b"):
                    waiter = asyncio.create_task(hold(older, "b"))
                    await asyncio.to_thread(server.await_counts, "b", 1, 1)
                    # A task of its own, because this one holds the lock through the older session.
                    await asyncio.create_task(hold(younger, "a"))
            assert await waiter == 2

    run(main())


def test_waiting_for_own_lock_fails_at_once(client):
    async def nested():
        async with client.lock("a"):
            await hold(client, "a")

    async def blocking_in_other_task():
        async def block():
            token(client, "a")

        async with client.lock("a"):
            await asyncio.create_task(block())

    pytest.raises(lkactor.AlreadyHeldError, run, nested())
    pytest.raises(lkactor.AlreadyHeldError, run, blocking_in_other_task())
    with client.lock("a"):
        pytest.raises(lkactor.AlreadyHeldError, run, hold(client, "a"))


def test_loop_that_blocks_while_a_session_opens(server):
    async def main():
        job = asyncio.create_task(hold(lkactor.Client(ttl=2), "a"))
        await asyncio.sleep(0)
        time.sleep(2.5)
        return await job

    assert run(main()) == 1
