"""A thousand waiters in one process."""

import asyncio
import ctypes
import os
import resource
import signal
import sys
import textwrap
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import PIPE, STDOUT

import pytest
from harness import LONG_TTL, ROOT, TIMEOUT, Process, Server, background, eventually, token

import lkactor

WAITERS = 1000
JOB = """
    import asyncio, resource, threading, time, lkactor
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    client = lkactor.Client(ttl=3600, connect_timeout=90)
    tokens = []

    def work(name):
        with client.lock(name, limit=10) as lease:
            time.sleep(0.001)
        tokens.append(lease.token)

    async def task(name):
        async with client.lock(name, limit=10) as lease:
            await asyncio.sleep(0.001)
        tokens.append(lease.token)

    async def gather(names):
        await asyncio.gather(*map(task, names))

    def tasks(names):
        asyncio.run(gather(names))

    def threads(names):
        workers = [threading.Thread(target=work, args=[name]) for name in names]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
"""


class Measured(Process):
    """A job whose threads and sockets are counted while it runs."""

    def __init__(self, code, setup="", python=sys.executable):
        script = "\n".join([setup, textwrap.dedent(JOB), textwrap.dedent(code), "print(len(tokens))"])
        super().__init__([python, "-Wignore", "-c", script], cwd=ROOT, stdout=PIPE, stderr=STDOUT, text=True)
        self.threads = 0
        self.sockets = 0
        self.sampling = background(self.sample)

    def sample(self):
        while self.poll() is None:
            with suppress(OSError):
                self.threads = max(self.threads, len(os.listdir(f"/proc/{self.pid}/task")))
                files = [os.readlink(fd) for fd in Path(f"/proc/{self.pid}/fd").iterdir()]
                self.sockets = max(self.sockets, sum(file.startswith("socket:") for file in files))
            time.sleep(0.02)

    def check(self, own_threads=1, own_sockets=2):
        """Wait for the end. An asyncio loop has two sockets of its own."""
        assert self.communicate(timeout=TIMEOUT)[0] == f"{WAITERS}\n"
        self.sampling.result(TIMEOUT)
        assert 0 < self.threads - own_threads <= 10
        assert 0 < self.sockets - own_sockets <= 10


def waiters(server):
    """Count the queued requests."""
    time.sleep(0.5)  # listing them is expensive
    total = 0
    cursor = ""
    while True:
        page = server.call("ListLocks", contended=True, cursor=cursor)
        total += sum(lock["waiterCount"] for lock in page["locks"])
        cursor = page["nextCursor"]
        if not cursor:
            return total


@pytest.mark.parametrize(
    "workers, names",
    [
        ("tasks", "['a'] * 1000"),
        ("threads", "['a'] * 1000"),
        ("threads", "[str(i) for i in range(1000)]"),
        ("tasks", "[str(i).ljust(1024, 'x') for i in range(1000)]"),  # more than one Batch can carry
    ],
    ids=["tasks", "threads", "distinct locks", "long names"],
)
def test_waiters_share_threads_and_connections(server, workers, names):
    holder = server.call("OpenSession", name="holder", ttl=f"{LONG_TTL}s")["sessionId"]
    for seq, name in enumerate(set(eval(names)), 1):
        server.call("Acquire", sessionId=holder, seq=seq, lock=name)
    with Measured(f"{workers}({names})") as job:
        eventually(lambda: waiters(server) == WAITERS)
        server.call("CloseSession", sessionId=holder)
        job.check(own_threads=1 + WAITERS * (workers == "threads"))


def test_greenlets_share_threads_and_connections(server):
    patch = "from gevent import monkey; monkey.patch_all()"
    with Measured(f"threads(['a'] * {WAITERS})", patch, "/usr/bin/python3") as job:
        job.check(own_sockets=0)


@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_waiters_survive_a_leader_change(cluster, monkeypatch, failure):
    leader, follower, _ = cluster
    monkeypatch.setenv("LKACTOR_SERVER", ",".join(member.address for member in cluster))
    in_order = "import lkactor; lkactor._members.RANDOM.shuffle = lambda endpoints: None"
    with ExitStack() as stack:
        with lkactor.Client(follower.address, ttl=LONG_TTL).lock("a"):
            job = stack.enter_context(Measured(f"tasks(['a'] * {WAITERS})", in_order))
            eventually(lambda: waiters(leader) == WAITERS)
            leader.send_signal(failure)
        job.check()


