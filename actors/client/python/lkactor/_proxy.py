"""HTTPS_PROXY and NO_PROXY, with the rules of Go's http.ProxyFromEnvironment.

The commands use that function, and one environment must work for both. HTTP_PROXY never applies,
because the client sends plaintext only to loopback addresses.
"""

import base64
import ipaddress
import os
import re
from collections.abc import Awaitable, Callable
from urllib.parse import unquote_to_bytes, urlsplit

from ._resolve import IP, Host, parse_ip

DEFAULT_PORTS = {"http": 80, "https": 443, "socks5": 1080, "socks5h": 1080}

# From RFC 1928.
SOCKS_VERSION = 5
SOCKS_NO_LOGIN, SOCKS_PASSWORD = 0, 2
SOCKS_CONNECT = 1
SOCKS_IPV4, SOCKS_NAME, SOCKS_IPV6 = 1, 3, 4


class Proxy:
    """A proxy that opens tunnels. It looks up the names of the members itself."""

    def __init__(self, url: str) -> None:
        try:
            parts = urlsplit(url if "://" in url else f"http://{url}")
            if not parts.hostname or parts.scheme not in DEFAULT_PORTS:
                raise ValueError
            self.host = Host(parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme])
        except ValueError:
            # The URL is left out, because it may contain a password.
            raise ValueError(
                "HTTPS_PROXY must have the form [scheme://][user:password@]host[:port], with the scheme http, "
                "https, socks5 or socks5h; percent-encode special characters in the user and password"
            ) from None
        self.scheme = parts.scheme
        self.address = parts.netloc.rpartition("@")[2]
        self._login: tuple[bytes, bytes] | None = None
        if parts.username is not None:
            self._login = unquote_to_bytes(parts.username), unquote_to_bytes(parts.password or "")

    def headers(self) -> dict[str, str]:
        """Return the credentials for a CONNECT request."""
        if not self._login:
            return {}
        return {"Proxy-Authorization": "Basic " + base64.b64encode(b":".join(self._login)).decode()}

    async def open_socks_tunnel(
        self, target: Host, send: Callable[[bytes], Awaitable[None]], read: Callable[[int], Awaitable[bytes]]
    ) -> None:
        """Ask a SOCKS proxy to connect to target. read(n) returns exactly n bytes."""
        methods = [SOCKS_NO_LOGIN, SOCKS_PASSWORD] if self._login else [SOCKS_NO_LOGIN]
        await send(bytes([SOCKS_VERSION, len(methods), *methods]))
        version, method = await read(2)
        if version != SOCKS_VERSION:
            raise OSError("the response is not SOCKS5")
        if method not in methods:
            raise OSError("it requires a login; check the user and password in HTTPS_PROXY")
        if method == SOCKS_PASSWORD and self._login:
            await send(b"\1" + b"".join(map(_with_length, self._login)))  # RFC 1929
            _, status = await read(2)
            if status:
                raise OSError("it rejected the user and password in HTTPS_PROXY")

        if target.ip:
            address = bytes([SOCKS_IPV4 if target.ip.version == 4 else SOCKS_IPV6]) + target.ip.packed
        else:
            address = bytes([SOCKS_NAME]) + _with_length(target.name.encode("idna"))
        await send(bytes([SOCKS_VERSION, SOCKS_CONNECT, 0]) + address + target.port.to_bytes(2, "big"))
        _, status, _, kind = await read(4)
        if status:
            raise OSError(f"SOCKS error {status}")
        size = {SOCKS_IPV4: 4, SOCKS_IPV6: 16}.get(kind) or (await read(1))[0]
        await read(size + 2)  # the proxy's own address and port


def proxy_for(host: Host) -> Proxy | None:
    """Return the proxy that the environment sets for a host, if any."""
    url = os.getenv("HTTPS_PROXY") or os.getenv("https_proxy")
    exceptions = os.getenv("NO_PROXY") or os.getenv("no_proxy") or ""
    if not url or host.is_loopback():
        return None
    if any(_matches(entry.strip(), host) for entry in exceptions.lower().split(",")):
        return None
    return Proxy(url)


def _matches(entry: str, host: Host) -> bool:
    """Report whether an entry of NO_PROXY covers a host."""
    if entry == "*":
        return True
    if "/" in entry:
        return host.ip is not None and _is_in_network(host.ip, entry)
    name = entry
    with_port = re.fullmatch(r"(\[.*\]|[^:]*):([^:]*)", entry)
    if with_port:
        name = with_port[1].strip("[]")
        if with_port[2] not in ("", str(host.port)):
            return False
    if host.ip:
        return host.ip == parse_ip(name)
    if name.startswith((".", "*.")):  # only subdomains
        return host.name.lower().endswith(name.removeprefix("*"))
    return bool(name) and f".{host.name.lower()}".endswith(f".{name}")


def _is_in_network(ip: IP, network: str) -> bool:
    try:
        return ip in ipaddress.ip_network(network, strict=False)
    except ValueError:
        return False


def _with_length(field: bytes) -> bytes:
    return bytes([len(field)]) + field
