"""The options latest and once."""

import asyncio
import pickle
import subprocess
import threading
from collections import Counter
from concurrent import futures

import pytest
from harness import LONG_TTL, TIMEOUT, Job, background, eventually, token
from simulation import NEVER, Late, Reject, about, simulated, status

import lkactor
from lkactor import Lock

HOUR = 3600


def outcome(client, *others, timeout=TIMEOUT, **options):
    """Run an empty job under the lock a, and return "ran" or the error that kept it from running."""
    try:
        with client.lock_all([Lock("a", **options), *others], timeout=timeout):
            return "ran"
    except (lkactor.ReplacedError, lkactor.AlreadyDoneError) as e:
        return pickle.loads(pickle.dumps(e))


def enqueue(client, name, *others, **options):
    """Start a job, and return its future outcome once it waits for the lock a."""
    future = background(outcome, lkactor.Client(name=name, ttl=LONG_TTL), *others, **options)
    eventually(lambda: name in waiters(client))
    return future


def waiters(client):
    return [waiter.name for waiter in client.get_lock("a").waiters]


@pytest.mark.parametrize(
    "others, options, message",
    [
        ([], {"latest": 1, "shared": True}, "latest requires an exclusive lock"),
        ([], {"once": "v", "limit": 1}, "once requires an exclusive lock"),
        ([Lock("b", once="v")], {"once": "v"}, "'a', 'b'. have once"),
        (["a"], {"latest": 1}, r"named twice, as Lock\('a', latest=1\)"),
        ([], {"latest": 1, "timeout": 0}, "timeout=0"),
        ([], {"latest": 1, "max_queue": 1}, "max_queue"),
        ([Lock("b", shared=True, max_queue=1)], {"latest": 1}, "max_queue"),
        *(([], {"latest": version}, "such as latest=42") for version in [0, -1, True, False, "7", 7.0, 2**63, int]),
        *(([], {"once": value}, "1 to 64 bytes.*such as") for value in ["", "é" * 33, "a\nb", "\x85", "\ud800"]),
    ],
)
def test_usage_errors(others, options, message):
    pytest.raises(ValueError, outcome, lkactor.Client(), *others, **options).match(message)


def test_once_needs_a_block_and_holds_its_lock_to_the_end(client):
    pytest.raises(TypeError, client.lock, "a", once=7).match("must be a string")
    pytest.raises(TypeError, client.acquire, "a", once="v")
    with client.lock_all([Lock("a", once="v"), Lock("b", latest=1)]) as leases:
        pytest.raises(RuntimeError, leases["a"].release).match("until its block ends")
        leases["b"].release()
        assert not client.get_lock("b").locked
    with client.session() as session:
        pytest.raises(lkactor.AlreadyDoneError, token, session, "a", once="v")
        with session.lock("a", once="w") as lease:
            pytest.raises(RuntimeError, lease.release)
        assert client.read("a", "lkactor.once").split() == ["v", "w"]


def test_every_acquire_takes_a_version(client):
    highest = 2**63 - 1
    client.acquire("a", latest=highest).release()
    with client.session() as session:
        for owner in client, session:
            replaced = pytest.raises(lkactor.ReplacedError, token, owner, "a", latest=highest - 1)
            assert replaced.value.latest == highest
            assert token(owner, "a", latest=highest)


def test_once_repeats_only_failures(server, client):
    with pytest.raises(ZeroDivisionError), client.lock("a", once="v"):
        1 / 0
    with pytest.raises(lkactor.LeaseLostError), client.lock("a", once="v") as lease:
        lease.lost.set()
    assert outcome(client, once="v") == "ran"
    skipped = outcome(client, min_hold=HOUR, once="v")
    assert (type(skipped), skipped.lock, skipped.value) == (lkactor.AlreadyDoneError, "a", "v")
    assert not client.get_lock("a").locked


@pytest.mark.parametrize("lost", ["a", "b"])
def test_a_job_that_has_lost_a_lease_records_nothing(client, lost):
    with pytest.raises(lkactor.LeaseLostError), client.lock_all([lkactor.Lock("a", once="v"), "b"]) as leases:
        leases[lost].lost.set()
    assert outcome(client, once="v") == "ran"


def test_a_block_that_ends_because_a_close_has_stopped_another_records_nothing(client):
    def consume():
        with session.lock("a", once="v"):
            consuming.set()
            input_ended.wait(TIMEOUT)

    def end_input():
        input_ended.set()
        futures.wait([consumer], 0.2)  # the close has yet to reach the consumer's lease

    consuming = threading.Event()
    input_ended = threading.Event()
    with client.session() as session:
        producer = session.lock("input")
        producer.__enter__()._stopped.subscribe(end_input)
        consumer = background(consume)
        assert consuming.wait(TIMEOUT)
    pytest.raises(lkactor.LeaseLostError, producer.__exit__, None, None, None)
    assert isinstance(consumer.exception(TIMEOUT), lkactor.LeaseLostError)
    assert client.read("a", "lkactor.once") is None


