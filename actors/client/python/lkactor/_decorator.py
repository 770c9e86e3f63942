"""The implementation of Client.with_lock, which makes a function hold locks during each call."""

import inspect
import math
import shlex
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import partial, wraps
from types import FrameType, FunctionType
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from ._block import Block
from ._lease import Lease
from ._lock import Lock, check_latest, check_once
from ._log import warn_visibly
from .errors import AlreadyDoneError

P = ParamSpec("P")
R = TypeVar("R")

_leases: ContextVar[Mapping[str, Lease]] = ContextVar("lkactor leases")


class Decorator(Protocol):
    """Keeps the type of a function."""

    def __call__(self, function: Callable[P, R], /) -> Callable[P, R]: ...


class SkippingDecorator(Protocol):
    """Adds None, for a skipped call, to the results of a function."""

    @overload
    def __call__(  # type: ignore[overload-overlap, unused-ignore]
        self, function: Callable[P, Coroutine[Any, Any, R]], /
    ) -> Callable[P, Coroutine[Any, Any, R | None]]: ...

    @overload
    def __call__(self, function: Callable[P, R], /) -> Callable[P, R | None]: ...


def current_lease(lock: str) -> Lease:
    """Return the lease that an enclosing call of a Client.with_lock function has on a lock.

    This also works in the tasks that the function creates and under asyncio.to_thread, but not on
    other threads. It raises LookupError if there is no such call.
    """
    lease = _leases.get({}).get(lock)
    if lease is None:
        raise LookupError(f"lock {lock!r} is not held by an enclosing function with @client.with_lock")
    return lease


def lock_for_call(
    lock: Lock,
    latest: int | Callable[..., int] | None,
    once: Callable[..., str] | None,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
) -> Lock:
    """Return lock with the version and value of one call."""
    # Lock accepts None, but a function that returns it must not switch its option off.
    if callable(latest):
        latest = latest(*args, **kwargs)
        check_latest(lock.name, latest)
    value = None
    if once is not None:
        value = once(*args, **kwargs)
        check_once(lock.name, value)
    return replace(lock, latest=latest, once=value)


def check_not_bare(lock: object, caller: FrameType) -> None:
    """Raise TypeError if caller has applied with_lock to a def without naming a lock."""
    # A job looks like a function that names a lock. The difference is that a decorator runs while
    # the caller is still executing the def statement.
    code = getattr(inspect.unwrap(lock), "__code__", None) if callable(lock) else None
    if code is None or code.co_name == "<lambda>" or code not in caller.f_code.co_consts:
        return
    last_line = max(line or 0 for _, _, line in code.co_lines())
    if code.co_firstlineno <= caller.f_lineno <= last_line:
        raise TypeError(f'with_lock needs a lock for {code.co_name}; write @client.with_lock("name") above the def')


def decorate(
    new_block: Callable[..., Block[dict[str, Lease]]],
    callbacks: list[tuple[str, object]],
    has_once: bool,
    function: Any = None,
) -> Callable[..., Any]:
    """Run each call in the block that new_block returns for its name and arguments.

    callbacks has the role and the value of each option that may be a function of those arguments.
    """
    if not callable(function) or isinstance(function, (type, staticmethod)):
        raise TypeError('with_lock needs a lock and a function; write @client.with_lock("name") directly above a def')
    inner = inspect.unwrap(function, stop=_may_be_task)  # another decorator may hide the task
    if _may_be_task(inner):
        raise TypeError(
            f"with_lock needs a function, not an object of type {type(inner).__name__}, because a worker could "
            "run a task object without the lock; put with_lock and its arguments directly above the def:\n\n"
            "    @task\n    @client.with_lock(...)\n    def job(): ..."
        )
    name = getattr(function, "__name__", "")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise _runs_later(function)
    for role, callback in callbacks:
        _check_callback(role, callback, function)

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        block = new_block(name, *args, **kwargs)
        with _skipping_done_work(), block as leases, _exposing(leases):
            result = _finished(function, function(*args, **kwargs))
            return _not_pending(function, result) if has_once else result

    @wraps(function)
    async def call_async(*args: Any, **kwargs: Any) -> Any:
        block = new_block(name, *args, **kwargs)
        with _skipping_done_work():
            async with block as leases:
                with _exposing(leases):
                    result = _awaited(function, await function(*args, **kwargs))
                return _not_pending(function, result) if has_once else result

    return call_async if inspect.iscoroutinefunction(function) else call


