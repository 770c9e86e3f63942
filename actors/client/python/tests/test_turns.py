"""The options latest and once."""

import asyncio
import json
import pickle
import subprocess
import threading
from collections import Counter

import pytest
from harness import LONG_TTL, TIMEOUT, Job, background, eventually, token
from simulation import NEVER, Late, Reject, about

import lkactor
from lkactor import Lock

HOUR = 3600


def outcome(client, locks=("a",), **options):
    """Run an empty job, and return "ran" or the error that kept it from running."""
    try:
        with client.lock_all(locks, **{"timeout": TIMEOUT} | options):
            return "ran"
    except (lkactor.ReplacedError, lkactor.AlreadyDoneError) as e:
        return pickle.loads(pickle.dumps(e))


def enqueue(client, name, locks=("a",), **options):
    """Start a job, and return its future outcome once it waits for one of its locks."""
    future = background(outcome, lkactor.Client(name=name, ttl=LONG_TTL), locks, **options)
    names = [getattr(lock, "name", lock) for lock in locks]
    eventually(lambda: any(waiter.name == name for lock in names for waiter in client.get_lock(lock).waiters))
    return future


@pytest.mark.parametrize(
    "locks, options, message",
    [
        (["a", "b"], {"latest": True}, "latest requires exactly one exclusive lock, but the job has 'a', 'b'"),
        ([Lock("a", limit=1)], {"once": "v"}, "once requires exactly one exclusive lock, but the job has none"),
        (["a"], {"latest": True, "timeout": 0}, "timeout=0"),
        (["a", Lock("b", shared=True, max_queue=1)], {"latest": True}, "max_queue"),
        *((["a"], {"once": value}, "1 to 64 bytes") for value in ["", "é" * 33, "a\nb", "\x85", "\ud800"]),
    ],
)
def test_usage_errors(locks, options, message):
    pytest.raises(ValueError, lkactor.Client().lock_all, locks, **options).match(message)


def test_options_need_a_block_with_a_session_of_its_own(client):
    pytest.raises(ValueError, lkactor.Client, metadata={"lkactor.rank": "1"}).match("reserved")
    pytest.raises(TypeError, client.lock, "a", once=7).match("must be a string")
    pytest.raises(TypeError, client.acquire, "a", once="v")
    with client.session() as session:
        pytest.raises(TypeError, session.lock, "a", latest=True)
    with client.lock_all(["a", Lock("b", shared=True)], once="v") as leases:
        pytest.raises(RuntimeError, leases["a"].release).match("until its block ends")
        leases["b"].release()
    assert client.read("a", "lkactor.once") == "v"


def test_once_repeats_only_failures(server, client):
    with pytest.raises(ZeroDivisionError), client.lock("a", once="v"):
        1 / 0
    with pytest.raises(lkactor.LeaseLostError), client.lock("a", once="v") as lease:
        lease.lost.set()
    assert outcome(client, once="v") == "ran"
    skipped = outcome(client, [Lock("a", min_hold=HOUR)], once="v")
    assert (type(skipped), skipped.lock, skipped.value) == (lkactor.AlreadyDoneError, "a", "v")
    assert not client.get_lock("a").locked
    assert client.read("a", "lkactor.probe") is None


def test_once_keeps_the_last_thousand_values(client):
    values = [f"{i:064}" for i in range(1001)]
    client.write("a", "lkactor.once", "\n".join(values[:-1]), token(client, "a"))
    assert outcome(client, once=values[0]) != "ran"
    assert outcome(client, once=values[-1]) == "ran"
    assert client.read("a", "lkactor.once").split("\n") == values[1:]


def test_a_stalled_job_cannot_record_once_its_successor_has_looked(server, client):
    assert outcome(client, once="earlier") == "ran"
    with pytest.raises(lkactor.NotRecordedError, match="succeeded.*may be repeated.*stale token"):
        with client.lock("a", once="v") as lease:
            server.revoke(lease, force=True)
            assert outcome(client, once="earlier") != "ran"
    assert client.read("a", "lkactor.once") == "earlier"


