"""HTTP/1.1 connections for the background thread. http.client can only block."""

import _socket
import ipaddress
import math
import os
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from ._clock import Flag, now
from ._loop import unwatch, wait_in_background, watch
from ._native import spawn

T = TypeVar("T")

RECEIVE_BYTES = 256 << 10
MAX_HEAD_BYTES = 64 << 10  # of a response's status line and headers
NEXT_ADDRESS_AFTER = 2.0  # how long to try an address if the host has another one


class ProtocolError(OSError):
    """The response is incomplete or malformed."""


class Endpoint:
    """The address of a member, or of a load balancer."""

    def __init__(self, address: str) -> None:
        self.address = address
        match = re.fullmatch(r"(\[[^]\s]+\]|[^:/\s]+):(\d+)", address)
        if not match or int(match[2]) > 65535:
            raise ValueError(f"server address {address!r} must have the form host:port")
        self.host = match[1].strip("[]")
        self.port = int(match[2])
        try:
            self.loopback = ipaddress.ip_address(self.host).is_loopback
            self._numeric = True
        except ValueError:
            self.loopback = self.host == "localhost"
            self._numeric = False
        self._lookup: _Lookup | None = None

    def resolve(self) -> "_Lookup":
        """Start a lookup of the host, or join the one in progress."""
        lookup = self._lookup
        if lookup and lookup.pid == os.getpid() and not lookup.done.is_set():
            return lookup
        lookup = _Lookup()
        if self._numeric:
            lookup.run(self.host, self.port)
        else:
            try:
                spawn(lookup.run, self.host, self.port)  # the resolver blocks
            except RuntimeError as e:
                raise OSError(f"looking up {self.host}: {e}") from e
        self._lookup = lookup
        return lookup


class _Lookup:
    def __init__(self) -> None:
        self.pid = os.getpid()
        self.done = Flag()
        self.addresses: list[Any] = []
        self.error = "the host has no address"

    def run(self, host: str, port: int) -> None:
        try:
            self.addresses = _socket.getaddrinfo(host, port, 0, _socket.SOCK_STREAM)
        except (OSError, UnicodeError) as e:
            self.error = str(e)
        finally:
            self.done.set()


