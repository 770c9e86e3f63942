"""Batches, retries and failover for all calls of a client.

A dispatcher runs on the background thread, and owns the client's connections. Calls wait in lanes,
which are queues for one kind of call each. A lane sends its waiting calls as one attempt, a single
HTTP request, and the next attempt when that one has ended. A slow service therefore gets larger
batches instead of more, and no lane can delay another.

    keepalives   releases   requests   writes   polls
        1           1          1         1      3 + 1     connections, dialed when needed

The service parks polls (see _acquire), so attempts with polls stay open, and never take the last
idle connection. Once three are open, new polls are merged: they are sent together with a repetition
of the polls in the smallest attempt. The service parks only one call per session (A2), so that
attempt returns and frees its connection.

A frozen member or a dead connection gives no error, so it looks the same as a slow cluster. Waiting
for a timeout could cost a lease, and giving up early would discard the responses of a slow member.
So when an attempt fails or is overdue, the dispatcher searches: it leaves the attempt open, probes
one member after another, and moves to the first that responds. Meanwhile it sends only keepalives
and those small probes, because racing the calls themselves would multiply the load on a cluster
that is merely slow. An overdue attempt is then superseded: its calls are sent again, but it stays
open while its connection is not needed, because it may still succeed first.
"""

import enum
import logging
import math
import os
import random
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from . import errors
from ._clock import Flag, now
from ._http import Connection, Endpoint
from ._log import log
from ._loop import start, wait_in_background
from ._wire import QUEUED, Credentials, Failure, Message, Outcomes, encode, exchange

MAX_CONNECTIONS = 8  # plus one for each full batch of polls
MAX_SERVERS_PER_NAME = 9
MAX_PARKED_BATCHES = 3  # not counting the full ones
MAX_BATCH_CALLS = 1024
MAX_BATCH_GETS = 16  # like MAX_BATCH_CALLS, a limit of the service
MAX_BATCH_BYTES = 60 << 10  # so that the server can use the capacity that it reserves for sessions
MAX_LARGE_BATCH_BYTES = 1000 << 10  # for polls and writes
CALL_OVERHEAD_BYTES = 20  # the most that a batch adds to a call

# A merge also takes the next larger batch, unless that is this many times larger than the result so
# far. The sizes thus stay far apart, and most merges repeat only a few polls.
MERGE_RATIO = 8
# After a merge, the next one waits this long for each poll that was repeated, up to the maximum.
MERGE_PAUSE = 0.001
MAX_MERGE_PAUSE = 0.25
MIN_POLL_INTERVAL = 0.1  # in case the server does not park a poll

ATTEMPT_TIMEOUT = 10.0  # after which an attempt without a response is aborted
HEAD_START = 0.8  # how long a member that has never responded is tried alone
MAX_RETRY_INTERVAL_FACTOR = 4  # how much longer than usual the client waits for a slow service
MIN_BACKOFF = 0.02
MAX_BACKOFF = 1.0
# A refusal costs an overloaded service about as much as a keepalive, so the pause that it asks for
# is doubled for each further one, up to this many times.
MAX_OVERLOAD_DOUBLINGS = 2
# After this many refusals, the client tries another member, which may have CPU to spare.
REFUSALS_PER_MEMBER = 3
# An address may be that of a load balancer, so a search can use at least this many connections.
MIN_PROBES = 3
MAX_UNANSWERED_KEEPALIVES = 2  # attempts, during a search

# The reasons for which a retry would fail too, and what the caller gets instead.
FINAL_ERRORS = {
    "SESSION_NOT_FOUND": errors.SessionEndedError,
    "STALE_TOKEN": errors.StaleTokenError,
    "PERMISSION_DENIED": errors.PermissionDeniedError,
    "INVALID_ARGUMENT": errors.Error,
    "LIMIT_EXCEEDED": errors.Error,
    "STALE_REQUEST": errors.Error,
}
NO_EFFECT = ("NOT_LOGGED", "TRANSIENT", "UNAUTHENTICATED")  # so even a write can be retried
PROBE = [("ListEvents", b"{}")]  # succeeds only if the member can reach a leader

