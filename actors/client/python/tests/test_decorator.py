"""Client.with_lock, and the pytest plugin with which users test it."""

import asyncio
import contextlib
import functools
import inspect
import multiprocessing
import os
import subprocess
import sys

import pytest
from harness import EXAMPLES, ROOT, Job, token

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
def test_once_is_computed_for_each_call_and_skips_only_its_own_job(lkactor_server, caplog, is_async):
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
    assert [text for text in caplog.messages if "skipped" in text] == [
        "lock 'a': skipped, already done for 'mon'; to repeat it, first run: lkactor once forget a mon"
    ]


@pytest.mark.parametrize(
    "setup, count",
    [
        ("", 1),
        ("logging.basicConfig()", 1),
        ("logging.getLogger('lkactor').addHandler(logging.StreamHandler())", 1),
        ("logging.getLogger('lkactor').setLevel(logging.ERROR)", 0),
    ],
)
def test_skip_is_visible_by_default_and_its_advice_works(lkactor_server, setup, count):
    code = f"""
        import logging, lkactor
        {setup}
        job = lkactor.Client().with_lock("a", once=lambda: "-it's 100%")(lambda: 0)
        assert [job(), job()] == [0, None]
    """
    with Job(code) as job:
        lines = job.finish().splitlines()
    assert (job.returncode, len(lines)) == (0, count)
    for line in lines:
        subprocess.run(line.split("first run: ")[1], shell=True, check=True)
        assert not client.read("a", "lkactor.once")


def test_latest_is_computed_for_each_call_and_applies_to_the_first_lock(lkactor_server):
    @client.with_lock("b", "a", latest=lambda build: build, once=lambda build: str(build))
    def deploy(build):
        return build

    assert [deploy(1), deploy(build=3)] == [1, 3]
    pytest.raises(lkactor.ReplacedError, deploy, 2)
    pytest.raises(ValueError, deploy, None).match("latest must be an integer")
    pytest.raises(lkactor.ReplacedError, client.with_lock("b", latest=2)(lambda: 0))
    assert client.read("a", "lkactor.latest") is None


def test_locks_are_named_from_the_arguments(lkactor_server):
    @client.with_lock(lambda name, to: name, lambda name, to: Lock(to), once=lambda name, to: "v")
    def move(name, to):
        return [lock for lock in "abc" if client.get_lock(lock).locked]

    assert [move("b", "a"), move(name="c", to="c"), move("b", "c")] == [["a", "b"], ["c"], None]


def test_session_is_named_after_the_function_unless_the_client_has_a_name(lkactor_server):
    def export():
        return client.get_lock("a").holders[0].name

    assert client.with_lock("a")(export)() == "export"
    assert lkactor.Client(name="etl").with_lock("a")(export)() == "etl"


def test_task_objects_are_refused_but_ordinary_decorators_stack(lkactor_server):
    class Task:
        def __call__(self):
            pass

    def job():
        return client.get_lock("a").locked

    task = functools.wraps(job)(Task())
    for function in task, functools.wraps(task)(lambda: task()):
        pytest.raises(TypeError, client.with_lock("a"), function).match("@task\n +@client.with_lock")
    for other in Task, staticmethod(job), classmethod(job):
        pytest.raises(TypeError, client.with_lock("a"), other).match("directly above a def")
    pytest.raises(TypeError, client.with_lock(job)).match("needs a lock")
    for decorator in functools.cache, functools.partial, client.with_lock("b"):
        assert client.with_lock("a")(decorator(job))()


def job_of_a_pool():
    return token(client, "a"), os.environ["LKACTOR_SERVER"]


