"""Releasing leases and canceling acquires, on the background thread.

The application never sends these calls itself, because KeyboardInterrupt could stop it halfway. It
only marks a request as done.
"""

import logging
import math
from collections.abc import Collection

from . import _request
from ._clock import Flag, Waiter, now
from ._lease import LOOP_CLOSED, RELEASED
from ._log import log
from ._loop import start, wait_in_background
from ._members import MAX_BACKOFF
from ._request import Request, stop_leases
from ._session_state import SessionState

CLEANUP_TIMEOUT = 3.0  # how long the application waits for a release or a close, except after a success
MAX_CLEANUPS = 256  # the releases that a session has in progress; thousands would delay keepalives


class Cleaner:
    """Ends the requests of a session that are done, and those whose leases have expired.

    A lease that has expired locally needs a release too. If its session survives, the keepalives
    would otherwise hold the lock for a job that has stopped.
    """

    def __init__(self, state: SessionState) -> None:
        self._state = state
        self._in_progress: set[Request] = set()

    def inspect(self, request: Request) -> float:
        """Start a cleanup if it is due, and return when to check again. Pass this to SessionState.inspect."""
        if request.caller.is_stranded():
            stop_leases([request], LOOP_CLOSED)
            request.done = True
            _request.acquiring.discard(request)
            _request.in_use.discard(request)
        wake_at = math.inf
        lease = request.lease
        if lease and not lease._loss():
            wake_at = lease._deadline - lease._margin
        elif lease and not self._state.stopping:  # a close keeps the lock until the block has ended
            if now() >= lease._deadline:
                request.done = True
            else:
                wake_at = lease._deadline
        if request.done and request not in self._in_progress and len(self._in_progress) < MAX_CLEANUPS:
            self._in_progress.add(request)
            start(self._clean_up, request)
        return wake_at

    async def _clean_up(self, request: Request) -> None:
        """Release a request's lease or cancel it, until that succeeds or the session ends."""
        if request.lease:
            request.lease._stop(RELEASED)
        if request.record:  # the application may have been interrupted while it waited for it
            await request.record.join(wait_in_background)
        logged = False
        while not self._state.ended:
            call = request.clean_up_call()
            request.releasing = True
            try:
                result = await self._state.call(wait_in_background, call, math.inf)
                request.confirm_release(result.response)
                break
            except Exception as e:
                if not logged and not self._state.ended:
                    text = f"{call.method} of lock {request.lock!r} failed, and is retried"
                    log(logging.WARNING, "%s", text, exception=e)
                    logged = True
                await wait_in_background(Flag(), now() + min(self._state.ttl / 8, MAX_BACKOFF))
        self._in_progress.remove(request)
        self._state.forget(request)


async def wait_for_clean_up(
    wait: Waiter, state: SessionState, requests: Collection[Request], at_least_until: float = -math.inf
) -> None:
    """Wait a short time for the cleanup of requests that are done. It goes on after a timeout."""
    if state.may_wait(wait):
        await state.wait_until_forgotten(wait, requests, max(now() + CLEANUP_TIMEOUT, at_least_until))
