"""Sessions: acquiring, keeping and releasing leases.

KeyboardInterrupt can stop the application's thread anywhere. That thread therefore releases nothing
itself: it registers each request before sending it, and later merely marks the request as done.
The background thread, which is never interrupted, then cancels the request or releases its lease.
For the same reason, that thread opens and closes the session.
"""

import logging
import math
import os
import sys
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NoReturn

from . import errors
from ._block import Block, scope
from ._clock import MAX_WAIT, Flag, Waiter, now, run, wait_in_asyncio
from ._dispatcher import MAX_BACKOFF, Call, Result
from ._keepalive_record import KeepAliveRecord
from ._lease import CLOSED, LOOP_CLOSED, RELEASED, REVOKED, REVOKED_BY_FORCE, Cause, Lease, Loss, unreleased
from ._lock import Lock, check_seconds, in_name_order
from ._log import log, logger
from ._loop import check_can_call, in_background, start, wait_in_background
from ._native import new_mutex
from ._once import Record
from ._state import lock_state
from ._tasks import NOBODY, Caller, cancel_on_loss, current_caller, enclosing, parent_sessions
from ._transport import Transport
from ._wire import QUEUED, Message, duration

CLEANUP_TIMEOUT = 3.0  # how long the application waits for a release, or for a session to close
STOP_TIMEOUT = 5.0  # how long a session waits for the blocks of other threads and tasks
MAX_KEEPALIVE_INTERVAL = 5.0
KEEPALIVE_BATCHES = 4  # per interval, for all sessions of a client
MAX_POLL = 20.0
MAX_CLEANUPS = 256  # the releases that a session has in progress; thousands would delay keepalives
CHECK_MOVES_EVERY = 30.0  # whether a waiting job has moved to a lock that its caller holds
MAX_SLOW_ATTEMPTS = 3  # how many in a row may fail because the service responds too late
REPORT_WAIT_AFTER = 3.0
REFRESH_TIMEOUT = 1.0  # how long that report waits to learn the current holders
REPORT_RUNNING_AFTER = 10.0  # how long a block may go on after a loss before it is reported
REPORT_ABORTS = 10  # how often in a row a session may be a deadlock victim before it is reported

NO_UPGRADE = "a shared lease cannot be upgraded"
UPGRADE_ADVICE = f"{NO_UPGRADE}: release it, acquire the lock exclusively, and read again"


@dataclass(frozen=True)
class Options:
    """The arguments of lock, lock_all and acquire."""

    locks: list[Lock]  # in name order
    timeout: float | None
    owned: bool = True  # the locks belong to the calling thread or task
    releasable: bool = True  # the block may release a lease and go on

    def __post_init__(self) -> None:
        if self.timeout is not None:
            check_seconds("timeout", self.timeout)
        if any(lock.latest for lock in self.locks):
            if self.timeout == 0:
                raise ValueError("latest cannot be combined with timeout=0, because the newest job must wait its turn")
            if any(lock.max_queue for lock in self.locks):
                raise ValueError("latest cannot be combined with max_queue, which would refuse the newest job")
        with_once = [lock.name for lock in self.locks if lock.once]
        if len(with_once) > 1:
            raise ValueError(f"the locks {with_once!r} have once, but a job has only one record; keep it on one lock")


@dataclass(eq=False)
class _Request:
    """An acquire or one of its leases, tracked until its cancellation or release is acknowledged.

    Until the grant, the request for the first lock stands for all of them.
    """

    lock: str
    locks: dict[str, Lock]  # all those of the acquire, by name
    session_id: str
    caller: Caller
    seq: int = 0
    lease: Lease | None = None
    started: bool = False  # the application has received the lease
    done: bool = False  # the request must be canceled, or its lease released
    cleaning: bool = False  # the background thread is canceling or releasing it
    poll: Call | None = None  # the latest
    record: Record | None = None  # with once, after the work has succeeded

    def lock_of(self, response: Message) -> Lock:
        """Return the lock that the status of a response is about."""
        return self.locks.get(response.get("lock", ""), self.locks[self.lock])

    def clean_up_call(self) -> Call:
        """Return the call that ends the request (steps 7 and 9)."""
        body: Message = {"sessionId": self.session_id}
        if self.lease is None:
            return Call("CancelAcquire", body | {"seq": self.seq})
        body |= {"lock": self.lock, "token": self.lease.token, "skipMinHold": not self.started}
        if self.lease._lost_to(Cause.EXPIRED):
            body["expired"] = True  # N7
        return Call("Release", body)


class _WaitReport:
    """Logs a job's long wait, and then its end. The application's own thread runs the handlers."""

    def __init__(self) -> None:
        self._lock = ""  # that the last line is about
        self._current = False  # whether the last line still says what the wait is for
        self._since = now()

    def due(self) -> float:
        if self._current or not logger.isEnabledFor(logging.INFO):
            return math.inf
        return self._since + REPORT_WAIT_AFTER

    def waiting(self, lock: str, reason: str) -> None:
        self._lock = lock
        self._current = True
        logger.info("waiting: %s", reason)

    def reason_changed(self) -> None:
        self._current = False

    def waited(self) -> float:
        return now() - self._since

    def granted(self, leases: list[Lease]) -> None:
        for lease in leases:
            if lease.lock == self._lock:
                logger.info("acquired lock %r after %.1f s, with token %d", lease.lock, self.waited(), lease.token)


