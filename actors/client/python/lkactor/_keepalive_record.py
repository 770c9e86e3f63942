"""A session's keepalive history, from which LeaseLostError explains why a lease has expired."""

import logging
from collections.abc import Callable

from ._clock import Flag, now
from ._log import log
from ._loop import MAX_SLEEP, wait_in_background
from ._native import uwsgi_blocks_threads


class KeepAliveRecord:
    """The outcome of a session's recent keepalives. Only the background thread changes it.

    Attributes:
        latency: How long the last successful keepalive, or OpenSession, took.
        unexpected: The last unexpected exception since a keepalive has succeeded.
    """

    def __init__(self, ttl: float, opened: float, problem: Callable[[str], str]) -> None:
        self.latency = now() - opened
        self.unexpected: Exception | None = None
        self._problem = problem  # adds what is wrong with each address to the last error
        self._succeeded = opened
        self._error = ""
        self._max_sleep = min(MAX_SLEEP, ttl / 3)
        self._wake_at = opened + self._max_sleep
        self._longest_delay = 0.0
        self._stall = ttl / 10  # a longer delay is worth reporting

    async def wait(self, flag: Flag, deadline: float) -> None:
        """The waiter of the keepalive task. It records how late the task wakes."""
        self._wake_at = max(now(), min(deadline, now() + self._max_sleep))
        await wait_in_background(flag, self._wake_at)
        self._longest_delay = max(self._longest_delay, now() - self._wake_at)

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
        self.latency = now() - sent
        self._extended(sent)

    def polled(self, sent: float) -> None:
        """Record a poll that has taken the place of a keepalive."""
        if sent > self._succeeded:
            self._extended(sent)

    def _extended(self, sent: float) -> None:
        if self._error:
            log(logging.INFO, "keepalives have resumed")
        self.unexpected = None
        self._succeeded = sent
        self._error = ""
        self._longest_delay = 0

    def describe_gap(self) -> str:
        """Say when the last keepalive succeeded, and why none has since."""
        text = f"the last keepalive succeeded {now() - self._succeeded:.1f} s earlier"
        delay = max(self._longest_delay, now() - self._wake_at)
        if delay > self._stall:
            text += f"; this process was stalled for at least {delay:.1f} s, or a call held the GIL"
            if uwsgi_blocks_threads():
                text += ", as uWSGI does between requests unless you set enable-threads"
            if not self._error:
                return text
        return f"{text}; the later ones failed: {self._problem(self._error)}"
