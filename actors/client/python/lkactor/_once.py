"""Recording that the work of a job with once has succeeded, so that later jobs skip it (N14)."""

from collections.abc import Awaitable, Callable

from ._batch import Call
from ._clock import MAX_WAIT, Flag, Waiter, now
from ._lease import Lease
from ._loop import wait_in_background
from ._transport import Transport
from .errors import Error, LeaseLostError, NotRecordedError

RECORD_TIMEOUT = 30.0
TASK_CANCELED = (
    "the task was canceled and its work may be incomplete; "
    "if the block has handled that cancellation, call uncancel() on the task"
)
EXITED = (
    "sys.exit ended the block, as a signal handler might; "
    "to record a success, leave the block normally, as in 'if code := main(): sys.exit(code)'"
)


class Record:
    """A MarkDone call on the background thread, where no interrupt or cancellation can stop it."""

    def __init__(self, lease: Lease, value: str) -> None:
        self._lease = lease
        self._value = value
        self.deadline = 0.0  # the block sets it when it decides to record
        self._finished = Flag()
        self._cause: Exception | None = None
        self.written = False
        self.awaited = True  # a block in a generator that is being closed cannot wait

    async def send(self, transport: Transport, confirm: Callable[[float], Awaitable[None]]) -> None:
        """Record the value, unless confirm raises an error. confirm receives the deadline."""
        call = Call("MarkDone", {"lock": self._lease.lock, "once": self._value, "token": self._lease.token})
        try:
            await confirm(self.deadline)
            await transport.call(wait_in_background, call, self.deadline)
            self.written = True
        except Exception as e:
            self._cause = e
        self._finished.set()

    async def join(self, wait: Waiter) -> None:
        """Wait until the call has ended, so that the next holder of the lock sees the record."""
        # The call gives up at its deadline, unless the background thread is stuck.
        deadline = self.deadline + MAX_WAIT
        while not self._finished.is_set() and now() < deadline:
            await wait(self._finished, deadline)

    def problem(self, canceled: bool) -> Error | None:
        """Return why there is no record, or None if it has been written or still may be."""
        if self.written or not (self.awaited or self._finished.is_set()):
            return None
        if isinstance(self._cause, LeaseLostError):
            return self._cause
        if self.deadline:
            text = f"the work succeeded, but {self._value!r} could not be recorded, so it may be repeated"
            text += f": {self._cause or 'timed out'}"
        else:
            text = f"{self._value!r} was not recorded, because {TASK_CANCELED if canceled else EXITED}"
        error = NotRecordedError(f"lock {self._lease.lock!r}: {text}")
        error.__cause__ = self._cause
        return error
