"""The clock for all deadlines, and the ways to wait for them.

The client's logic is written once, as coroutines that await nothing but a Waiter. With asyncio and
on the background thread, the waiter suspends them. Otherwise it blocks, so those coroutines never
suspend, and run() executes them without an event loop.
"""

import sys
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar
from weakref import ref

from . import _native
from ._hub import queue_of
from ._log import use_hub

T = TypeVar("T")

# A wait's timeout may not advance while the machine is suspended, so loops that wait read the clock
# this often, in seconds.
MAX_WAIT = 1.0
# Limits for the application's threads; see _Sleepers.
MAX_WAKING_THREADS = 8
MAX_CLOCK_CHECKS = 50  # per second, for all threads together


def now() -> float:
    """Return monotonic seconds. On Linux and macOS they include suspends, unlike time.monotonic."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)
    return time.monotonic()


def wall_clock_offset() -> float:
    """Return how far the wall clock is ahead of now. It grows in a sleep that now does not count."""
    return time.time_ns() / 1e9 - now()  # the application's tests often mock time.time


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

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        if self._is_set:
            return
        self._is_set = True
        self._unblock()
        for callback in self._callbacks.copy():
            callback()

    def block(self, seconds: float) -> None:
        """Block this thread until the flag is set, for at most the given time."""
        if self._unset.acquire(timeout=seconds):
            self._unblock()  # wake the next thread

    def subscribe(self, callback: Callable[[], object]) -> None:
        """Call callback, on any thread and at least once, if the flag is set now or later."""
        self._callbacks.append(callback)
        if self._is_set:
            callback()

    def unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.remove(callback)

    @contextmanager
    def calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """Subscribe for the duration of a with block."""
        self.subscribe(callback)
        try:
            yield
        finally:
            self.unsubscribe(callback)

    def _unblock(self) -> None:
        with suppress(RuntimeError):  # already released
            self._unset.release()


class _Sleepers:
    """Lets many threads wait without waking together.

    A thread that waits for the GIL wakes 200 times per second. One response can be for a thousand
    threads, which would then leave no CPU for the holder of the GIL, or for keepalives.
    """

    def __init__(self) -> None:
        self._mutex = _native.new_mutex()  # guards the following
        self._all: set[Flag] = set()
        self._due: deque[Flag] = deque()
        self._waking: set[Flag] = set()  # set, but their threads have not run yet

    def wait(self, flag: Flag, deadline: float) -> None:
        woken = Flag()
        try:
            with self._mutex:
                self._all.add(woken)
            with flag.calling(lambda: self._wake(woken)):
                longest = max(MAX_WAIT, len(self._all) / MAX_CLOCK_CHECKS)
                woken.block(min(max(deadline - now(), 0), longest))
        finally:
            with self._mutex:
                self._all.discard(woken)
                self._waking.discard(woken)
                self._advance()

    def _wake(self, woken: Flag) -> None:
        with self._mutex:
            self._due.append(woken)
            self._advance()

    def _advance(self) -> None:
        while self._due and len(self._waking) < MAX_WAKING_THREADS:
            woken = self._due.popleft()
            if woken in self._all:
                self._waking.add(woken)
                woken.set()


_sleepers = _native.PerProcess(_Sleepers)


# A Waiter waits until a flag is set or a deadline has passed. It may return sooner, so the caller
# must recheck its condition.
Waiter = Callable[[Flag, float], Awaitable[None]]


async def wait_blocking(flag: Flag, deadline: float) -> None:
    """The waiter of the application's threads and greenlets."""
    gevent = _native.gevent()
    if gevent is None:
        if _native.thread_id() == threading.main_thread().ident:
            flag.block(until(deadline))  # a signal handler must not hold up the other threads
        else:
            _sleepers.get().wait(flag, deadline)
        return
    woken = gevent.event.Event()
    hub = gevent.get_hub()
    queue = queue_of(hub)
    if hub.main_hub:  # the hub of a pool's worker is destroyed with its thread
        use_hub(queue)
    with queue.waiting(), flag.calling(lambda: queue.post(woken.set)):
        woken.wait(until(deadline))


async def wait_in_asyncio(flag: Flag, deadline: float) -> None:
    """The waiter of asyncio tasks."""
    import asyncio  # here, because importing it is slow

    loop = asyncio.get_running_loop()
    woken = asyncio.Event()
    wake = woken.set
    timer = loop.call_later(until(deadline), wake)
    try:
        with flag.calling(in_loop(loop, wake)):
            await woken.wait()
    finally:
        timer.cancel()


def in_loop(loop: Any, callback: Callable[[], object]) -> Callable[[], None]:
    """Return a function that schedules callback from any thread. The caller must keep callback.

    The references are weak, so that the garbage collector can end the blocks of an abandoned loop.
    """
    weak_loop = ref(loop)
    weak_callback = ref(callback)

    def schedule() -> None:
        loop = weak_loop()
        callback = weak_callback()
        if loop and callback:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(callback)

    return schedule


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Return the result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call was suspended")
