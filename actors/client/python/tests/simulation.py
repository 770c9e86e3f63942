"""The whole client on one thread, with a fake clock and a scripted cluster.

Time passes only while the test waits, so schedules are exact and a day takes no time. The client is
a second copy of the package, because sessions of other tests may still be running in the first.
"""

import importlib.util
import json
import math
import socket
import sys
from collections import defaultdict
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

import lkactor

START = 1200.0  # of the clock; a multiple of every keepalive interval in the tests
MAX_TURNS = 10_000  # of the background loop; more suggest that it spins, or that a call hangs
NEVER = math.inf
OMITTED = object()  # stands for a response that is missing from its Batch

sys.modules["simulated.errors"] = lkactor.errors
spec = importlib.util.spec_from_file_location("simulated", lkactor.__file__)
simulated = sys.modules["simulated"] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(simulated)
Flag = simulated._clock.Flag


def about(expected):
    return pytest.approx(expected, abs=0.002)


def address_info(ip):
    return socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, 0)


def status(name, **fields):
    return {"status": f"ACQUIRE_STATUS_{name}", **fields}


@dataclass
class Reject:
    """An error response."""

    reason: str
    transient: bool = False
    retry_after: int = 0
    quota_full: bool = False


@dataclass
class Late:
    """A response that takes some seconds. Without a response, the usual one is sent."""

    seconds: float
    response: object = None


@dataclass
class Post:
    """An HTTP request. calls has the method and body of each call in it."""

    time: float
    member: str
    connection: object
    calls: list

    @property
    def method(self):
        return self.calls[0][0]


