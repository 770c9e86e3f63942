"""Sessions: acquiring, keeping and releasing leases.

KeyboardInterrupt can stop the application's thread anywhere. That thread therefore releases nothing
itself: it registers each request before sending it, and later merely marks the request as done.
Background threads, which are never interrupted, then cancel the request or release its lease.
"""

import logging
import math
import os
import sys
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any

from . import errors
from ._block import Block, scope
from ._clock import Flag, Inbox, Waiter, now, run, sleep, wait_in_asyncio, wait_in_background
from ._keepalive import KeepAliveRecord
from ._lease import RELEASED, REVOKED_BY_FORCE, Cause, Lease, Loss
from ._log import log
from ._native import new_mutex, spawn
from ._tasks import Caller, cancel_on_loss, current_caller
from ._transport import MAX_BACKOFF, QUEUED, Attempt, Message, Transport, duration

CLEANUP_TIMEOUT = 3.0  # how long the application waits for a release, or for a session to close
STOP_TIMEOUT = 5.0  # how long a session waits for the blocks of other threads and tasks
MAX_KEEPALIVE_INTERVAL = 5.0
MAX_POLL = 20.0


@dataclass(frozen=True)
class Options:
    """The arguments of lock and lock_all."""

    names: Iterable[str]
    timeout: float | None
    shared: bool
    limit: int
    min_hold: float

    def __post_init__(self) -> None:
        if isinstance(self.names, str):
            raise TypeError("lock_all takes a list of names; use lock for a single name")
        if any(value < 0 for value in (self.timeout or 0, self.limit, self.min_hold)):
            raise ValueError("timeout, limit and min_hold must not be negative")

    def message(self) -> Message:
        mode = "MODE_SHARED" if self.shared or self.limit else "MODE_EXCLUSIVE"
        return {"mode": mode, "limit": self.limit, "minHold": duration(self.min_hold)}


@dataclass(eq=False)
class _Request:
    """An acquire, tracked until its cancellation or release is acknowledged."""

    lock: str
    session_id: str
    caller: Caller
    seq: int = 0
    lease: Lease | None = None
    started: bool = False  # the application has received the lease
    done: bool = False  # the request must be canceled, or its lease released
    cleaning: bool = False  # a thread is canceling or releasing it
    inbox: Inbox[Attempt | None] = field(default_factory=Inbox)  # the current poll's results

    def clean_up_call(self) -> tuple[str, Message]:
        """Return the method and the body of the call that ends the request (steps 7 and 9)."""
        body: Message = {"sessionId": self.session_id}
        if self.lease is None:
            return "CancelAcquire", body | {"seq": self.seq}
        body |= {"lock": self.lock, "token": self.lease.token, "skipMinHold": not self.started}
        if self.lease._lost_to(Cause.EXPIRED):
            body["expired"] = True  # N7
        return "Release", body


# The requests of all clients whose blocks have started. It is a plain set, because copying one
# needs no mutex, which a fork could leave locked.
_started: set[_Request] = set()