def test_once_keeps_the_last_thousand_values(client):
    values = [f"{i:064}" for i in range(1001)]
    client.write("a", "lkactor.once", "\n".join(values[:-1]), token(client, "a"))
    assert outcome(client, once=values[0]) != "ran"
    assert outcome(client, once=values[-1]) == "ran"
    assert client.read("a", "lkactor.once").split("\n") == values[1:]


def test_a_stalled_job_cannot_record_after_its_successor(server, client):
    with pytest.raises(lkactor.LeaseLostError, match="revoked by force"):
        with client.lock("a", once="v") as lease:
            server.revoke(lease, force=True)
            assert outcome(client, once="later") == "ran"
    assert client.read("a", "lkactor.once") == "later"


def test_newest_job_replaces_only_waiters_with_a_version(client):
    with client.lock("a", latest=1) as running:
        old = enqueue(client, "old", min_hold=HOUR, latest=2)
        operator = enqueue(client, "operator")
        new = enqueue(client, "new", latest=3)
        last = enqueue(client, "last")
        error = old.result(TIMEOUT)
        assert waiters(client) == ["new", "operator", "last"]
        running.check()
    assert [job.result(TIMEOUT) for job in (operator, new, last)] == ["ran"] * 3
    assert (error.lock, error.version, error.latest, error.recorded) == ("a", 2, 3, 1)
    assert str(error) == "version 2 was replaced by version 3"
    assert not client.get_lock("a").locked


def test_an_older_version_never_follows_a_newer_one(client):
    assert [str(outcome(client, latest=version)) for version in (1, 3, 2)] == [
        "ran",
        "ran",
        "version 2 was replaced by version 3; the lock has recorded version 3, and if that is wrong, "
        'see "lkactor latest show" and "lkactor latest reset"',
    ]


def test_records_are_shared_with_the_run_command(server, client):
    def run(*flags):
        return subprocess.Popen(["lkactor", "run", "--lock", "a", "--name", "shell", *flags, "--", "false"])

    assert outcome(client, once="v") == "ran"
    assert run("--once", "v").wait(TIMEOUT) == 0
    subprocess.run(["lkactor", "run", "--lock", "a", "--once", "w", "--", "true"], check=True, timeout=TIMEOUT)
    assert isinstance(outcome(client, once="w"), lkactor.AlreadyDoneError)

    with client.lock("a"):
        older = enqueue(client, "older", latest=1)
        newer = run("--latest", "2")
        assert older.result(TIMEOUT).latest == 2
    assert newer.wait(TIMEOUT) == 1

    with client.lock("a"):
        older = run("--latest", "3")
        server.await_counts("a", 1, 1)
        newer = enqueue(client, "newer", latest=4)
    assert (older.wait(TIMEOUT), newer.result(TIMEOUT)) == (75, "ran")


def test_a_job_that_does_not_run_leaves_no_minimum_hold_on_its_other_locks(client):
    with client.lock("a", once="v"):
        skipped = enqueue(client, "skipped", Lock("0", min_hold=HOUR), once="v")
        replaced = enqueue(client, "replaced", Lock("1", min_hold=HOUR), latest=1)
        new = enqueue(client, "new", latest=2)
    assert (skipped.result(TIMEOUT).value, replaced.result(TIMEOUT).latest, new.result(TIMEOUT)) == ("v", 2, "ran")
    assert [client.get_lock(name).locked for name in "01"] == [False, False]


def test_a_newer_job_that_is_skipped_on_arrival_replaces_none(client):
    assert outcome(client, once="done") == "ran"
    with client.lock("a"):
        old = enqueue(client, "old", latest=1, once="v")
        assert isinstance(outcome(client, latest=2, once="done"), lkactor.AlreadyDoneError)
    assert old.result(TIMEOUT) == "ran"


def test_a_version_can_be_requested_after_the_timeout_has_passed(client):
    assert outcome(client, "0", latest=1, timeout=1e-9) == "ran"
    holder = client.acquire("a")
    pytest.raises(lkactor.LockedError, outcome, client, "0", latest=2, timeout=1e-9)
    assert waiters(client) == []
    holder.release()


@pytest.fixture
def scripted(sim):
    """A client on the fake clock."""
    return sim.client(ttl=HOUR)


@pytest.mark.parametrize("latest", ["0", "2"])
def test_replaced_by_a_job_that_has_left(sim, scripted, latest):
    sim.always["Acquire"] = status("REPLACED", latest=latest, recordedLatest=latest)
    assert str(pytest.raises(lkactor.ReplacedError, token, scripted, "a", latest=2).value) == (
        "version 2 was replaced by a higher version, which is no longer queued or recorded; run the job again"
    )


@pytest.mark.parametrize("options", [{"latest": 1}, {"once": "v"}])
def test_work_does_not_start_without_room_for_its_record(sim, scripted, options):
    sim.script["Acquire"] = [Reject("LIMIT_EXCEEDED")]
    locks = [simulated.Lock("a", min_hold=HOUR), simulated.Lock("b", **options)]
    with pytest.raises(lkactor.Error), scripted.lock_all(locks):
        pytest.fail("the work started")
    assert sim.bodies("Release") == []


