"""The clock for all deadlines."""

import sys
import time
from contextlib import suppress
from queue import Empty, SimpleQueue

# Timed waits may stop during a suspend, so loops read the clock at least this often.
MAX_WAIT = 1.0


def now() -> float:
    """Return monotonic seconds. On Linux they include suspends, unlike time.monotonic."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def until(deadline: float) -> float:
    """Return how long to wait before checking the deadline again."""
    return min(max(deadline - now(), 0), MAX_WAIT)


def wait_for(event: SimpleQueue[None], deadline: float) -> None:
    """Wait at most until(deadline) for an item in event, and put it back for the next waiter.

    Unlike threading.Event and threading.Condition, this is safe from KeyboardInterrupt.
    """
    with suppress(Empty):
        event.put(event.get(timeout=until(deadline)))