class Simulation:
    """The members a, b and c. They grant every lock that is not busy, and expire nothing.

    Attributes:
        script: By method, the next responses. None stands for the usual one. Batch takes a Reject.
        always: By method or member, the response once the script is empty.
        down: The members that refuse connections.
        busy: The locks for which requests are queued.
        leases: What the responses list, by session and lock.
        dns: The result of each lookup: a Late with IP addresses, separated by spaces, or an error.
        ip: Where the members are. Dials of any other address get no response.
        hosts: Further addresses, each with the member that it leads to whatever the port.
        buffering: A proxy holds each response back until it is complete.
        dial_time: How long it takes to connect.
        slept: The seconds that only the wall clock has counted.
        jitter: Where in its range each random number is, from 0 to 1.
    """

    def __init__(self, monkeypatch):
        self.script = defaultdict(list)
        self.always = {}
        self.down = set()
        self.busy = set()
        self.leases = defaultdict(dict)
        self.dns = Late(0, "10.0.0.1")
        self.ip = "10.0.0.1"
        self.hosts = {}
        self.buffering = False
        self.dial_time = 0
        self.lookups = []  # the members, in order
        self.jitter = 0
        self.time = 0.0
        self.slept = 0
        self.posts = []
        self.connections = []
        self.changed = Flag()
        self.latest = {}  # the latest Acquire of each session
        self._ttls = {}
        self._resolver = SimpleNamespace(SOCK_STREAM=None)
        self._turns = 0
        self._limit = NEVER
        self._loop = simulated._loop._Loop()
        self._loop._running = True  # so that it starts no thread

        boot_clock = SimpleNamespace(CLOCK_BOOTTIME=None, clock_gettime=lambda _: START + self.time)
        boot_clock.time_ns = lambda: 1e9 * (self.time + self.slept)
        random = SimpleNamespace(shuffle=len, uniform=lambda low, high: low + self.jitter * (high - low))
        monkeypatch.setattr(simulated._clock, "time", boot_clock)
        monkeypatch.setattr(Flag, "block", lambda flag, seconds: self.run(seconds, flag.is_set))
        monkeypatch.setattr(simulated._loop, "_loop", SimpleNamespace(get=lambda: self._loop))
        monkeypatch.setattr(simulated._request, "in_use", set())
        monkeypatch.setattr(simulated._request, "acquiring", set())
        monkeypatch.setattr(simulated._log, "spawn", lambda write: write())
        monkeypatch.setattr(simulated._resolve, "spawn", self._look_up)
        monkeypatch.setattr(simulated._resolve, "_socket", self._resolver)
        for module in simulated._dispatcher, simulated._members, simulated._retries:
            monkeypatch.setattr(module, "RANDOM", random)
        for module in simulated._dispatcher, simulated._connections:
            monkeypatch.setattr(module, "Connection", lambda endpoint: Connection(endpoint, self))

    def client(self, members="a", **options):
        client = simulated.Client(",".join(f"localhost:{ord(member)}" for member in members), **options)
        client._transport.phase = 0
        return client

    def submit(self, client, method, poll=0, **body):
        """Start a call without waiting for it."""
        call = simulated._batch.Call(method, body, poll)
        client._transport._submit(call)
        return call

    def after(self, seconds, function):
        async def task(due):
            while self.time < due:
                await simulated._loop.wait_in_background(Flag(), START + due)
            function()
            self.notify()

        simulated._loop.start(task, self.time + seconds)

    def run(self, seconds, done=lambda: False):
        """Run the background loop, until done or for the given time."""
        self._limit = self.time + seconds + 1e-9
        while True:
            self._loop._run_callbacks()
            if done() or self.time >= self._limit:
                return
            self._loop._poll(self)

    def wait(self, sockets, timeout):
        """Advance the clock, in place of the loop's poller."""
        self._turns += 1
        if self._turns > MAX_TURNS:
            pytest.fail("the client spins or hangs")  # the loop would catch an AssertionError
        self.time = min(self.time + timeout + 1e-9, self._limit)
        return []

    def _look_up(self, run, lookup):
        def getaddrinfo(name, port, *_):
            if isinstance(dns.response, Exception):
                raise dns.response
            return [address_info(ip) for ip in dns.response.split()]

        def finish():
            self._resolver.getaddrinfo = getaddrinfo
            run(lookup)

        dns = self.dns
        self.lookups.append(chr(run.__self__.port))
        if dns.seconds:
            self.after(dns.seconds, finish)
        else:
            finish()

    def notify(self):
        changed = self.changed
        self.changed = Flag()
        changed.set()

    def bodies(self, method):
        return [body for post in self.posts for name, body in post.calls if name == method]

    def times(self, method):
        return [post.time for post in self.posts if post.method == method]

    def route(self, method):
        """Return the members that have received a method, in order."""
        return "".join(post.member for post in self.posts if post.method == method)

    def sizes(self, method):
        return [len(post.calls) for post in self.posts if post.method == method]

    def open_connections(self):
        return sum(not connection.closed for connection in self.connections)

    def handle(self, member, method, body):
        """Return when the response is due, and the response."""
        script = self.script[method]
        response = script.pop(0) if script else self.always.get(member, self.always.get(method))
        late = response if isinstance(response, Late) else Late(0, response)
        return self.time + late.seconds, self.serve(method, body) if late.response is None else late.response

    def serve(self, method, body):
        session = body.get("sessionId")
        leases = self.leases[session]
        match method:
            case "OpenSession":
                session = str(len(self._ttls) + 1)
                self._ttls[session] = body.get("ttl")
                return {"sessionId": session}
            case "Acquire":
                if "lock" in body or "locks" in body:
                    self.latest[session] = body
                self.notify()
                if queued := self.queued(session):
                    return queued
                claims = self._claims(session)
                lease = {"token": str(body["seq"]), "remaining": self._ttls[session]}
                granted = [dict(leases.setdefault(c["lock"], lease | {"lock": c["lock"]})) for c in claims]
                return status("GRANTED", **({"leases": granted} if len(claims) > 1 else {"lease": granted[0]}))
            case "Release":
                return {"released": leases.pop(body.get("lock"), None) is not None}
            case "CancelAcquire":
                return status("CANCELED")
            case "GetLock":
                return {"lock": {}}
            case "ListEvents":
                return {"revision": "0"}
            case "KeepAlive" | "CloseSession":
                last = self.latest.get(session, {})
                return {
                    "leases": [dict(lease) for lease in leases.values()],
                    "lastSeq": str(last.get("seq", 0)),
                    "lastStatus": status("QUEUED" if self.queued(session) else "GRANTED")["status"],
                    "closed": True,
                }
        return {}

    def queued(self, session):
        """Return the response to the session's latest acquire if one of its locks is busy."""
        claims = self._claims(session)
        for claim in claims:
            if claim.get("lock") in self.busy:
                about = {"lock": claim["lock"]} if len(claims) > 1 else {}
                return status("LOCKED" if claim.get("noWait") else "QUEUED", **about)
        return None

    def _claims(self, session):
        last = self.latest.get(session, {})
        return last.get("locks", [last])