@dataclass
class _Expiries:
    """Ends a loop whose sessions or leases keep expiring because the service is slow."""

    ttl: float
    slow: int = 0  # in a row

    def count(self, latency: float) -> None:
        # A lease must last for the round trip that grants it, and for the one that extends it.
        self.slow = self.slow + 1 if latency > self.ttl / 3 else 0
        if self.slow == MAX_SLOW_ATTEMPTS:
            raise errors.UnavailableError(
                f"the lock service takes {latency:.3g} s to respond, so leases with a TTL of {self.ttl:g} s "
                "expire before they can be used; raise ttl"
            )


@dataclass
class _Job:
    """The wait of one block for all its locks."""

    caller: Caller
    deadline: float
    requests: dict[str, _Request] = field(default_factory=dict)  # of the current attempt, by lock
    report: _WaitReport = field(default_factory=_WaitReport)
    busy_at: float = -math.inf  # when it last found a lock busy

    def leases(self) -> list[Lease]:
        """Return the leases of the current attempt, in name order."""
        return [request.lease for request in self.requests.values() if request.lease]


# The requests of all clients whose leases a block is using, and those whose callers are still
# acquiring. They are plain sets, because copying one needs no mutex, which a fork could leave
# locked.
_started: set[_Request] = set()
_starting: set[_Request] = set()


