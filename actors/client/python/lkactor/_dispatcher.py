"""Sending and retrying all calls of a client.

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

_members explains failover.
"""

import logging
import math
import os
import weakref

from . import errors
from ._batch import ATTEMPT_TIMEOUT, Attempt, Call, Lane, Result, first_batch
from ._clock import Flag, now
from ._connections import Connections
from ._http import Connection, Endpoint
from ._log import log
from ._loop import start, wait_in_background
from ._members import HEAD_START, RANDOM, Members
from ._wire import QUEUED, Credentials, Failure, Message, Outcomes, exchange

MAX_PARKED_BATCHES = 3  # not counting the full ones

# A merge also takes the next larger batch, unless that is this many times larger than the result so
# far. The sizes thus stay far apart, and most merges repeat only a few polls.
MERGE_RATIO = 8
# After a merge, the next one waits this long for each poll that was repeated, up to the maximum.
MERGE_PAUSE = 0.001
MAX_MERGE_PAUSE = 0.25
MIN_POLL_INTERVAL = 0.1  # in case the server does not park a poll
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

# A forked child must not finalize its parent's sockets. A daemon closes all descriptors, and may
# have reused their numbers.
_dispatchers: "weakref.WeakSet[Dispatcher]" = weakref.WeakSet()
_inherited: list["Dispatcher"] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _inherited.extend(_dispatchers))