def test_newest_job_replaces_only_waiters_with_the_option(client):
    with client.lock("a", latest=True) as running:
        old = enqueue(client, "old", [Lock("a", min_hold=HOUR)], latest=True)
        operator = enqueue(client, "operator")
        new = enqueue(client, "new", latest=True)
        last = enqueue(client, "last")
        running.check()
    assert [job.result(TIMEOUT) for job in (operator, new, last)] == ["ran"] * 3
    error = old.result(TIMEOUT)
    assert (error.lock, error.by.name) == ("a", "new")
    assert "replaced by the newer job 'new' (host " in str(error)
    assert not client.get_lock("a").locked


def test_records_are_shared_with_the_run_command(server, client):
    def run(*flags):
        return subprocess.Popen(["lkactor", "run", "--lock", "a", "--name", "shell", *flags, "--", "false"])

    assert outcome(client, once="v") == "ran"
    assert run("--once", "v").wait(TIMEOUT) == 0
    subprocess.run(["lkactor", "run", "--lock", "a", "--once", "w", "--", "true"], check=True, timeout=TIMEOUT)
    assert isinstance(outcome(client, once="w"), lkactor.AlreadyDoneError)

    with client.lock("a"):
        older = enqueue(client, "older", latest=True)
        newer = run("--latest")
        server.await_counts("a", 1, 2)
    assert (older.result(TIMEOUT).by.name, newer.wait(TIMEOUT)) == ("shell", 1)

    with client.lock("a"):
        older = run("--latest")
        server.await_counts("a", 1, 1)
        newer = enqueue(client, "newer", latest=True)
    assert (older.wait(TIMEOUT), newer.result(TIMEOUT)) == (75, "ran")


def test_job_gives_way_to_one_that_waits_for_an_earlier_lock(client):
    locks = [Lock("a", limit=1), "b"]
    with client.lock("b"):
        old = enqueue(client, "old", locks, latest=True)
        new = enqueue(client, "new", locks, latest=True)
    assert (old.result(TIMEOUT).by.name, new.result(TIMEOUT)) == ("new", "ran")


def test_a_newer_job_that_is_skipped_replaces_none(client):
    with client.lock("a", once="done"):
        old = enqueue(client, "old", latest=True, once="v")
        new = enqueue(client, "new", latest=True, once="done")
    assert (old.result(TIMEOUT), type(new.result(TIMEOUT))) == ("ran", lkactor.AlreadyDoneError)


@pytest.mark.parametrize(
    "recorded, runs",
    [
        ({"age": "999"}, False),
        ({"age": "999", "metadata": {"lkactor.rank": "1"}}, True),
        ({"age": "999", "metadata": {"lkactor.rank": "-1"}}, False),
        ({"age": "1", "metadata": {"lkactor.rank": "999"}}, True),
        ({"age": "soon"}, True),
        ({"age": 1e999}, True),
        ({"age": str(2**63)}, True),
        ([], True),
    ],
)
def test_rank_of_the_recorded_job(client, recorded, runs):
    client.write("a", "lkactor.latest", json.dumps(recorded), token(client, "a"))
    assert (outcome(client, latest=True) == "ran") == runs


@pytest.fixture
def scripted(sim):
    """A client on the fake clock."""
    sim.always["GetSession"] = {"session": {"info": {"age": "1"}}}
    return sim.client(ttl=HOUR)


def test_timeout_keeps_running_while_a_job_gives_way(sim, scripted):
    newer = {"age": "2", "metadata": {"lkactor.latest": "a"}}
    sim.always["GetLock"] = Late(0.5, {"lock": {"waiters": [{"session": newer}]}})
    sim.after(0.1, lambda: sim.busy.add("a"))
    pytest.raises(lkactor.LockedError, outcome, scripted, latest=True, timeout=5)
    assert sim.time == about(5)


