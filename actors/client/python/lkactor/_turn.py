"""The options latest and once, which decide under the lock whether a job's work should run.

Jobs of all clients replace and skip each other through three keys of the exclusive lock in the
built-in store. docs/reference/skipping.md describes the steps.
"""

import json
import re
import unicodedata
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import NoReturn

from . import errors
from ._clock import MAX_WAIT, Flag, Waiter, now
from ._dispatcher import Call
from ._lease import REVOKED_BY_FORCE, Lease
from ._lock import Lock
from ._loop import start, wait_in_background
from ._state import session_info
from ._transport import Transport
from ._wire import Message

RESERVED_PREFIX = "lkactor."  # of metadata keys
LATEST = "lkactor.latest"  # both a metadata key and a key in the store
RANK = "lkactor.rank"
ONCE = "lkactor.once"
PROBE = "lkactor.probe"

MAX_ONCE_BYTES = 64
MAX_ONCE_VALUES = 1000
RECORD_TIMEOUT = 30.0
MIN_STAND_BY_PAUSE = 0.25
MAX_STAND_BY_PAUSE = 4.0
KEY_OVERHEAD = 256 + len(LATEST)  # at least what the quota charges for a key, besides its lock and value

Send = Callable[[Call], Awaitable[Message]]


def check_locks(option: str, locks: Sequence[Lock]) -> None:
    """Raise ValueError unless there is exactly one lock to which the option can apply."""
    exclusive = [lock.name for lock in locks if not lock.shared]
    if len(exclusive) != 1:
        found = ", ".join(map(repr, exclusive)) or "none"
        raise ValueError(f"{option} requires exactly one exclusive lock, but the job has {found}")


def check_latest(locks: Sequence[Lock], timeout: float | None) -> None:
    check_locks("latest", locks)
    if timeout == 0:
        raise ValueError("latest cannot be combined with timeout=0, because the newest job must wait for its turn")
    if any(lock.max_queue for lock in locks):
        raise ValueError("latest cannot be combined with max_queue, which would refuse the newest job")


def check_once_value(value: object) -> None:
    if not isinstance(value, str):
        raise TypeError(f"the value of once must be a string, such as '2026-12-28', not {value!r}")
    is_text = not any(unicodedata.category(char) in ("Cc", "Cs") for char in value)
    if not is_text or not 1 <= len(value.encode()) <= MAX_ONCE_BYTES:
        raise ValueError(
            f"the value of once must be 1 to {MAX_ONCE_BYTES} bytes of UTF-8 without control characters, not {value!r}"
        )


class _Record:
    """A write on the background thread, where no interrupt or cancellation can stop it."""

    def __init__(self, call: Call, consequence: str) -> None:
        self.finished = Flag()
        self.deadline = now() + RECORD_TIMEOUT
        self._call = call
        self._consequence = consequence
        self._cause: Exception | None = None
        self._written = False

    def failure(self) -> errors.NotRecordedError | None:
        """Return the error to report, unless the write has succeeded."""
        if self._written:
            return None
        error = errors.NotRecordedError(f"{self._consequence}: {self._cause or 'timed out'}")
        error.__cause__ = self._cause
        return error

    async def send(self, transport: Transport) -> None:
        try:
            await transport.call(wait_in_background, self._call, self.deadline)
            self._written = True
        except Exception as e:
            self._cause = e
        self.finished.set()


