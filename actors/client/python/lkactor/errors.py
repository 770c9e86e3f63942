"""The exceptions of this package. All of them can be pickled."""

import typing as _typing


class SessionInfo(_typing.NamedTuple):
    """The name, metadata and user of a session."""

    name: str
    metadata: dict[str, str]
    user: str = ""

    def __str__(self) -> str:
        return _describe(self, [])


class Holder(_typing.NamedTuple):
    """The name, metadata and user of a session that holds a lock, and its token."""

    name: str
    token: int
    metadata: dict[str, str]
    user: str = ""

    def __str__(self) -> str:
        return _describe(self, [f"token {self.token}"])


def _printable(value: object) -> str:
    """Return text from a server or another job, quoted if it could control a terminal or forge a line."""
    text = str(value)
    return text if text.isprintable() else repr(text)


def _describe(session: SessionInfo | Holder, details: list[str]) -> str:
    metadata = session.metadata
    details += [f"{key} {_printable(metadata[key])}" for key in ("host", "pid") if key in metadata]
    if session.user:
        details.append(f"user {session.user!r}")
    details += [f"{key} {metadata[key]!r}" for key in ("login", "reason") if key in metadata]
    return f"{session.name!r} ({', '.join(details)})" if details else repr(session.name)


class WaitEdge(_typing.NamedTuple):
    """The session named waiter is queued for lock, and blocker holds it (N8).

    If lock is a semaphore, stuck_holders counts its holders that could not finish (N11).
    """

    waiter: str
    lock: str
    blocker: str
    stuck_holders: int = 0

    def __str__(self) -> str:
        text = f"{self.waiter!r} waits for {self.lock!r} behind {self.blocker!r}"
        if self.stuck_holders:
            text += f" ({self.stuck_holders} of its holders are deadlocked)"
        return text


class Error(Exception):
    """The base class. Raised directly for invalid arguments, quotas and canceled requests.

    started becomes true when the error leaves a block whose work has begun, even if it comes from an
    inner block that never began. The same holds for a Client.session in which any block has begun,
    and for the errors in an ExceptionGroup.
    """

    started: bool = False
    _quota_full = False  # the request could succeed once other sessions of the user have ended
    _refused = False  # a lock was busy, and the request was not allowed to wait
    _revoked = False  # an operator has canceled the request


class LockedError(Error):
    """The lock was not granted in time.

    holders lists up to 10 holders. If a minimum hold blocks the lock, it lists the former holder.
    It can be empty if an admin has paused the pool (N16).
    """

    def __init__(self, message: str, lock: str = "", holders: tuple[Holder, ...] = ()) -> None:
        super().__init__(message)
        self.lock = lock
        self.holders = holders


class ReplacedError(Error):
    """A job with latest did not run, because a higher version was queued or recorded (N13).

    version is the job's own, and recorded is the lock's recorded version, or 0. latest is the
    highest that is queued or recorded. If it is not above version, the newer job has left the queue
    without running, so run this one again.
    """

    def __init__(self, message: str, lock: str = "", version: int = 0, latest: int = 0, recorded: int = 0) -> None:
        super().__init__(message)
        self.lock = lock
        self.version = version
        self.latest = latest
        self.recorded = recorded


class AlreadyDoneError(Error):
    """A block with once did not run, because a job has already succeeded for value."""

    def __init__(self, message: str, lock: str = "", value: str = "") -> None:
        super().__init__(message)
        self.lock = lock
        self.value = value


class NotRecordedError(Error):
    """A block with once ended normally, but may run again: the record failed, or its task was canceled."""


class AlreadyHeldError(Error):
    """The caller would wait for itself, or for a task that it blocks.

    Locks are not reentrant, and a shared lease cannot be upgraded.
    """


class DeadlockError(Error):
    """The session is the victim of the deadlock in cycle, and its leases are revoked (N8)."""

    def __init__(self, message: str, cycle: tuple[WaitEdge, ...] = ()) -> None:
        super().__init__(message)
        self.cycle = cycle


class LeaseLostError(Error):
    """The lease no longer protects the work."""


class SessionEndedError(Error):
    """The session has expired, was closed or belongs to another process."""


class StaleTokenError(Error):
    """The store has accepted a higher token and rejected this write (F1)."""


class WrongScopeError(Error):
    """A Ledger has recorded the job and value under other locks, so this is probably other work."""


class PermissionDeniedError(Error):
    """A credential or certificate was rejected, or the user lacks the required role."""


class UnavailableError(Error):
    """Time ran out because of an unreachable service, a full quota or an expired session. It is safe to retry."""


class OutcomeUnknownError(Error):
    """A write, a delete or a fenced block may have taken effect, or may still do so (N12)."""