def test_waiters_survive_a_restart(ports, tmp_path, monkeypatch):
    with ExitStack() as stack:
        server = stack.enter_context(Server(next(ports), "--data", tmp_path / "data"))
        monkeypatch.setenv("LKACTOR_SERVER", server.address)
        with lkactor.Client(ttl=LONG_TTL).lock("a"):
            job = stack.enter_context(Measured(f"tasks(['a'] * {WAITERS})"))
            eventually(lambda: waiters(server) == WAITERS)
            server.kill()
            server.wait()
            stack.enter_context(Server(server.port, "--data", tmp_path / "data"))
        job.check()


def test_canceled_waiters_leave_nothing_behind(server, client):
    async def wait():
        async with client.lock("a"):
            pytest.fail("the lock was granted")

    async def main():
        tasks = [asyncio.create_task(wait()) for _ in range(WAITERS)]
        await asyncio.to_thread(server.await_counts, "a", 1, WAITERS)
        tasks += [asyncio.create_task(wait()) for _ in range(100)]
        await asyncio.sleep(0)  # these are still opening their sessions
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    holder = client.acquire("a")
    asyncio.run(main())
    assert server.counts("a") == (1, 0)
    holder.release()
    eventually(lambda: not server.call("ListSessions")["sessions"])


def test_no_grant_waits_for_a_poll(server, client, relay, monkeypatch):
    """Waiters arrive one by one, so their polls are merged. Each is granted before the earlier."""
    monkeypatch.setattr("lkactor._keepalive.MAX_KEEPALIVE_INTERVAL", LONG_TTL)
    count = 200
    relayed = lkactor.Client(relay.address, ttl=LONG_TTL)
    holders = [client.acquire(str(i)) for i in range(count)]
    jobs = []
    for i in range(count):
        jobs.append(background(token, relayed, str(i)))
        while not relay.count(f'"lock":"{i}","pollTimeout":"20'):
            assert not jobs[-1].done()
            time.sleep(0.001)
        if i % 10 == 9:
            holders[i].release()
            assert jobs[i].result(timeout=15) == 2
    for holder, job in zip(holders, jobs):
        holder.release()
        assert job.result(timeout=15) == 2
    assert len(relay.connections) <= 10
    assert relay.count('"pollTimeout":"20') < 20 * count  # repeating all each time would be 90 times


def test_keepalives_are_shared(relay, monkeypatch):
    monkeypatch.setattr("lkactor._keepalive.MAX_KEEPALIVE_INTERVAL", 1)
    client = lkactor.Client(relay.address, ttl=LONG_TTL)
    with ExitStack() as stack:
        for _ in range(100):
            stack.enter_context(client.session())
            time.sleep(0.01)
        for sent in relay.connections:
            sent.clear()
        eventually(lambda: relay.count("sessionId") >= 300)
        assert relay.count("POST") <= 30


def test_one_failure_does_not_affect_its_batch(server, relay):
    client = lkactor.Client(relay.address, ttl=LONG_TTL)
    start = threading.Barrier(20)

    def work(i):
        with client.session() as session:
            if i == 0:
                server.call("CloseSession", sessionId=session.id)
            start.wait(TIMEOUT)
            return token(session, str(i), limit=1.5 if i == 1 else 1)  # 1.5 cannot even be decoded

    relay.delay = 0.1
    ended, malformed, *others = [background(work, i) for i in range(20)]
    assert isinstance(ended.exception(TIMEOUT), lkactor.SessionEndedError)
    assert "limit" in str(malformed.exception(TIMEOUT))
    assert [job.result(TIMEOUT) for job in others] == [1] * 18
    assert relay.count('{"acquire"')


def test_large_values_are_split_into_batches(client):
    current = token(client, "a")
    value = "x" * (64 << 10)
    for job in [background(client.write, "a", str(i), value, current) for i in range(100)]:
        job.result(TIMEOUT)
    for job in [background(client.read, "a", str(i % 100)) for i in range(300)]:
        assert job.result(TIMEOUT) == value


def test_threads_do_not_wake_together(client, monkeypatch):
    """Each thread that waits for the GIL is scheduled 200 times per second."""
    monkeypatch.setattr("lkactor._clock.MAX_WAIT", LONG_TTL)  # threads that wake to read the clock would count too
    with pytest.raises(lkactor.LeaseLostError), client.lock("a") as lease:
        threads = [background(lease.lost.wait) for _ in range(300)]
        time.sleep(0.5)
        started = time.monotonic()
        before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
        lease.lost.set()
        ctypes.PyDLL(None).usleep(500_000)  # PyDLL does not release the GIL
        switches = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before
        rate = switches / (time.monotonic() - started)
        assert all(thread.result(TIMEOUT) for thread in threads)
    assert rate < 50 * 200


def test_background_thread_ends(server):
    code = """
        import os
        tasks(map(str, range(999)))
        while len(os.listdir("/proc/self/task")) > 1:
            time.sleep(0.05)
        work("a")
    """
    with Measured(code) as job:
        job.check()
