"""Warning about a block that keeps running after it has lost a lease.

Python cannot stop a thread, so a block that never checks its leases goes on without its locks. The
watchdog represents a block by the requests for its leases.
"""

import logging
import math

from ._clock import now
from ._lease import unreleased
from ._log import log
from ._request import Request

REPORT_RUNNING_AFTER = 10.0  # how long a block may go on after a loss before it is reported


class Watchdog:
    """The running blocks of one session, except those that it has already reported."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.blocks: set[tuple[Request, ...]] = set()

    def report_due(self) -> float:
        """Report each block that is overdue, once. Return when to check again."""
        return min(map(self._inspect, self.blocks.copy()), default=math.inf)

    def _inspect(self, block: tuple[Request, ...]) -> float:
        leases = unreleased([request.lease for request in block if request.lease])
        due = min((lease._stopped_at for lease in leases), default=math.inf) + REPORT_RUNNING_AFTER
        if now() < due:
            return due
        self.blocks.discard(block)
        if not block[0].caller.is_stranded():
            text = (
                "job %r is still running %g s after it was told to stop, under the locks %r; "
                "call lease.check() between units of work"
            )
            log(logging.WARNING, text, self._name, REPORT_RUNNING_AFTER, [lease.lock for lease in leases])
        return math.inf