class Session:
    """An owner of leases, created by Client.session. Those who share it acquire in turn."""

    def __init__(self, transport: Transport, opened: Attempt, ttl: float, connect_timeout: float) -> None:
        self.id: str = opened.response["sessionId"]
        self._transport = transport
        self._ttl = ttl
        self._connect_timeout = connect_timeout
        self._pid = os.getpid()
        self._opened = opened.sent
        self._keepalives = KeepAliveRecord(ttl, opened.sent)
        self._mutex = new_mutex()  # guards the following
        self._changed = Flag()  # see _notify
        self._requests: list[_Request] = []
        self._seq = 0
        self._ended = False
        self._closed = False  # CloseSession has been sent
        self._stopping = False  # it is waiting for blocks to end, or has given up

    def lock(
        self, name: str, *, timeout: float | None = None, shared: bool = False, limit: int = 0, min_hold: float = 0
    ) -> Block[Lease]:
        """Like Client.lock, but in this session. A nested call can raise DeadlockError."""
        options = Options([name], timeout, shared, limit, min_hold)
        return Block(lambda wait: only_lease(self._hold(wait, options)))

    def lock_all(
        self,
        names: Iterable[str],
        *,
        timeout: float | None = None,
        shared: bool = False,
        limit: int = 0,
        min_hold: float = 0,
    ) -> Block[dict[str, Lease]]:
        """Like Client.lock_all, but in this session. A nested call can raise DeadlockError."""
        options = Options(names, timeout, shared, limit, min_hold)
        return Block(lambda wait: self._hold(wait, options))

    def _start(self) -> None:
        spawn(lambda: run(self._keep_alive()))
        spawn(self._monitor)

    @scope
    async def _hold(self, wait: Waiter, options: Options, close: bool = False) -> AsyncIterator[dict[str, Lease]]:
        """Hold locks during a block. With close, a block that ends normally closes the session."""
        names = sorted(set(options.names))  # step 10
        deadline = math.inf if options.timeout is None else now() + options.timeout
        while True:
            requests = [_Request(name, self.id, current_caller()) for name in names]
            try:
                try:
                    leases = []
                    for request in requests:
                        leases.append(await self._acquire(wait, request, options.message(), deadline))
                    with self._mutex:  # a close either sees this block or has stopped its leases
                        for lease in leases:
                            lease.check()
                        _started.update(requests)
                except (errors.DeadlockError, errors.LeaseLostError) as e:
                    if now() < deadline and self._may_start_over(requests, e):
                        continue
                    raise
                for request in requests:
                    request.started = True
                watch = cancel_on_loss(leases) if wait is wait_in_asyncio else nullcontext()
                with watch:
                    yield dict(zip(names, leases))
                if self._has_threads():
                    for lease in leases:
                        lease.check()
                    if close:
                        response = await self._close(wait)
                        _check_closed(leases, response)
                return
            finally:
                for request in requests:
                    request.done = True
                _started.difference_update(requests)
                if self._has_threads():
                    with self._mutex:
                        _stop_leases(requests, RELEASED)
                        self._notify()
                    await self._wait(wait, lambda: set(requests).isdisjoint(self._requests), now() + CLEANUP_TIMEOUT)

    def _may_start_over(self, requests: list[_Request], error: errors.Error) -> bool:
        """Report whether no work has started, and no operator wants the job stopped (step 10)."""
        revoked = any(r.lease and r.lease._lost_to(Cause.REVOKED) for r in requests)
        if revoked and not isinstance(error, errors.DeadlockError):
            return False
        with self._mutex:
            return not any(request.started for request in self._requests)

    async def _acquire(self, wait: Waiter, request: _Request, options: Message, deadline: float) -> Lease:
        self._check()
        # However short the timeout is, allow enough time to learn whether the lock is free.
        respond_by = max(deadline, now() + self._connect_timeout)
        registered = await self._wait(wait, lambda: self._register(request), respond_by)
        if not registered:
            raise errors.UnavailableError(f"lock {request.lock!r}: an earlier request is still pending")

        body = options | {"seq": request.seq, "lock": request.lock, "noWait": now() >= deadline}
        queued = None
        while True:
            poll = min(self._ttl / 3, MAX_POLL) if queued else 0
            body["pollTimeout"] = duration(poll)
            request.inbox = Inbox()
            limit = deadline if queued else respond_by
            try:
                result = await self._call(wait, "Acquire", body, limit, poll=poll, inbox=request.inbox)
            except errors.UnavailableError:
                if queued:
                    raise _locked_error(request.lock, queued) from None
                raise

            status = result.response["status"]
            if status == QUEUED:
                if not queued:
                    nesting = await self._find_nesting(wait, request, result.response, respond_by)
                    if nesting:
                        raise errors.AlreadyHeldError(nesting)
                queued = result.response
                continue
            if status == "ACQUIRE_STATUS_LOCKED":
                error = _locked_error(request.lock, result.response)
                nesting = await self._find_nesting(wait, request, result.response, respond_by)
                if nesting:
                    error.args = (f"{error}; {nesting}",)
                raise error
            lease = self._accept(request, result)
            if lease:
                return lease

    def _accept(self, request: _Request, result: Attempt) -> Lease | None:
        """Apply a final status. Return None if it is a grant that is too old to use (step 4)."""
        with self._mutex:
            self._check()
            if self._stopping:
                raise errors.SessionEndedError(f"session {self.id} is closing")
            if result.response["status"] != "ACQUIRE_STATUS_GRANTED":
                error = _acquire_error(request.lock, result.response)
                if isinstance(error, errors.DeadlockError):
                    _stop_leases(self._requests, Loss(Cause.DEADLOCK, str(error), error))  # step 8
                raise error
            lease = Lease(result.response["lease"], result.sent, self._ttl / 10, self._keepalives)
            if lease._is_late():
                return None
            request.lease = lease
            self._notify()
            lease.check()
            return lease

    async def _find_nesting(self, wait: Waiter, request: _Request, response: Message, deadline: float) -> str:
        """Return an explanation if a holder of the lock is waiting for the caller."""
        enclosing = {}
        for held in _started.copy():
            if held.lock == request.lock and request.caller.blocks(held.caller, wait):
                enclosing[held.session_id] = "an enclosing block of this thread or task"
        for parent in os.getenv("LKACTOR_SESSIONS", "").split():
            enclosing[parent] = "a parent 'lkactor run' or 'lkactor acquire'"
        for session_id, holder in enclosing.items():
            if await self._holds(wait, session_id, request.lock, response, deadline):
                return f"lock {request.lock!r} is already held by {holder}, and locks are not reentrant"
        return ""

    async def _holds(self, wait: Waiter, session_id: str, lock: str, response: Message, deadline: float) -> bool:
        """Report whether a session holds the lock that a QUEUED or LOCKED response describes."""
        listed = [holder["session"].get("id") for holder in response.get("holders", [])]
        if session_id in listed:
            return True
        if len(listed) == response.get("holderCount", 0):
            return False
        try:
            result = await self._transport.call(wait, "GetSession", {"sessionId": session_id}, deadline)
        except (errors.SessionEndedError, errors.PermissionDeniedError):
            return False  # it has ended, or belongs to another cluster or user
        return any(lease["lock"] == lock for lease in result.response["session"].get("leases", []))

    def _register(self, request: _Request) -> bool:
        """Add request unless an earlier one is pending (step 3). The caller must hold the mutex."""
        if not all(r.lease and not r.done for r in self._requests):
            return False
        self._seq += 1
        request.seq = self._seq
        self._requests.append(request)
        return True

    async def _keep_alive(self) -> None:
        """Send keepalives until the session ends (step 2)."""
        record = self._keepalives

        async def wait(flag: Flag, deadline: float) -> None:
            await wait_in_background(flag, deadline)
            record.awake()

        due = self._opened + min(self._ttl / 3, MAX_KEEPALIVE_INTERVAL)
        while not await self._wait(wait, lambda: False, due):
            try:
                result = await self._call(wait, "KeepAlive", {}, math.inf, failed=record.failed)
                with self._mutex:
                    self._reconcile(result.response, result.sent)
                record.succeeded(result.sent)
                due = result.sent + min(self._ttl / 3, MAX_KEEPALIVE_INTERVAL)
                continue
            except errors.SessionEndedError:
                return
            except errors.Error as e:
                record.failed(str(e))
            except Exception as e:
                record.failed_unexpectedly(e)
            due = now() + min(self._ttl / 8, MAX_BACKOFF)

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
                needs_resend = decided or request.seq > last
                if needs_resend and not request.done:
                    request.inbox.put(None)
                continue
            if status == "ACQUIRE_STATUS_DEADLOCK" and request.seq < last:
                error = errors.DeadlockError("deadlock: this session is the victim")
                lease._stop(Loss(Cause.DEADLOCK, str(error), error))
            state = listed.get((lease.lock, lease.token))
            if state:
                lease._update(state, sent)
            elif decided:
                lease._stop(REVOKED_BY_FORCE)

    def _monitor(self) -> None:
        """Clean up expired leases and finished requests until the session ends (steps 7 and 9)."""
        while not self._ended:
            with self._mutex:
                changed = self._changed
                wake_at = math.inf
                for request in self._requests:
                    # While the session waits for a block, keepalives hold the lock of its lease.
                    if request.lease and not self._stopping:
                        if now() >= request.lease._deadline:
                            request.done = True
                        else:
                            wake_at = min(wake_at, request.lease._deadline)
                    if request.done and not request.cleaning:
                        with suppress(RuntimeError):  # out of threads; try again in the next round
                            spawn(lambda request: run(self._clean_up(request)), request)
                            request.cleaning = True
            changed.block(wake_at)

    async def _clean_up(self, request: _Request) -> None:
        """Release a request's lease or cancel it, until that succeeds or the session ends."""
        if request.lease:
            request.lease._stop(RELEASED)
        method, body = request.clean_up_call()
        logged = False
        while not self._ended:
            try:
                await self._call(wait_in_background, method, body, math.inf)
                break
            except Exception as e:
                if not logged and not self._ended:
                    log(logging.WARNING, "%s of lock %r failed, and is retried", method, request.lock, exception=e)
                    logged = True
                await sleep(wait_in_background, min(self._ttl / 8, MAX_BACKOFF))
        with self._mutex:
            self._requests.remove(request)
            self._notify()

    async def _stop_blocks(self, wait: Waiter) -> bool:
        """Stop the leases of other threads and tasks. Report whether their blocks have ended."""
        caller = current_caller()

        def running() -> bool:
            return any(r.session_id == self.id and r.caller != caller for r in _started.copy())

        if not self._has_threads():
            return True
        with self._mutex:
            if not running():
                self._end(Loss(Cause.FINISHED, "the session was closed"))
                return True
            self._stopping = True
            _stop_leases(self._requests, Loss(Cause.SESSION_ENDED, "the session was closed"))
        stopped = await self._wait(wait, lambda: not running(), now() + STOP_TIMEOUT)
        if not stopped:
            return False
        self._stopping = False
        return True

    async def _close(self, wait: Waiter) -> Message:
        """End the session. Return the service's response, or {} if there is none."""
        if self._closed or self._stopping or not self._has_threads():
            return {}
        body: Message = {"sessionId": self.id}
        with self._mutex:
            self._end(Loss(Cause.FINISHED, "the session was closed"))
            leases = [request.lease for request in self._requests if request.lease]
            if leases and all(lease._lost_to(Cause.EXPIRED) for lease in leases):
                body["expired"] = True  # N7
            unused = [request for request in self._requests if not request.started]

        deadline = now() + CLEANUP_TIMEOUT
        results: Inbox[Message] = Inbox()

        def send() -> None:
            response = run(self._send_close(unused, body, deadline))
            results.put(response)

        spawn(send)
        self._closed = True
        while now() < deadline:
            with suppress(IndexError):
                return await results.get(wait, deadline)
        return {}

    async def _send_close(self, unused: list[_Request], body: Message, deadline: float) -> Message:
        try:
            # Otherwise a lease that the application never used could leave a minimum hold (N10).
            for request in unused:
                with suppress(errors.Error):
                    await self._transport.call(wait_in_background, *request.clean_up_call(), deadline)
            result = await self._transport.call(wait_in_background, "CloseSession", body, deadline)
            return result.response
        except Exception as e:
            log(logging.WARNING, "session %s could not be closed, and will expire: %r", self.id, e)
            return {}

    def _end(self, loss: Loss) -> None:
        with self._mutex:
            self._ended = True
            _stop_leases(self._requests, loss)
            self._notify()

    async def _call(self, wait: Waiter, method: str, body: Message, deadline: float, **options: Any) -> Attempt:
        """Like Transport.call, but for this session, and until it ends."""
        body = body | {"sessionId": self.id}
        try:
            return await self._transport.call(wait, method, body, deadline, check=self._check, **options)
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