class Session:
    """An owner of leases, created by Client.session. Those who share it acquire in turn."""

    def __init__(self, transport: Transport, ttl: float, connect_timeout: float, owner: Caller) -> None:
        self.id = ""
        self._name = ""
        self._transport = transport
        self._ttl = ttl
        self._connect_timeout = connect_timeout
        self._owner = owner
        self._pid = os.getpid()
        self._keepalives = KeepAliveRecord(ttl, now(), transport.problem)
        self._keepalive_poll: Call | None = None  # the latest that can replace keepalives
        self._opened = Flag()
        self._open_failure = ""  # of the latest attempt
        self._open_error: Exception | None = None
        self._closing = Flag()  # the session has ended, so its calls must stop
        self._closed = Flag()
        self._close_response: Message = {}
        self._close_by = math.inf  # when the application stops waiting for _closed
        # running blocks that have not been reported as slow to stop
        self._blocks: set[tuple[_Request, ...]] = set()
        self._mutex = new_mutex()  # guards the following
        self._changed = Flag()  # see _notify
        self._requests: dict[_Request, None] = {}  # an ordered set
        self._cleanups = 0  # the requests that are cleaning
        self._seq = 0
        self._aborts = 0  # since the session last finished its work
        self._last_keepalive = Result({}, -math.inf)
        self._ended = False
        self._stopping = False  # it is waiting for blocks to end, or has given up

    def __reduce__(self) -> NoReturn:
        raise TypeError("a session cannot be pickled; pass the client, and open a session in the other process")

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        shared: bool = False,
        limit: int = 0,
        min_hold: float = 0,
        max_queue: int = 0,
        latest: int | None = None,
        once: str | None = None,
    ) -> Block[Lease]:
        """Like Client.lock, but in this session. A nested call can raise DeadlockError.

        Without once, the block can release its lease early with Lease.release, and go on.
        """
        lock = Lock(name, shared=shared, limit=limit, min_hold=min_hold, max_queue=max_queue, latest=latest, once=once)
        options = Options([lock], timeout)
        return Block(lambda wait: only_lease(self._hold(wait, options)))

    def lock_all(self, locks: Iterable[str | Lock], *, timeout: float | None = None) -> Block[dict[str, Lease]]:
        """Like Client.lock_all, but in this session. A nested call can raise DeadlockError."""
        options = Options(in_name_order(locks), timeout)
        return Block(lambda wait: self._hold(wait, options))

    async def _open(self, wait: Waiter, body: Message) -> None:
        check_can_call()
        self._name = body["name"]
        deadline = now() + self._connect_timeout
        start(self._run, body, deadline)
        await self._wait_until_opened(wait, deadline)
        if now() > deadline + MAX_WAIT:  # the process was stalled, and a response may be waiting
            await self._wait_until_opened(wait, now() + MAX_WAIT)
        if not self._opened.is_set():
            raise self._transport.timed_out(self._open_failure)
        if self._open_error:
            raise self._open_error

    async def _wait_until_opened(self, wait: Waiter, deadline: float) -> None:
        while not self._opened.is_set() and now() < deadline:
            self._check()
            await wait(self._opened, deadline)

    @scope
    async def _hold(self, wait: Waiter, options: Options, close: bool = False) -> AsyncIterator[dict[str, Lease]]:
        """Hold locks during a block. With close, the session ends with the block."""
        check_can_call()
        deadline = math.inf if options.timeout is None else now() + options.timeout
        job = _Job(current_caller(wait), deadline)
        expiries = _Expiries(self._ttl)
        while True:
            job.requests = {}
            requests: tuple[_Request, ...] = ()
            try:
                try:
                    if options.locks:
                        await self._acquire(wait, job, options.locks)
                    requests = tuple(job.requests[lock.name] for lock in options.locks)
                    leases = job.leases()
                    for request, lock, lease in zip(requests, options.locks, leases):
                        if lock.once:
                            lease._release = partial(_refuse_release, lock.name)
                        elif options.releasable:
                            lease._release = partial(self._release, wait, request, lease)
                        await self._await_margin(wait, job, lease)
                    job.report.granted(leases)  # before the last check, because a handler can block
                    with self._mutex:  # a close either sees this block or has stopped its leases
                        for lease in leases:
                            lease.check()
                        _started.update(requests)
                except (errors.DeadlockError, errors.LeaseLostError) as e:
                    if not self._may_start_over(job, e):
                        raise
                    if isinstance(e, errors.LeaseLostError):
                        expiries.count(self._keepalives.latency)
                    if now() < deadline:
                        continue
                    first = options.locks[0].name
                    text = f"lock {first!r}: timed out before the work could start ({e})"
                    expired = any(lease._lost_to(Cause.EXPIRED) for lease in job.leases())
                    conflict = errors.LockedError(text, first)
                    raise (self._blame(job, conflict) if expired else conflict) from e
                for request in requests:
                    request.started = True
                    if not options.owned:
                        request.caller = NOBODY
                _starting.difference_update(requests)
                if options.owned:  # Client.acquire has no block that could stop
                    self._blocks.add(requests)
                with (
                    enclosing() if options.owned else nullcontext(),
                    cancel_on_loss(leases) if wait is wait_in_asyncio else nullcontext(),
                ):
                    yield {lease.lock: lease for lease in leases}
                self._blocks.discard(requests)
                if not self._has_threads():
                    return
                held = unreleased(leases)
                for lease in held:
                    lease.check()
                for request, lock, lease in zip(requests, options.locks, leases):
                    if lock.once:
                        await self._mark_done(wait, request, Record(lease, lock.once))
                if not self._blocks:  # otherwise an enclosing block may still be aborted
                    with self._mutex:
                        self._aborts = 0
                if close:
                    response = await self._close(wait)
                    _check_closed(held, response)
                return
            except BaseException:
                if close and len(options.locks) > 1 and self._has_threads():
                    self._end(CLOSED)  # one request instead of a release for each lock
                raise
            finally:
                for request in job.requests.values():
                    request.done = True
                self._blocks.discard(requests)
                self._finish(job.requests.values())
                await self._wait_for_clean_up(wait, job.requests.values())

    async def _await_margin(self, wait: Waiter, job: _Job, lease: Lease) -> None:
        """Wait until half the TTL is left. With less, the work might be stopped at once."""
        respond_by = max(job.deadline, now() + self._connect_timeout)
        while True:
            changed = self._changed
            lease.check()
            if lease._deadline - now() >= self._ttl / 2:
                return
            if now() >= respond_by:
                raise self._transport.unavailable("")
            await wait(changed, min(respond_by, lease._deadline - lease._margin))

    async def _mark_done(self, wait: Waiter, request: _Request, record: Record) -> None:
        request.record = record
        start(record.send, self._transport)
        if self._may_wait(wait):
            await record.join(wait)
            record.check()

    def _release(self, wait: Waiter, request: _Request, lease: Lease) -> None:
        """Release one lease of a running block. wait is the block's waiter."""
        if request not in _started:
            return  # it has been released, or the block has ended
        request.done = True
        self._finish([request])
        if wait is not wait_in_asyncio:  # the session's next acquire waits in any case (step 3)
            run(self._wait_for_clean_up(wait, [request]))
        if self._has_threads() and not lease._is_released():
            lease._check_deadlock()
            lease.check()

    def _finish(self, requests: Collection[_Request]) -> None:
        """Stop the leases of requests that are done, and have the background thread clean up."""
        _starting.difference_update(requests)
        _started.difference_update(requests)
        if self._has_threads():
            with self._mutex:
                _stop_leases(requests, RELEASED)
                self._notify()

    async def _wait_for_clean_up(self, wait: Waiter, requests: Collection[_Request]) -> None:
        if self._may_wait(wait):
            await self._wait(wait, lambda: self._requests.keys().isdisjoint(requests), now() + CLEANUP_TIMEOUT)

    def _count_abort(self, error: errors.DeadlockError) -> None:
        """Warn once if the session is a victim again and again. The caller must hold the mutex."""
        self._aborts += 1
        if self._aborts == REPORT_ABORTS:
            text = (
                "job %r has been a deadlock victim %d times in a row; run fewer jobs at once, with a count in "
                "the scheduler or a semaphore among the locks taken first (%s)"
            )
            log(logging.WARNING, text, self._name, REPORT_ABORTS, error)

    def _may_start_over(self, job: _Job, error: errors.Error) -> bool:
        """Report whether no work has started, and no operator wants the job stopped (step 10)."""
        revoked = any(lease._lost_to(Cause.REVOKED) for lease in job.leases())
        if revoked and not isinstance(error, errors.DeadlockError):
            return False
        with self._mutex:
            return not any(request.started for request in self._requests)

    async def _acquire(self, wait: Waiter, job: _Job, locks: list[Lock]) -> None:
        """Get a lease on each lock, with one request that the service grants as a whole (N15)."""
        request = _Request(locks[0].name, {lock.name: lock for lock in locks}, self.id, job.caller)
        job.requests[request.lock] = request
        self._check()
        report = job.report
        # However short the timeout is, allow enough time to learn whether the lock is free.
        respond_by = max(job.deadline, now() + self._connect_timeout)
        waited = False
        while not await self._wait(wait, lambda: self._register(request), min(respond_by, report.due())):
            text = f"lock {request.lock!r}: an earlier request of this session is still pending"
            if now() >= respond_by:
                raise errors.UnavailableError(text)
            report.waiting(request.lock, text)
            waited = True
        if waited:
            report.reason_changed()

        # A request with a version must be willing to queue (N13). If it is late, _poll gives up.
        no_wait = now() >= job.deadline and not any(lock.latest for lock in locks)
        claims = [lock._message(no_wait) for lock in locks]
        retry: Message = {"sessionId": self.id, "seq": request.seq}
        body = retry | (claims[0] if len(claims) == 1 else {"locks": claims})
        expiries = _Expiries(self._ttl)
        while True:
            result = await self._call(wait, _acquire_call(body, 0), respond_by)
            if len(claims) > 1:
                body = retry  # the service now knows the locks, which may be thousands
            status = result.response["status"]
            if status == "ACQUIRE_STATUS_LOCKED":
                lock = request.lock_of(result.response)
                error = _locked_error(lock.name, result.response)
                if not no_wait:
                    error.args = (f"{error}, and its queue has reached max_queue={lock.max_queue}",)
                nesting = await self._find_nesting(wait, request, result.response, respond_by)
                if nesting:
                    error.args = (f"{error}; {nesting}",)
                raise error
            if status == QUEUED:
                nesting = await self._find_nesting(wait, request, result.response, respond_by)
                if nesting:
                    raise errors.AlreadyHeldError(_with_size(nesting, result.response))
                nesting = await self._find_conflict(wait, request, respond_by)
                nesting = nesting or await self._find_blocked_task(wait, request, respond_by)
                if nesting:
                    raise errors.AlreadyHeldError(nesting)
                result = await self._poll(wait, job, request, body, result.response)
                respond_by = max(respond_by, now() + self._connect_timeout)
            if self._accept(job, request, result):
                return
            expiries.count(now() - result.sent)

    async def _poll(self, wait: Waiter, job: _Job, request: _Request, body: Message, queued: Message) -> Result:
        """Wait until a queued request is decided."""
        job.busy_at = now()
        deadline = job.deadline
        report = job.report
        checked = request.lock_of(queued)
        while now() < deadline:
            if now() >= report.due():
                with suppress(errors.UnavailableError):
                    result = await self._call(wait, _acquire_call(body, 0), min(deadline, now() + REFRESH_TIMEOUT))
                    if result.response["status"] != QUEUED:
                        return result
                    queued = result.response
                    job.busy_at = now()
                lock = request.lock_of(queued).name
                report.waiting(lock, str(_locked_error(lock, queued)))
            until = min(deadline, report.due())
            if len(request.locks) > 1:
                until = min(until, now() + CHECK_MOVES_EVERY)
            request.poll = _acquire_call(body, min(self._ttl / 3, MAX_POLL))
            # Only keepalives reveal a revoked lease, or a grant that was lost early in a long poll.
            if len(self._requests) == 1 and request.poll.poll <= MAX_KEEPALIVE_INTERVAL:
                self._keepalive_poll = request.poll
            try:
                return await self._call(wait, request.poll, until)
            except errors.UnavailableError:
                queued = request.poll.queued or queued
                job.busy_at = max(job.busy_at, request.poll.queued_at)
            if request.lock_of(queued) is not checked:
                with suppress(errors.UnavailableError):
                    nesting = await self._find_nesting(wait, request, queued, min(deadline, now() + REFRESH_TIMEOUT))
                    if nesting:
                        raise errors.AlreadyHeldError(_with_size(nesting, queued))
                    checked = request.lock_of(queued)
        raise self._blame(job, _locked_error(request.lock_of(queued).name, queued))

    def _blame(self, job: _Job, conflict: errors.LockedError) -> errors.Error:
        """Return the error for a timeout. After three unanswered polls, the lock may be free."""
        max_silence = min(max(self._ttl, REPORT_WAIT_AFTER), 3 * MAX_POLL)
        if job.deadline - job.busy_at > max_silence:
            return self._transport.unavailable("")
        return conflict

    def _accept(self, job: _Job, request: _Request, result: Result) -> bool:
        """Apply a final status. Return False if it is a grant that is too old to use (step 4)."""
        lock = request.lock_of(result.response)
        with self._mutex:
            self._check()
            if self._stopping:
                raise errors.SessionEndedError(f"session {self.id} is closing")
            if result.response["status"] == "ACQUIRE_STATUS_ALREADY_HELD":
                raise self._already_held(lock)
            if result.response["status"] != "ACQUIRE_STATUS_GRANTED":
                error = _acquire_error(lock, result.response)
                if isinstance(error, errors.DeadlockError):
                    _stop_leases(self._requests, Loss(Cause.DEADLOCK, str(error), error))  # step 8
                    self._count_abort(error)
                raise error
            leases = self._new_leases(request, result)
            if any(lease._is_late() for lease in leases):
                return False
            # The first request gets its lease last. Until then its cancellation releases them all,
            # so an interrupt leaves none behind.
            for lease in leases[1:]:
                held = replace(request, lock=lease.lock, lease=lease, poll=None)
                job.requests[lease.lock] = held
                self._requests[held] = None
            request.lease = leases[0]
            self._notify()
            for lease in leases:
                lease.check()
            return True

    def _new_leases(self, request: _Request, result: Result) -> list[Lease]:
        """Return the leases of a grant, in name order. The caller must hold the mutex."""
        granted = result.response["leases"] if len(request.locks) > 1 else [result.response["lease"]]
        leases = [Lease(state, result.sent, self._ttl / 10, self._keepalives) for state in granted]
        # If the caller was blocked since the grant, keepalives have extended the leases.
        extended = _by_token(self._last_keepalive.response)
        for lease in leases:
            lease._warned = leases[0]._warned
            state = extended.get((lease.lock, lease.token))
            if state and not lease._is_late():
                lease._update(state, self._last_keepalive.sent)
        return leases

    def _already_held(self, lock: Lock) -> errors.AlreadyHeldError:
        """Return the error for a lock that this session holds. The caller must hold the mutex."""
        held_shared = any(other.lease and other.lock == lock.name and other.lease.shared for other in self._requests)
        advice = UPGRADE_ADVICE if held_shared and not lock.shared else "locks are not reentrant"
        return errors.AlreadyHeldError(f"lock {lock.name!r} is already held by this session; {advice}")

    async def _find_nesting(self, wait: Waiter, request: _Request, response: Message, deadline: float) -> str:
        """Return an explanation if a holder of the response's lock is waiting for the caller."""
        lock = request.lock_of(response)
        held_shared = any(holder["lease"].get("mode") == "MODE_SHARED" for holder in response.get("holders", []))
        for held in _started.copy():
            encloses = held.lock == lock.name and request.caller.blocks(held.caller)
            if encloses and await self._holds(wait, held.session_id, lock.name, response, deadline):
                return _held_by_block(lock, held_shared)
        for parent in parent_sessions():
            if await self._holds(wait, parent, lock.name, response, deadline):
                return _held_by_parent(lock, held_shared)
        return ""

    async def _find_conflict(self, wait: Waiter, request: _Request, deadline: float) -> str:
        """Return an explanation if the caller holds another of the locks in a conflicting mode.

        Otherwise the job could wait for hours before it reaches the lock that it can never have.
        """
        if len(request.locks) == 1:
            return ""
        blocks = {
            held.session_id
            for held in _started.copy()
            if held.lock in request.locks and request.caller.blocks(held.caller)
        }
        for session_id in *blocks, *parent_sessions():
            session = await self._get_session(wait, session_id, deadline)
            for lease in session.get("leases", []):
                lock = request.locks.get(lease["lock"])
                held_shared = lease.get("mode") == "MODE_SHARED"
                if lock and not (held_shared and lock.shared and lock.limit != 1):
                    explain = _held_by_block if session_id in blocks else _held_by_parent
                    return explain(lock, held_shared)
        return ""

    async def _holds(self, wait: Waiter, session_id: str, lock: str, response: Message, deadline: float) -> bool:
        """Report whether a session holds the lock that a QUEUED or LOCKED response describes."""
        listed = [holder["session"].get("id") for holder in response.get("holders", [])]
        if session_id in listed:
            return True
        if len(listed) == response.get("holderCount", 0):
            return False
        session = await self._get_session(wait, session_id, deadline)
        return any(lease["lock"] == lock for lease in session.get("leases", []))

    async def _find_blocked_task(self, wait: Waiter, request: _Request, deadline: float) -> str:
        """Return an explanation if a task that the caller blocks is ahead in the queue of one of the locks."""
        if request.caller.suspends:
            return ""
        for other in _starting.copy():
            ahead = other.caller.suspends and not other.locks.keys().isdisjoint(request.locks)
            blocked = ahead and request.caller.blocks(other.caller)
            if blocked and await self._get_session(wait, other.session_id, deadline):
                return _blocked_task(request, other)
        return ""

    async def _get_session(self, wait: Waiter, session_id: str, deadline: float) -> Message:
        """Return a session, or {} if it has ended or belongs to another cluster or user."""
        try:
            result = await self._transport.call(wait, Call("GetSession", {"sessionId": session_id}), deadline)
        except (errors.SessionEndedError, errors.PermissionDeniedError):
            return {}
        session: Message = result.response["session"]
        return session

    def _register(self, request: _Request) -> bool:
        """Add request unless an earlier one is pending (step 3). The caller must hold the mutex."""
        for other in self._requests:
            if other.done:
                return False
            if other.lease is None:
                if other.caller.suspends and request.caller.blocks(other.caller):
                    raise errors.AlreadyHeldError(_blocked_task(request, other))
                return False
        self._seq += 1
        request.seq = self._seq
        self._requests[request] = None
        _starting.add(request)
        return True

    async def _run(self, body: Message, deadline: float) -> None:
        """Open the session, serve it and close it, on the background thread."""
        try:
            opened = await self._send_open(body, deadline)
            self.id = opened.response["sessionId"]
        except Exception as e:
            self._open_error = e
            self._opened.set()
            return
        self._transport.check_ttl()
        self._keepalives = KeepAliveRecord(self._ttl, opened.sent, self._transport.problem)
        start(self._keep_alive, opened.sent)
        self._opened.set()
        await self._monitor()
        if self._blocks:
            start(self._monitor_last_blocks)
        if not self._stopping:
            self._close_response = await self._send_close()
        self._closed.set()

    async def _send_open(self, body: Message, deadline: float) -> Result:
        def check() -> None:
            # An attempt may be under way, so wait for a moment to close the session that it opens.
            if now() >= self._close_by:
                self._check()

        def failed(error: str) -> None:
            self._open_failure = error

        expiries = _Expiries(self._ttl)
        while True:
            call = Call("OpenSession", body, failed=failed)
            opened = await self._transport.call(wait_in_background, call, deadline, check)
            # After a stall, the session would expire before its first keepalive.
            if now() - opened.sent <= 0.9 * self._ttl or now() >= deadline:
                return opened
            expiries.count(now() - opened.sent)

    async def _keep_alive(self, opened: float) -> None:
        """Send keepalives until the session ends (step 2)."""
        record = self._keepalives
        due = self._keepalive_after(opened)
        while await self._await_keepalive(due):
            try:
                call = Call("KeepAlive", {"sessionId": self.id}, failed=record.failed)
                result = await self._call(record.wait, call, math.inf)
                with self._mutex:
                    self._last_keepalive = result
                    self._reconcile(result.response, result.sent)
                record.succeeded(result.sent)
                due = self._keepalive_after(result.sent)
                continue
            except errors.SessionEndedError:
                return
            except errors.Error as e:
                record.failed(str(e))
            except Exception as e:
                record.failed_unexpectedly(e)
            due = now() + min(self._ttl / 8, MAX_BACKOFF)

    async def _await_keepalive(self, due: float) -> bool:
        """Wait until a keepalive is due, which polls postpone. False means the session ended."""
        while True:
            changed = self._changed
            if self._ended:
                return False
            wake_at = due
            poll = self._keepalive_poll
            if poll and poll.parked_at > -math.inf:
                # A parked poll has extended the session (N5). The next one needs time to be parked.
                self._keepalives.polled(poll.parked_at)
                grace = 0 if poll.done else poll.poll / 2
                wake_at = max(due, self._keepalive_after(poll.parked_at + grace))
            if now() >= wake_at:
                return True
            await self._keepalives.wait(changed, wake_at)

    def _keepalive_after(self, sent: float) -> float:
        """Return when the next keepalive is due. It is rounded down, to share a batch."""
        interval = min(self._ttl / 3, MAX_KEEPALIVE_INTERVAL)
        step = interval / KEEPALIVE_BATCHES
        phase = self._transport.phase
        return (math.floor((sent + interval) / step - phase) + phase) * step

    def _reconcile(self, response: Message, sent: float) -> None:
        """Apply a keepalive response (steps 5, 6 and 8). The caller must hold the mutex."""
        listed = _by_token(response)
        last = int(response.get("lastSeq", 0))
        status = response.get("lastStatus")
        for request in self._requests:
            last_decided = request.seq == last and status != QUEUED
            decided = request.seq < last or last_decided
            lease = request.lease
            if lease is None:
                if decided and request.poll:
                    self._transport.fetch(request.poll)
                continue
            if not request.started:
                self._notify()  # for _await_margin
            if status == "ACQUIRE_STATUS_DEADLOCK" and request.seq < last:
                error = errors.DeadlockError("deadlock: this session is the victim")
                lease._stop(Loss(Cause.DEADLOCK, str(error), error))
            state = listed.get((lease.lock, lease.token))
            if state:
                lease._update(state, sent)
            elif decided:
                lease._stop(REVOKED_BY_FORCE)

    async def _monitor(self) -> None:
        """Clean up expired leases and finished requests until the session ends (steps 7 and 9)."""
        while True:
            with self._mutex:
                if self._ended:
                    return
                changed = self._changed
                wake_at = min(map(self._inspect, self._requests), default=math.inf)
            wake_at = min(wake_at, self._inspect_blocks())
            if self._owner.is_stranded():
                await self._stop_blocks(wait_in_background, NOBODY)
                self._end(CLOSED)
            else:
                # Nothing announces a closed loop, and an interrupt can prevent a notification.
                await wait_in_background(changed, min(wake_at, now() + MAX_WAIT))

    async def _monitor_last_blocks(self) -> None:
        """Watch the blocks that outlive the session, until they end or have been reported."""
        while True:
            changed = self._changed
            wake_at = self._inspect_blocks()
            if wake_at == math.inf:
                return
            await wait_in_background(changed, wake_at)

    def _inspect(self, request: _Request) -> float:
        """Clean request up if needed, and return when to check again. Call it under the mutex."""
        if request.caller.is_stranded():
            _stop_leases([request], LOOP_CLOSED)
            request.done = True
            _starting.discard(request)
            _started.discard(request)
        wake_at = math.inf
        lease = request.lease
        if lease and not lease._loss():
            wake_at = lease._deadline - lease._margin
        elif lease and not self._stopping:  # while it waits for a block, keepalives hold the lock
            if now() >= lease._deadline:
                request.done = True
            else:
                wake_at = lease._deadline
        if request.done and not request.cleaning and self._cleanups < MAX_CLEANUPS:
            request.cleaning = True
            self._cleanups += 1
            start(self._clean_up, request)
        return wake_at

    def _inspect_blocks(self) -> float:
        return min(map(self._inspect_block, self._blocks.copy()), default=math.inf)

    def _inspect_block(self, block: tuple[_Request, ...]) -> float:
        """Report a block that goes on after a loss, once. Return when to check again."""
        leases = unreleased([request.lease for request in block if request.lease])
        due = min((lease._stopped_at for lease in leases), default=math.inf) + REPORT_RUNNING_AFTER
        if now() < due:
            return due
        self._blocks.discard(block)
        if not block[0].caller.is_stranded():
            text = (
                "job %r is still running %g s after it was told to stop, under the locks %r; "
                "call lease.check() between units of work"
            )
            log(logging.WARNING, text, self._name, REPORT_RUNNING_AFTER, [lease.lock for lease in leases])
        return math.inf

    async def _clean_up(self, request: _Request) -> None:
        """Release a request's lease or cancel it, until that succeeds or the session ends."""
        if request.lease:
            request.lease._stop(RELEASED)
        if request.record:  # the application may have been interrupted while it waited for it
            await request.record.join(wait_in_background)
        logged = False
        while not self._ended:
            call = request.clean_up_call()
            try:
                await self._call(wait_in_background, call, math.inf)
                break
            except Exception as e:
                if not logged and not self._ended:
                    text = f"{call.method} of lock {request.lock!r} failed, and is retried"
                    log(logging.WARNING, "%s", text, exception=e)
                    logged = True
                await wait_in_background(Flag(), now() + min(self._ttl / 8, MAX_BACKOFF))
        self._forget(request)

    def _forget(self, request: _Request) -> None:
        with self._mutex:
            self._cleanups -= 1
            if not self._ended:  # otherwise _send_close needs it
                del self._requests[request]
                self._notify()

    async def _stop_blocks(self, wait: Waiter, caller: Caller) -> bool:
        """Stop the leases of other threads and tasks. Report whether their blocks have ended."""

        def running() -> bool:
            others = (r for r in _started.copy() if r.session_id == self.id and not caller.is_same(r.caller))
            return any(not r.caller.is_stranded() for r in others)

        if not self._has_threads():
            return True
        with self._mutex:
            if not running():
                self._end(CLOSED)
                return True
            self._stopping = True
            _stop_leases(self._requests, Loss(Cause.SESSION_ENDED, "the session was closed"))
        if not self._may_wait(wait):
            return True  # there is no caller to report to
        stopped = await self._wait(wait, lambda: not running(), now() + STOP_TIMEOUT)
        if not stopped:
            return False
        self._stopping = False
        return True

    async def _close(self, wait: Waiter) -> Message:
        """End the session. Return the service's response, or {} if there is none."""
        if not self._has_threads():
            return {}
        self._close_by = min(self._close_by, now() + CLEANUP_TIMEOUT)
        self._end(CLOSED)
        if self.id and self._may_wait(wait):
            while not self._closed.is_set() and now() < self._close_by:
                await wait(self._closed, self._close_by)
        return self._close_response

    async def _send_close(self) -> Message:
        body: Message = {"sessionId": self.id}
        with self._mutex:
            self._end(CLOSED)
            leases = [request.lease for request in self._requests if request.lease]
            if leases and all(lease._lost_to(Cause.EXPIRED) for lease in leases):
                body["expired"] = True  # N7
            unused = [request for request in self._requests if not request.started]
            calls = self._abandon_calls(unused)
            records = [request.record for request in self._requests if request.record]
        _starting.difference_update(unused)
        for record in records:
            await record.join(wait_in_background)

        # The application waits less long, but a lock should not stay held because of a failover.
        deadline = now() + max(CLEANUP_TIMEOUT, min(self._ttl, self._connect_timeout))
        try:
            # Otherwise a lease that the application never used could leave a minimum hold (N10).
            for call in calls:
                with suppress(errors.Error):
                    await self._transport.call(wait_in_background, call, deadline)
            result = await self._transport.call(wait_in_background, Call("CloseSession", body), deadline)
            return result.response
        except Exception as e:
            log(logging.WARNING, "session %s could not be closed, and will expire: %r", self.id, e)
            return {}

    def _abandon_calls(self, unused: list[_Request]) -> list[Call]:
        """Return the calls that end the unused requests of a session that has ended."""
        last_set = {request for request in unused if request.seq == self._seq and len(request.locks) > 1}
        calls = [request.clean_up_call() for request in unused if request not in last_set]
        if last_set:  # a cancel releases all the leases of the last acquire (N6)
            calls.append(Call("CancelAcquire", {"sessionId": self.id, "seq": self._seq}))
        return calls

    def _end(self, loss: Loss) -> None:
        with self._mutex:
            self._ended = True
            _stop_leases(self._requests, loss)
            self._notify()
        self._closing.set()

    async def _call(self, wait: Waiter, call: Call, deadline: float) -> Result:
        """Like Transport.call, but only until this session ends."""
        try:
            with self._closing.calling(call.finished.set):
                return await self._transport.call(wait, call, deadline, self._check)
        except errors.SessionEndedError:
            self._end(Loss(Cause.SESSION_ENDED, "the session has ended"))
            raise

    async def _wait(self, wait: Waiter, condition: Callable[[], bool], deadline: float) -> bool:
        """Wait until the session ends or condition holds under the mutex. False means timeout."""
        while True:
            with self._mutex:
                if self._ended:
                    return True
                if condition():
                    return True
                changed = self._changed
            if now() >= deadline:
                return False
            await wait(changed, deadline)

    def _notify(self) -> None:
        """Wake all waiting threads and tasks. The caller must hold the mutex."""
        changed = self._changed
        self._changed = Flag()
        changed.set()

    def _check(self) -> None:
        if self._pid != os.getpid():
            raise errors.SessionEndedError("the session belongs to the parent process; open a new one")
        if self._ended:
            raise errors.SessionEndedError(f"session {self.id} has ended")

    def _has_threads(self) -> bool:
        """Return False after a fork or during shutdown, when the mutex may be locked forever."""
        return not sys.is_finalizing() and self._pid == os.getpid()

    def _may_wait(self, wait: Waiter) -> bool:
        """Return False if waiting is impossible, as it can be under the garbage collector."""
        if wait is wait_in_background:
            return True
        if wait is wait_in_asyncio and isinstance(sys.exc_info()[1], GeneratorExit):
            return False
        return self._has_threads() and not in_background()


