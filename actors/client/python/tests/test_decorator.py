"""Client.with_lock, and the pytest plugin with which users test it."""

import asyncio
import contextlib
import functools
import inspect
import os
import subprocess
import sys

import pytest
from harness import EXAMPLES, ROOT

import lkactor
from lkactor import Lock
from lkactor.testing import lkactor_server  # noqa: F401

# Like a client in a job's module, it is older than the fixture and points somewhere else.
client = lkactor.Client("127.0.0.1:1", ttl=3600, connect_timeout=60)


def test_each_call_holds_the_locks(lkactor_server):
    @client.with_lock("a", Lock("b", limit=2))
    def job(x: int, *, y=1):
        """Add."""
        return x + y, lkactor.current_lease("a").token, lkactor.current_lease("b").slot

    assert [job(1), job(1, y=2)] == [(2, 1, 0), (3, 2, 0)]
    assert (job.__name__, job.__doc__, str(inspect.signature(job))) == ("job", "Add.", "(x: int, *, y=1)")
    assert not client.get_lock("a").locked
    pytest.raises(LookupError, lkactor.current_lease, "a").match("with_lock")


def test_async_calls_exclude_each_other_and_see_their_own_leases(lkactor_server):
    @client.with_lock("a")
    async def job():
        state = await asyncio.to_thread(client.get_lock, "a")
        lease = await asyncio.to_thread(lkactor.current_lease, "a")
        assert [holder.token for holder in state.holders] == [lease.token]
        return lease.token

    async def main():
        return await asyncio.gather(job(), job(), job())

    assert inspect.iscoroutinefunction(job)
    assert sorted(asyncio.run(main())) == [1, 2, 3]


@pytest.mark.parametrize("is_async", [False, True])
def test_once_is_computed_for_each_call_and_skips_only_its_own_job(lkactor_server, is_async):
    def work(day):
        with client.lock("inner", once="v") if day and day.startswith("nested") else client.session():
            return day

    async def async_work(day):
        return work(day)

    decorated = client.with_lock("a", once=lambda day: day)(async_work if is_async else work)
    job = (lambda day: asyncio.run(decorated(day))) if is_async else decorated
    assert list(map(job, ["mon", "nested 1", "mon"])) == ["mon", "nested 1", None]
    pytest.raises(lkactor.AlreadyDoneError, job, "nested 2").match("inner")
    pytest.raises(TypeError, job, None).match("must be a string")


def test_mistakes_are_refused(lkactor_server):
    def generator():
        yield

    async def async_generator():
        yield

    async def coroutine():
        pass

    pytest.raises(TypeError, client.with_lock, "a", once="2026-12-28").match("the same for every call")
    pytest.raises(ValueError, client.with_lock, "a", "b", once=str).match("exactly one exclusive lock")
    pytest.raises(TypeError, client.with_lock, generator).match("name of a lock")
    decorate = client.with_lock("a", once=lambda: "v")
    for function in generator, async_generator:
        pytest.raises(TypeError, decorate, function).match("after its locks are released")
    for function in generator, async_generator, coroutine:
        disguised = functools.wraps(function)(lambda: function())
        pytest.raises(TypeError, decorate(disguised)).match("after its locks are released")
    for function in contextlib.contextmanager(generator), contextlib.asynccontextmanager(async_generator):
        pytest.raises(TypeError, decorate(function)).match("after its locks are released")
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        pytest.raises(TypeError, decorate(loop.create_future)).match("after its locks are released")
    assert client.read("a", "lkactor.once") is None


def test_revoke_takes_effect_before_it_returns(lkactor_server):
    with pytest.raises(lkactor.LeaseLostError), client.lock_all(["a", "b"]) as leases:
        lkactor_server.revoke("a")
        assert (leases["a"].lost.is_set(), leases["b"].lost.is_set()) == (True, False)
        assert not client.get_lock("a").locked
    pytest.raises(lkactor.Error, lkactor_server.revoke, "a").match("is not held")
    assert os.environ["LKACTOR_SERVER"] == lkactor_server.address


def test_revoke_cancels_an_async_function(lkactor_server):
    @client.with_lock("a")
    async def job():
        lkactor_server.revoke("a")
        await asyncio.Event().wait()

    pytest.raises(lkactor.LeaseLostError, asyncio.run, job())


def test_documented_test_passes(tmp_path):
    (code,) = (code for code in EXAMPLES if "lkactor_server" in code)
    (tmp_path / "test_export.py").write_text(code)
    environment = os.environ | {"PYTHONPATH": str(ROOT), "LKACTOR_SERVER": "127.0.0.1:1", "LKACTOR_DATA": "unused"}
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, env=environment, check=True)
