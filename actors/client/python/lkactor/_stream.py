"""TCP and TLS for the background thread. They have no timeouts; closing ends any operation."""

import _socket
import math
import os
import ssl
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any, TypeVar

from ._clock import Flag, now
from ._loop import unwatch, wait_in_background, watch
from ._resolve import LOOKUP_HEAD_START, LOOKUP_TIMEOUT, Host

T = TypeVar("T")

RECEIVE_BYTES = 256 << 10
NEXT_ADDRESS_AFTER = 2.0  # how long to try an address if the host has another one


class TCP:
    """A connection to a host."""

    def __init__(self, host: Host, server: int | None) -> None:
        self._host = host
        self._server = server
        self._socket: _socket.socket | None = None
        self._connected = False
        self._closed = Flag()

    def __del__(self) -> None:
        if self._socket:
            self._socket.close()

    def close(self) -> None:
        self._disconnect()
        self._closed.set()

    def is_usable(self) -> bool:
        """Report whether an idle connection is still open at the other end."""
        try:
            if self._socket:
                self._socket.recv(1)
        except OSError as e:
            return isinstance(e, BlockingIOError)
        return False

    def dns_problem(self) -> str:
        """Describe a failed or slow lookup that may be why there is no connection yet."""
        return "" if self._connected else self._host.problem()

    async def dial(self) -> None:
        """Connect to the first address that accepts."""
        host = self._host
        lookup = host.look_up()
        patience = LOOKUP_HEAD_START if host.addresses else LOOKUP_TIMEOUT
        await self._wait_for_any([lookup.done], lookup.started + patience)
        moved = Flag() if lookup.done.is_set() else lookup.moved
        addresses = host.addresses_of(self._server)
        if not addresses:
            raise OSError(lookup.problem())
        try:
            await self._connect_any(addresses, moved)
        except OSError as e:
            addresses = host.addresses_of(self._server)
            if not addresses:
                raise OSError(lookup.problem()) from e
            if moved.is_set():
                await self._connect_any(addresses, Flag())
            elif host.problem():
                raise OSError(f"{host.problem()}; at the last known address: {e}") from e
            else:
                raise
        self._connected = True

    async def send(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self._open_socket().send(rest) :]
            except BlockingIOError:
                await self._wait_for_any([watch(self._open_socket().fileno(), write=True)])

    async def receive(self) -> bytes:
        """Return the next bytes, or b"" at the end of the stream."""
        while True:
            # Wait first, so that a long response lets other tasks run.
            await self._wait_for_any([watch(self._open_socket().fileno(), write=False)])
            with suppress(BlockingIOError):
                return self._open_socket().recv(RECEIVE_BYTES)

    async def _connect_any(self, addresses: list[Any], cancel: Flag) -> None:
        for address in addresses[:-1]:
            with suppress(OSError):
                await self._connect(address, cancel, now() + NEXT_ADDRESS_AFTER)
                return
        await self._connect(addresses[-1], cancel, math.inf)

    async def _connect(self, address: Any, cancel: Flag, deadline: float) -> None:
        self._disconnect()
        if self._closed.is_set() or cancel.is_set():
            raise ConnectionAbortedError
        family, kind, protocol, _, target = address
        sock = _socket.socket(family, kind, protocol)
        self._socket = sock
        sock.setblocking(False)
        sock.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
        with suppress(BlockingIOError):
            sock.connect(target)
        ready = watch(self._open_socket().fileno(), write=True)
        await self._wait_for_any([ready, cancel], deadline)
        if not ready.is_set():
            raise TimeoutError("timed out")
        code = self._open_socket().getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)
        if code:
            raise OSError(code, os.strerror(code))

    async def _wait_for_any(self, flags: list[Flag], deadline: float = math.inf) -> None:
        """Wait until a flag is set, the deadline has passed or the connection is closed."""
        woken = Flag()
        with ExitStack() as subscriptions:
            for flag in (*flags, self._closed):
                subscriptions.enter_context(flag.calling(woken.set))
            while not woken.is_set() and now() < deadline:
                await wait_in_background(woken, deadline)

    def _open_socket(self) -> _socket.socket:
        if self._socket is None:
            raise ConnectionAbortedError
        return self._socket

    def _disconnect(self) -> None:
        if self._socket:
            unwatch(self._socket.fileno())
            self._socket.close()
            self._socket = None


class TLS:
    """TLS over another stream.

    It works in memory, because gevent replaces the classes on which ssl.SSLSocket depends.
    """

    def __init__(self, stream: "TCP | TLS", context: ssl.SSLContext, host: str) -> None:
        self._stream = stream
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        name = host.removesuffix(".")  # certificates do not have the dot of an absolute name
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=name)

    async def handshake(self) -> None:
        await self._run(self._tls.do_handshake)

    async def send(self, data: bytes) -> None:
        await self._run(lambda: self._tls.write(data))

    async def receive(self) -> bytes:
        return await self._run(lambda: self._tls.read(RECEIVE_BYTES))

    async def _run(self, operation: Callable[[], T]) -> T:
        """Repeat operation, and exchange TLS records with the server, until it completes."""
        while True:
            try:
                result = operation()
            except ssl.SSLWantReadError:
                await self._flush()
                data = await self._stream.receive()
                if data:
                    self._incoming.write(data)
                else:
                    self._incoming.write_eof()
                continue
            except ssl.SSLError:
                with suppress(OSError):
                    await self._flush()  # an alert that tells the server why
                raise
            await self._flush()
            return result

    async def _flush(self) -> None:
        if self._outgoing.pending:
            await self._stream.send(self._outgoing.read())