@scope
async def only_lease(hold: AbstractAsyncContextManager[dict[str, Lease]]) -> AsyncIterator[Lease]:
    async with hold as leases:
        (lease,) = leases.values()
        yield lease


def _refuse_release(lock: str) -> NoReturn:
    raise RuntimeError(f"lock {lock!r} is held until its block ends, because once records the success under it")


def _acquire_call(body: Message, poll: float) -> Call:
    return Call("Acquire", body | {"pollTimeout": duration(poll)}, poll)


def _held_by_block(lock: Lock, held_shared: bool) -> str:
    advice = "locks are not reentrant (use Client.acquire for a lock that is released elsewhere)"
    if held_shared and not lock.shared:
        advice = f"{UPGRADE_ADVICE}, all in one client.session() and with session.lock"
    return f"lock {lock.name!r} is already held by an enclosing block of this thread or task, and {advice}"


def _held_by_parent(lock: Lock, held_shared: bool) -> str:
    advice = "locks are not reentrant"
    if held_shared and not lock.shared:
        advice = f"{NO_UPGRADE}: give the parent --lock {lock.name!r}"
    return f"lock {lock.name!r} is already held by a parent 'lkactor run' or 'lkactor acquire', and {advice}"


def _blocked_task(request: _Request, other: _Request) -> str:
    lock = min(request.locks.keys() & other.locks.keys(), default=request.lock)
    return (
        f"lock {lock!r}: waiting would block the event loop of a task that is ahead, "
        f"acquiring {other.lock!r}; use 'async with'"
    )