def test_recording_is_retried_after_an_unknown_outcome(sim, scripted):
    sim.script["MarkDone"] = [Reject("OUTCOME_UNKNOWN")]
    token(scripted, "a", once="v")
    assert sim.bodies("MarkDone") == [{"lock": "a", "once": "v", "token": 1}] * 2


def test_recording_gives_up_after_30_seconds_and_only_then_releases(sim, scripted):
    sim.always["MarkDone"] = Late(NEVER)
    pytest.raises(lkactor.NotRecordedError, token, scripted, "a", timeout=1, once="v").match("may be repeated")
    assert min(sim.times("Release") + sim.times("CloseSession")) == about(30)


def test_interrupted_job_closes_its_session_only_after_the_record(sim, scripted):
    async def interrupt(flag, deadline):
        if sim.bodies("MarkDone"):
            raise KeyboardInterrupt
        sim.run(0.01, flag.is_set)

    sim.script["MarkDone"] = [Late(2)]
    block = scripted.lock_all([simulated.Lock("a", once="v"), "b"])
    simulated._clock.run(block._enter(interrupt))
    pytest.raises(KeyboardInterrupt, block.__exit__, None, None, None)
    sim.run(3)
    assert sim.times("CloseSession") == [about(sim.times("MarkDone")[0] + 2)]


def test_cancellation_does_not_stop_the_record_or_release_before_it(proxy, client):
    writing, proceed = threading.Event(), threading.Event()

    def slow(forward):
        writing.set()
        proceed.wait(TIMEOUT)
        proxy.calls.append("written")
        return forward()

    async def job():
        async with lkactor.Client(proxy.address, ttl=LONG_TTL).lock("a", once="v"):
            proxy.faults["MarkDone"] = slow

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
QUEUE = ("Acquire", 1)
POLL = ("Acquire", 2)
SUCCESS = ("MarkDone", 1)
STEPS = [("OpenSession", 1), QUEUE, POLL, SUCCESS, ("CloseSession", 1)]


@pytest.mark.parametrize("arrives", [False, True])
@pytest.mark.parametrize("step", STEPS, ids=str)
def test_job_is_killed_at_every_step(server, proxy, client, step, arrives):
    method, number = step
    arrived = STEPS[: STEPS.index(step) + arrives]
    code = f"""
        import lkactor
        with lkactor.Client({proxy.address!r}, name="victim", ttl={LONG_TTL}).lock("a", latest=2, once="new"):
            pass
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
    old = enqueue(client, "old", latest=1, once="old")
    with Job(code) as victim:
        jobs.append(victim)
        if POLL in arrived:
            eventually(lambda: proxy.calls.count("Acquire") >= 2)
            holder.release()
        assert killed.wait(TIMEOUT)
    for session in server.call("ListSessions")["sessions"]:
        if session["info"]["name"] == "victim":  # instead of waiting for it to expire
            server.call("RevokeSession", "Admin", sessionId=session["info"]["id"], force=True)
    holder.release()

    assert (old.result(TIMEOUT) == "ran") == (QUEUE not in arrived)
    assert (outcome(client, latest=1) == "ran") == (POLL not in arrived)
    assert (outcome(client, latest=2, once="new") == "ran") == (SUCCESS not in arrived)


FLEET = """
    import asyncio, logging, os, lkactor

    logging.disable()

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

    for i in sorted(range(1, 51), key=lambda i: i * 7 %% 51):
        if os.fork() == 0:
            os.write(1, f"{i} {job(i)}\\n".encode())
            os._exit(0)
    for i in range(50):
        os.wait()
"""


@pytest.fixture
def fleet(cluster, monkeypatch):
    """A function that queues 50 processes, lets them go, and kills the leader during the first work.

    It takes the decorator's options, a letter for each run, where f fails, and how many jobs end
    while the lock is still held. It returns the outcomes by the number of the job, from 1 to 50.
    """
    monkeypatch.setenv("LKACTOR_SERVER", ",".join(member.address for member in cluster))
    client = lkactor.Client(ttl=LONG_TTL)
    leader = cluster[0]

    def run(options, letters, replaced=0):
        holder = client.acquire("a")
        with Job(FLEET % options) as jobs:
            lines = [jobs.line() for _ in range(replaced)]
            eventually(lambda: client.get_lock("a").waiter_count == 50 - replaced)
            holder.release()
            assert jobs.line() == "started"
            leader.kill()
            jobs.stdin.write(letters)
            lines += jobs.finish().splitlines()
        assert lines.count("started") == len(letters) - 1
        grants = token(client, "a") - holder.token - 1
        assert grants == len(letters)
        return dict(line.split() for line in lines if line != "started")

    return run


def test_fifty_processes_succeed_once_across_a_change_of_leader(fleet):
    outcomes = fleet("once=lambda: 'v'", "fs")
    assert Counter(outcomes.values()) == {"KeyError": 1, "ran": 1, "None": 48}


def test_only_the_newest_of_fifty_processes_runs_across_a_change_of_leader(fleet):
    outcomes = fleet("latest=i", "s", replaced=49)
    assert [outcomes[str(i)] for i in range(1, 51)] == ["ReplacedError"] * 49 + ["ran"]