def _check_callback(role: str, callback: object, function: object) -> None:
    """Raise TypeError if callback would fail in every call of function."""
    if not inspect.isfunction(callback):
        return
    is_async = inspect.iscoroutinefunction(callback) or inspect.isasyncgenfunction(callback)
    if is_async or inspect.isgeneratorfunction(callback):
        raise TypeError(
            f"with_lock cannot get {role} from {callback.__name__}, which returns a generator or awaitable; "
            "pass a lambda, or a def without async and yield"
        )
    if not inspect.isfunction(function):
        return
    fewest_accepted, most_accepted = _argument_counts(callback)
    fewest_passed, most_passed = _argument_counts(function)
    if fewest_passed > most_accepted or most_passed < fewest_accepted:
        raise TypeError(
            f"with_lock gets {role} from {callback.__name__}, which cannot take the arguments of "
            f"{function.__name__}; give both functions the same parameters"
        )


def _argument_counts(function: FunctionType) -> tuple[int, float]:
    """Return the fewest and the most arguments that function accepts."""
    # inspect.signature would look through decorators, which may change the arguments. It can also
    # fail on an annotation whose type is imported only for type checkers.
    code = function.__code__
    parameters = code.co_argcount + code.co_kwonlyargcount
    defaults = len(function.__defaults__ or ()) + len(function.__kwdefaults__ or ())
    is_variadic = code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS)
    return parameters - defaults, math.inf if is_variadic else parameters


def _may_be_task(function: object) -> bool:
    # Frameworks turn a function into an object, and their workers call the function inside it.
    # Ordinary decorators return a routine, which includes any object that can serve as a method.
    return not inspect.isroutine(function) and not isinstance(function, partial)


@contextmanager
def _skipping_done_work() -> Iterator[None]:
    try:
        yield
    except AlreadyDoneError as e:
        if e.started:  # the error is from another job inside the function
            raise
        operands = [e.lock, e.value]
        if any(operand.startswith("-") for operand in operands):
            operands.insert(0, "--")
        warn_visibly(f"{e}; to repeat it, first run: lkactor once forget {shlex.join(operands)}")


@contextmanager
def _exposing(leases: dict[str, Lease]) -> Iterator[None]:
    previous = _leases.get({})
    token = _leases.set({**previous, **leases})
    try:
        yield
    finally:
        with suppress(ValueError):  # the garbage collector is ending a task from another context
            _leases.reset(token)


def _awaited(function: object, result: R) -> R:
    """Return the result of an async function, unless it is a coroutine that was never awaited."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(
            f"{getattr(function, '__qualname__', function)} returns a coroutine, which would run after its "
            "locks are released; write 'return await' instead of 'return'"
        )
    return result


def _finished(function: object, result: R) -> R:
    """Return result, unless it is work that another decorator has disguised as a plain function."""
    if inspect.iscoroutine(result):
        result.close()
        raise _runs_later(function)
    # contextmanager and asynccontextmanager wrap a generator. getattr could run the result's code.
    generator = inspect.getattr_static(result, "gen", result)
    if inspect.isawaitable(result) or inspect.isgenerator(generator) or inspect.isasyncgen(generator):
        raise _runs_later(function)
    return result


def _not_pending(function: object, result: Any) -> Any:
    """Return result, unless it is an unfinished task or future, which is canceled."""
    # Importing asyncio is slow, and without it there are no tasks.
    futures = Future, getattr(sys.modules.get("asyncio"), "Future", Future)
    is_future = issubclass(type(result), futures)  # isinstance could run the result's code
    if is_future and (result.cancelled() or not result.done()):
        result.cancel()
        raise TypeError(
            f"{getattr(function, '__qualname__', function)} returns an unfinished task or future, so once cannot "
            "record a success; wait for its result inside the function, as with 'return await'"
        )
    return result


def _runs_later(function: object) -> TypeError:
    return TypeError(
        f"{getattr(function, '__qualname__', function)} returns a generator or awaitable, which would run after its "
        "locks are released; put with_lock directly on a def or async def without yield, or use a with statement"
    )
