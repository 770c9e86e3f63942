"""The record of one acquire or lease, which the application shares with the background thread.

KeyboardInterrupt can stop the application's thread anywhere. That thread therefore releases nothing
itself: it registers each request before sending it, and later merely marks the request as done.
The background thread, which is never interrupted, then cancels the request or releases its lease.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from ._batch import Call
from ._lease import REVOKED_BY_FORCE, Cause, Lease, Loss
from ._lock import Lock
from ._once import Record
from ._tasks import Caller
from ._wire import Message


@dataclass(eq=False)
class Request:
    """An acquire or one of its leases, tracked until its cancellation or release is acknowledged.

    Until the grant, the request for the first lock stands for all of them.
    """

    lock: str
    locks: dict[str, Lock]  # all those of the acquire, by name
    session_id: str
    caller: Caller
    seq: int = 0  # the number of the acquire within its session
    lease: Lease | None = None
    started: bool = False  # the application has received the lease
    unconfirmed: bool = False  # it has started, and the service has yet to say if the lease lasted
    succeeded: bool = False  # its block has ended normally, and needs that confirmation
    done: bool = False  # the request must be canceled, or its lease released
    releasing: bool = False  # its cancellation or release may have reached the service
    poll: Call | None = None  # the latest call that waits for the grant
    record: Record | None = None  # with once, the lease is held until this has ended

    def lock_of(self, response: Message) -> Lock:
        """Return the lock that the status of a response is about."""
        return self.locks.get(response.get("lock", ""), self.locks[self.lock])

    def confirm(self, loss: Loss | None) -> None:
        """Record that the lease has lasted, or why it is missing. Only the first response counts."""
        if self.lease and self.unconfirmed and loss:
            self.lease._was_missing(loss)
        self.unconfirmed = False

    def confirm_release(self, response: Message) -> None:
        """Apply the response to clean_up_call."""
        self.confirm(None if response.get("released") else REVOKED_BY_FORCE)

    def clean_up_call(self) -> Call:
        """Return the call that releases the lease, or else cancels the acquire.

        An acquire that has failed or timed out needs that too, because it may still be granted.
        """
        body: Message = {"sessionId": self.session_id}
        if self.lease is None:
            return Call("CancelAcquire", body | {"seq": self.seq})
        # If the work never started, min_hold must not keep the lock from the next job.
        body |= {"lock": self.lock, "token": self.lease.token, "skipMinHold": not self.started}
        if self.lease._lost_to(Cause.EXPIRED):
            body["expired"] = True  # so that operators see an expiry instead of a release (N7)
        return Call("Release", body)


# The requests of all clients of the process, which show whether a caller would wait for itself.
# They are plain sets, because copying one needs no mutex, which a fork could leave locked.
acquiring: set[Request] = set()  # their callers are still waiting
in_use: set[Request] = set()  # a block is using their leases


def stop_leases(requests: Iterable[Request], loss: Loss) -> None:
    for request in requests:
        if request.lease:
            request.lease._stop(loss)