@pytest.mark.parametrize("role", ["holders", "waiters"])
def test_job_that_gives_way_twice_stays_out_of_the_queue(sim, scripted, role):
    newer = {"age": "2", "metadata": {"lkactor.latest": "a"}}
    sim.always["GetLock"] = Late(0.01, {"lock": {role: [{"session": newer, "lease": {"token": "1"}}]}})
    pytest.raises(lkactor.LockedError, outcome, scripted, latest=True, timeout=20)
    assert (sim.time, len(sim.bodies("Acquire"))) == (about(20), 2)

    sim.after(30, lambda: sim.always.update(GetLock={"lock": {}}))
    assert outcome(scripted, latest=True, timeout=35) == "ran"


@pytest.mark.parametrize("options", [{"latest": True}, {"once": "v"}])
def test_work_does_not_start_without_room_for_its_record(sim, scripted, options):
    sim.always["Write"] = Reject("LIMIT_EXCEEDED")
    with pytest.raises(lkactor.Error), scripted.lock("a", min_hold=HOUR, **options):
        pytest.fail("the work started")
    assert [body["skipMinHold"] for body in sim.bodies("Release")] == [True]


def test_writes_are_retried_after_an_unknown_outcome(sim, scripted):
    sim.script["Write"] = [Reject("OUTCOME_UNKNOWN"), None, Reject("OUTCOME_UNKNOWN")]
    sim.script["Delete"] = [Reject("OUTCOME_UNKNOWN")]
    assert outcome(scripted, once="v") == "ran"
    assert [body["key"] for body in sim.bodies("Write")] == ["lkactor.probe"] * 2 + ["lkactor.once"] * 2


@pytest.mark.parametrize(
    "options, work, error, message",
    [
        ({"once": "v"}, int, lkactor.NotRecordedError, "may be repeated"),
        ({"latest": True}, int, lkactor.NotRecordedError, "an older job may still run"),
        ({"latest": True}, lambda: 1 / 0, ZeroDivisionError, "zero"),
    ],
)
def test_recording_gives_up_after_30_seconds_and_only_then_releases(sim, scripted, options, work, error, message):
    sim.script["Write"] = [None]
    sim.always["Write"] = Late(NEVER)
    with pytest.raises(error, match=message), scripted.lock("a", timeout=1, **options):
        assert sim.time == about(0)
        work()
    assert (sim.times("Release") + sim.times("CloseSession"))[0] == about(30)


def test_cancellation_does_not_stop_the_record_or_release_before_it(proxy, client):
    writing, proceed = threading.Event(), threading.Event()

    def slow(forward):
        writing.set()
        proceed.wait(TIMEOUT)
        proxy.calls.append("written")
        return forward()

    async def job():
        async with lkactor.Client(proxy.address, ttl=LONG_TTL).lock("a", once="v"):
            proxy.faults["Write"] = slow

    async def main():
        task = asyncio.create_task(job())
        await asyncio.to_thread(writing.wait, TIMEOUT)
        task.cancel()
        await asyncio.to_thread(token, client, "b")  # time in which a release could be sent
        proceed.set()
        await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(main())
    assert proxy.calls.index("written") < proxy.calls.index("Release")
    assert client.read("a", "lkactor.once") == "v"


# The calls of a job with both options, each with its number among the calls of that method.
BEFORE_WORK = [("Acquire", 1), ("Delete", 1), ("Read", 1), ("Read", 2), ("GetLock", 1), ("Write", 1), ("Delete", 2)]
START = ("Write", 2)
SUCCESS = ("Write", 3)
STEPS = [("OpenSession", 1), ("GetSession", 1), *BEFORE_WORK, START, SUCCESS, ("CloseSession", 1)]
KILLS = [(step, True) for step in STEPS] + [(START, False), (SUCCESS, False)]


