"""Distributed locks with fencing tokens.

    with lkactor.Client().lock("exports/daily", timeout=600) as lease:
        export(token=lease.token)

A block is a with statement that holds a session or locks.

Durations are in seconds. A number such as (N11) names a rule in docs/reference/rules.md, and
docs/reference/protocol.md describes the algorithm that this client implements.
"""

from ._client import Client as Client
from ._decorator import current_lease as current_lease
from ._lease import Lease as Lease
from ._ledger import Ledger as Ledger
from ._lock import Lock as Lock
from ._session import Session as Session
from ._sql import create_fence_table as create_fence_table
from ._sql import fenced as fenced
from ._state import LockState as LockState
from .errors import *
