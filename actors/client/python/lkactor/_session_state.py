"""The state of a session that its callers share with the background thread.

Grants arrive on the application's threads, while keepalive responses arrive on the background
thread, and any thread can end the session. One mutex orders those events, and only this module
takes it. Its holder never waits, so no caller can delay a keepalive.
"""

import logging
import math
import os
import sys
from collections.abc import Callable, Collection
from contextlib import nullcontext
from dataclasses import replace

from . import _request, errors
from ._batch import Call, Result
from ._clock import Flag, Waiter, now, wait_in_asyncio
from ._keepalive_record import KeepAliveRecord
from ._lease import CLOSED, RELEASED, REVOKED_BY_FORCE, SESSION_GONE, Cause, Lease, Loss, leases_by_token
from ._log import log
from ._loop import in_background, wait_in_background
from ._native import new_mutex
from ._nesting import advice, blocked_task
from ._request import Request, stop_leases
from ._status import acquire_error
from ._tasks import Caller
from ._transport import Transport
from ._wire import FALSE_RESPONSE, QUEUED

STOP_TIMEOUT = 5.0  # how long a session waits for the blocks of other threads and tasks
REPORT_ABORTS = 10  # how often in a row a session may be a deadlock victim before it is reported


class SessionState:
    """The requests of one session, and whether it has ended.

    Attributes:
        id: The ID that the service has assigned, or "" until the session is open.
        changed: Set and replaced at each change. Read it before checking a condition, and then wait
            for it, so that no change is missed.
        last_seq: The number of the latest acquire.
        ended: Whether the session has ended for this client. The service may not know yet. It may
            be set without the mutex, as a step that no interrupt can split; end must follow.
        stopping: Whether a close is waiting for blocks to end, or has given up on them.
    """

    def __init__(self, transport: Transport, name: str, ttl: float, connect_timeout: float) -> None:
        self.transport = transport
        self.name = name
        self.ttl = ttl
        self.connect_timeout = connect_timeout
        self.id = ""
        self._pid = os.getpid()
        self._stop_calls = Flag()  # set when the session ends
        self._mutex = new_mutex()  # guards the following
        self.changed = Flag()
        self.last_seq = 0
        self.ended = False
        self.stopping = False
        self._requests: dict[Request, None] = {}  # an ordered set
        self._aborts = 0  # as a deadlock victim, since the session last finished its work
        self._last_keepalive = Result({}, -math.inf)

    # The stages of a request, in order

    async def register(self, wait: Waiter, request: Request, deadline: float) -> bool:
        """Number and add a request once the earlier ones allow it. False means timeout.

        The service remembers only a session's last acquire. A new one would withdraw an acquire
        that is still queued, and could overtake a cancel or release, so it must wait for those.
        """
        return await self._wait(wait, lambda: self._try_register(request), deadline)

    def _try_register(self, request: Request) -> bool:
        """Add request unless an earlier one is pending. The caller must hold the mutex."""
        for other in self._requests:
            if other.done:
                return False
            if other.lease is None:
                if other.caller.suspends and request.caller.blocks(other.caller):
                    raise errors.AlreadyHeldError(blocked_task(request, other))
                return False
        self.last_seq += 1
        request.seq = self.last_seq
        self._requests[request] = None
        _request.acquiring.add(request)
        return True

    def accept(
        self, request: Request, result: Result, keepalives: KeepAliveRecord, by_lock: dict[str, Request]
    ) -> bool:
        """Apply the final response to an acquire, and raise its error unless it is a grant.

        Each further lease of a set gets a request of its own, which is added to by_lock.
        False means that the grant took so long that its leases may have expired, so ask again.
        """
        lock = request.lock_of(result.response)
        status = result.response["status"]
        with self._mutex:
            self.check()
            if self.stopping:
                raise errors.SessionEndedError(f"session {self.id} is closing")
            if status == "ACQUIRE_STATUS_ALREADY_HELD":
                shared = any(r.lease and r.lock == lock.name and r.lease.shared for r in self._requests)
                text = f"lock {lock.name!r} is already held by this session; {advice(lock, shared)}"
                raise errors.AlreadyHeldError(text)
            if status != "ACQUIRE_STATUS_GRANTED":
                error = acquire_error(lock, result.response)
                if isinstance(error, errors.DeadlockError):
                    self._abort(error)
                raise error
            leases = self._new_leases(request, result, keepalives)
            if any(lease._is_late() for lease in leases):
                return False
            # The first request gets its lease last. Until then its cancellation releases them all,
            # so an interrupt leaves none behind.
            for lease in leases[1:]:
                held = replace(request, lock=lease.lock, lease=lease, poll=None)
                by_lock[lease.lock] = held
                self._requests[held] = None
            request.lease = leases[0]
            self._notify()
            for lease in leases:
                lease.check()
            return True

    def _new_leases(self, request: Request, result: Result, keepalives: KeepAliveRecord) -> list[Lease]:
        """Return the leases of a grant, in name order. The caller must hold the mutex."""
        granted = result.response["leases"] if len(request.locks) > 1 else [result.response["lease"]]
        # Callers build paths and fencing scopes from the names, so they must be their own.
        names = [state["lock"] for state in granted]
        if sorted(names) != sorted(request.locks):
            raise errors.Error(f"{FALSE_RESPONSE}: it grants {names!r:.100}")
        margin = self.ttl / 10  # for the work to stop before the deadline
        leases = [Lease(state, result.sent, margin, keepalives) for state in granted]
        # If the caller was blocked since the grant, keepalives have extended the leases.
        extended = leases_by_token(self._last_keepalive.response)
        for lease in leases:
            lease._warned = leases[0]._warned
            state = extended.get((lease.lock, lease.token))
            if state and not lease._is_late():
                lease._update(state, self._last_keepalive.sent)
        return leases

    def _abort(self, error: errors.DeadlockError) -> None:
        """Stop the leases that a deadlock victim has lost. The caller must hold the mutex."""
        stop_leases(self._requests, Loss(Cause.DEADLOCK, str(error), error))
        self._aborts += 1
        if self._aborts == REPORT_ABORTS:
            text = (
                "job %r has been a deadlock victim %d times in a row; run fewer jobs at once, with a count in "
                "the scheduler or a semaphore among the locks taken first (%s)"
            )
            log(logging.WARNING, text, self.name, REPORT_ABORTS, error)

    def begin_use(self, requests: Collection[Request]) -> None:
        """Record that a block is about to use the requests' leases, or raise LeaseLostError."""
        with self._mutex:  # a close either sees this block or has stopped its leases
            for request in requests:
                if request.lease:
                    request.lease.check()
            _request.in_use.update(requests)

    def losses(self, leases: list[Lease]) -> list[tuple[Lease, Loss]]:
        """Return the known losses among the leases of a block that has ended."""
        # A close stops the leases one at a time, under the mutex. This block may have ended only
        # because the block that supplies its input was stopped first.
        with self._mutex if self.has_threads() else nullcontext():
            return [(lease, loss) for lease in leases if (loss := lease._final_loss()) and loss is not RELEASED]

    def finish(self, requests: Collection[Request]) -> None:
        """Mark requests as done, stop their leases, and have the background thread clean up."""
        for request in requests:
            request.done = True
        _request.acquiring.difference_update(requests)
        _request.in_use.difference_update(requests)
        if self.has_threads():
            with self._mutex:
                stop_leases(requests, RELEASED)
                self._notify()

    def forget(self, request: Request) -> None:
        """Remove a request whose cancellation or release the service has acknowledged."""
        with self._mutex:
            if not self.ended:  # otherwise the close still needs it
                del self._requests[request]
                self._notify()

    async def wait_until_forgotten(self, wait: Waiter, requests: Collection[Request], deadline: float) -> None:
        await self._wait(wait, lambda: self._requests.keys().isdisjoint(requests), deadline)

    # All requests

    def requests(self) -> list[Request]:
        """Return the requests that have not been cleaned up. After the end, they stay the same."""
        with self._mutex:
            return list(self._requests)

    def reset_aborts(self) -> None:
        with self._mutex:
            self._aborts = 0

    def inspect(self, visit: Callable[[Request], float]) -> float:
        """Call visit for each request, and return the earliest of the times that it returns.

        visit runs under the mutex, so it must not wait. An ended session visits nothing.
        """
        with self._mutex:
            if self.ended:
                return math.inf
            return min(map(visit, self._requests), default=math.inf)

    def apply_keepalive(self, result: Result) -> None:
        """Extend the leases that a keepalive response lists, and stop those that have ended."""
        listed = leases_by_token(result.response)
        last = int(result.response.get("lastSeq", 0))
        status = result.response.get("lastStatus")
        with self._mutex:
            self._last_keepalive = result
            for request in self._requests:
                # The response may be older than a grant. That it omits a lease proves the lease's
                # end only if the service had already decided the request.
                last_decided = request.seq == last and status != QUEUED
                decided = request.seq < last or last_decided
                lease = request.lease
                if lease is None:
                    if decided and request.poll:
                        self.transport.dispatcher.fetch(request.poll)
                    continue
                if not request.started:
                    self._notify()  # its caller may be waiting for the lease to be extended
                if status == "ACQUIRE_STATUS_DEADLOCK" and request.seq < last:
                    error = errors.DeadlockError("deadlock: this session is the victim")
                    lease._stop(Loss(Cause.DEADLOCK, str(error), error))
                state = listed.get((lease.lock, lease.token))
                if state:
                    lease._update(state, result.sent)
                elif decided:
                    lease._stop(REVOKED_BY_FORCE)
                    if not request.releasing:
                        request.confirm(REVOKED_BY_FORCE)

    # The end of the session

    async def stop_blocks(self, wait: Waiter, caller: Caller) -> bool:
        """Stop the leases of other threads and tasks. Report whether their blocks have ended."""

        def running() -> bool:
            others = (r for r in _request.in_use.copy() if r.session_id == self.id and not caller.is_same(r.caller))
            return any(not r.caller.is_stranded() for r in others)

        if not self.has_threads():
            return True
        with self._mutex:
            if not running():
                self.end(CLOSED)
                return True
            self.stopping = True
            stop_leases(self._requests, Loss(Cause.SESSION_ENDED, "the session was closed"))
        if not self.may_wait(wait):
            return True  # there is no caller to report to
        stopped = await self._wait(wait, lambda: not running(), now() + STOP_TIMEOUT)
        if not stopped:
            return False
        with self._mutex:  # in one step, so that no waiting block starts in between
            self.stopping = False
            self.end(CLOSED)
        return True

    def end(self, loss: Loss) -> None:
        """Stop the session's leases and calls. The background thread then closes it."""
        with self._mutex:
            self.ended = True
            stop_leases(self._requests, loss)
            self._notify()
        self._stop_calls.set()

    def check(self) -> None:
        """Raise SessionEndedError if this process can no longer use the session."""
        if self._pid != os.getpid():
            raise errors.SessionEndedError("the session belongs to the parent process; open a new one")
        if self.ended:
            raise errors.SessionEndedError(f"session {self.id} has ended")

    # Calling and waiting

    async def call(self, wait: Waiter, call: Call, deadline: float) -> Result:
        """Like Transport.call, but only until this session ends."""
        try:
            with self._stop_calls.calling(call.finished.set):
                return await self.transport.call(wait, call, deadline, self.check)
        except errors.SessionEndedError:
            with self._mutex:
                # After the end, the client's own close may have overtaken the call.
                if not self.ended and self.has_threads():
                    for request in self._requests:
                        request.confirm(SESSION_GONE)
                self.end(Loss(Cause.SESSION_ENDED, "the session has ended"))
            raise

    def has_threads(self) -> bool:
        """Return False after a fork or during shutdown, when the mutex may be locked forever."""
        return not sys.is_finalizing() and self._pid == os.getpid()

    def may_wait(self, wait: Waiter) -> bool:
        """Return False if waiting is impossible, as it can be under the garbage collector."""
        if wait is wait_in_background:
            return True
        if wait is wait_in_asyncio and isinstance(sys.exc_info()[1], GeneratorExit):
            return False
        return self.has_threads() and not in_background()

    async def _wait(self, wait: Waiter, condition: Callable[[], bool], deadline: float) -> bool:
        """Wait until the session ends or condition holds under the mutex. False means timeout."""
        while True:
            with self._mutex:
                if self.ended or condition():
                    return True
                changed = self.changed
            if now() >= deadline:
                return False
            await wait(changed, deadline)

    def _notify(self) -> None:
        """Wake all waiting threads and tasks. The caller must hold the mutex."""
        changed = self.changed
        self.changed = Flag()
        changed.set()
