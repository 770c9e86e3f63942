"""Calls, and the batches in which the dispatcher sends them."""

import enum
import math
from collections.abc import Callable, Iterable
from typing import NamedTuple

from ._clock import Flag, now
from ._http import Connection
from ._wire import Failure, Message, encode

MAX_BATCH_CALLS = 1024
MAX_BATCH_GETS = 16  # like MAX_BATCH_CALLS, a limit of the service
MAX_BATCH_BYTES = 60 << 10  # so that the server can use the capacity that it reserves for sessions
MAX_LARGE_BATCH_BYTES = 1000 << 10  # for polls and writes
CALL_OVERHEAD_BYTES = 20  # the most that a batch adds to a call
ATTEMPT_TIMEOUT = 10.0  # after which an attempt without a response is aborted


class Lane(enum.Enum):
    """A kind of calls that can share a batch. Earlier lanes get the better connections."""

    KEEPALIVES = enum.auto()
    RELEASES = enum.auto()
    REQUESTS = enum.auto()
    WRITES = enum.auto()  # the calls that must not take effect twice
    POLLS = enum.auto()
    PROBES = enum.auto()  # has attempts, but no calls


LANES = {
    "KeepAlive": Lane.KEEPALIVES,
    "Release": Lane.RELEASES,
    "CancelAcquire": Lane.RELEASES,
    "CloseSession": Lane.RELEASES,
    "Write": Lane.WRITES,
    "Delete": Lane.WRITES,
}


class Result(NamedTuple):
    """A response, and when the attempt that got it was sent."""

    response: Message
    sent: float


class Call:
    """A request that is retried until it has a result, or its caller sets done.

    With poll, it is an Acquire that the server may park for that many seconds, and that is repeated
    while it returns QUEUED. failed receives the error of each attempt that is retried.
    """

    def __init__(
        self,
        method: str,
        body: Message,
        poll: float = 0,
        failed: Callable[[str], None] | None = None,
    ) -> None:
        self.method = method
        self.data = encode(body)
        self.poll = poll
        self.failed = failed
        self.lane = Lane.POLLS if poll else LANES.get(method, Lane.REQUESTS)
        self.created = now()
        self.deadline = math.inf
        self.done = False
        self.finished = Flag()
        self.result: Result | Exception | None = None
        self.queued: Message | None = None  # the latest response to a poll
        self.queued_at = -math.inf  # when it arrived
        self.parked_at = -math.inf  # when the latest attempt was sent that the service has parked
        self.error = ""  # of the latest attempt that failed
        # Only the dispatcher uses the rest.
        self.attempt: Attempt | None = None  # the latest; the failures of earlier ones are ignored
        self.not_before = 0.0
        self.retries = 0
        self.max_batch = MAX_BATCH_CALLS

    def finish(self, result: Result | Exception | None) -> None:
        if not self.done:
            self.result = result
            self.done = True
            self.finished.set()


class Attempt:
    """One transmission of some calls."""

    def __init__(self, lane: Lane, connection: Connection, calls: list[Call], full: bool, jitter: float) -> None:
        self.lane = lane
        self.connection = connection
        self.endpoint = connection.endpoint
        self.calls = dict(enumerate(calls))  # those without an outcome, by index
        self.size = len(calls)
        self.retries = max((call.retries for call in calls), default=0)
        self.full = full  # it is a batch of polls that could take no more
        self.jitter = jitter  # from 1 to 2; its calls share it, so that their retries share a batch
        self.sent = now()
        self.expires = self.sent + ATTEMPT_TIMEOUT
        self.writing = False  # its writes may take effect
        self.responded = False
        self.works = False  # the member has handled a request
        self.refused = False  # the member is overloaded, and has refused a session
        self.superseded = False  # it no longer holds up its lane
        self.failure: Failure | None = None  # the latest

    @property
    def parked(self) -> bool:
        return self.lane is Lane.POLLS and self.responded

    def dependents(self) -> Iterable[Call]:
        """Return the unfinished calls that have not been sent again since."""
        return (call for call in self.calls.values() if call.attempt is self and not call.done)

    def describe(self, subject: str, failure: Failure) -> str:
        return f"{subject} at {self.endpoint.address}: {failure.text}"


def first_batch(lane: Lane, calls: list[Call]) -> list[Call]:
    """Return as many of the first calls as fit in a batch, and at least one."""
    space = MAX_LARGE_BATCH_BYTES if lane in (Lane.POLLS, Lane.WRITES) else MAX_BATCH_BYTES
    limit = MAX_BATCH_CALLS
    gets = 0
    for count, call in enumerate(calls):
        space -= len(call.data) + CALL_OVERHEAD_BYTES
        limit = min(limit, call.max_batch)
        gets += call.method.startswith("Get")
        if space < 0 or count >= limit or gets > MAX_BATCH_GETS:
            return calls[: max(count, 1)]
    return calls
