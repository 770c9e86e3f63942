"""The background thread, which runs the sessions and the network I/O of all clients.

It is a small event loop of its own. The application's loop may be blocked, and asyncio on another
thread would use the sockets and selectors that gevent has replaced. The thread starts on demand,
and ends as soon as it has nothing to do: if a server such as uWSGI forks while another thread holds
the GIL, the child never gets it. Nothing on the thread may block.
"""

import heapq
import itertools
import logging
import sys
import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any

from . import _native
from ._clock import MAX_WAIT, Flag, now, until
from ._log import log
from .errors import UnavailableError

# How long callbacks may run before the loop looks at its sockets again. It does not look after each
# one, because it may then have to wait for the GIL.
MAX_TURN = 0.02
MAX_SLEEP = 5.0  # of a task, so that the timers of waits that have ended do not pile up

_Callback = Callable[[], object]
_Task = Coroutine[Any, Any, None]


class _Loop:
    """The event loop of one process.

    Its queues hold a few entries for each session and call, so the quotas limit them.
    """

    def __init__(self) -> None:
        self.thread = 0
        self._starting = _native.new_mutex()  # guards changes of _running
        self._running = False
        self._owner = _native.new_lock()  # an interrupted post can start a second thread
        self._poller: _native.Poller | None = None
        self._sleeping = False
        self._ready: deque[_Callback] = deque()
        # Only the background thread uses the rest.
        self.sockets: dict[int, tuple[bool, _Callback]] = {}  # by descriptor; True waits to write
        self._timers: list[tuple[float, int, _Callback]] = []
        self._order = itertools.count()
        self._tasks: set[_Task] = set()

    def post(self, callback: _Callback) -> None:
        self._ready.append(callback)
        if not self._running:
            self._start_thread()
        if self._sleeping and self._poller:
            self._sleeping = False
            self._poller.wake()

    def step(self, task: _Task) -> None:
        """Run a task until it waits or ends."""
        self._tasks.discard(task)
        try:
            flag, deadline = task.send(None)
        except StopIteration:
            return
        self._tasks.add(task)
        waiting = [(task, flag)]  # emptied by the flag or the timer, whichever comes first

        def resume() -> None:
            if waiting:
                task, flag = waiting.pop()
                flag.unsubscribe(wake)
                self.step(task)

        def wake() -> None:
            self.post(resume)

        heapq.heappush(self._timers, (min(deadline, now() + MAX_SLEEP), next(self._order), resume))
        flag.subscribe(wake)

    def _start_thread(self) -> None:
        with self._starting:
            if not self._running:
                self._poller = self._poller or _native.Poller()
                _native.spawn(self._run, self._poller)
                self._running = True

    def _run(self, poller: _native.Poller) -> None:
        with self._owner:
            self.thread = _native.thread_id()
            while True:
                self._run_callbacks()
                if not self._tasks and not self._ready and self._stop():
                    return
                self._poll(poller)

    def _stop(self) -> bool:
        with self._starting:
            self._running = False
            if self._ready:  # post may have seen that the thread was still running
                self._running = True
                return False
            self.thread = 0
            return True

    def _run_callbacks(self) -> None:
        end = now() + MAX_TURN
        while self._ready and now() < end:
            try:
                self._ready.popleft()()
            except Exception as e:
                log(logging.ERROR, "a background task failed unexpectedly", exception=e)

    def _poll(self, poller: _native.Poller) -> None:
        timeout = until(self._timers[0][0]) if self._timers and self._tasks else MAX_WAIT
        self._sleeping = True
        if self._ready:
            timeout = 0
        try:
            ready = poller.wait({fd: write for fd, (write, _) in self.sockets.items()}, timeout)
        except Exception as e:
            # All sessions of the process rely on this thread, so it must go on.
            log(logging.ERROR, "waiting for the network failed unexpectedly", exception=e)
            Flag().block(timeout)
            ready = []
        self._sleeping = False
        # Sockets come first. After a stall, a response that has arrived must not count as late.
        for fd in ready:
            _, callback = self.sockets.pop(fd)
            callback()
        current = now()
        while self._timers and self._timers[0][0] <= current:
            _, _, callback = heapq.heappop(self._timers)
            self._ready.append(callback)


_loop = _native.PerProcess(_Loop)


def post(callback: _Callback) -> None:
    """Call callback on the background thread."""
    _loop.get().post(callback)


def start(function: Callable[..., _Task], *args: object) -> None:
    """Run a coroutine on the background thread. It must wait only with wait_in_background."""
    post(lambda: _loop.get().step(function(*args)))


def in_background() -> bool:
    """Report whether the caller is on the background thread, as any finalizer may be."""
    return _loop.get().thread == _native.thread_id()


def check_can_call() -> None:
    """Refuse a call that would wait forever, because the background thread cannot serve it."""
    if sys.is_finalizing():
        raise UnavailableError("cannot call the lock service while Python is shutting down; call it earlier")
    if in_background():
        raise UnavailableError("cannot call the lock service from a finalizer such as __del__; call it earlier")


@types.coroutine
def wait_in_background(flag: Flag, deadline: float) -> Generator[tuple[Flag, float], None, None]:
    """The waiter of the background thread's tasks."""
    yield flag, deadline


def watch(fd: int, write: bool) -> Flag:
    """Return a flag that is set once a socket is ready. Call unwatch before closing the socket."""
    ready = Flag()
    _loop.get().sockets[fd] = (write, ready.set)
    return ready


def unwatch(fd: int) -> None:
    _loop.get().sockets.pop(fd, None)
