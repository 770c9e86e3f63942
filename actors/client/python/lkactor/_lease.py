"""A lease and its local deadline (steps 4, 5 and 8)."""

import math
import os
import threading

from ._clock import Flag, now
from ._transport import Message
from .errors import LeaseLostError

REVOKED = "the lease was revoked"


class Lease:
    """A session's hold on a lock. It is safe for concurrent use.

    Attributes:
        lock: The name of the lock.
        token: The fencing token, which increases with every grant of the lock (Q2).
        shared: Whether other sessions can hold the lock at the same time.
        slot: The semaphore slot, counting from 0, or None without a limit (N11).
        scope: The name under which an external store should compare tokens (P3).
        lost: An event that is set, and never cleared, when the work must stop or the block ends.
    """

    def __init__(self, granted: Message, sent: float, margin: float) -> None:
        self.lock: str = granted["lock"]
        self.token = int(granted["token"])
        self.shared: bool = granted.get("mode") == "MODE_SHARED"
        self.slot: int | None = granted.get("slot")
        self.scope = self.lock if self.slot is None else f"{self.lock}#{self.slot}"
        self.lost: threading.Event = _LostEvent(self)
        self._stopped = Flag()
        self._pid, self._margin, self._cause = os.getpid(), margin, REVOKED if granted.get("revoked") else ""
        self._deadline = _local_deadline(granted, sent)

    def __repr__(self) -> str:
        return f"<Lease {self.scope!r}, token {self.token}>"

    def check(self) -> None:
        """Raise LeaseLostError if the work must stop. This makes no network call."""
        if cause := self._loss():
            raise LeaseLostError(f"lock {self.lock!r}, token {self.token}: {cause}")

    def _loss(self) -> str:
        """Return why the lease is unusable, if it is. Signal handlers may call this."""
        if self._pid != os.getpid():
            return "the lease belongs to the parent process"
        if now() >= self._deadline - self._margin:
            self._cause = self._cause or "the lease expired: the process stalled or could not reach the service"
        return self._cause

    def _stop(self, cause: str) -> None:
        if not self._loss():
            self._cause = cause
            self._stopped.set()

    def _update(self, state: Message, sent: float) -> None:
        if not self._loss():
            self._deadline = max(self._deadline, _local_deadline(state, sent))
        if state.get("revoked"):
            self._stop(REVOKED)


def _local_deadline(state: Message, sent: float) -> float:
    return sent + 0.999 * float(state.get("remaining", "0s").removesuffix("s"))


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
        self._lease._stop("the application stopped the lease")

    def wait(self, timeout: float | None = None) -> bool:
        lease, deadline = self._lease, math.inf if timeout is None else now() + timeout
        while not self.is_set() and now() < deadline:
            lease._stopped.wait(min(deadline, lease._deadline - lease._margin))
        return self.is_set()
