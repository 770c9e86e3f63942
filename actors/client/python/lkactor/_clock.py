"""The clock for all deadlines, and ways to wait for them."""

import sys
import threading
import time
from collections import deque
from contextlib import suppress
from typing import Generic, TypeVar

T = TypeVar("T")

# A wait's timeout may not advance while the machine is suspended, so loops that wait read the clock
# at least this often, in seconds.
MAX_WAIT = 1.0


def now() -> float:
    """Return monotonic seconds. On Linux they include suspends, unlike time.monotonic."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.monotonic()


def until(deadline: float) -> float:
    """Return how long to wait before checking the deadline again."""
    return min(max(deadline - now(), 0), MAX_WAIT)


class Flag:
    """An event that is set once, and that KeyboardInterrupt cannot corrupt.

    The interrupt can leave the mutex of a threading.Event locked. A SimpleQueue is no substitute:
    before Python 3.13, its get can wait forever if a signal arrives near the timeout.
    """

    def __init__(self) -> None:
        self._unset = threading.Lock()
        self._unset.acquire()

    def set(self) -> None:
        with suppress(RuntimeError):  # already set
            self._unset.release()

    def wait(self, deadline: float) -> None:
        """Wait for at most until(deadline) seconds. The caller must then recheck its condition."""
        if self._unset.acquire(timeout=until(deadline)):
            self.set()  # wake the next waiter


class Inbox(Generic[T]):
    """A single-consumer queue. Like Flag, it cannot be corrupted by KeyboardInterrupt."""

    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._arrived = Flag()

    def put(self, item: T) -> None:
        self._items.append(item)
        self._arrived.set()

    def get(self, deadline: float) -> T:
        """Return the oldest item. Raise IndexError if none arrives within until(deadline)."""
        self._arrived = Flag()
        if not self._items:
            self._arrived.wait(deadline)
        return self._items.popleft()
