"""The entry point: configuration, locks and the built-in store."""

import os
import socket
import sys
from collections.abc import Iterable, Iterator, Mapping

from ._block import block
from ._clock import now
from ._lease import Lease
from ._session import Session
from ._transport import Transport, duration, spawn

_File = str | os.PathLike[str] | None


class Client:
    """A client of one server or cluster. It connects on demand and needs no closing.

    Threads and forked children can share a client. It uses TLS if ca or cert is set, or if an
    address is not on loopback. Unusable addresses and files raise ValueError or OSError.

    Args:
        server: Comma-separated host:port list (LKACTOR_SERVER, default 127.0.0.1:7411).
        name: The label of this client's sessions (default: the name of the script).
        ttl: How many seconds a session outlives its last keepalive, from 0.1 to 86,400 (N1).
        metadata: Session metadata, in addition to host and pid.
        connect_timeout: How many seconds to try to reach the service before UnavailableError.
        api_key_file: A file with the API key (LKACTOR_API_KEY_FILE).
        ca: A CA bundle for verifying the server (LKACTOR_CA, default: system roots).
        cert: A client certificate file (LKACTOR_CERT).
        key: The private key file for cert (LKACTOR_KEY).
    """

    def __init__(
        self,
        server: str | None = None,
        *,
        name: str | None = None,
        ttl: float = 15,
        metadata: Mapping[str, str] | None = None,
        connect_timeout: float = 30,
        api_key_file: _File = None,
        ca: _File = None,
        cert: _File = None,
        key: _File = None,
    ) -> None:
        if not 0.1 <= ttl <= 86400:
            raise ValueError("ttl must be between 0.1 and 86400 seconds")
        self._name = name or os.path.basename(sys.argv[0]) or "python"
        self._ttl, self._metadata, self._connect_timeout = ttl, dict(metadata or {}), connect_timeout
        self._transport = Transport(
            server or os.getenv("LKACTOR_SERVER") or "127.0.0.1:7411",
            ca=_path(ca, "LKACTOR_CA"),
            cert=_path(cert, "LKACTOR_CERT"),
            key=_path(key, "LKACTOR_KEY"),
            api_key_file=_path(api_key_file, "LKACTOR_API_KEY_FILE"),
            ttl=ttl,
        )

    @block
    def lock(
        self, name: str, *, timeout: float | None = None, shared: bool = False, limit: int = 0, min_hold: float = 0
    ) -> Iterator[Lease]:
        """Hold a lock for the duration of a with block, in a session of its own.

        If the lease was lost and the block ends normally, LeaseLostError is raised.

        Args:
            timeout: Seconds in the queue before LockedError. 0 tries once, and None waits forever.
            shared: Allow other shared holders (L1).
            limit: Use the lock as a semaphore with this many slots. Implies shared (N11).
            min_hold: Keep an exclusive lock unavailable for this many seconds from the grant (N10).
        """
        with self.lock_all([name], timeout=timeout, shared=shared, limit=limit, min_hold=min_hold) as leases:
            yield leases[name]

    @block
    def lock_all(
        self,
        names: Iterable[str],
        *,
        timeout: float | None = None,
        shared: bool = False,
        limit: int = 0,
        min_hold: float = 0,
    ) -> Iterator[dict[str, Lease]]:
        """Like lock, but hold all of the locks or none, and yield their leases by name."""
        with (
            self.session() as session,
            session.lock_all(names, timeout=timeout, shared=shared, limit=limit, min_hold=min_hold) as leases,
        ):
            yield leases

    @block
    def session(self) -> Iterator[Session]:
        """Keep a session open for the duration of a with block. Its leases end with it (N3)."""
        metadata = {"host": socket.gethostname(), "pid": str(os.getpid())} | self._metadata
        body = {"name": self._name, "ttl": duration(self._ttl), "metadata": metadata}
        opened = self._transport.call("OpenSession", body, now() + self._connect_timeout)
        session = Session(self._transport, opened.response["sessionId"], self._ttl, self._connect_timeout)
        try:
            spawn(session._keep_alive)
            spawn(session._monitor)
            yield session
        finally:
            session._ended = True  # stops the keepalives even if the next call is interrupted
            session._close()

    def read(self, lock: str, key: str) -> str | None:
        """Return a value from the built-in store, or None if the key has none (N12)."""
        result = self._transport.call("Read", {"lock": lock, "key": key}, now() + self._connect_timeout)
        return result.response.get("value")

    def write(self, lock: str, key: str, value: str, token: int) -> None:
        """Store a value of 1 byte to 64 KiB. May raise StaleTokenError or OutcomeUnknownError."""
        body = {"lock": lock, "key": key, "value": value, "token": token}
        self._transport.call_once("Write", body, now() + self._connect_timeout)

    def delete(self, lock: str, key: str, token: int) -> None:
        """Delete a key, if it exists. It is fenced like write and raises the same errors."""
        body = {"lock": lock, "key": key, "token": token}
        self._transport.call_once("Delete", body, now() + self._connect_timeout)


def _path(file: _File, variable: str) -> str:
    """Return the configured path, or "". It is absolute, so that reloading works after a chdir."""
    file = file or os.getenv(variable)
    return os.path.abspath(file) if file else ""
