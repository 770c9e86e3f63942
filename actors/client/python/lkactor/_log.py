"""The logger "lkactor".

Its handlers run on a thread of their own, so they delay no keepalive. Under gevent they run in a
greenlet of the application instead, because their locks must not be shared with real threads.
"""

import atexit
import logging
import time
from collections import deque
from contextlib import suppress
from functools import partial

from ._hub import HubQueue
from ._native import PerProcess, gevent, new_lock, spawn

MAX_PENDING_RECORDS = 10_000  # beyond that, the oldest are dropped
START_TIMEOUT = 1.0  # how long a writer may take to start before another is tried, in seconds
EXIT_TIMEOUT = 1.0  # how long the process waits at exit for a blocked handler, in seconds

logger = logging.getLogger("lkactor")
_null_handler = logging.NullHandler()
logger.addHandler(_null_handler)

_hub: HubQueue | None = None


def use_hub(queue: HubQueue) -> None:
    """Write records in the application's gevent hub from now on."""
    global _hub
    _hub = queue


class _Writer:
    """The records of one process that have not been handled yet."""

    def __init__(self) -> None:
        self._pending: deque[tuple[int, str, BaseException | None]] = deque(maxlen=MAX_PENDING_RECORDS)
        self._writing = new_lock()  # held by the thread that empties _pending
        self._starting_until = 0.0  # so that a burst of records starts only one thread

    def add(self, level: int, message: str, exception: BaseException | None) -> None:
        self._pending.append((level, message, exception))
        current = time.monotonic()
        if self._writing.locked() or current < self._starting_until:
            return
        self._starting_until = current + START_TIMEOUT
        module = gevent()
        if module:
            if _hub:
                with suppress(ValueError):  # the application has destroyed its hub
                    _hub.post(partial(module.spawn, self._write_in_background))
            return
        with suppress(RuntimeError):  # out of threads, or the interpreter is exiting
            spawn(self._write_in_background)

    def flush(self) -> None:
        if self._writing.acquire(timeout=EXIT_TIMEOUT):
            self._write_and_unlock()

    def _write_in_background(self) -> None:
        self._starting_until = 0
        # A record can arrive just before the lock is released, so check again afterwards.
        while self._pending:
            if not self._writing.acquire(blocking=False):
                return
            self._write_and_unlock()

    def _write_and_unlock(self) -> None:
        try:
            while self._pending:
                level, message, exception = self._pending.popleft()
                logger.log(level, "%s", message, exc_info=exception)
        finally:
            self._writing.release()


_writer = PerProcess(_Writer)
atexit.register(lambda: _writer.get().flush())


def log(level: int, message: str, *args: object, exception: BaseException | None = None) -> None:
    if level >= logger.getEffectiveLevel():  # unlike isEnabledFor, this takes no lock
        _writer.get().add(level, message % args, exception)


def warn_visibly(message: str) -> None:
    """Log a warning on the application's thread. If logging is not configured, use stderr."""
    logger.warning("%s", message)
    configured = logger.handlers != [_null_handler] or logging.root.handlers
    if not configured and logging.lastResort and logger.isEnabledFor(logging.WARNING):
        logging.lastResort.handle(logging.makeLogRecord({"msg": message, "levelno": logging.WARNING}))