class Dispatcher:
    """The lanes and connections of one client in one process."""

    def __init__(self, endpoints: list[Endpoint], credentials: Credentials, ttl: float) -> None:
        _dispatchers.add(self)
        self.pid = os.getpid()
        self._credentials = credentials
        self._attempts: list[Attempt] = []
        self.members = Members(endpoints, ttl, self._attempts)
        self._connections = Connections(self.members, self._attempts)

        # The lanes are ordered sets. They have at most one entry for each caller.
        self._lanes: dict[Lane, dict[Call, None]] = {lane: {} for lane in Lane}
        self._running = False
        self._changed = Flag()
        self._wake_at = math.inf
        self._merge_at = 0.0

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

    async def _run(self) -> None:
        """Serve the lanes until no call or attempt is left, so that the thread can end."""
        try:
            for name in self.members.names:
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
            self.members.abandon_search()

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
            batch = first_batch(lane, calls)
            full = lane is Lane.POLLS and len(batch) < len(calls)
            self._send(lane, self.members.current, batch, full)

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
        if not self.members.searching:
            return True
        stuck = sum(a.endpoint is self.members.current for a in unanswered)
        return lane is Lane.KEEPALIVES and stuck < MAX_UNANSWERED_KEEPALIVES

    def _is_due(self, call: Call) -> bool:
        admitted = call.method != "OpenSession" or self._check_time(self.members.open_at)
        return admitted and self._check_time(call.not_before)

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
        connection = self._connections.take(lane, endpoint, full, self._evict)
        attempt = Attempt(lane, connection, calls, full, jitter=RANDOM.uniform(1, 2))
        for call in calls:
            del self._lanes[lane][call]
            call.attempt = attempt
        self._attempts.append(attempt)
        self._wake_at = min(self._wake_at, self.members.overdue_at(attempt))
        start(self._transmit, attempt)

    async def _transmit(self, attempt: Attempt) -> None:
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

    async def _exchange(self, attempt: Attempt) -> Failure | None:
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

    def _receive(self, attempt: Attempt, outcomes: Outcomes) -> None:
        """Handle one message of a response."""
        if attempt not in self._attempts:
            return
        first = not attempt.responded
        attempt.responded = True
        if first and attempt.parked:
            poll = max(call.poll for call in attempt.calls.values())
            attempt.expires = now() + poll + 2 * self.members.retry_interval(attempt)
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

    def _apply_outcome(self, attempt: Attempt, index: int, outcome: Message | Failure) -> None:
        """Finish one call of an attempt, or queue it again."""
        call = attempt.calls.pop(index, None)
        if isinstance(outcome, Failure) and outcome.reason not in FINAL_ERRORS:
            attempt.failure = outcome
            if outcome.from_member and outcome.reason != "UNAUTHENTICATED":
                self.members.ever_accepted = True
            if call and call.attempt is attempt and not call.done:
                self._retry(attempt, call, outcome)
            return

        attempt.works = True
        if call is None:
            return
        if isinstance(outcome, Failure):
            error = FINAL_ERRORS[outcome.reason](attempt.describe(call.method, outcome))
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
                self.members.refusals = 0
            call.finish(Result(outcome, attempt.sent))

    def _retry(self, attempt: Attempt, call: Call, failure: Failure) -> None:
        """Queue a failed call after a backoff, unless it is a write that may have taken effect."""
        call.error = attempt.describe(call.method, failure)
        if attempt.writing and failure.reason not in NO_EFFECT:
            call.finish(errors.OutcomeUnknownError(call.error))
            return
        if call.failed:
            call.failed(call.error)
        if failure.reason == "TRANSIENT" and call.lane is not Lane.POLLS:
            # The whole batch may have exceeded a limit on concurrent work.
            call.max_batch = max(attempt.size // 2, 1)
        call.not_before = now() + self.members.backoff(call.retries) * attempt.jitter / 2
        if failure.retry_after and call.method == "OpenSession":
            self.members.back_off_overload(attempt, failure)
            call.not_before = self.members.open_at
        elif failure.retry_after:  # as for a poll that the member has no descriptor to park
            call.not_before = now() + failure.retry_after * attempt.jitter
        call.retries += 1
        self.submit(call)

    def _evict(self, attempt: Attempt) -> None:
        self._supersede(attempt)
        self._abort(attempt)

    def _abort(self, attempt: Attempt) -> None:
        attempt.connection.close()
        text = attempt.connection.tcp.dns_problem() or attempt.endpoint.describe_silence()
        self._end(attempt, Failure("OUTCOME_UNKNOWN", text))

    def _end(self, attempt: Attempt, failure: Failure | None) -> None:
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
            self.members.errors[attempt.endpoint] = failure.text
            log(logging.DEBUG, "%s", attempt.describe(attempt.lane.name.lower(), failure))
        if failure and not attempt.works:
            self.members.failed(attempt, failure)
            if failure.reason == "UNAUTHENTICATED":
                self._handle_rejected_credentials(attempt, failure)
        elif attempt.works and not attempt.responded:
            self._succeeded(attempt)
        self._connections.keep(attempt)

    # Failover

    def _check_attempts(self) -> None:
        """Abort the attempts that have timed out, and start a search if one is overdue."""
        for attempt in self._attempts.copy():
            if attempt.parked and not any(attempt.dependents()):
                attempt.expires = min(attempt.expires, now() + 2 * self.members.retry_interval(attempt))
            awaited = attempt.lane is not Lane.PROBES and not attempt.superseded
            if self._check_time(attempt.expires):
                self._abort(attempt)
            elif awaited and self._check_time(self.members.overdue_at(attempt)):
                self.members.search(self.members.after(attempt.endpoint), 2 * HEAD_START)
                if attempt.lane is Lane.KEEPALIVES:
                    self._supersede(attempt)

    def _supersede(self, attempt: Attempt) -> None:
        """Queue an attempt's calls again, except for writes, which must not take effect twice."""
        attempt.superseded = True
        if attempt.writing:
            return
        for call in list(attempt.dependents()):
            call.retries += 1
            self.submit(call)

    def _probe(self) -> None:
        """Probe the next endpoint, if the last probe has failed or its head start is over."""
        needed = any(self._lanes.values()) or any(any(a.dependents()) for a in self._attempts)
        if not self.members.searching or not needed or not self._check_time(self.members.probe_at):
            return
        endpoint = self.members.next_probe()
        if endpoint:
            self._send(Lane.PROBES, endpoint, [])
            self._wake_at = min(self._wake_at, self.members.probe_at)

    def _succeeded(self, attempt: Attempt) -> None:
        """If the attempt ends a search, stop waiting for those that it has made obsolete."""
        if not self.members.succeeded(attempt):
            return
        for other in self._attempts:
            if other is attempt:
                continue
            overtaken = other.sent < attempt.sent and self.members.is_overdue(other)
            if overtaken and other.endpoint is self.members.current:
                self._connections.close_idle(other.endpoint, unused_since=other.sent)
            if overtaken or other.endpoint is not self.members.current or other.lane is Lane.PROBES:
                self._supersede(other)

    def _handle_rejected_credentials(self, attempt: Attempt, failure: Failure) -> None:
        """Reload the credentials, and fail the waiting calls if that has not helped."""
        self._credentials.reload()
        attempt.connection.close()
        self._connections.close_idle(attempt.endpoint)
        if not self.members.rejected(attempt.endpoint):
            return
        for calls in self._lanes.values():
            for call in calls:
                call.finish(errors.PermissionDeniedError(attempt.describe(call.method, failure)))
