"""The threads, greenlets and asyncio tasks that use locks.

This module identifies a caller, so that the client can tell when one would wait for itself. It also
cancels a task that has lost a lease, and notices when other code has canceled a task.
"""

import math
import os
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from types import FrameType
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, ref

from . import _native
from ._clock import Flag, Waiter, in_loop, until, wait_in_asyncio
from ._lease import Lease, unreleased


@dataclass
class _OpenBlock:
    """A block or a session, as the code and the tasks inside it see it."""

    session_id: str
    ended: bool = False
    # A loss that an inner block had to raise as CancelledError, which a TaskGroup ignores.
    hidden_loss: Exception | None = None


# This gives each thread an identity. A thread's number would be reused after it has ended.
_thread_locals = threading.local()
# A thread, and an identity for the context in which that thread runs.
_context: ContextVar[tuple[object, object]] = ContextVar("lkactor", default=(None, None))
# The blocks that a context was in, with the innermost last.
_enclosing: ContextVar[tuple[_OpenBlock, ...]] = ContextVar("lkactor blocks", default=())
# For each task, the number of its open blocks that have canceled it.
_losses: WeakKeyDictionary[Any, int] = WeakKeyDictionary()


class _PoolCall(NamedTuple):
    """A call that a thread pool of the standard library is running."""

    identity: object


class Caller(NamedTuple):
    """Who waits for a lock, or holds it."""

    pid: int
    thread: object  # or greenlet
    call: object  # distinguishes the unrelated calls that a pool runs on one thread
    # The current asyncio task and its loop, if any. Weak references let an abandoned loop end.
    task: ref[Any] | None
    loop: ref[Any] | None
    suspends: bool  # it waits with asyncio

    def blocks(self, holder: "Caller") -> bool:
        """Report whether holder cannot finish while this caller waits."""
        if (self.pid, self.thread) != (holder.pid, holder.thread) or holder.is_stranded():
            return False
        # A task's context says nothing about the call that runs its loop, but a pool does.
        if holder.task is None and (self.task is None or isinstance(holder.call, _PoolCall)):
            return self.call == holder.call
        # A blocking wait stops all tasks of its thread. A holder outside any task encloses them.
        return not self.suspends or holder.task in (None, self.task)

    def is_same(self, other: "Caller") -> bool:
        return self.task == other.task and self.blocks(other)

    def is_stranded(self) -> bool:
        """Report whether the caller's block can never end, because its event loop is closed."""
        if self.task is None or self.loop is None:
            return False
        loop = self.loop()
        if loop and not loop.is_closed():
            return False
        # A task that has finished may have passed a plain block on, for example in an ExitStack.
        task = self.task()
        return self.suspends or (task is not None and not task.done())


NOBODY = Caller(0, None, None, None, None, False)  # owns what belongs to no thread or task


def current_caller(wait: Waiter) -> Caller:
    gevent = _native.gevent()
    if gevent:
        thread = gevent.getcurrent()
    else:
        thread = vars(_thread_locals).setdefault("identity", object())
    task = _current_task()
    return Caller(
        pid=os.getpid(),
        thread=thread,
        call=_current_call(thread),
        task=ref(task) if task else None,
        loop=ref(task.get_loop()) if task else None,
        suspends=wait is wait_in_asyncio,
    )


def parent_sessions() -> list[str]:
    """Return the sessions of the "lkactor run" and "lkactor acquire" around this process."""
    return os.getenv("LKACTOR_SESSIONS", "").split()


@contextmanager
def enclosing(session_id: str) -> Iterator[None]:
    """Make the jobs in a with block count as nested, even in the tasks that it creates.

    If the block ends normally although a cancellation has hidden such a job's loss, raise the loss.
    """
    block = _OpenBlock(session_id)
    try:
        # The variable is never reset, because a block can end in another context.
        _enclosing.set((*_open_blocks(), block))
        yield
    except BaseException as e:
        block.ended = True
        if block.hidden_loss and not isinstance(e, Exception):  # it may be a cancellation
            _hide_loss(block.hidden_loss)
        raise
    finally:
        block.ended = True
    if block.hidden_loss:
        raise block.hidden_loss


def _hide_loss(error: Exception) -> None:
    """Leave it to the innermost open block to report a loss."""
    for block in _open_blocks()[-1:]:
        block.hidden_loss = block.hidden_loss or error


def enclosing_sessions() -> list[str]:
    """Return the sessions of the parent processes and open blocks, with the innermost last."""
    return list(dict.fromkeys([*parent_sessions(), *(block.session_id for block in _open_blocks())]))


def _open_blocks() -> list[_OpenBlock]:
    return [block for block in _enclosing.get() if not block.ended]