@pytest.mark.parametrize("step, arrives", KILLS, ids=str)
def test_job_is_killed_at_every_step(server, proxy, client, step, arrives):
    method, number = step
    code = f"""
        import lkactor
        with lkactor.Client({proxy.address!r}, name="victim", ttl={LONG_TTL}).lock("a", latest=True, once="new"):
            input("started\\n")
    """
    killed = threading.Event()

    def kill(forward):
        if killed.is_set() or proxy.calls.count(method) < number:
            return forward()
        if arrives:
            forward()
        eventually(lambda: jobs)[0].kill()
        killed.set()

    jobs = []
    proxy.faults[method] = kill
    holder = client.acquire("a")
    old = enqueue(client, "old", latest=True, once="old")
    with Job(code) as victim:
        jobs.append(victim)
        eventually(lambda: killed.is_set() or server.counts("a") == (1, 2))
        holder.release()
        if STEPS.index(step) > STEPS.index(START):
            eventually(lambda: client.read("a", "lkactor.latest"))
            victim.finish()
        assert killed.wait(TIMEOUT)
    for session in server.call("ListSessions")["sessions"]:
        if session["info"]["name"] == "victim":  # instead of waiting for it to expire
            server.call("RevokeSession", "Admin", sessionId=session["info"]["id"], force=True)

    arrived = STEPS[: STEPS.index(step) + arrives]
    assert (old.result(TIMEOUT) == "ran") == (START not in arrived)
    assert (outcome(client, latest=True, once="new") == "ran") == (SUCCESS not in arrived)


FLEET = """
    import asyncio, os, lkactor

    def work():
        os.write(1, b"started\\n")
        if os.read(0, 1) == b"f":
            raise KeyError

    def job(i):
        decorate = lkactor.Client(name=str(i), ttl=3600).with_lock("a", timeout=90, %s)

        @decorate
        def plain():
            work()
            return "ran"

        @decorate
        async def in_asyncio():
            work()
            return "ran"

        try:
            return plain() if i %% 2 else asyncio.run(in_asyncio())
        except (KeyError, lkactor.Error) as e:
            return type(e).__name__

    for i in range(50):
        if os.fork() == 0:
            os.write(1, f"{i} {job(i)}\\n".encode())
            os._exit(0)
    for i in range(50):
        os.wait()
"""


@pytest.fixture
def fleet(cluster, monkeypatch):
    """A function that queues 50 processes, lets them go, and kills the leader during the first work.

    It takes the decorator's options and a letter for each run, where f fails. It returns the names
    of the jobs in the order of arrival, and their outcomes by name.
    """
    monkeypatch.setenv("LKACTOR_SERVER", ",".join(member.address for member in cluster))
    client = lkactor.Client(ttl=LONG_TTL)
    leader, follower, _ = cluster

    def run(options, letters):
        holder = client.acquire("a")
        with Job(FLEET % options) as jobs:
            eventually(lambda: client.get_lock("a").waiter_count == 50)
            sessions = [waiter["session"] for waiter in follower.call("GetLock", lock="a")["lock"]["waiters"]]
            arrivals = [info["name"] for info in sorted(sessions, key=lambda info: int(info["age"]))]
            holder.release()
            assert jobs.line() == "started"
            leader.kill()
            jobs.stdin.write(letters)
            lines = jobs.finish().splitlines()
        assert lines.count("started") == len(letters) - 1
        return arrivals, dict(line.split() for line in lines if line != "started")

    return run


def test_fifty_processes_succeed_once_across_a_change_of_leader(fleet):
    _, outcomes = fleet("once=lambda: 'v'", "fs")
    assert Counter(outcomes.values()) == {"KeyError": 1, "ran": 1, "None": 48}


def test_only_the_newest_of_fifty_processes_runs_across_a_change_of_leader(fleet):
    arrivals, outcomes = fleet("latest=True", "s")
    assert [outcomes[name] for name in arrivals] == ["ReplacedError"] * 49 + ["ran"]