class Connection:
    """A connection that is dialed on first use. It has no timeouts; closing it ends any operation.

    It does TLS in memory, because gevent replaces the classes on which ssl.SSLSocket depends.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.closed = False
        self.used = 0.0  # when the last response ended
        self.failing_since = math.inf  # of the current series of error responses
        self._socket: _socket.socket | None = None
        self._ready = Flag()
        self._tls: ssl.SSLObject | None = None
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._buffer = bytearray()

    def __del__(self) -> None:
        if self._socket:
            self._socket.close()

    def close(self) -> None:
        self.closed = True
        self._disconnect()
        self._ready.set()

    def is_usable(self) -> bool:
        """Report whether an idle connection is still open at the other end."""
        try:
            if self._socket:
                self._socket.recv(1)
        except OSError as e:
            return isinstance(e, BlockingIOError)
        return False

    async def dial(self, tls: ssl.SSLContext | None) -> None:
        """Connect to the first address that accepts, unless the connection is open."""
        if self._socket:
            return
        lookup = self.endpoint.resolve()
        while not lookup.done.is_set() and not self.closed:
            await wait_in_background(lookup.done, math.inf)
        if not lookup.addresses:
            raise OSError(lookup.error)
        for address in lookup.addresses[:-1]:
            with suppress(OSError):
                await self._connect(address, now() + NEXT_ADDRESS_AFTER)
                break
        else:
            await self._connect(lookup.addresses[-1], math.inf)
        if tls:
            self._tls = tls.wrap_bio(self._incoming, self._outgoing, server_hostname=self.endpoint.host)
            await self._run_tls(self._tls.do_handshake)

    async def post(self, path: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str]]:
        """Send a request. Return the response's status, and its headers by lowercase name."""
        headers = headers | {"Host": self.endpoint.address, "Content-Length": str(len(body))}
        lines = [f"POST {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        with suppress(ConnectionError, ssl.SSLError):  # a TLS alert may say why the server hung up
            await self._write("\r\n".join(lines).encode() + body)
        while True:
            status, fields = _parse_head(await self._read_until(b"\r\n\r\n"))
            if status >= 200:
                return status, fields

    async def read_body(self, headers: dict[str, str], consume: Callable[[bytes], object]) -> None:
        """Pass the response's body to consume, in pieces as they arrive."""
        if headers.get("transfer-encoding", "").lower() == "chunked":
            await self._read_chunks(consume)
        elif "content-length" in headers:
            await self._read_exactly(_parse_size(headers["content-length"], 10), consume)
        else:
            while self._buffer or await self._fill():
                await self._read_exactly(len(self._buffer), consume)
            self.close()
        if self._buffer or headers.get("connection", "").lower() == "close":
            self.close()
        self.used = now()

    async def _read_chunks(self, consume: Callable[[bytes], object]) -> None:
        while True:
            line = await self._read_until(b"\r\n")
            size = _parse_size(line.partition(";")[0], 16)
            if size == 0:
                break
            await self._read_exactly(size, consume)
            await self._read_until(b"\r\n")
        while await self._read_until(b"\r\n"):
            continue  # a trailer

    async def _read_exactly(self, size: int, consume: Callable[[bytes], object]) -> None:
        while size:
            if not self._buffer:
                await self._fill_or_fail()
            piece = bytes(self._buffer[:size])
            del self._buffer[:size]
            size -= len(piece)
            consume(piece)

    async def _read_until(self, separator: bytes) -> str:
        while separator not in self._buffer:
            if len(self._buffer) > MAX_HEAD_BYTES:
                raise ProtocolError("the response is not HTTP")
            await self._fill_or_fail()
        end = self._buffer.index(separator)
        text = self._buffer[:end].decode("latin-1")
        del self._buffer[: end + len(separator)]
        return text

    async def _fill_or_fail(self) -> None:
        if not await self._fill():
            raise ProtocolError("the server closed the connection")

    async def _fill(self) -> bool:
        """Add to the buffer. Return False at the end of the stream."""
        tls = self._tls
        if tls:
            data = await self._run_tls(lambda: tls.read(RECEIVE_BYTES))
        else:
            data = await self._receive()
        self._buffer += data
        return bool(data)

    async def _write(self, data: bytes) -> None:
        tls = self._tls
        if tls:
            await self._run_tls(lambda: tls.write(data))
        else:
            await self._send(data)

    async def _run_tls(self, operation: Callable[[], T]) -> T:
        """Repeat operation, and exchange TLS records with the server, until it completes."""
        while True:
            try:
                result = operation()
            except ssl.SSLWantReadError:
                await self._send(self._outgoing.read())
                data = await self._receive()
                if data:
                    self._incoming.write(data)
                else:
                    self._incoming.write_eof()
                continue
            except ssl.SSLError:
                with suppress(OSError):
                    await self._send(self._outgoing.read())  # an alert that tells the server why
                raise
            await self._send(self._outgoing.read())
            return result

    async def _connect(self, address: Any, deadline: float) -> None:
        self._disconnect()
        if self.closed:
            raise ConnectionAbortedError
        family, kind, protocol, _, target = address
        sock = _socket.socket(family, kind, protocol)
        self._socket = sock
        sock.setblocking(False)
        sock.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
        with suppress(BlockingIOError):
            sock.connect(target)
        await self._wait(write=True, deadline=deadline)
        code = sock.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))

    async def _send(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self._open_socket().send(rest) :]
            except BlockingIOError:
                await self._wait(write=True)

    async def _receive(self) -> bytes:
        while True:
            await self._wait(write=False)  # first, so that a long response lets other tasks run
            with suppress(BlockingIOError):
                return self._open_socket().recv(RECEIVE_BYTES)

    async def _wait(self, write: bool, deadline: float = math.inf) -> None:
        self._ready = Flag()
        watch(self._open_socket().fileno(), write, self._ready)
        while not self._ready.is_set():
            if now() >= deadline:
                raise TimeoutError("timed out")
            await wait_in_background(self._ready, deadline)

    def _open_socket(self) -> _socket.socket:
        if self._socket is None:
            raise ConnectionAbortedError
        return self._socket

    def _disconnect(self) -> None:
        if self._socket:
            unwatch(self._socket.fileno())
            self._socket.close()
            self._socket = None


def _parse_head(head: str) -> tuple[int, dict[str, str]]:
    first, *lines = head.split("\r\n")
    match = re.match(r"HTTP/1\.([01]) (\d{3})", first)
    if not match:
        raise ProtocolError(f"the response is not HTTP: {first!r:.100}")
    headers = {"connection": "close"} if match[1] == "0" else {}
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip()
    return int(match[2]), headers


def _parse_size(text: str, base: int) -> int:
    with suppress(ValueError):
        if int(text, base) >= 0:
            return int(text, base)
    raise ProtocolError(f"the response has the invalid length {text!r:.100}")
