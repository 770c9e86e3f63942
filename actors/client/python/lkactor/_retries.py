"""Starting a job over before its work has begun, and giving up on that.

The service has no queue for a full quota. A refused job therefore closes its session, pauses and
starts over. Jobs are admitted in no particular order. A job whose session ends before its work has
begun pauses and starts over in the same way.

A job is nested if it runs inside a with block or an "lkactor run" that has a session already.
"""

import logging
import math
import os
import sys
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass

from . import errors
from ._clock import Flag, Waiter, now
from ._log import log
from ._members import RANDOM
from ._tasks import enclosing_sessions

MIN_PAUSE = 0.1
MAX_PAUSE = 10.0
# A pause is at least this long for each paused job of the client, even beyond MAX_PAUSE. Their
# retries then add up to about 100 per second, however many they are.
PAUSE_PER_JOB = 0.015
MAX_NESTED_STALL = 60.0  # how long a nested job waits while no job of its client is granted or ends
WARN_EVERY = 600.0
MAX_SLOW_ATTEMPTS = 3  # how many in a row may fail because the service responds too late
WAITERS_ADVICE = (
    "before you raise the quota, limit each Python process to about 1,000 waiting jobs, for example with an "
    "asyncio.Semaphore, because more can make its running jobs lose their leases"
)


class PausedJobs:
    """The jobs of one client that wait for a quota.

    It uses no mutex, because the garbage collector can end a job on any thread.
    """

    def __init__(self) -> None:
        self.progress_at = -math.inf
        self._warned_at = -math.inf
        self._wakeups: OrderedDict[Flag, None] = OrderedDict()  # one for each paused caller

    def progress(self) -> None:
        """Record that a job was granted or has ended. There may be room, so one job tries again."""
        self.progress_at = now()
        if not sys.is_finalizing():
            with suppress(KeyError):
                wakeup, _ = self._wakeups.popitem(last=False)
                wakeup.set()

    def warn(self, refusal: errors.Error) -> None:
        current = now()
        if current >= self._warned_at + WARN_EVERY:
            self._warned_at = current
            log(logging.WARNING, "a quota is full, so jobs wait: %s; %s", refusal, WAITERS_ADVICE)

    async def pause(self, wait: Waiter, backoff: float, deadline: float) -> None:
        """Wait until it is time for another attempt, but not beyond the deadline or a fork."""
        pid = os.getpid()
        longest = max(backoff, PAUSE_PER_JOB * len(self._wakeups))
        deadline = min(deadline, now() + longest * RANDOM.uniform(0.5, 1))
        wakeup = Flag()
        try:
            self._wakeups[wakeup] = None
            while not wakeup.is_set() and now() < deadline and pid == os.getpid():
                await wait(wakeup, deadline)
        finally:
            self._wakeups.pop(wakeup, None)


class Retries:
    """One job's pauses between its attempts. timeout is what is left for the next attempt."""

    def __init__(self, jobs: PausedJobs, timeout: float | None) -> None:
        self.timeout = timeout
        self._jobs = jobs
        self._deadline = math.inf if timeout is None else now() + timeout
        self._pid = os.getpid()
        self._refused_at: float | None = None  # for the first time
        self._backoff = MIN_PAUSE

    async def after_refusal(self, wait: Waiter, refusal: errors.Error) -> None:
        """Return when the job should try again after a refusal, or raise the error that ends it."""
        if self.timeout == 0:
            raise errors.UnavailableError(str(refusal)) from refusal
        if self._refused_at is None:
            self._refused_at = now()
            self._jobs.warn(refusal)

        # Waiters for an enclosing job's lock may fill the quota. The service cannot see that cycle.
        stalled_at = math.inf
        if enclosing_sessions():
            stalled_at = max(self._refused_at, self._jobs.progress_at) + MAX_NESTED_STALL
        if now() >= stalled_at:
            raise errors.Error(
                f"a nested job gave up, because no job of its client was granted or ended for {MAX_NESTED_STALL:g} s, "
                f"and those that fill the quota may be waiting for the enclosing job: {refusal}"
            ) from refusal

        if not await self._pause(wait, self._backoff, stalled_at):
            # This is not a LockedError, which callers take to mean that another job does the work.
            raise errors.UnavailableError(f"timed out waiting for room in a quota: {refusal}") from refusal
        self._backoff = min(2 * self._backoff, MAX_PAUSE)

    async def after_session_end(self, wait: Waiter, error: errors.SessionEndedError) -> None:
        """Return when the job should open another session, or raise the error that ends it."""
        if not await self._pause(wait, MIN_PAUSE):
            raise errors.UnavailableError(f"timed out before the work could start: {error}") from error

    async def _pause(self, wait: Waiter, backoff: float, until: float = math.inf) -> bool:
        """Pause, and report whether any time remains for another attempt."""
        await self._jobs.pause(wait, backoff, min(self._deadline, until))
        if self._pid != os.getpid():  # otherwise both processes would do the work
            raise errors.SessionEndedError("the waiting job belongs to the parent process; start a new one")
        if self.timeout is None:
            return True
        self.timeout = self._deadline - now()
        return self.timeout > 0


@dataclass
class Expiries:
    """Ends a loop whose sessions or leases keep expiring because the service is slow."""

    ttl: float
    slow: int = 0  # in a row

    def count(self, latency: float) -> None:
        """Count an expiry, and raise UnavailableError if latency has caused too many."""
        # A lease must last for the round trip that grants it, and for the one that extends it.
        self.slow = self.slow + 1 if latency > self.ttl / 3 else 0
        if self.slow == MAX_SLOW_ATTEMPTS:
            raise errors.UnavailableError(
                f"the lock service takes {latency:.3g} s to respond, so leases with a TTL of {self.ttl:g} s "
                "expire before they can be used; raise ttl"
            )