def _by_token(response: Message) -> dict[tuple[str, int], Message]:
    return {(state["lock"], int(state["token"])): state for state in response.get("leases", [])}


def _check_closed(leases: list[Lease], response: Message) -> None:
    """Raise LeaseLostError if CloseSession has proven that a lease ended early (step 11)."""
    # A duplicate of the request may have closed the session, and then the response says nothing.
    if not response.get("closed"):
        return
    listed = _by_token(response)
    for lease in leases:
        # Past its deadline, the lease may have expired after the work was done.
        if (lease.lock, lease.token) not in listed and now() < lease._deadline:
            error = lease._error(REVOKED_BY_FORCE)
            log(logging.WARNING, "%s", error)
            raise error


def _stop_leases(requests: Iterable[_Request], loss: Loss) -> None:
    for request in requests:
        if request.lease:
            request.lease._stop(loss)


def _locked_error(lock: str, response: Message) -> errors.LockedError:
    state = lock_state(lock, response)
    holders = state.holders
    relation = "held by"
    if state.min_hold and not holders:
        holders = (state.min_hold,)
        relation = "in the minimum hold of"
    names = ", ".join(map(str, holders))
    # A paused pool makes jobs wait even if it has no holder.
    condition = f"{relation} {names}" if holders else "unavailable"
    return errors.LockedError(_with_size(f"lock {lock!r} is {condition}", response), lock, holders)