@scope
async def only_lease(hold: AbstractAsyncContextManager[dict[str, Lease]]) -> AsyncIterator[Lease]:
    async with hold as leases:
        (lease,) = leases.values()
        yield lease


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


def _stop_leases(requests: list[_Request], loss: Loss) -> None:
    for request in requests:
        if request.lease:
            request.lease._stop(loss)


def _locked_error(lock: str, response: Message) -> errors.LockedError:
    def holder(session: Message, lease: Message) -> errors.Holder:
        name = session.get("name", "")
        return errors.Holder(name, int(lease["token"]), session.get("metadata", {}), session.get("user", ""))

    holders = tuple(holder(h["session"], h["lease"]) for h in response.get("holders", []))
    state = "held by"
    hold = response.get("minHold")
    if hold and not holders:
        holders = (holder(hold["session"], hold),)
        state = "in the minimum hold of"
    names = ", ".join(map(str, holders))
    return errors.LockedError(f"lock {lock!r} is {state} {names}", lock, holders)


def _wait_edge(edge: Message) -> errors.WaitEdge:
    return errors.WaitEdge(edge["waiter"].get("name", ""), edge["lock"], edge["blocker"].get("name", ""))


def _acquire_error(lock: str, response: Message) -> errors.Error:
    match response["status"].removeprefix("ACQUIRE_STATUS_"):
        case "DEADLOCK":
            cycle = tuple(_wait_edge(edge) for edge in response.get("cycle", []))
            # If one acquire has many victims, the later ones get no cycle (A3).
            detail = "; ".join(map(str, cycle)) or "this session is one of many victims"
            return errors.DeadlockError(f"deadlock: {detail}", cycle)
        case "ENDED":
            return errors.LeaseLostError(f"lock {lock!r}: the lease ended before the grant arrived")
        case "ALREADY_HELD":
            return errors.AlreadyHeldError(f"this session already holds {lock!r}; locks are not reentrant")
    return errors.Error(f"lock {lock!r}: an operator canceled the request")
