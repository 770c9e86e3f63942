"""Turning the response to an acquire that was not granted into an exception."""

from . import errors
from ._lock import Lock
from ._state import lock_state
from ._wire import Message


def acquire_error(lock: Lock, response: Message) -> errors.Error:
    """Return the error for the status DEADLOCK, REPLACED, DONE, ENDED or CANCELED."""
    match response["status"].removeprefix("ACQUIRE_STATUS_"):
        case "DEADLOCK":
            cycle = tuple(_wait_edge(edge) for edge in response.get("cycle", []))
            # If one acquire has many victims, the later ones get no cycle (A3).
            detail = "; ".join(map(str, cycle)) or "this session is one of many victims"
            return errors.DeadlockError(f"deadlock: {detail}", cycle)
        case "REPLACED":
            return _replaced_error(lock, response)
        case "DONE":
            text = f"lock {lock.name!r}: skipped, already done for {lock.once!r}"
            return errors.AlreadyDoneError(text, lock.name, lock.once or "")
        case "ENDED":
            return errors.LeaseLostError(f"lock {lock.name!r}: the lease ended before the grant arrived")
    error = errors.Error(f"lock {lock.name!r}: an operator canceled the request")
    error._revoked = True
    return error


def locked_error(lock: str, response: Message) -> errors.LockedError:
    """Return an error that names the holders in a QUEUED or LOCKED response."""
    state = lock_state(lock, response)
    holders = state.holders
    relation = "held by"
    if state.min_hold and not holders:
        holders = (state.min_hold,)
        relation = "in the minimum hold of"
    names = ", ".join(map(str, holders))
    # A paused pool makes jobs wait even if it has no holder.
    condition = f"{relation} {names}" if holders else "unavailable"
    return errors.LockedError(with_size(f"lock {lock!r} is {condition}", response), lock, holders)


def with_size(message: str, response: Message) -> str:
    """Add to message the size that an admin has stored for the lock, if any (N16)."""
    size = response.get("size")
    if size is None:
        return message
    if size == 0:
        return f"{message}; an admin has paused the pool"
    return f"{message}; an admin has set the pool's size to {size}"


def _wait_edge(edge: Message) -> errors.WaitEdge:
    waiter = edge["waiter"].get("name", "")
    blocker = edge["blocker"].get("name", "")
    return errors.WaitEdge(waiter, edge["lock"], blocker, edge.get("stuckHolders", 0))


def _replaced_error(lock: Lock, response: Message) -> errors.ReplacedError:
    version = lock.latest or 0
    latest = int(response.get("latest", 0))
    recorded = int(response.get("recordedLatest", 0))
    successor = f"version {latest}"
    if latest <= version:
        successor = "a higher version, which is no longer queued or recorded; run the job again"
    text = f"version {version} was replaced by {successor}"
    if version < recorded:
        text += (
            f"; the lock has recorded version {recorded}, and if that is wrong, "
            'see "lkactor latest show" and "lkactor latest reset"'
        )
    return errors.ReplacedError(text, lock.name, version, latest, recorded)
