"""Threads, locks and sockets that gevent cannot turn into cooperative ones.

Keepalives must continue while the application is in a long C call, which blocks all greenlets.
gevent may patch the standard library before or after this package is imported, so these functions
look the originals up on each call, or use the C modules that it leaves alone.
"""

import _socket
import _thread
import io
import ssl
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")

RECEIVE_BYTES = 1 << 16


def _original(name: str) -> Any:
    monkey = sys.modules.get("gevent.monkey")
    if monkey:
        return monkey.get_original("_thread", name)
    return getattr(_thread, name)


def gevent() -> Any:
    """Return the gevent module if it has patched this process, and otherwise None."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey and monkey.is_anything_patched():
        return sys.modules["gevent"]
    return None


def spawn(target: Callable[..., object], *args: object) -> None:
    """Start a daemon thread.

    This avoids Thread.start, which can turn a KeyboardInterrupt into a RuntimeError.
    """
    _original("start_new_thread")(target, args)


def new_lock() -> _thread.LockType:
    lock: _thread.LockType = _original("allocate_lock")()
    return lock


def new_mutex() -> Any:
    """Return a reentrant lock. Its holder must not wait for anything, or switch greenlets."""
    return _original("RLock")()


class Connection:
    """A blocking TCP connection, optionally with TLS, that http.client can use as its socket.

    It does TLS in memory, because gevent replaces the classes on which ssl.SSLSocket depends.
    """

    def __init__(self, host: str, port: int, tls: ssl.SSLContext | None, timeout: float) -> None:
        self._socket = _connect(host, port, timeout)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls: ssl.SSLObject | None = None
        if tls is None:
            return
        try:
            self._tls = tls.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
            self._run_tls(self._tls.do_handshake)
        except BaseException:
            self._socket.close()
            raise

    def settimeout(self, timeout: float) -> None:
        self._socket.settimeout(timeout)

    def fileno(self) -> int:
        return self._socket.fileno()

    def sendall(self, data: bytes) -> None:
        tls = self._tls
        if tls:
            self._run_tls(lambda: tls.write(data))
        else:
            self._socket.sendall(data)

    def recv(self, size: int) -> bytes:
        tls = self._tls
        if tls:
            return self._run_tls(lambda: tls.read(size))
        return self._socket.recv(size)

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Reader(self))

    def close(self) -> None:
        """Do nothing. http.client calls this before it reads the last response of a connection."""

    def disconnect(self) -> None:
        self._socket.close()

    def _run_tls(self, operation: Callable[[], T]) -> T:
        """Repeat operation, and exchange TLS records with the server, until it completes."""
        while True:
            try:
                result = operation()
            except ssl.SSLWantReadError:
                self._flush()
                data = self._socket.recv(RECEIVE_BYTES)
                if data:
                    self._incoming.write(data)
                else:
                    self._incoming.write_eof()
                continue
            except ssl.SSLError:
                with suppress(OSError):
                    self._flush()  # an alert that tells the server why
                raise
            self._flush()
            return result

    def _flush(self) -> None:
        records = self._outgoing.read()
        if records:
            self._socket.sendall(records)


class _Reader(io.RawIOBase):
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._connection.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)


def _connect(host: str, port: int, timeout: float) -> _socket.socket:
    """Connect to the first address of host that accepts."""
    error = OSError(f"{host} has no address")
    for family, kind, protocol, _, address in _socket.getaddrinfo(host, port, 0, _socket.SOCK_STREAM):
        sock = None
        try:
            sock = _socket.socket(family, kind, protocol)
            sock.settimeout(timeout)
            sock.connect(address)
            sock.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
            return sock
        except OSError as e:
            error = e
            if sock:
                sock.close()
    raise error