# The application may have seeded the global random generator.
RANDOM = random.SystemRandom()


class Lane(enum.Enum):
    """A kind of calls that can share a batch. Earlier lanes get the better connections."""

    KEEPALIVES = enum.auto()
    RELEASES = enum.auto()
    REQUESTS = enum.auto()
    WRITES = enum.auto()  # the calls that must not take effect twice
    POLLS = enum.auto()
    PROBES = enum.auto()  # has attempts, but no calls


LANES = {
    "KeepAlive": Lane.KEEPALIVES,
    "Release": Lane.RELEASES,
    "CancelAcquire": Lane.RELEASES,
    "CloseSession": Lane.RELEASES,
    "Write": Lane.WRITES,
    "Delete": Lane.WRITES,
}


class Result(NamedTuple):
    """A response, and when the attempt that got it was sent."""

    response: Message
    sent: float


class Call:
    """A request that is retried until it has a result, or its caller sets done.

    With poll, it is an Acquire that the server may park for that many seconds, and that is repeated
    while it returns QUEUED. failed receives the error of each attempt that is retried.
    """

    def __init__(
        self,
        method: str,
        body: Message,
        poll: float = 0,
        failed: Callable[[str], None] | None = None,
    ) -> None:
        self.method = method
        self.data = encode(body)
        self.poll = poll
        self.failed = failed
        self.lane = Lane.POLLS if poll else LANES.get(method, Lane.REQUESTS)
        self.created = now()
        self.deadline = math.inf
        self.done = False
        self.finished = Flag()
        self.result: Result | Exception | None = None
        self.queued: Message | None = None  # the latest response to a poll
        self.queued_at = -math.inf  # when it arrived
        self.parked_at = -math.inf  # when the latest attempt was sent that the service has parked
        self.error = ""  # of the latest attempt that failed
        # Only the dispatcher uses the rest.
        self.attempt: _Attempt | None = None  # the latest; the failures of earlier ones are ignored
        self.not_before = 0.0
        self.retries = 0
        self.max_batch = MAX_BATCH_CALLS

    def finish(self, result: Result | Exception | None) -> None:
        if not self.done:
            self.result = result
            self.done = True
            self.finished.set()


@dataclass(eq=False)
class _Attempt:
    """One transmission of some calls."""

    lane: Lane
    connection: Connection
    calls: dict[int, Call]  # those without an outcome, by index
    size: int
    retries: int  # the most of any call
    full: bool  # it is a batch of polls that could take no more
    sent: float
    expires: float
    jitter: float  # from 1 to 2; its calls share it, so that their retries share a batch
    writing: bool = False  # its writes may take effect
    responded: bool = False
    works: bool = False  # the member has handled a request
    refused: bool = False  # the member is overloaded, and has refused a session
    superseded: bool = False  # it no longer holds up its lane
    failure: Failure | None = None  # the latest

    @property
    def endpoint(self) -> Endpoint:
        return self.connection.endpoint

    @property
    def parked(self) -> bool:
        return self.lane is Lane.POLLS and self.responded

    def dependents(self) -> Iterable[Call]:
        """Return the unfinished calls that have not been sent again since."""
        return (call for call in self.calls.values() if call.attempt is self and not call.done)