def _current_call(thread: object) -> object:
    """Return an identity for the call that a thread pool is running.

    A block that outlives such a call has been passed on, and no longer belongs to the thread. An
    executor has an object for each call, and a ThreadPool has numbers. Other pools, such as
    AnyIO's, give each call a copied context.
    """
    frame: FrameType | None = sys._getframe(1)
    while frame:
        function = frame.f_globals.get("__name__"), frame.f_code.co_name
        if function == ("concurrent.futures.thread", "run"):
            item = frame.f_locals["self"]
            if hasattr(item, "future"):  # since Python 3.14, the thread's context has a run too
                return _PoolCall(ref(item))  # weak, because its arguments may own the block
        # The workers of a process pool run the same function, but cannot pass a block on.
        if function == ("multiprocessing.pool", "worker") and not frame.f_locals.get("wrap_exception"):
            return _PoolCall((frame.f_locals.get("job"), frame.f_locals.get("i")))
        frame = frame.f_back
    if _context.get()[0] is not thread:
        _context.set((thread, object()))
    return _context.get()[1]


def _current_task() -> Any:
    # The function is also missing while another thread is still importing asyncio.
    current_task = getattr(sys.modules.get("asyncio"), "current_task", None)
    try:
        return current_task() if current_task else None
    except RuntimeError:  # asyncio is not in use on this thread
        return None


def _cancellations(task: Any) -> int:
    """Return how many requests to cancel a task are open. On Python 3.10, only losses count."""
    return int(task.cancelling()) if hasattr(task, "cancelling") else _losses.get(task, 0)


def _other_cancellations(task: Any) -> int:
    """Return how many of a task's open cancellations are not due to losses."""
    return _cancellations(task) - _losses.get(task, 0)


def watch_cancellation(wait: Waiter) -> Callable[[], Awaitable[bool]]:
    """Return a function that reports whether the current task, if any, has been canceled since.

    Work that ends normally may then be incomplete. Under asyncio.run, for example, Ctrl-C ends a
    subprocess immediately, but the task notices only at its next await.
    """
    task = _current_task()
    earlier_cancellations = _cancellations(task) if task else 0
    suspended = Flag()
    if task:
        task.get_loop().call_soon(suspended.set)

    async def was_canceled() -> bool:
        if wait is wait_in_asyncio:
            await sys.modules["asyncio"].sleep(0)  # raises a cancellation that is pending
        # Before Python 3.13, TaskGroup and some libraries cancel a healthy task without taking that
        # back. They cannot have done so if the task has never awaited anything.
        count_is_reliable = sys.version_info >= (3, 13) or not suspended.is_set()
        return bool(task) and count_is_reliable and _cancellations(task) > earlier_cancellations

    return was_canceled


@contextmanager
def cancel_on_loss(leases: list[Lease]) -> Iterator[None]:
    """Cancel the current asyncio task when a lease is lost, and raise the loss from the block."""
    import asyncio  # here, because importing it is slow

    task = _current_task()
    earlier_cancellations = _cancellations(task)
    earlier_others = _other_cancellations(task)
    canceled_before_loss = False
    lost: list[Lease] = []
    inside = True
    timer: asyncio.Handle

    def check() -> None:
        nonlocal canceled_before_loss
        if not inside or lost:
            return
        # Filter out released leases last, because another thread may release one at any moment.
        lost.extend(unreleased([lease for lease in leases if lease._loss()]))
        if lost:
            canceled_before_loss = _other_cancellations(task) > earlier_others
            _losses[task] = _losses.get(task, 0) + 1
            task.cancel(f"lock {lost[0].lock!r} was lost")

    def tick() -> None:
        # After a stall, the task must not resume while the background thread has yet to notice.
        nonlocal timer
        check()
        if inside and not lost:
            expiry = min((lease._deadline - lease._margin for lease in unreleased(leases)), default=math.inf)
            timer = task.get_loop().call_later(until(expiry), tick)

    notify = in_loop(task.get_loop(), check)
    timer = task.get_loop().call_soon(tick)
    canceled = None
    try:
        with ExitStack() as subscriptions:
            for lease in leases:
                subscriptions.enter_context(lease._stopped.calling(notify))
            yield
    except asyncio.CancelledError as e:
        canceled = e
    finally:
        inside = False
        timer.cancel()
        if lost:
            _losses[task] = _losses.get(task, 1) - 1
            if hasattr(task, "uncancel"):
                task.uncancel()
    if canceled is None:
        return
    if not lost:
        raise canceled
    error = lost[0]._interruption()
    if _cancellations(task) > earlier_cancellations:
        # An earlier cancellation may be a leftover that no code expects. The sender of a later one,
        # such as a TaskGroup that has failed, knows that the work is unfinished and may repeat it.
        if canceled_before_loss:
            _hide_loss(error)
        raise canceled
    raise error from error.__cause__ or canceled
