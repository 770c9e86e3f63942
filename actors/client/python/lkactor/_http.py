"""HTTP/1.1 connections for the background thread. http.client can only block."""

import copy
import math
import re
import ssl
from collections.abc import Callable
from contextlib import suppress

from ._clock import now
from ._proxy import Proxy, proxy_for
from ._resolve import Host
from ._stream import TCP, TLS

MAX_HEAD_BYTES = 64 << 10  # of a response's status line and headers
USER_AGENT = "lkactor-python"  # web application firewalls commonly reject a request without one


class ProtocolError(OSError):
    """The response is incomplete or malformed."""


class Endpoint:
    """The address of a member, or of a load balancer."""

    def __init__(self, address: str) -> None:
        self.address = address
        match = re.fullmatch(r"(\[[^]\s]+\]|[^:/\s]+):(\d+)", address)
        if not match or int(match[2]) > 65535:
            raise ValueError(f"server address {address!r} must have the form host:port")
        self.host = Host(match[1].strip("[]"), int(match[2]))
        self.proxy = proxy_for(self.host)
        self.first_hop = self.proxy.host if self.proxy else self.host
        # Which one to dial, if the name has several. Any of a proxy's addresses will do.
        self.server = None if self.proxy else 0

    def at(self, server: int) -> "Endpoint":
        """Return the endpoint for one server of this name. It stays valid if the servers move."""
        endpoint = copy.copy(self)
        if not self.proxy:
            endpoint.server = server
        return endpoint

    def describe_silence(self) -> str:
        return f"no response through proxy {self.proxy.address}" if self.proxy else "no response"


class Connection:
    """A connection, dialed on first use. It has no timeouts; closing it ends any operation."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.closed = False
        self.posted = 0.0  # when the last request began, after any dial
        self.used = 0.0  # when the last response ended
        self.failing_since = math.inf  # of the current series of error responses
        self.tcp = TCP(endpoint.first_hop, endpoint.server)
        self._stream: TCP | TLS = self.tcp
        self._dialed = False
        self._buffer = bytearray()

    def close(self) -> None:
        self.closed = True
        self.tcp.close()

    async def dial(self, tls: ssl.SSLContext | None) -> None:
        """Connect to the endpoint, unless the connection is open."""
        if self._dialed:
            return
        proxy = self.endpoint.proxy
        try:
            await self.tcp.dial()
            if proxy:
                await self._open_tunnel(proxy, tls)
        except OSError as e:
            if proxy:
                raise OSError(f"proxy {proxy.address}: {e}") from e
            raise
        if tls:
            await self._start_tls(tls, self.endpoint.host)
        self._dialed = True

    async def _open_tunnel(self, proxy: Proxy, tls: ssl.SSLContext | None) -> None:
        if proxy.scheme == "https":
            assert tls  # only loopback addresses go without TLS, and they have no proxy
            await self._start_tls(tls, proxy.host)
        status, _ = await self._request(f"CONNECT {self.endpoint.address}", proxy.headers, b"")
        if status == 407:
            raise OSError("HTTP 407; check the user and password in HTTPS_PROXY")
        if status != 200:
            raise OSError(f"HTTP {status} for CONNECT")

    async def _start_tls(self, context: ssl.SSLContext, host: Host) -> None:
        tls = TLS(self._stream, context, host.name)
        await tls.handshake()
        self._stream = tls

    async def post(self, path: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str]]:
        """Send a request. Return the response's status, and its headers by lowercase name."""
        self.posted = now()
        # Without Accept-Encoding, a proxy would be free to compress the response.
        headers = headers | {"Accept-Encoding": "identity", "Content-Length": str(len(body))}
        return await self._request(f"POST {path}", headers, body)

    async def _request(self, action: str, headers: dict[str, str], body: bytes) -> tuple[int, dict[str, str]]:
        headers = {"Host": self.endpoint.address, "User-Agent": USER_AGENT} | headers
        lines = [f"{action} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        with suppress(ConnectionError, ssl.SSLError):  # a TLS alert may say why the server hung up
            await self._stream.send("\r\n".join(lines).encode() + body)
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
        data = await self._stream.receive()
        self._buffer += data
        return bool(data)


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