class TCP(simulated._stream.TCP):
    """Looks its host up as usual, but opens no socket."""

    def __init__(self, endpoint, simulation):
        super().__init__(endpoint.host, endpoint.server)
        self.member = chr(endpoint.host.port)
        self.simulation = simulation

    def is_usable(self):
        return self.member not in self.simulation.down

    async def _connect(self, address, cancel, deadline):
        sim = self.simulation
        ip = address[4][0]
        self.member = sim.hosts.get(ip, self.member)
        await self._wait_for_any([cancel], START + sim.time + (sim.dial_time if ip in (sim.ip, *sim.hosts) else NEVER))
        if cancel.is_set() or self._closed.is_set():
            raise ConnectionAbortedError("closed")
        if self.member in sim.down:
            raise ConnectionRefusedError("refused")


class Connection:
    """Stands in for an HTTP connection to a member."""

    def __init__(self, endpoint, simulation):
        self.endpoint = endpoint
        self.closed = False
        self.used = 0
        self.failing_since = NEVER
        self.silent = False  # the network drops its packets
        self.tcp = TCP(endpoint, simulation)
        self.member = chr(endpoint.host.port)
        self.simulation = simulation
        simulation.connections.append(self)

    def close(self):
        self.closed = True
        self.tcp.close()
        self.simulation.notify()

    async def dial(self, tls):
        if not self.tcp._connected:
            await self.tcp.dial()
            self.member = self.tcp.member

    async def post(self, path, headers, data):
        sim = self.simulation
        self.posted = START + sim.time
        if self.silent:
            await self.sleep(NEVER)
        method = path.split("/")[-1]
        body = json.loads(data)
        self.batch = method == "Batch"
        self.calls = [(method, body)]
        if self.batch:
            requests = [request.popitem() for request in body["requests"]]
            self.calls = [(kind[0].upper() + kind[1:], body) for kind, body in requests]
        sim.posts.append(Post(sim.time, self.member, self, self.calls))
        if self.batch and sim.script["Batch"]:
            self.batch = False
            return self.reject(sim.script["Batch"].pop(0))
        handled = [sim.handle(self.member, *call) for call in self.calls]
        self.responses = [response for _, response in handled]
        await self.sleep(max(due for due, _ in handled))

        first = self.responses[0]
        if self.batch or not isinstance(first, Reject):
            return 200, {}
        return self.reject(first)

    def reject(self, error):
        debug = {"transient": error.transient, "quotaFull": error.quota_full}
        self.responses = [{"message": error.reason, "details": [{"debug": debug}]}]
        return 503, {"lkactor-reason": f"REASON_{error.reason}", "retry-after": str(error.retry_after)}

    async def read_body(self, headers, consume):
        if self.batch and self.simulation.buffering:
            items = []
            await self.stream(items.extend)
            consume(json.dumps({"items": items}).encode())
        elif self.batch:
            await self.stream(lambda items: consume(json.dumps({"items": items}).encode() + b"\n"))
        else:
            consume(json.dumps(self.responses[0]).encode())
        self.used = START + self.simulation.time

    async def stream(self, send):
        """Send the responses of a Batch. A poll is parked until it is granted or repeated."""
        sim = self.simulation
        parked = {i: sim.time + self.poll_timeout(i) for i in range(len(self.calls)) if self.parks(i)}
        send([item(i, r) for i, r in enumerate(self.responses) if i not in parked and r is not OMITTED])
        while parked:
            await self.pause(min(parked.values()))
            for index, due in list(parked.items()):
                _, body = self.calls[index]
                if sim.time >= due or sim.latest[body["sessionId"]] is not body:
                    send([item(index, sim.queued(body["sessionId"]) or self.responses[index])])
                    del parked[index]
                elif not sim.queued(body["sessionId"]):
                    send([item(index, sim.serve("Acquire", body))])
                    del parked[index]

    def poll_timeout(self, index):
        return float(self.calls[index][1].get("pollTimeout", "0s").removesuffix("s"))

    def parks(self, index):
        return is_queued(self.responses[index]) and self.poll_timeout(index) > 0

    async def sleep(self, due):
        while self.simulation.time < due:
            await self.pause(due)

    async def pause(self, due):
        if not self.closed:
            await simulated._loop.wait_in_background(self.simulation.changed, START + due)
        if self.closed:
            raise ConnectionAbortedError("closed")


def is_queued(response):
    """Report whether a response is the QUEUED of the simulated service, and not a scripted one."""
    return isinstance(response, dict) and response | {"lock": ""} == status("QUEUED", lock="")


def item(index, response):
    if not isinstance(response, Reject):
        return {"index": index, "response": {"result": response}}
    error = {"reason": f"REASON_{response.reason}", "message": response.reason, "transient": response.transient}
    error |= {"retryAfter": f"{response.retry_after}s", "quotaFull": response.quota_full}
    return {"index": index, "response": {"error": error}}
