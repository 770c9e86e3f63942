"""The logger "lkactor"."""

import logging
from contextlib import suppress

from ._native import spawn

logger = logging.getLogger("lkactor")
logger.addHandler(logging.NullHandler())


def log(level: int, message: str, *args: object, exception: BaseException | None = None) -> None:
    """Log on another thread, so that a blocked handler cannot delay a keepalive."""
    if logger.isEnabledFor(level):
        with suppress(RuntimeError):  # out of threads, or the interpreter is exiting
            spawn(lambda: logger.log(level, message, *args, exc_info=exception))
