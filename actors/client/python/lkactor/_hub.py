"""Waking greenlets from other threads, by passing callbacks to their gevent hub.

gevent offers run_callback_threadsafe for this, but it has a race. It increments libev's count of
active watchers, which the hub's thread decrements without the GIL whenever a timer expires. If an
increment is lost, the hub later takes a waiting greenlet for a deadlock, and raises LoopExit in the
application. Sending to an async watcher leaves that count alone.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any


class HubQueue:
    """The callbacks that a hub has yet to run. Only post may be called from another thread.

    The queue needs no limit, because it holds only a few for each waiting greenlet and for the log.
    """

    def __init__(self, loop: Any) -> None:
        self._loop = loop
        self._callbacks: deque[Callable[[], object]] = deque()
        self._watcher = loop.async_(ref=False)  # it must not keep an idle hub running
        self._watcher.start(self._schedule)
        self._fallback = loop.check(ref=False)
        self._waiters = 0

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Also look for callbacks at every turn of the loop, for the duration of a with block.

        After a fork that bypasses gevent, as uWSGI's does, another process can consume the async
        watcher's signal. libev then takes it for pending, and sends no more.
        """
        self._waiters += 1
        try:
            if not self._fallback.active:
                self._fallback.start(self._schedule)
            yield
        finally:
            self._waiters -= 1
            if self._waiters == 0:
                with suppress(ValueError):  # the hub has been destroyed
                    self._fallback.stop()

    def post(self, callback: Callable[[], object]) -> None:
        """Have the hub call callback. Raise ValueError if the hub has been destroyed."""
        self._callbacks.append(callback)
        self._watcher.send()

    def _schedule(self) -> None:
        while self._callbacks:
            self._loop.run_callback(self._callbacks.popleft())


def queue_of(hub: Any) -> HubQueue:
    """Return the queue of a hub. The caller must be on the hub's thread."""
    if not hasattr(hub, "lkactor_queue"):
        hub.lkactor_queue = HubQueue(hub.loop)
    queue: HubQueue = hub.lkactor_queue
    return queue
