"""A lease and its local deadline.

A client that is cut off cannot be told that its lease has expired. Each lease therefore has a
deadline on the local clock that comes no later than the service's. The lease counts as lost shortly
before that, which gives the work time to stop. Every check reads the clock, because timers fire
late after a stall. A lost lease stays lost, even if a late response would have extended it.
"""

import enum
import logging
import math
import os
import threading
from collections.abc import Callable
from typing import NamedTuple, NoReturn

from ._clock import Flag, now, run, wait_blocking, wall_clock_offset
from ._keepalive_record import KeepAliveRecord
from ._log import log
from ._wire import Message, parse_duration
from .errors import LeaseLostError


class Cause(enum.Enum):
    """The kind of a loss, which decides whether a job may start over and what is logged."""

    EXPIRED = enum.auto()
    ABANDONED = enum.auto()  # its block can never end
    REVOKED = enum.auto()
    DEADLOCK = enum.auto()
    SESSION_ENDED = enum.auto()
    FINISHED = enum.auto()  # the application is done with the lease, or never owned it


class Loss(NamedTuple):
    """Why a lease is unusable. error is the exception behind it, if any."""

    cause: Cause
    text: str
    error: Exception | None = None


REVOKED = Loss(Cause.REVOKED, "the lease was revoked")
REVOKED_BY_FORCE = Loss(Cause.REVOKED, "the lease was revoked by force")
SESSION_GONE = Loss(
    Cause.SESSION_ENDED,
    "the session has ended: an operator used force, the service lost its state, or this machine was paused",
)
OVERSLEPT = Loss(Cause.EXPIRED, "the lease expired while this machine was asleep, according to the wall clock")
LOOP_CLOSED = Loss(Cause.ABANDONED, "the event loop of its task was closed")
CLOSED = Loss(Cause.FINISHED, "the session was closed")
RELEASED = Loss(Cause.FINISHED, "the lease was released")


