"""Context managers that cannot be used as decorators."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import wraps
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


def block(function: Callable[P, Iterator[T]]) -> Callable[P, AbstractContextManager[T]]:
    """Like contextmanager, but the result cannot be used as a decorator."""
    create = contextmanager(function)
    return wraps(function)(lambda *args, **kwargs: _Block(create(*args, **kwargs)))


class _Block(AbstractContextManager[T]):
    def __init__(self, manager: AbstractContextManager[T]) -> None:
        self._manager = manager

    def __enter__(self) -> T:
        return self._manager.__enter__()

    def __exit__(self, *error: Any) -> bool | None:
        return self._manager.__exit__(*error)

    def __call__(self, function: object) -> None:
        raise TypeError("lkactor has no decorators; use a with statement inside the function")
