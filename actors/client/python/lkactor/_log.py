"""The logger "lkactor".

Its handlers run on a thread of their own, so they delay no keepalive. Under gevent they run in a
greenlet of the application instead, because their locks must not be shared with real threads.
"""

import atexit
import logging
import os
import time
from collections import deque
from contextlib import suppress
from typing import Any

from ._native import gevent, new_lock, spawn

MAX_PENDING_RECORDS = 10_000  # beyond that, the oldest are dropped
START_TIMEOUT = 1.0  # how long a writer may take to start before another is tried, in seconds
EXIT_TIMEOUT = 1.0  # how long the process waits at exit for a blocked handler, in seconds

logger = logging.getLogger("lkactor")
logger.addHandler(logging.NullHandler())

_pending: deque[tuple[int, str, BaseException | None]] = deque(maxlen=MAX_PENDING_RECORDS)
_writing = new_lock()  # held by the thread that empties _pending
_starting_until = 0.0  # so that a burst of records starts only one writer
_gevent_loop: Any = None


def use_gevent_loop(loop: Any) -> None:
    """Write records on the given loop of the application from now on."""
    global _gevent_loop
    _gevent_loop = loop


def log(level: int, message: str, *args: object, exception: BaseException | None = None) -> None:
    global _starting_until
    if level < logger.getEffectiveLevel():  # unlike isEnabledFor, this takes no lock
        return
    _pending.append((level, message % args, exception))
    current = time.monotonic()
    if _writing.locked() or current < _starting_until:
        return
    _starting_until = current + START_TIMEOUT
    module = gevent()
    if module:
        if _gevent_loop:
            with suppress(ValueError):  # the application has destroyed its hub
                _gevent_loop.run_callback_threadsafe(module.spawn, _write_in_background)
        return
    with suppress(RuntimeError):  # out of threads, or the interpreter is exiting
        spawn(_write_in_background)


def _write_in_background() -> None:
    global _starting_until
    _starting_until = 0
    # A record can arrive just before the lock is released, so check again afterwards.
    while _pending:
        if not _writing.acquire(blocking=False):
            return
        _write_and_unlock()


@atexit.register
def _write_at_exit() -> None:
    if _writing.acquire(timeout=EXIT_TIMEOUT):
        _write_and_unlock()


def _write_and_unlock() -> None:
    try:
        while _pending:
            level, message, exception = _pending.popleft()
            logger.log(level, "%s", message, exc_info=exception)
    finally:
        _writing.release()


def _reset_after_fork() -> None:
    global _starting_until, _writing
    _starting_until = 0
    _writing = new_lock()
    _pending.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_after_fork)
