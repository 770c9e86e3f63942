"""Sessions: acquiring, keeping and releasing leases.

KeyboardInterrupt can stop the application's thread anywhere. That thread therefore releases nothing
itself: it registers each request before sending it, and later merely marks the request as done.
Background threads, which are never interrupted, then cancel the request or release its lease.
"""

import math
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from . import errors
from ._block import block
from ._clock import Flag, Inbox, now
from ._lease import REVOKED, Lease
from ._transport import MAX_BACKOFF, QUEUED, Attempt, Message, Transport, duration, spawn

CLEANUP_TIMEOUT = 3.0  # how long the application waits for a release, or for a session to close
MAX_KEEPALIVE_INTERVAL = 5.0
MAX_POLL = 20.0


@dataclass(eq=False)
class _Request:
    """An acquire, tracked until its cancellation or release is acknowledged."""

    lock: str
    seq: int = 0
    lease: Lease | None = None
    started: bool = False  # the application has received the lease
    done: bool = False  # the request must be canceled, or its lease released
    cleaning: bool = False  # a thread is canceling or releasing it
    inbox: Inbox[Attempt | None] = field(default_factory=Inbox)  # the current poll's results


class Session:
    """An owner of leases, created by Client.session. Threads that share it acquire in turn."""

    def __init__(self, transport: Transport, session_id: str, ttl: float, connect_timeout: float) -> None:
        self.id = session_id
        self._transport, self._ttl, self._connect_timeout = transport, ttl, connect_timeout
        self._pid = os.getpid()
        self._mutex = threading.RLock()  # guards the following
        self._changed = Flag()  # see _notify
        self._requests: list[_Request] = []
        self._seq = 0
        self._ended = False

    @block
    def lock(
        self, name: str, *, timeout: float | None = None, shared: bool = False, limit: int = 0, min_hold: float = 0
    ) -> Iterator[Lease]:
        """Like Client.lock, but in this session. A nested call can raise DeadlockError."""
        with self.lock_all([name], timeout=timeout, shared=shared, limit=limit, min_hold=min_hold) as leases:
            yield leases[name]

    @block
    def lock_all(
        self,
        names: Iterable[str],
        *,
        timeout: float | None = None,
        shared: bool = False,
        limit: int = 0,
        min_hold: float = 0,
    ) -> Iterator[dict[str, Lease]]:
        """Like Client.lock_all, but in this session. A nested call can raise DeadlockError."""
        if isinstance(names, str):
            raise TypeError("lock_all takes a list of names; use lock for a single name")
        if min(timeout or 0, limit, min_hold) < 0:
            raise ValueError("timeout, limit and min_hold must not be negative")
        names = sorted(set(names))  # step 10
        deadline = math.inf if timeout is None else now() + timeout
        mode = "MODE_SHARED" if shared or limit else "MODE_EXCLUSIVE"
        options = {"mode": mode, "limit": limit, "minHold": duration(min_hold)}
        while True:
            requests = [_Request(name) for name in names]
            try:
                try:
                    leases = [self._acquire(request, options, deadline) for request in requests]
                    for lease in leases:
                        lease.check()
                except (errors.DeadlockError, errors.LeaseLostError) as e:
                    revoked = any(r.lease and r.lease._loss().startswith(REVOKED) for r in requests)
                    if now() >= deadline or (revoked and not isinstance(e, errors.DeadlockError)):
                        raise
                    with self._mutex:
                        if any(request.started for request in self._requests):
                            raise
                    continue  # no work has started, so start over
                for request in requests:
                    request.started = True
                yield dict(zip(names, leases))
                if self._has_threads():
                    for lease in leases:
                        lease.check()
                return
            finally:
                for request in requests:
                    request.done = True
                if self._has_threads():
                    with self._mutex:
                        _stop_leases(requests, "the lease was released")
                        self._notify()
                    self._wait(lambda: set(requests).isdisjoint(self._requests), now() + CLEANUP_TIMEOUT)

    def _acquire(self, request: _Request, options: Message, deadline: float) -> Lease:
        self._check()
        # However short the timeout is, allow enough time to learn whether the lock is free.
        respond_by = max(deadline, now() + self._connect_timeout)
        if not self._wait(lambda: self._register(request), respond_by):
            raise errors.UnavailableError(f"lock {request.lock!r}: an earlier request is still pending")
        body = options | {"seq": request.seq, "lock": request.lock, "noWait": now() >= deadline}
        queued = None
        while True:
            poll = min(self._ttl / 3, MAX_POLL) if queued else 0
            body["pollTimeout"], request.inbox = duration(poll), Inbox()
            try:
                result = self._call("Acquire", body, deadline if queued else respond_by, poll, request.inbox)
            except errors.UnavailableError:
                if queued:
                    raise _acquire_error(request.lock, queued) from None
                raise
            with self._mutex:
                self._check()
                if result.response["status"] == QUEUED:
                    queued = result.response
                elif result.response["status"] == "ACQUIRE_STATUS_GRANTED":
                    lease = Lease(result.response["lease"], result.sent, margin=self._ttl / 10)
                    if lease._loss() in ("", REVOKED):  # otherwise the response is too old (step 4)
                        request.lease = lease
                        self._notify()
                        lease.check()
                        return lease
                else:
                    error = _acquire_error(request.lock, result.response)
                    if isinstance(error, errors.DeadlockError):
                        _stop_leases(self._requests, str(error))  # step 8
                    raise error

    def _register(self, request: _Request) -> bool:
        """Add request unless an earlier one is pending (step 3). The caller must hold the mutex."""
        if idle := all(r.lease and not r.done for r in self._requests):
            request.seq = self._seq = self._seq + 1
            self._requests.append(request)
        return idle

    def _keep_alive(self) -> None:
        """Send keepalives until the session ends (step 2)."""
        sent = now()
        while not self._wait(lambda: self._ended, sent + min(self._ttl / 3, MAX_KEEPALIVE_INTERVAL)):
            if result := self._call_until_ended("KeepAlive", {}):
                sent = result.sent
                with self._mutex:
                    self._reconcile(result.response, sent)

    def _reconcile(self, response: Message, sent: float) -> None:
        """Apply a keepalive response (steps 5 and 6). The caller must hold the mutex."""
        listed = {(state["lock"], int(state["token"])): state for state in response.get("leases", [])}
        last = int(response.get("lastSeq", 0))
        for request in self._requests:
            decided = request.seq < last or (request.seq == last and response.get("lastStatus") != QUEUED)
            if request.lease is None:
                if not request.done and (decided or request.seq > last):
                    request.inbox.put(None)
            elif state := listed.get((request.lock, request.lease.token)):
                request.lease._update(state, sent)
            elif decided:
                request.lease._stop(f"{REVOKED} by force")

    def _monitor(self) -> None:
        """Clean up expired leases and finished requests until the session ends (steps 7 and 9)."""
        while not self._ended:
            with self._mutex:
                changed, wake_at = self._changed, math.inf
                for request in self._requests:
                    if request.lease and now() >= request.lease._deadline:
                        request.done = True
                    elif request.lease:
                        wake_at = min(wake_at, request.lease._deadline)
                    if request.done and not request.cleaning:
                        with suppress(RuntimeError):  # out of threads; try again in the next round
                            spawn(self._clean_up, request)
                            request.cleaning = True
            changed.wait(wake_at)

    def _clean_up(self, request: _Request) -> None:
        if request.lease:
            request.lease._stop("the lease was released")
            body = {"lock": request.lock, "token": request.lease.token, "skipMinHold": not request.started}
            self._call_until_ended("Release", body)
        else:
            self._call_until_ended("CancelAcquire", {"seq": request.seq})
        with self._mutex:
            self._requests.remove(request)
            self._notify()

    def _close(self) -> None:
        if self._has_threads():
            self._end("the session was closed")
            with suppress(errors.Error):  # the session expires instead
                self._transport.call("CloseSession", {"sessionId": self.id}, now() + CLEANUP_TIMEOUT)

    def _end(self, cause: str) -> None:
        with self._mutex:
            self._ended = True
            _stop_leases(self._requests, cause)
            self._notify()

    def _call(
        self,
        method: str,
        body: Message,
        deadline: float,
        poll: float = 0,
        inbox: Inbox[Attempt | None] | None = None,
    ) -> Attempt:
        body = body | {"sessionId": self.id}
        try:
            return self._transport.call(method, body, deadline, check=self._check, poll=poll, inbox=inbox)
        except errors.SessionEndedError:
            self._end("the session has ended")
            raise

    def _call_until_ended(self, method: str, body: Message) -> Attempt | None:
        while not self._ended:
            with suppress(errors.Error, RuntimeError):  # RuntimeError: out of threads
                return self._call(method, body, math.inf)
            time.sleep(min(self._ttl / 8, MAX_BACKOFF))
        return None

    def _wait(self, condition: Callable[[], bool], deadline: float) -> bool:
        """Wait until the session ends or condition holds under the mutex. False means timeout."""
        while True:
            with self._mutex:
                if self._ended or condition():
                    return True
                changed = self._changed
            if now() >= deadline:
                return False
            changed.wait(deadline)

    def _notify(self) -> None:
        """Wake all waiting threads. The caller must hold the mutex."""
        changed, self._changed = self._changed, Flag()
        changed.set()

    def _check(self) -> None:
        if self._pid != os.getpid():
            raise errors.SessionEndedError("the session belongs to the parent process; open a new one")
        if self._ended:
            raise errors.SessionEndedError(f"session {self.id} has ended")

    def _has_threads(self) -> bool:
        """Return False after a fork or during shutdown, when the mutex may be locked forever."""
        return not sys.is_finalizing() and self._pid == os.getpid()