class Lease:
    """A session's hold on a lock. It is safe for concurrent use.

    Attributes:
        lock: The name of the lock.
        token: The fencing token, which increases with every grant of the lock (Q2).
        shared: Whether other sessions can hold the lock at the same time.
        slot: The semaphore slot, counting from 0, or None without a limit (N11). It can reach or
            exceed the limit if an admin has stored a larger size (N16).
        scope: The name under which an external store should compare tokens (P3). Each slot
            has its own, so that the holders of a semaphore do not fence each other out.
        lost: An event that is set, and never cleared, when the work must stop or the lease is
            released.
    """

    def __init__(self, granted: Message, sent: float, margin: float, keepalives: KeepAliveRecord) -> None:
        self.lock: str = granted["lock"]
        self.token = int(granted["token"])
        self.shared: bool = granted.get("mode") == "MODE_SHARED"
        self.slot: int | None = granted.get("slot")
        self.scope = self.lock if self.slot is None else f"{self.lock}#{self.slot}"
        self.lost: threading.Event = _LostEvent(self)
        self._stopped = Flag()
        self._pid = os.getpid()
        # The lease counts as lost this many seconds before its deadline.
        self._margin = margin
        self._keepalives = keepalives
        self._known_loss = REVOKED if granted.get("revoked") else None
        self._missing: Loss | None = None  # why the service lacked the lease before its deadline
        self._stopped_at = math.inf
        self._deadline = _local_deadline(granted, sent)
        self._wall_deadline = self._deadline + wall_clock_offset()
        self._overslept = False  # only the wall clock had reached the deadline when the work ended
        self._warned: set[Cause] = set()  # shared by the leases of a set, which may be thousands
        self._unfenced_at: str | None = None  # its server, until a read has sent the token there
        # None for Client.lock and for once, which release only when the block ends
        self._release: Callable[[], None] | None = None

    def __repr__(self) -> str:
        return f"<Lease {self.scope!r}, token {self.token}>"

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lease cannot be pickled; pass (lease.scope, lease.token), which fenced accepts")

    def check(self) -> None:
        """Raise LeaseLostError if the work must stop. This makes no network call.

        A lease is lost when no keepalive has succeeded for 90% of the TTL, or when it is revoked.
        The client learns of a revocation from its next keepalive, usually within 5 s. For a sleep
        that ends at a loss, use lost.wait(seconds).

        Except on Linux and macOS, the clock may stand still while the machine is suspended, so the
        client may notice a loss only at its first keepalive after waking.
        """
        loss = self._loss()
        if loss:
            raise self._error(loss)

    def release(self) -> None:
        """Release the lease, on any thread. Further calls do nothing.

        Inside a block, only this lease ends, and the block goes on. To acquire more locks there,
        open the block with Client.session and use Session.lock. That may acquire this lock again
        in any mode, once any minimum hold has ended. This is how a reader becomes a writer. It must
        then read again, because another job may have written in between.

        If the lease was lost, release raises LeaseLostError, or DeadlockError for a victim, and
        the end of its block still fails. It waits up to 3 s for the service, or not at all in an
        async with, and the end of the block reports a loss that turns up later. After
        Client.acquire, it waits until the lease's deadline.

        Client.lock holds its lock until the block ends, so its lease raises RuntimeError. So does
        a lease with once.

        Release a lock with min_hold only after your last acquire, or a deadlock would make you wait
        for your own minimum hold.
        """
        if self._release is None:
            raise RuntimeError(
                f"lock {self.lock!r} is held until its block ends; "
                "to release it sooner, use lock_all, Session.lock or Client.acquire, without once"
            )
        self._release()

    def _interruption(self) -> Exception:
        """Return the error for a lost lease. A victim gets DeadlockError, so that it retries."""
        loss = self._loss()
        assert loss is not None
        return loss.error if loss.cause is Cause.DEADLOCK and loss.error else self._error(loss)

    def _error(self, loss: Loss) -> LeaseLostError:
        error = LeaseLostError(f"lock {self.lock!r}, token {self.token}: {loss.text}")
        error.__cause__ = loss.error
        return error

    def _loss(self) -> Loss | None:
        """Return why the lease is unusable, if it is. Signal handlers may call this."""
        if self._pid != os.getpid():
            return Loss(Cause.FINISHED, "the lease belongs to the parent process")
        if self._is_late():
            text = f"the lease expired: {self._keepalives.describe_gap()}"
            self._lose(Loss(Cause.EXPIRED, text, self._keepalives.unexpected))
        return self._known_loss

    def _final_loss(self) -> Loss | None:
        """Like _loss, when the work ends. Work that was only told to stop may have overrun."""
        if (loss := self._loss()) and loss in (REVOKED, CLOSED) and now() >= self._deadline:
            return Loss(Cause.EXPIRED, f"{loss.text}, and the work went on past its deadline")
        return loss

    def _is_late(self) -> bool:
        """Report whether the lease's time is up, although no loss has been recorded."""
        return self._known_loss is None and now() >= self._deadline - self._margin

    def _lost_to(self, cause: Cause) -> bool:
        loss = self._loss()
        return loss is not None and loss.cause is cause

    def _stop(self, loss: Loss) -> None:
        """Make the lease unusable. If it already is, the earlier cause stays."""
        if not self._loss():
            self._lose(loss)

    def _lose(self, loss: Loss) -> None:
        self._known_loss = loss
        self._stopped_at = now()
        self._stopped.set()
        # A deadlock is routine: the victim starts over, or gets DeadlockError.
        if loss.cause is Cause.DEADLOCK or loss.cause in self._warned:
            log(logging.DEBUG, "%s", self._error(loss))
        elif loss.cause is not Cause.FINISHED:
            self._warned.add(loss.cause)
            log(logging.WARNING, "%s", self._error(loss))

    def _end_work(self) -> None:
        """Note whether the lease has expired in a sleep that only the wall clock shows.

        A virtual machine on a laptop sleeps like that. The wall clock can also be set, so it counts
        only if the service does not confirm the lease.
        """
        if not self._loss():
            self._overslept = now() + wall_clock_offset() >= self._wall_deadline

    def _was_missing(self, loss: Loss) -> None:
        """Record that the service no longer has the lease.

        After its deadline, the lease may have expired in an outage that followed the work. Before
        the deadline it cannot have, so it was lost. A clock that has stood still only makes this
        test stricter.
        """
        if now() >= self._deadline and not self._overslept:
            return
        self._missing = loss
        if self._loss() in (None, RELEASED, CLOSED):
            self._lose(loss)

    def _update(self, state: Message, sent: float) -> None:
        """Apply a response that lists the lease. An old one never shortens it."""
        deadline = _local_deadline(state, sent)
        if not self._loss() and deadline > self._deadline:
            self._deadline = deadline
            self._wall_deadline = deadline + wall_clock_offset()
        if state.get("revoked"):
            self._stop(REVOKED)


def unreleased(leases: list[Lease]) -> list[Lease]:
    """Return the leases on which a block still depends, including those that it has lost."""
    return [lease for lease in leases if lease._known_loss is not RELEASED]


def leases_by_token(response: Message) -> dict[tuple[str, int], Message]:
    """Return the leases that a response lists, by lock and token."""
    return {(state["lock"], int(state["token"])): state for state in response.get("leases", [])}


def _local_deadline(state: Message, sent: float) -> float:
    """Return a local time before which the service will not expire a lease.

    The service measured the remaining time after the request was sent, so counting from then errs
    on the safe side. Counting from the response would add its delay, which has no bound. The factor
    allows for a service whose clock runs 0.1% faster.
    """
    return sent + 0.999 * parse_duration(state.get("remaining", "0s"))


class _LostEvent(threading.Event):
    """An event that checks the lease itself, so it is accurate even after a stall or a fork.

    It avoids the mutex of its base class, which a KeyboardInterrupt can leave locked.
    """

    def __init__(self, lease: Lease) -> None:
        super().__init__()
        self._lease = lease

    def is_set(self) -> bool:
        return bool(self._lease._loss())

    def set(self) -> None:
        self._lease._stop(Loss(Cause.FINISHED, "the application stopped the lease"))

    def wait(self, timeout: float | None = None) -> bool:
        deadline = math.inf if timeout is None else now() + timeout
        lease = self._lease
        while not self.is_set() and now() < deadline:
            run(wait_blocking(lease._stopped, min(deadline, lease._deadline - lease._margin)))
        return self.is_set()
