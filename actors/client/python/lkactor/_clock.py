"""The clock for all deadlines, and the ways to wait for them.

The client's logic is written once, as coroutines that await nothing but a Waiter. With asyncio, the
waiter suspends them. The other waiters block, so those coroutines never suspend, and run() executes
them without an event loop.
"""

import sys
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Generic, TypeVar

from . import _native
from ._log import use_gevent_loop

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
        self._is_set = False
        self._callbacks: list[Callable[[], object]] = []
        self._unset = _native.new_lock()
        self._unset.acquire()

    def set(self) -> None:
        self._is_set = True
        self._unblock()
        for callback in self._callbacks.copy():
            callback()

    def block(self, deadline: float) -> None:
        """Block this thread until the flag is set, for at most until(deadline) seconds."""
        if self._unset.acquire(timeout=until(deadline)):
            self._unblock()  # wake the next thread

    @contextmanager
    def calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """Call callback, on any thread, if the flag is set before or during the with block."""
        self._callbacks.append(callback)
        try:
            if self._is_set:
                callback()
            yield
        finally:
            self._callbacks.remove(callback)

    def _unblock(self) -> None:
        with suppress(RuntimeError):  # already released
            self._unset.release()


# A Waiter waits until a flag is set, for at most until(deadline) seconds. The caller must then
# recheck its condition.
Waiter = Callable[[Flag, float], Awaitable[None]]


async def wait_in_background(flag: Flag, deadline: float) -> None:
    """The waiter of this package's own threads."""
    flag.block(deadline)


async def wait_blocking(flag: Flag, deadline: float) -> None:
    """The waiter of the application's threads and greenlets."""
    gevent = _native.gevent()
    if gevent is None:
        flag.block(deadline)
        return
    woken = gevent.event.Event()
    loop = gevent.get_hub().loop
    if gevent.get_hub().main_hub:  # the hub of a pool's worker is destroyed with its thread
        use_gevent_loop(loop)
    with flag.calling(lambda: loop.run_callback_threadsafe(woken.set)):
        woken.wait(until(deadline))


async def wait_in_asyncio(flag: Flag, deadline: float) -> None:
    """The waiter of asyncio tasks."""
    import asyncio  # here, because importing it is slow

    loop = asyncio.get_running_loop()
    woken = asyncio.Event()

    def wake() -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(woken.set)

    timer = loop.call_later(until(deadline), woken.set)
    try:
        with flag.calling(wake):
            await woken.wait()
    finally:
        timer.cancel()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Return the result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call was suspended")


async def sleep(wait: Waiter, seconds: float) -> None:
    """Wait for at most MAX_WAIT seconds."""
    await wait(Flag(), now() + seconds)


class Inbox(Generic[T]):
    """A single-consumer queue. Like Flag, it cannot be corrupted by KeyboardInterrupt."""

    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._arrived = Flag()

    def put(self, item: T) -> None:
        self._items.append(item)
        self._arrived.set()

    async def get(self, wait: Waiter, deadline: float) -> T:
        """Return the oldest item. Raise IndexError if none arrives within until(deadline)."""
        self._arrived = Flag()
        if not self._items:
            await wait(self._arrived, deadline)
        return self._items.popleft()
