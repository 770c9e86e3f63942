"""Deciding how a job has ended. The request that closes its session tells the service (A6)."""

from collections.abc import Collection

from . import errors
from ._clock import now
from ._lease import REVOKED_BY_FORCE, Cause, Lease
from ._request import Request
from ._wire import Message

SUCCEEDED = "OUTCOME_KIND_SUCCEEDED"
FAILED = "OUTCOME_KIND_FAILED"
CANCELED = "OUTCOME_KIND_CANCELED"
LEASE_LOST = "OUTCOME_KIND_LEASE_LOST"


class Outcome:
    """The outcome of one session's job. A kind of "" means that it has none.

    The application's thread sets it before it ends the session, and the background thread reads it
    afterwards.
    """

    def __init__(self) -> None:
        self._started = False
        self._loss = ""  # the kind that the leases of the latest blocks imply
        self._kind = ""
        self._requests: Collection[Request] = ()

    def block_started(self) -> None:
        self._started = True
        self._loss = ""

    def block_failed(self, leases: Collection[Lease]) -> None:
        """Note whether a loss explains the failure. The exception may be that of a nested job."""
        for lease in leases:
            loss = lease._missing or lease._loss()
            if loss is None or loss.cause is Cause.FINISHED:
                continue
            if loss.cause is Cause.REVOKED and loss is not REVOKED_BY_FORCE:
                self._loss = self._loss or CANCELED
            else:
                self._loss = LEASE_LOST

    def succeed(self, requests: Collection[Request] = ()) -> None:
        """End the job normally. The service has yet to confirm the leases of requests."""
        self._requests = requests
        self._kind = SUCCEEDED if self._started else ""

    def fail(self, error: BaseException) -> None:
        """End the job with the exception that its caller gets."""
        self._kind = self._loss or self._kind_of(error)

    def fields(self) -> Message:
        """Return the fields of CloseSession. All releases must have been acknowledged."""
        if not self._kind:
            return {}
        if self._kind != SUCCEEDED:
            return {"outcome": {"kind": self._kind}}
        held = 0
        for request in self._requests:
            lease = request.lease
            if lease is None:
                continue
            if lease._missing:
                return {"outcome": {"kind": LEASE_LOST}}
            # After its deadline, a lease may have expired after its work, which does not fail the job.
            if request.unconfirmed and not request.releasing and (now() < lease._deadline or lease._overslept):
                held += 1
        return {"outcome": {"kind": SUCCEEDED}, "heldLeases": held}

    def _kind_of(self, error: BaseException) -> str:
        if isinstance(error, GeneratorExit):  # the caller needs no more items, which is no failure
            return ""
        if isinstance(error, SystemExit):
            if error.code not in (None, 0):
                return FAILED
            return SUCCEEDED if self._started else ""
        if not isinstance(error, Exception):  # such as KeyboardInterrupt or CancelledError
            return CANCELED
        if self._started or not isinstance(error, errors.Error):
            return FAILED
        if isinstance(error, (errors.AlreadyDoneError, errors.ReplacedError)) or error._refused or error._quota_full:
            return ""
        return CANCELED if error._revoked else FAILED