def _stop_leases(requests: list[_Request], cause: str) -> None:
    for request in requests:
        if request.lease:
            request.lease._stop(cause)


def _acquire_error(lock: str, response: Message) -> errors.Error:
    def holder(session: Message, lease: Message) -> errors.Holder:
        return errors.Holder(session.get("name", ""), int(lease["token"]), session.get("metadata", {}))

    match response["status"].removeprefix("ACQUIRE_STATUS_"):
        case "QUEUED" | "LOCKED":
            holders = tuple(holder(h["session"], h["lease"]) for h in response.get("holders", []))
            state = "held by"
            if not holders and (hold := response.get("minHold")):
                holders, state = (holder(hold["session"], hold),), "in the minimum hold of"
            return errors.LockedError(f"lock {lock!r} is {state} {', '.join(map(str, holders))}", lock, holders)
        case "DEADLOCK":
            cycle = tuple(
                errors.WaitEdge(edge["waiter"].get("name", ""), edge["lock"], edge["blocker"].get("name", ""))
                for edge in response.get("cycle", [])
            )
            # If one acquire has many victims, the later ones get no cycle (A3).
            detail = "; ".join(map(str, cycle)) or "this session is one of many victims"
            return errors.DeadlockError(f"deadlock: {detail}", cycle)
        case "ENDED":
            return errors.LeaseLostError(f"lock {lock!r}: the lease ended before the grant arrived")
        case "ALREADY_HELD":
            return errors.Error(f"this session already holds {lock!r}; locks are not reentrant")
    return errors.Error(f"lock {lock!r}: an operator canceled the request")