class Dispatcher:
    """The lanes and connections of one client in one process."""

    def __init__(self, endpoints: list[Endpoint], credentials: Credentials, ttl: float) -> None:
        self.pid = os.getpid()
        self.fastest = math.inf  # the shortest response time so far, not counting any dial
        self._errors: dict[Endpoint, str] = {}  # the latest of each, since an attempt has succeeded
        # The order and the first server are random, so that a fleet spreads over the members.
        self._names = endpoints.copy()
        RANDOM.shuffle(self._names)
        first = int(RANDOM.uniform(0, 1 << 16))
        # A frozen member accepts connections, so each server of a name needs its own endpoint. The
        # value is how many endpoints of the same name come before it.
        self._ring = {name.at(first + i): i for i in range(MAX_SERVERS_PER_NAME) for name in self._names}
        self._current = self._endpoints[0]
        self._credentials = credentials
        self._ttl = ttl
        self._min_retry_interval = min(max(ttl / 8, 0.25), 2)
        self._latency: float | None = None  # of recent responses

        # The lanes are ordered sets. They have at most one entry for each caller.
        self._lanes: dict[Lane, dict[Call, None]] = {lane: {} for lane in Lane}
        self._attempts: list[_Attempt] = []
        self._idle: list[Connection] = []  # the most promising is last
        self._running = False
        self._changed = Flag()
        self._wake_at = math.inf
        self._merge_at = 0.0
        self._open_at = 0.0  # an overloaded service has asked for no new sessions until then
        self._refusals = 0
        self._rejections: Counter[Endpoint] = Counter()
        self._ever_rejected = False
        self._ever_accepted = False  # even by a member without a leader

        # The search for a member that works
        self._searching = False
        self._probe_next = self._current
        self._probe_at = 0.0
        self._failed_probes = 0
        self._head_start = 0.0

    @property
    def _endpoints(self) -> list[Endpoint]:
        """One endpoint for each server in the latest lookups, and at least one for each name."""
        counts = {name.host: len(name.host.servers()) or 1 for name in self._names}
        return [endpoint for endpoint, i in self._ring.items() if i < counts[endpoint.host]]

    def submit(self, call: Call) -> None:
        """Queue a call in its lane, for its first attempt or for another."""
        call.attempt = None
        self._lanes[call.lane][call] = None
        self._changed.set()
        if not self._running:
            self._running = True
            start(self._run)

    def fetch(self, poll: Call) -> None:
        """Repeat a poll that can no longer be parked, in case its attempt is stuck."""
        if poll.lane is Lane.POLLS and not poll.done:
            self._lanes[Lane.POLLS].pop(poll, None)
            poll.lane = Lane.REQUESTS
            poll.not_before = 0
            self.submit(poll)

    def problem(self, error: str) -> str:
        """Say why a call has no response, given its last error, if any. Any thread may call this.

        The text adds what is wrong with each address, because the call may have tried only one.
        """
        texts = [error] if error else []
        for endpoint in sorted(self._endpoints, key=lambda endpoint: endpoint.address):
            problem = self._problem_at(endpoint)
            text = f"{endpoint.address}: {problem}"
            if problem and text not in texts and not error.endswith(f" at {text}"):
                texts.append(text)
        current = self._current
        return "; ".join(texts) or f"{current.address}: {current.describe_silence()}"

    def overloaded_since(self, time: float) -> bool:
        """Report whether an overload has delayed new sessions since then. Any thread may call this."""
        return self._open_at > time

    def only_rejected(self) -> bool:
        """Report whether a member has rejected the credentials, and none has accepted them."""
        return self._ever_rejected and not self._ever_accepted

    def _problem_at(self, endpoint: Endpoint) -> str:
        """Return what is wrong with an endpoint, or "" if nothing is known."""
        attempts = [a for a in self._attempts.copy() if a.endpoint is endpoint]
        problems = [a.connection.dns_problem() for a in attempts]
        problems.append(self._errors.get(endpoint, ""))
        if not endpoint.first_hop.addresses:
            problems.append(endpoint.first_hop.problem())
        if any(now() >= self._overdue_at(a) for a in attempts):
            problems.append(endpoint.describe_silence())
        return next(filter(None, problems), "")

    async def _run(self) -> None:
        """Serve the lanes until no call or attempt is left, so that the thread can end."""
        try:
            for name in self._names:
                name.first_hop.prefetch()
            while True:
                self._changed = Flag()
                self._wake_at = math.inf
                self._check_attempts()
                self._expire_writes()
                for lane in Lane:
                    self._serve(lane)
                if not self._attempts and not any(self._lanes.values()):
                    break
                await wait_in_background(self._changed, self._wake_at)
        finally:
            self._running = False
            if self._searching:  # the callers have given up, and the next may be as impatient
                self._current = self._probe_next
            self._searching = False

    def _check_time(self, time: float) -> bool:
        """Report whether a time has come. If it has not, make _run wake up then."""
        if now() >= time:
            return True
        self._wake_at = min(self._wake_at, time)
        return False

    # Sending

    def _serve(self, lane: Lane) -> None:
        if lane is Lane.PROBES:
            self._probe()
            return
        if not self._lanes[lane]:
            return
        self._lanes[lane] = {call: None for call in self._lanes[lane] if not call.done}
        if not self._is_free(lane):
            return

        calls = [call for call in self._lanes[lane] if self._is_due(call)]
        if calls and lane is Lane.POLLS:
            calls = self._merge(calls)
        if calls:
            batch = _first_batch(lane, calls)
            full = lane is Lane.POLLS and len(batch) < len(calls)
            self._send(lane, self._current, batch, full)

    def _expire_writes(self) -> None:
        """Fail the writes that have not been sent by their deadlines."""
        unsent = list(self._lanes[Lane.WRITES])
        for attempt in self._attempts:
            if attempt.lane is Lane.WRITES and not attempt.writing:
                unsent += attempt.dependents()
        for call in unsent:
            if self._check_time(call.deadline):
                call.finish(None)

    def _is_free(self, lane: Lane) -> bool:
        """Report whether a lane may send an attempt now."""
        unanswered = [a for a in self._attempts if a.lane is lane and not a.parked]
        if not all(a.superseded for a in unanswered):
            return False
        if not self._searching:
            return True
        stuck = sum(a.endpoint is self._current for a in unanswered)
        return lane is Lane.KEEPALIVES and stuck < MAX_UNANSWERED_KEEPALIVES

    def _is_due(self, call: Call) -> bool:
        if call.method == "OpenSession" and not self._check_time(self._open_at):
            return False
        return self._check_time(call.not_before)

    def _merge(self, polls: list[Call]) -> list[Call]:
        """Return polls and the parked ones that must go with them, or nothing if they must wait."""
        attempts = [a for a in self._attempts if a.parked and not a.full and not a.superseded]
        if len(attempts) > MAX_PARKED_BATCHES:
            return []  # the last merge has not freed its connections yet
        batches = sorted(filter(None, (list(a.dependents()) for a in attempts)), key=len)
        if len(batches) < MAX_PARKED_BATCHES:
            return polls
        if not self._check_time(self._merge_at):
            return []

        repeated = batches.pop(0)
        while batches and len(batches[0]) < MERGE_RATIO * len(repeated):
            repeated += batches.pop(0)
        for call in repeated:
            self.submit(call)
        self._merge_at = now() + min(MERGE_PAUSE * len(repeated), MAX_MERGE_PAUSE)
        # If the server takes only some, it should take those that are nearest to their grants.
        return sorted(polls + repeated, key=lambda call: call.created)

    def _send(self, lane: Lane, endpoint: Endpoint, calls: list[Call], full: bool = False) -> None:
        retries = max((call.retries for call in calls), default=0)
        connection = self._connection(lane, endpoint, full)
        attempt = _Attempt(
            lane=lane,
            connection=connection,
            calls=dict(enumerate(calls)),
            size=len(calls),
            retries=retries,
            full=full,
            sent=now(),
            expires=now() + ATTEMPT_TIMEOUT,
            jitter=RANDOM.uniform(1, 2),
        )
        for call in calls:
            del self._lanes[lane][call]
            call.attempt = attempt
        self._attempts.append(attempt)
        self._wake_at = min(self._wake_at, self._overdue_at(attempt))
        start(self._transmit, attempt)

    def _connection(self, lane: Lane, endpoint: Endpoint, full: bool) -> Connection:
        """Return an idle connection, or else make room for a new one."""
        # Whatever has silenced a connection may have silenced the idle ones too.
        silent = [a.sent for a in self._attempts if a.endpoint is endpoint and self._is_overdue(a)]
        since = max(silent, default=0) if lane in (Lane.PROBES, Lane.KEEPALIVES) else 0
        # Keepalives and releases should not have to dial, which takes time and a free descriptor.
        reserved = [connection for connection in self._idle if connection.endpoint is self._current][-1:]
        for connection in self._idle[::-1]:
            if lane is Lane.POLLS and connection in reserved:
                continue
            if connection.endpoint is endpoint and connection.used >= since:
                self._idle.remove(connection)
                if connection.is_usable():
                    return connection
                connection.close()

        limit = MAX_CONNECTIONS + full + sum(a.full and not a.superseded for a in self._attempts)
        while len(self._idle) + len(self._attempts) >= limit:
            spare = [connection for connection in self._idle if connection not in reserved]
            if spare:
                self._idle.remove(spare[0])
                spare[0].close()
            else:
                victim = min(self._attempts, key=self._eviction_order)
                self._supersede(victim)
                self._abort(victim)
        return Connection(endpoint)

    def _eviction_order(self, attempt: _Attempt) -> tuple[bool, bool, bool, float]:
        """Return a key that sorts first the attempt whose loss matters least."""
        awaited_keepalive = self._searching and attempt.lane is Lane.KEEPALIVES
        needed = awaited_keepalive or not attempt.superseded
        return attempt.writing, needed, attempt.lane is not Lane.POLLS, attempt.sent

    def _close_idle(self, endpoint: Endpoint, unused_since: float = math.inf) -> None:
        for connection in self._idle.copy():
            if connection.endpoint is endpoint and connection.used < unused_since:
                self._idle.remove(connection)
                connection.close()

    async def _transmit(self, attempt: _Attempt) -> None:
        try:
            failure = await self._exchange(attempt)
        except Exception as e:
            # exchange handles network errors. This is something else, which a retry would not fix.
            attempt.connection.close()
            failure = Failure("OUTCOME_UNKNOWN", repr(e))
            for call in attempt.dependents():
                if not attempt.writing:
                    call.finish(e)
        if attempt in self._attempts:
            self._end(attempt, failure)

    async def _exchange(self, attempt: _Attempt) -> Failure | None:
        connection = attempt.connection
        if attempt.lane is Lane.WRITES:
            # A frozen member or a dead connection would leave the outcome unknown, so probe first.
            failure = await exchange(connection, self._credentials, PROBE, False, lambda _: None)
            if failure or attempt.superseded or attempt not in self._attempts:
                return failure
            attempt.calls = dict(enumerate(attempt.dependents()))
            if not attempt.calls:
                return None
            if connection.closed:  # by a proxy that allows only one call per connection
                connection = Connection(attempt.endpoint)
                attempt.connection = connection
            attempt.writing = True
            attempt.expires = now() + ATTEMPT_TIMEOUT
        requests = [(call.method, call.data) for call in attempt.calls.values()] or PROBE
        parks = attempt.lane is Lane.POLLS
        return await exchange(connection, self._credentials, requests, parks, lambda o: self._receive(attempt, o))

    # Responses

    def _receive(self, attempt: _Attempt, outcomes: Outcomes) -> None:
        """Handle one message of a response."""
        if attempt not in self._attempts:
            return
        first = not attempt.responded
        attempt.responded = True
        if first and attempt.parked:
            poll = max(call.poll for call in attempt.calls.values())
            attempt.expires = now() + poll + 2 * self._retry_interval(attempt)
        for index, outcome in outcomes.items():
            self._apply_outcome(attempt, index, outcome)
        if first and attempt.parked and attempt.calls:
            attempt.works = True
            for call in attempt.calls.values():
                call.parked_at = max(call.parked_at, attempt.sent)
        if first and attempt.works:
            self._succeeded(attempt)
        if first:
            self._changed.set()

    def _apply_outcome(self, attempt: _Attempt, index: int, outcome: Message | Failure) -> None:
        """Finish one call of an attempt, or queue it again."""
        call = attempt.calls.pop(index, None)
        if isinstance(outcome, Failure) and outcome.reason not in FINAL_ERRORS:
            attempt.failure = outcome
            if outcome.from_member and outcome.reason != "UNAUTHENTICATED":
                self._ever_accepted = True
            if call and call.attempt is attempt and not call.done:
                self._retry(attempt, call, outcome)
            return

        attempt.works = True
        if call is None:
            return
        if isinstance(outcome, Failure):
            error = FINAL_ERRORS[outcome.reason](_describe(call.method, attempt, outcome))
            error._quota_full = outcome.quota_full
            call.finish(error)
        elif call.poll and outcome.get("status") == QUEUED:
            call.queued = outcome
            call.queued_at = now()
            call.retries = 0
            if call.attempt is attempt:
                call.not_before = attempt.sent + MIN_POLL_INTERVAL
                self.submit(call)
        else:
            if call.method == "OpenSession":
                self._refusals = 0
            call.finish(Result(outcome, attempt.sent))

    def _retry(self, attempt: _Attempt, call: Call, failure: Failure) -> None:
        """Queue a failed call after a backoff, unless it is a write that may have taken effect."""
        call.error = _describe(call.method, attempt, failure)
        if attempt.writing and failure.reason not in NO_EFFECT:
            call.finish(errors.OutcomeUnknownError(call.error))
            return
        if call.failed:
            call.failed(call.error)
        if failure.reason == "TRANSIENT" and call.lane is not Lane.POLLS:
            # The whole batch may have exceeded a limit on concurrent work.
            call.max_batch = max(attempt.size // 2, 1)
        call.not_before = now() + self._backoff(call.retries) * attempt.jitter / 2
        if failure.retry_after and call.method == "OpenSession":
            self._back_off_overload(attempt, failure)
            call.not_before = self._open_at
        elif failure.retry_after:  # as for a poll that the member has no descriptor to park
            call.not_before = now() + failure.retry_after * attempt.jitter
        call.retries += 1
        self.submit(call)

    def _backoff(self, failures: int) -> float:
        return float(min(MIN_BACKOFF * 2 ** min(failures, 10), MAX_BACKOFF, self._min_retry_interval))

    def _back_off_overload(self, attempt: _Attempt, failure: Failure) -> None:
        """Delay new sessions, as an overloaded member has asked. A batch counts as one refusal."""
        if attempt.refused:
            return
        attempt.refused = True
        factor = 2 ** min(self._refusals, MAX_OVERLOAD_DOUBLINGS)
        self._open_at = now() + failure.retry_after * factor * attempt.jitter
        self._refusals += 1
        if self._refusals % REFUSALS_PER_MEMBER == 0:
            self._current = self._after(attempt.endpoint)

    def _abort(self, attempt: _Attempt) -> None:
        attempt.connection.close()
        text = attempt.connection.dns_problem() or attempt.endpoint.describe_silence()
        self._end(attempt, Failure("OUTCOME_UNKNOWN", text))

    def _end(self, attempt: _Attempt, failure: Failure | None) -> None:
        """Finish an attempt. failure applies to the calls that have no outcome yet."""
        self._attempts.remove(attempt)
        self._changed.set()
        if failure and failure.reason in ("INVALID_ARGUMENT", "LIMIT_EXCEEDED") and attempt.size > 1:
            # One malformed call fails its whole batch, and a proxy may accept only small ones.
            for call in list(attempt.dependents()):
                call.max_batch = attempt.size // 2
                self.submit(call)
            attempt.works = True
        elif failure or attempt.calls:
            failure = failure or Failure("OUTCOME_UNKNOWN", "the response is incomplete")
            for index in list(attempt.calls) or [0]:
                self._apply_outcome(attempt, index, failure)

        failure = attempt.failure
        if failure:
            self._errors[attempt.endpoint] = failure.text
            log(logging.DEBUG, "%s", _describe(attempt.lane.name.lower(), attempt, failure))
        if failure and not attempt.works:
            self._failed(attempt, failure)
        elif attempt.works and not attempt.responded:
            self._succeeded(attempt)
        self._keep(attempt)

    def _keep(self, attempt: _Attempt) -> None:
        """Keep a connection even after an error response, because dialing adds to the load."""
        connection = attempt.connection
        if connection.closed:
            return
        if attempt.works or attempt.refused:
            connection.failing_since = math.inf
            self._idle.append(connection)
            return
        connection.failing_since = min(connection.failing_since, now())
        may_be_balanced = len(self._endpoints) < MIN_PROBES
        if may_be_balanced and now() - connection.failing_since > 2 * self._min_retry_interval:
            connection.close()  # a new connection may reach a better member
        else:
            self._idle.insert(0, connection)

    # Failover

    def _retry_interval(self, attempt: _Attempt) -> float:
        """Return how long an attempt may take before the dispatcher looks for another member."""
        if self._latency is None:
            return min(self._min_retry_interval, HEAD_START)
        limit = MAX_RETRY_INTERVAL_FACTOR * self._min_retry_interval
        if attempt.lane is Lane.KEEPALIVES:
            limit = min(limit, max(self._ttl / 4, self._min_retry_interval))
        return min(max(self._min_retry_interval * (1 + attempt.retries), 2 * self._latency), limit)

    def _overdue_at(self, attempt: _Attempt) -> float:
        return math.inf if attempt.parked else attempt.sent + self._retry_interval(attempt)

    def _is_overdue(self, attempt: _Attempt) -> bool:
        return self._check_time(self._overdue_at(attempt))

    def _check_attempts(self) -> None:
        """Abort the attempts that have timed out, and start a search if one is overdue."""
        for attempt in self._attempts.copy():
            if attempt.parked and not any(attempt.dependents()):
                attempt.expires = min(attempt.expires, now() + 2 * self._retry_interval(attempt))
            if self._check_time(attempt.expires):
                self._abort(attempt)
            elif attempt.lane is not Lane.PROBES and not attempt.superseded and self._is_overdue(attempt):
                self._search(self._after(attempt.endpoint), 2 * HEAD_START)
                if attempt.lane is Lane.KEEPALIVES:
                    self._supersede(attempt)

    def _supersede(self, attempt: _Attempt) -> None:
        """Queue an attempt's calls again, except for writes, which must not take effect twice."""
        attempt.superseded = True
        if attempt.writing:
            return
        for call in list(attempt.dependents()):
            call.retries += 1
            self.submit(call)

    def _search(self, first: Endpoint, head_start: float) -> None:
        """Start a search. Its first probe runs alone for up to head_start seconds."""
        if self._searching:
            return
        self._searching = True
        self._probe_next = first
        self._probe_at = 0
        self._failed_probes = 0
        self._head_start = min(head_start, self._min_retry_interval)

    def _probe(self) -> None:
        """Probe the next endpoint, if the last probe has failed or its head start is over."""
        needed = any(self._lanes.values()) or any(any(a.dependents()) for a in self._attempts)
        if not self._searching or not needed or not self._check_time(self._probe_at):
            return
        pending = Counter(a.endpoint for a in self._attempts if a.lane is Lane.PROBES)
        for _ in self._endpoints:
            endpoint = self._probe_next
            self._probe_next = self._after(endpoint)
            if pending[endpoint] < MIN_PROBES / len(self._endpoints):
                self._send(Lane.PROBES, endpoint, [])
                self._probe_at = now() + self._head_start * RANDOM.uniform(0.75, 1)
                self._wake_at = min(self._wake_at, self._probe_at)
                # A second silent member suggests that the whole cluster is slow.
                self._head_start = min(2 * self._head_start, 2 * self._min_retry_interval)
                return

    def _succeeded(self, attempt: _Attempt) -> None:
        """Learn that a member works, which ends a search."""
        self._ever_accepted = True
        self._errors.clear()
        self._rejections.clear()
        self.fastest = min(self.fastest, now() - attempt.connection.posted)
        self._latency = max(now() - attempt.sent, (self._latency or 0) / 2)
        relevant = attempt.lane is Lane.PROBES or attempt.endpoint is self._current
        if not self._searching or not relevant:
            return
        self._searching = False
        self._current = attempt.endpoint
        for other in self._attempts:
            if other is attempt:
                continue
            overtaken = other.sent < attempt.sent and self._is_overdue(other)
            if overtaken and other.endpoint is self._current:
                self._close_idle(other.endpoint, unused_since=other.sent)
            if overtaken or other.endpoint is not self._current or other.lane is Lane.PROBES:
                self._supersede(other)

    def _failed(self, attempt: _Attempt, failure: Failure) -> None:
        """Handle an attempt in which no request has succeeded."""
        if attempt.lane is Lane.PROBES:
            pause = max(self._backoff(self._failed_probes) / 2, failure.retry_after) * attempt.jitter
            self._probe_at = now() + pause
            self._failed_probes += 1
        elif failure.reason != "TRANSIENT" and not failure.retry_after and not attempt.superseded:
            # A member that responds has probably lost its leader, and will soon know the next one.
            stay = not attempt.connection.closed and attempt.retries == 0
            self._search(attempt.endpoint if stay else self._after(attempt.endpoint), HEAD_START)
        if failure.reason == "UNAUTHENTICATED":
            self._handle_rejected_credentials(attempt, failure)

    def _handle_rejected_credentials(self, attempt: _Attempt, failure: Failure) -> None:
        """Reload the credentials, and fail the waiting calls if that has not helped."""
        self._ever_rejected = True
        self._credentials.reload()
        attempt.connection.close()
        self._close_idle(attempt.endpoint)
        # Give up only once most members have rejected the client twice. The first rejection reloads
        # the credentials, and a single member may be misconfigured.
        self._rejections[attempt.endpoint] += 1
        rejected_twice = sum(count > 1 for count in self._rejections.values())
        if rejected_twice <= len(self._endpoints) / 2:
            return
        self._rejections.clear()
        for calls in self._lanes.values():
            for call in calls:
                call.finish(errors.PermissionDeniedError(_describe(call.method, attempt, failure)))

    def _after(self, endpoint: Endpoint) -> Endpoint:
        """Return the next endpoint in the ring."""
        endpoints = self._endpoints
        if endpoint not in endpoints:  # its name has lost servers
            return endpoints[0]
        return endpoints[(endpoints.index(endpoint) + 1) % len(endpoints)]


def _first_batch(lane: Lane, calls: list[Call]) -> list[Call]:
    """Return as many of the first calls as fit in a batch, and at least one."""
    space = MAX_LARGE_BATCH_BYTES if lane in (Lane.POLLS, Lane.WRITES) else MAX_BATCH_BYTES
    limit = MAX_BATCH_CALLS
    gets = 0
    for count, call in enumerate(calls):
        space -= len(call.data) + CALL_OVERHEAD_BYTES
        limit = min(limit, call.max_batch)
        gets += call.method.startswith("Get")
        if space < 0 or count >= limit or gets > MAX_BATCH_GETS:
            return calls[: max(count, 1)]
    return calls


def _describe(subject: str, attempt: _Attempt, failure: Failure) -> str:
    return f"{subject} at {attempt.endpoint.address}: {failure.text}"
