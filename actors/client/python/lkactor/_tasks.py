"""What differs between the threads, greenlets and asyncio tasks that use locks."""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from . import _native
from ._clock import Waiter, wait_in_asyncio
from ._lease import Cause, Lease


# This gives each thread an identity. A thread's number would be reused after it has ended.
_thread_locals = threading.local()
# For each task, the number of its open blocks that have canceled it.
_losses: WeakKeyDictionary[Any, int] = WeakKeyDictionary()


class Caller(NamedTuple):
    """Who waits for a lock, or holds it."""

    pid: int
    thread: object  # or greenlet
    task: object | None  # the current asyncio task, if any

    def blocks(self, holder: "Caller", wait: Waiter) -> bool:
        """Report whether holder cannot finish while this caller waits."""
        if (self.pid, self.thread) != (holder.pid, holder.thread):
            return False
        # A blocking wait stops all tasks of its thread. A holder outside any task encloses them.
        return wait is not wait_in_asyncio or holder.task in (None, self.task)


def current_caller() -> Caller:
    gevent = _native.gevent()
    if gevent:
        thread = gevent.getcurrent()
    else:
        thread = vars(_thread_locals).setdefault("identity", object())
    return Caller(os.getpid(), thread, _current_task())


def _current_task() -> Any:
    try:
        return sys.modules["asyncio"].current_task()
    except (KeyError, RuntimeError):  # asyncio is not in use on this thread
        return None


def _cancellations(task: Any) -> int:
    """Return how many requests to cancel a task are open. On Python 3.10, only losses count."""
    return int(task.cancelling()) if hasattr(task, "cancelling") else _losses.get(task, 0)


@contextmanager
def cancel_on_loss(leases: list[Lease]) -> Iterator[None]:
    """Cancel the current asyncio task when a lease is lost, and raise the loss from the block."""
    import asyncio  # here, because importing it is slow

    task = _current_task()
    earlier_cancellations = _cancellations(task)
    lost: list[Lease] = []

    async def watch(lease: Lease) -> None:
        await lease._wait_for_loss(wait_in_asyncio)
        if not lost:
            lost.append(lease)
            _losses[task] = _losses.get(task, 0) + 1
            task.cancel(f"lock {lease.lock!r} was lost")

    watchers = [asyncio.create_task(watch(lease)) for lease in leases]
    canceled = None
    try:
        yield
    except asyncio.CancelledError as e:
        canceled = e
    finally:
        for watcher in watchers:
            watcher.cancel()
        if lost:
            _losses[task] -= 1
            if hasattr(task, "uncancel"):
                task.uncancel()
    if canceled is None:
        return
    if not lost or _cancellations(task) > earlier_cancellations:
        raise canceled
    loss = lost[0]._loss()
    assert loss is not None
    if loss.cause is Cause.DEADLOCK and loss.error:
        raise loss.error from canceled  # as the inner acquire would have, so that the caller retries
    raise lost[0]._error(loss) from (loss.error or canceled)