class Turn:
    """The state of one job with latest, once or both. The job has a session of its own."""

    def __init__(self, transport: Transport, locks: Sequence[Lock], latest: bool, once: str | None) -> None:
        self.lock = next(lock.name for lock in locks if not lock.shared)
        self._records: list[_Record] = []
        self._transport = transport
        self._latest = latest
        self._once = once
        # A newer job takes its locks in name order, so it may have reached any of these.
        self._queues = [lock.name for lock in locks if lock.name <= self.lock]
        self._info: Message = {}  # of the job's session
        self._values: list[str] = []  # recorded by earlier jobs, oldest first
        self._token = 0
        self._gave_way = 0

    def metadata(self) -> dict[str, str]:
        """Return what the job's session must tell other jobs."""
        return {LATEST: self.lock} if self._latest else {}

    async def learn_rank(self, send: Send, session_id: str) -> None:
        """The job keeps this session even when it gives way, so its rank never changes."""
        if self._latest:
            response = await send(Call("GetSession", {"sessionId": session_id}))
            self._info = response["session"]["info"]

    async def may_start(self, send: Send, leases: Sequence[Lease]) -> bool:
        """Return False if the job must give way. Raise an error if it is skipped or replaced."""
        lease = next(lease for lease in leases if lease.lock == self.lock)
        self._token = lease.token
        try:
            await self._check_done(send)
            if not await self.is_newest(send):
                for held in leases:
                    held.check()  # a job that an operator has stopped must not queue again
                self._gave_way += 1
                return False
            await self._check_writable(send)
        except errors.StaleTokenError:
            lease._stop(REVOKED_BY_FORCE)  # a later holder has written
            lease.check()
        return True

    async def is_newest(self, send: Send) -> bool:
        """Return False if a newer job is in sight. Raise ReplacedError if one has started."""
        if not self._latest:
            return True
        await self._check_replaced(send)
        for name in self._queues:
            response = await send(Call("GetLock", {"lock": name}))
            for other in response["lock"].get("holders", []) + response["lock"].get("waiters", []):
                info = other["session"]
                competes = info.get("metadata", {}).get(LATEST) == self.lock
                if competes and _rank(info) > _rank(self._info):
                    return False
        return True

    def stand_by_pauses(self) -> Iterator[float]:
        """Yield the pauses before each call of is_newest, for a job that must not queue until then.

        After the first time that it gives way, a job queues at once, so that older jobs see it if the
        newest dies. If all jobs kept doing that, each pass through the queue could last until the
        next job arrives, and none would ever start.
        """
        pause = MIN_STAND_BY_PAUSE
        while self._gave_way > 1:
            yield pause
            pause = min(2 * pause, MAX_STAND_BY_PAUSE)

    def work_started(self) -> None:
        if self._latest:
            consequence = "the work has run, but its start could not be recorded, so an older job may still run"
            self._record(LATEST, self._info_text(), consequence)

    def work_succeeded(self) -> None:
        if self._once:
            values = [*self._values, self._once][-MAX_ONCE_VALUES:]
            consequence = f"the work succeeded, but {self._once!r} could not be recorded, so it may be repeated"
            self._record(ONCE, "\n".join(values), consequence)

    async def wait_for_records(self, wait: Waiter) -> None:
        """Wait until the writes have ended, which must happen before the locks are released."""
        for record in self._records:
            # The write gives up at its deadline, unless the background thread is stuck.
            deadline = record.deadline + MAX_WAIT
            while not record.finished.is_set() and now() < deadline:
                await wait(record.finished, deadline)

    def failure(self) -> errors.NotRecordedError | None:
        """Return the error of the last record that has not been written, if any."""
        return next(filter(None, map(_Record.failure, reversed(self._records))), None)

    def refuse_release(self) -> NoReturn:
        raise RuntimeError(f"lock {self.lock!r} is held until its block ends, because latest and once write under it")

    async def _check_done(self, send: Send) -> None:
        if not self._once:
            return
        # This raises the store's token, so a stalled predecessor cannot record after the read.
        await send(self._fenced("Delete", PROBE))
        recorded = await self._read(send, ONCE)
        self._values = recorded.split("\n") if recorded else []
        if self._once in self._values:
            text = f"lock {self.lock!r}: the job has already succeeded for {self._once!r}"
            raise errors.AlreadyDoneError(text, self.lock, self._once)

    async def _check_replaced(self, send: Send) -> None:
        recorded = await self._read(send, LATEST)
        try:
            started = json.loads(recorded)
            is_newer = _rank(started) > _rank(self._info)
        except (AttributeError, LookupError, OverflowError, RecursionError, TypeError, ValueError):
            return  # the key has no value, or one that is not from a job
        if is_newer:
            by = session_info(started)
            raise errors.ReplacedError(f"lock {self.lock!r}: replaced by the newer job {by}", self.lock, by)

    async def _check_writable(self, send: Send) -> None:
        """Fail before the work if the user has no right or no room to record it."""
        probe = (self._once or "") + self._info_text()
        if self._latest and self._once:
            probe += " " * (KEY_OVERHEAD + len(self.lock.encode()))  # the job writes two keys
        await send(self._fenced("Write", PROBE, value=probe))
        await send(self._fenced("Delete", PROBE))

    def _info_text(self) -> str:
        return json.dumps(self._info, ensure_ascii=False, separators=(",", ":")) if self._latest else ""

    async def _read(self, send: Send, key: str) -> str:
        response = await send(Call("Read", {"lock": self.lock, "key": key}))
        return str(response.get("value", ""))

    def _fenced(self, method: str, key: str, **fields: str) -> Call:
        """Return a write that may be retried, because a late duplicate does no harm."""
        return Call(method, {"lock": self.lock, "key": key, "token": self._token, **fields}, idempotent=True)

    def _record(self, key: str, value: str, consequence: str) -> None:
        record = _Record(self._fenced("Write", key, value=value), f"lock {self.lock!r}: {consequence}")
        start(record.send, self._transport)
        self._records.append(record)


def _rank(info: Message) -> int:
    """Return a job's place in the order of arrival. It may come from an earlier session."""
    age = int(info["age"])
    if age >= 2**63:
        raise OverflowError("an age has 64 bits")
    inherited = info.get("metadata", {}).get(RANK, "")
    if re.fullmatch(r"[0-9]+", inherited) and int(inherited) > 0:
        return min(age, int(inherited))
    return age
