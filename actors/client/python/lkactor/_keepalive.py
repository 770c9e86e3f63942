"""Sending the keepalives of a session.

The poll of a waiting job extends the session too, so it can take the place of a keepalive.
"""

import math

from . import errors
from ._batch import Call
from ._clock import now
from ._keepalive_record import KeepAliveRecord
from ._loop import start
from ._members import MAX_BACKOFF
from ._session_state import SessionState

MAX_KEEPALIVE_INTERVAL = 5.0
KEEPALIVE_BATCHES = 4  # per interval, for all sessions of a client


class KeepAliveSender:
    """Extends a session until it ends, on the background thread.

    It never gives up by itself. The session may survive an outage and keep its queue position, and
    each lease has a deadline of its own that protects the work.
    """

    def __init__(self, state: SessionState) -> None:
        self.record = KeepAliveRecord(state.ttl, now(), state.transport.dispatcher.members.problem)
        self._state = state
        self._poll: Call | None = None  # the latest poll that can replace keepalives

    def start(self, opened: float) -> None:
        """Begin to send keepalives. opened is when the successful OpenSession was sent."""
        self.record = KeepAliveRecord(self._state.ttl, opened, self._state.transport.dispatcher.members.problem)
        start(self._run, opened)

    def offer_poll(self, poll: Call) -> None:
        """Let a poll replace keepalives if that is safe, to leave their capacity to the holders."""
        # Only keepalives reveal a revoked lease, or a grant that was lost early in a long poll.
        if len(self._state._requests) == 1 and poll.poll <= MAX_KEEPALIVE_INTERVAL:
            self._poll = poll

    async def _run(self, opened: float) -> None:
        state = self._state
        record = self.record
        due = self._due_after(opened)
        while await self._wait_until_due(due):
            try:
                call = Call("KeepAlive", {"sessionId": state.id}, failed=record.failed)
                result = await state.call(record.wait, call, math.inf)
                state.apply_keepalive(result)
                record.succeeded(result.sent)
                due = self._due_after(result.sent)
                continue
            except errors.SessionEndedError:
                return
            except errors.Error as e:
                record.failed(str(e))
            except Exception as e:
                record.failed_unexpectedly(e)
            due = now() + min(state.ttl / 8, MAX_BACKOFF)

    async def _wait_until_due(self, due: float) -> bool:
        """Wait until a keepalive is due, which polls postpone. False means the session ended."""
        while True:
            changed = self._state.changed
            if self._state.ended:
                return False
            wake_at = due
            poll = self._poll
            if poll and poll.parked_at > -math.inf:
                # The service extends a session on every acquire, so a parked poll counts as a
                # keepalive (N5). A poll lasts as long as the keepalive interval. Without the grace,
                # a keepalive would thus be due just before the next poll is parked.
                self.record.polled(poll.parked_at)
                grace = 0 if poll.done else poll.poll / 2
                wake_at = max(due, self._due_after(poll.parked_at + grace))
            if now() >= wake_at:
                return True
            await self.record.wait(changed, wake_at)

    def _due_after(self, sent: float) -> float:
        """Return when the next keepalive is due. It is rounded down, to share a batch."""
        interval = min(self._state.ttl / 3, MAX_KEEPALIVE_INTERVAL)
        step = interval / KEEPALIVE_BATCHES
        phase = self._state.transport.phase
        return (math.floor((sent + interval) / step - phase) + phase) * step
