"""Making a holder's read of the built-in store fence out the earlier holders (N12)."""

import functools
import json
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from . import _request, errors
from ._transport import Transport

FENCE_KEY = "lkactor.fence"  # never has a value
MAX_ATTEMPTS = 3

# The inherited tokens that have been sent, each with its server and lock.
_inherited_accepted: set[tuple[str, str, int]] = set()


def fence_earlier_holders(transport: Transport, lock: str, delete: Callable[[str, int], None]) -> None:
    """Have the store accept the token of each lease that the process has on lock, once."""
    for lease in [request.lease for request in _request.in_use.copy() if request.lock == lock]:
        if lease and lease._unfenced_at == transport._server:
            _send(delete, lease.token)
            lease._unfenced_at = None
    token = _inherited_token(lock)
    if token and (transport._server, lock, token) not in _inherited_accepted:
        _send(delete, token)
        _inherited_accepted.add((transport._server, lock, token))


def _inherited_token(lock: str) -> int | None:
    """Return the token that a parent such as "lkactor run" has passed on for lock, if any."""
    token = os.getenv("LKACTOR_TOKEN", "")
    if os.getenv("LKACTOR_SCOPE") == lock and token.isdecimal():
        return int(token)
    return _listed_tokens(os.getenv("LKACTOR_LEASES", "[]")).get(lock)


@functools.lru_cache(maxsize=1)
def _listed_tokens(leases: str) -> dict[str, int]:
    tokens: dict[str, int] = {}
    # The process could not take a token to write with from an unreadable list either.
    with suppress(OSError, ValueError, TypeError, KeyError):
        for entry in json.loads(leases):
            for lease in json.loads(Path(entry["file"]).read_bytes()) if "file" in entry else [entry]:
                if "slot" not in lease:
                    tokens.setdefault(lease["lock"], int(lease["token"]))
    return tokens


def _send(delete: Callable[[str, int], None], token: int) -> None:
    for attempt in range(1, MAX_ATTEMPTS + 1):
        try:
            return delete(FENCE_KEY, token)
        except errors.OutcomeUnknownError as e:  # unlike other deletions, this one is safe to repeat
            if attempt == MAX_ATTEMPTS:
                raise errors.UnavailableError(str(e)) from e
        except errors.UnavailableError:
            raise
        except errors.Error:  # the token is stale, forbidden or another service's, so it cannot write either
            return
