"""Who holds and awaits a lock."""

from dataclasses import dataclass

from ._wire import Message
from .errors import Holder, SessionInfo


@dataclass(frozen=True)
class LockState:
    """A lock at one moment, as returned by Client.get_lock.

    Attributes:
        name: The name of the lock.
        holders: The first 1,000 holders in token order, or fewer if their metadata is large.
        holder_count: The number of all holders.
        waiters: The sessions in the queue, in queue order, and limited like holders.
        waiter_count: The number of all waiters.
        min_hold: The former holder whose minimum hold keeps the lock unavailable after its release,
            if any (N10).
        size: The number of slots that an admin has stored for a semaphore, or None. 0 pauses it,
            so that no slot is granted (N16).
    """

    name: str
    holders: tuple[Holder, ...]
    holder_count: int
    waiters: tuple[SessionInfo, ...]
    waiter_count: int
    min_hold: Holder | None
    size: int | None = None

    @property
    def locked(self) -> bool:
        """Whether the lock has a holder or a minimum hold."""
        return self.holder_count > 0 or self.min_hold is not None


def lock_state(name: str, message: Message) -> LockState:
    """Convert a Lock, or the fields that an AcquireResponse has in common with it."""
    hold = message.get("minHold")
    return LockState(
        name=name,
        holders=tuple(_holder(h["session"], h["lease"]["token"]) for h in message.get("holders", [])),
        holder_count=message.get("holderCount", 0),
        waiters=tuple(_session_info(w["session"]) for w in message.get("waiters", [])),
        waiter_count=message.get("waiterCount", 0),
        min_hold=_holder(hold["session"], hold["token"]) if hold else None,
        size=message.get("size"),
    )


def _session_info(message: Message) -> SessionInfo:
    return SessionInfo(message.get("name", ""), message.get("metadata", {}), message.get("user", ""))


def _holder(session: Message, token: str) -> Holder:
    return Holder(token=int(token), **_session_info(session)._asdict())