# The second test with forkserver finds the fork server of the first.
@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver", "forkserver"])
def test_fixture_applies_to_a_process_pool(lkactor_server, method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        assert pool.apply(job_of_a_pool) == (1, lkactor_server.address)


def test_fixture_applies_to_a_client_that_is_passed_to_an_older_pool(request):
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        with pytest.warns(UserWarning, match="another server"):
            request.getfixturevalue("lkactor_server")
        assert [pool.apply(token, [client, "a"]), token(client, "a")] == [1, 2]


def test_async_job_may_return_a_task_or_future_but_no_coroutine(lkactor_server):
    @client.with_lock("a", once=lambda result: "v")
    async def forgetful(result):
        return result

    @client.with_lock("a")
    async def job(result):
        return result

    async def main():
        with pytest.raises(TypeError, match="forgetful returns a coroutine.*await"):
            await forgetful(asyncio.sleep(0))
        for result in asyncio.create_task(asyncio.sleep(0)), asyncio.Future(), (row for row in [1]):
            assert await job(result) is result

    asyncio.run(main())
    assert client.read("a", "lkactor.once") is None


def test_attributes_of_a_result_are_not_evaluated(lkactor_server):
    class Stats(dict):
        __getattr__ = dict.__getitem__

    class Population:
        gen = property(lambda self: 1 / 0)

    for result in Stats(rows=1), Population():
        assert client.with_lock("a")(lambda: result)() is result


def test_mistakes_are_refused(lkactor_server):
    def generator():
        yield

    async def async_generator():
        yield

    async def coroutine():
        pass

    pytest.raises(TypeError, client.with_lock, "a", once="2026-12-28").match("the same for every call")
    pytest.raises(ValueError, client.with_lock, Lock("a", limit=1), "b", once=str).match("an exclusive lock first")
    for lock in Lock("b", once="v"), Lock("b", latest=1):
        pytest.raises(ValueError, client.with_lock, "a", lock).match("to with_lock itself")
    for version in True, False, 0:
        pytest.raises(ValueError, client.with_lock, "a", latest=version).match("such as latest=42")
    pytest.raises(ValueError, client.with_lock, "a", latest=int, timeout=0).match("timeout=0")
    pytest.raises(TypeError, client.with_lock, 7).match("name of a lock")
    pytest.raises(TypeError, client.with_lock(generator), "argument").match("needs a lock and a function")
    pytest.raises(TypeError, client.with_lock(lambda: None)(lambda: 0)).match("name of a lock")
    pytest.raises(ValueError, client.with_lock(lambda: Lock("a", once="v"))(lambda: 0)).match("to with_lock itself")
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


@pytest.mark.parametrize(
    "definition",
    [
        "@client.with_lock\ndef job(): pass",
        "@client.with_lock\nasync def job(\n  day,\n):\n  await day",
        "@functools.cache\n@client.with_lock\ndef job(day):\n  return day",
        "@client.with_lock\n@functools.cache\ndef job(day):\n  return day",
        "class Jobs:\n  @client.with_lock\n  def job(self): pass",
        "def outer():\n  @client.with_lock\n  def job(): return outer\nouter()",
    ],
)
def test_bare_decorator_fails_where_it_is_written(definition):
    with pytest.raises(TypeError, match=r'needs a lock for job; write @client.with_lock\("name"\)'):
        exec(definition, {"client": client, "functools": functools})


def test_named_function_can_name_the_lock(lkactor_server):
    def lock_of(table):
        return f"tables/{table}"

    @client.with_lock(lock_of)
    def vacuum(table):
        return client.get_lock("tables/orders").locked

    assert vacuum("orders")


def test_functions_that_can_never_work_fail_where_they_are_written():
    async def coroutine(table, day):
        return "a"

    def generator(table, day):
        yield "a"

    def job(table, day, full=False):
        pass

    for role, decorator in {
        "a lock": lambda f: client.with_lock("a", f),
        "latest": lambda f: client.with_lock("a", latest=f),
        "once": lambda f: client.with_lock("a", once=f),
    }.items():
        for function in coroutine, generator:
            pytest.raises(TypeError, decorator(function), job).match(f"{role} from .* generator or awaitable")
        for function in lambda day: 1, lambda self, table, day, full: 1:
            pytest.raises(TypeError, decorator(function), job).match(f"{role} from .* the same parameters")
        for function in lambda table, day: 1, lambda table, day, full: 1, lambda *_: 1, lambda table, **_: 1:
            decorator(function)(job)
        decorator(lambda day: 1)(functools.wraps(job)(lambda day: job("orders", day)))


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
