"""Detecting that a caller would wait for itself.

Each Client.lock has its own session. If a job waits for a lock that an enclosing block or a parent
process holds, the service sees two unrelated sessions and no deadlock, so only the client can tell.

A parent is an enclosing "lkactor run" or "lkactor acquire".
"""

import re

from . import _request, errors
from ._batch import Call
from ._clock import Waiter
from ._lock import Lock
from ._request import Request
from ._status import with_size
from ._tasks import enclosing_sessions, parent_sessions
from ._transport import Transport
from ._wire import Message

PARENTS_KEY = "lkactor.parents"
MAX_PARENTS = 8
# The service's limits for the metadata of a session.
MAX_METADATA_ENTRIES = 32
MAX_METADATA_BYTES = 4096

UPGRADE = "release it, acquire the lock exclusively, and read again"


class NestingCheck:
    """The checks for one request, which raise AlreadyHeldError if the caller would wait for itself."""

    def __init__(self, transport: Transport, wait: Waiter, request: Request) -> None:
        self._transport = transport
        self._wait = wait
        self._request = request

    async def check_all(self, queued: Message, deadline: float) -> None:
        await self.check_holders(queued, deadline)
        await self._check_set(deadline)
        await self._check_tasks(deadline)

    async def check_holders(self, queued: Message, deadline: float) -> None:
        nesting = await self.find_holder(queued, deadline)
        if nesting:
            raise errors.AlreadyHeldError(with_size(nesting, queued))

    async def find_holder(self, response: Message, deadline: float) -> str:
        """Describe a holder of the response's lock that is waiting for the caller, or return ""."""
        request = self._request
        lock = request.lock_of(response)
        held_shared = any(holder["lease"].get("mode") == "MODE_SHARED" for holder in response.get("holders", []))
        for held in _request.in_use.copy():
            encloses = held.lock == lock.name and request.caller.blocks(held.caller)
            if encloses and await self._holds(held.session_id, lock.name, response, deadline):
                return _held_by_block(lock, held_shared)
        for parent in parent_sessions():
            if await self._holds(parent, lock.name, response, deadline):
                return _held_by_parent(lock, held_shared)
        return ""

    async def _check_set(self, deadline: float) -> None:
        """Look for another lock of a set that the caller holds in a conflicting mode.

        Otherwise the job could wait for hours before it reaches the lock that it can never have.
        """
        request = self._request
        if len(request.locks) == 1:
            return
        blocks = {
            held.session_id
            for held in _request.in_use.copy()
            if held.lock in request.locks and request.caller.blocks(held.caller)
        }
        for session_id in *blocks, *parent_sessions():
            session = await self._get_session(session_id, deadline)
            for lease in session.get("leases", []):
                lock = request.locks.get(lease["lock"])
                held_shared = lease.get("mode") == "MODE_SHARED"
                # Two shared leases can coexist, unless the semaphore has only one slot.
                if lock and not (held_shared and lock.shared and lock.limit != 1):
                    explain = _held_by_block if session_id in blocks else _held_by_parent
                    raise errors.AlreadyHeldError(explain(lock, held_shared))

    async def _check_tasks(self, deadline: float) -> None:
        """Look for a task that is ahead in a queue, and whose event loop the caller blocks."""
        request = self._request
        if request.caller.suspends:
            return
        for other in _request.acquiring.copy():
            ahead = other.caller.suspends and not other.locks.keys().isdisjoint(request.locks)
            blocked = ahead and request.caller.blocks(other.caller)
            if blocked and await self._get_session(other.session_id, deadline):
                raise errors.AlreadyHeldError(blocked_task(request, other))

    async def _holds(self, session_id: str, lock: str, response: Message, deadline: float) -> bool:
        """Report whether a session holds the lock that a QUEUED or LOCKED response describes."""
        listed = [holder["session"].get("id") for holder in response.get("holders", [])]
        if session_id in listed:
            return True
        # A response lists only the first holders.
        if len(listed) == response.get("holderCount", 0):
            return False
        session = await self._get_session(session_id, deadline)
        return any(lease["lock"] == lock for lease in session.get("leases", []))

    async def _get_session(self, session_id: str, deadline: float) -> Message:
        """Return a session, or {} if it has ended or belongs to another cluster or user."""
        try:
            result = await self._transport.call(self._wait, Call("GetSession", {"sessionId": session_id}), deadline)
        except (errors.SessionEndedError, errors.PermissionDeniedError):
            return {}
        session: Message = result.response["session"]
        return session


def with_parents(metadata: dict[str, str]) -> dict[str, str]:
    """Add the innermost enclosing sessions, as far as they fit, so that the service can explain a wait."""
    # The environment can contain anything.
    ids = [item for item in enclosing_sessions() if re.fullmatch("[0-9a-f-]{1,36}", item)][-MAX_PARENTS:]
    if not ids or len(metadata) >= MAX_METADATA_ENTRIES:
        return metadata
    used = sum(len(f"{key}{value}".encode(errors="replace")) for key, value in metadata.items())
    while ids and used + len(PARENTS_KEY) + len(" ".join(ids)) > MAX_METADATA_BYTES:
        del ids[0]
    return metadata | {PARENTS_KEY: " ".join(ids)} if ids else metadata


def blocked_task(request: Request, other: Request) -> str:
    """Explain that the caller of request blocks the task that has made the other request."""
    lock = min(request.locks.keys() & other.locks.keys(), default=request.lock)
    return (
        f"lock {lock!r}: waiting would block the event loop of a task that is ahead, "
        f"acquiring {other.lock!r}; use 'async with'"
    )


def advice(lock: Lock, held_shared: bool, upgrade: str = UPGRADE, reentry: str = "") -> str:
    """Say why a holder cannot acquire its lock again. upgrade and reentry say what to do instead."""
    if held_shared and not lock.shared:
        return f"a shared lease cannot be upgraded: {upgrade}"
    if held_shared and lock.limit:
        return (
            "waiting for a second slot could deadlock: "
            "release the first slot, or give the nested work a pool of its own"
        )
    return f"locks are not reentrant{reentry}"


def _held_by_block(lock: Lock, held_shared: bool) -> str:
    upgrade = f"{UPGRADE}, all in one client.session() and with session.lock"
    text = advice(lock, held_shared, upgrade, " (use Client.acquire for a lock that is released elsewhere)")
    return f"lock {lock.name!r} is already held by an enclosing block of this thread or task, and {text}"


def _held_by_parent(lock: Lock, held_shared: bool) -> str:
    text = advice(lock, held_shared, f"give the parent --lock {lock.name!r}")
    return f"lock {lock.name!r} is already held by a parent 'lkactor run' or 'lkactor acquire', and {text}"
