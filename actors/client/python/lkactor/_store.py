"""Making a holder's read of the built-in store fence out the earlier holders (N12)."""

import os
from collections.abc import Callable

from . import _request, errors
from ._transport import Transport

FENCE_KEY = "lkactor.fence"  # never has a value
MAX_ATTEMPTS = 3

# The servers that have accepted the token in LKACTOR_TOKEN, each with that token.
_inherited_accepted: set[tuple[str, str]] = set()


def fence_earlier_holders(transport: Transport, lock: str, delete: Callable[[str, int], None]) -> None:
    """Have the store accept the token of each lease that the process has on lock, once."""
    for lease in [request.lease for request in _request.in_use.copy() if request.lock == lock]:
        if lease and lease._unfenced_at == transport._server:
            _send(delete, lease.token)
            lease._unfenced_at = None
    token = os.getenv("LKACTOR_TOKEN", "")
    key = transport._server, f"{lock} {token}"
    if os.getenv("LKACTOR_SCOPE") == lock and token.isdecimal() and key not in _inherited_accepted:
        _send(delete, int(token))
        _inherited_accepted.add(key)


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