def _with_size(message: str, response: Message) -> str:
    """Add the stored size of the response's lock to message, if it has one (N16)."""
    size = response.get("size")
    if size is None:
        return message
    if size == 0:
        return f"{message}; an admin has paused the pool"
    return f"{message}; an admin has set the pool's size to {size}"


def _wait_edge(edge: Message) -> errors.WaitEdge:
    waiter = edge["waiter"].get("name", "")
    blocker = edge["blocker"].get("name", "")
    return errors.WaitEdge(waiter, edge["lock"], blocker, edge.get("stuckHolders", 0))


def _replaced_error(lock: Lock, response: Message) -> errors.ReplacedError:
    version = lock.latest or 0
    latest = int(response.get("latest", 0))
    recorded = int(response.get("recordedLatest", 0))
    successor = f"version {latest}"
    if latest <= version:
        successor = "a higher version, which is no longer queued or recorded; run the job again"
    text = f"version {version} was replaced by {successor}"
    if version < recorded:
        text += (
            f"; the lock has recorded version {recorded}, and if that is wrong, "
            'see "lkactor latest show" and "lkactor latest reset"'
        )
    return errors.ReplacedError(text, lock.name, version, latest, recorded)


def _acquire_error(lock: Lock, response: Message) -> errors.Error:
    match response["status"].removeprefix("ACQUIRE_STATUS_"):
        case "DEADLOCK":
            cycle = tuple(_wait_edge(edge) for edge in response.get("cycle", []))
            # If one acquire has many victims, the later ones get no cycle (A3).
            detail = "; ".join(map(str, cycle)) or "this session is one of many victims"
            return errors.DeadlockError(f"deadlock: {detail}", cycle)
        case "REPLACED":
            return _replaced_error(lock, response)
        case "DONE":
            text = f"lock {lock.name!r}: skipped, already done for {lock.once!r}"
            return errors.AlreadyDoneError(text, lock.name, lock.once or "")
        case "ENDED":
            return errors.LeaseLostError(f"lock {lock.name!r}: the lease ended before the grant arrived")
    return errors.Error(f"lock {lock.name!r}: an operator canceled the request")
