"""What is needed to explain why keepalives did not extend a lease in time."""

import logging

from ._clock import MAX_WAIT, now
from ._log import log


class KeepAliveRecord:
    """The outcome of a session's recent keepalives. Only the keepalive thread changes it.

    Attributes:
        unexpected: The last unexpected exception since a keepalive has succeeded.
    """

    def __init__(self, ttl: float, opened: float) -> None:
        self.unexpected: Exception | None = None
        self._succeeded = opened
        self._error = ""
        self._awake = opened
        self._longest_sleep = 0.0
        # The keepalive thread wakes at least once per MAX_WAIT, and once per attempt or interval.
        self._stall = min(MAX_WAIT, max(ttl / 3, 0.25)) + ttl / 10

    def awake(self) -> None:
        """Record that the keepalive thread is running."""
        self._longest_sleep = max(self._longest_sleep, now() - self._awake)
        self._awake = now()

    def failed(self, error: str) -> None:
        if not self._error:
            log(logging.WARNING, "a keepalive failed: %s", error)
        self._error = error

    def failed_unexpectedly(self, exception: Exception) -> None:
        if not self.unexpected:
            log(logging.ERROR, "a keepalive failed unexpectedly", exception=exception)
        self.unexpected = exception
        self._error = repr(exception)

    def succeeded(self, sent: float) -> None:
        if self._error:
            log(logging.INFO, "keepalives have resumed")
        self.unexpected = None
        self._succeeded = sent
        self._error = ""
        self._longest_sleep = 0

    def describe_gap(self) -> str:
        """Say when the last keepalive succeeded, and why none has since."""
        text = f"the last keepalive succeeded {now() - self._succeeded:.1f} s earlier"
        sleep = max(self._longest_sleep, now() - self._awake)
        if sleep > self._stall:
            text += f"; this process was stalled for {sleep:.1f} s, or a call held the GIL"
            if not self._error:
                return text
        return f"{text}; the later ones failed: {self._error or 'no response'}"
