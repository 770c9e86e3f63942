"""Recording that the work of a job with once has succeeded, so that later jobs skip it (N14)."""

from collections.abc import Awaitable, Callable

from ._clock import MAX_WAIT, Flag, Waiter, now
from ._dispatcher import Call
from ._lease import Lease
from ._loop import wait_in_background
from ._transport import Transport
from .errors import LeaseLostError, NotRecordedError

RECORD_TIMEOUT = 30.0


class Record:
    """A MarkDone call on the background thread, where no interrupt or cancellation can stop it."""

    def __init__(self, lease: Lease, value: str) -> None:
        self._lease = lease
        self._value = value
        self._deadline = now() + RECORD_TIMEOUT
        self._finished = Flag()
        self._cause: Exception | None = None
        self._written = False

    async def send(self, transport: Transport, confirm: Callable[[float], Awaitable[None]]) -> None:
        """Record the value, unless confirm raises an error. confirm receives the deadline."""
        call = Call("MarkDone", {"lock": self._lease.lock, "once": self._value, "token": self._lease.token})
        try:
            await confirm(self._deadline)
            await transport.call(wait_in_background, call, self._deadline)
            self._written = True
        except Exception as e:
            self._cause = e
        self._finished.set()

    async def join(self, wait: Waiter) -> None:
        """Wait until the call has ended, so that the next holder of the lock sees the record."""
        # The call gives up at its deadline, unless the background thread is stuck.
        deadline = self._deadline + MAX_WAIT
        while not self._finished.is_set() and now() < deadline:
            await wait(self._finished, deadline)

    def check(self) -> None:
        """Raise LeaseLostError or NotRecordedError unless the call has succeeded."""
        if isinstance(self._cause, LeaseLostError):
            raise self._cause
        if not self._written:
            raise NotRecordedError(
                f"lock {self._lease.lock!r}: the work succeeded, but {self._value!r} could not be recorded, "
                f"so it may be repeated: {self._cause or 'timed out'}"
            ) from self._cause
