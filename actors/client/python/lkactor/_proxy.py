"""HTTPS_PROXY and NO_PROXY, with the rules of Go's http.ProxyFromEnvironment.

The commands use that function, and one environment should mean the same to both. This client cannot
use a SOCKS proxy, and refuses one instead of bypassing it. HTTP_PROXY never applies, because the
client sends plaintext only to loopback addresses.
"""

import base64
import ipaddress
import os
import re
from urllib.parse import unquote_to_bytes, urlsplit

from ._resolve import Host, parse_ip

DEFAULT_PORTS = {"http": 80, "https": 443}


class Proxy:
    """An HTTP proxy that opens tunnels with CONNECT. It looks up the members' names itself."""

    def __init__(self, url: str) -> None:
        try:
            parts = urlsplit(url if "://" in url else f"http://{url}")
            if not parts.hostname or parts.scheme not in DEFAULT_PORTS:
                raise ValueError
            self.host = Host(parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme])
        except ValueError:
            # The URL is left out, because it may contain a password.
            raise ValueError(
                "HTTPS_PROXY must have the form [scheme://][user:password@]host[:port], with the scheme http "
                "or https; percent-encode special characters in the user and password"
            ) from None
        self.scheme = parts.scheme
        self.address = parts.netloc.rpartition("@")[2]
        self.headers: dict[str, str] = {}  # for CONNECT
        if parts.username is not None:
            login = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            self.headers["Proxy-Authorization"] = "Basic " + base64.b64encode(login).decode()


def proxy_for(host: Host) -> Proxy | None:
    """Return the environment's proxy for a host, if any. Raise ValueError if it is unusable."""
    variable = "HTTPS_PROXY" if os.getenv("HTTPS_PROXY") else "https_proxy"
    url = os.getenv(variable)
    exceptions = os.getenv("NO_PROXY") or os.getenv("no_proxy") or ""
    if not url or host.is_loopback():
        return None
    if any(_matches(entry.strip(), host) for entry in exceptions.lower().split(",")):
        return None
    if re.match(r"\s*socks\w*://", url, re.IGNORECASE):
        raise ValueError(
            f"{variable} names a SOCKS proxy, which the Python client does not support; "
            f"set it to an HTTP proxy, or add {host.name} to NO_PROXY to connect directly"
        )
    return Proxy(url)


def _matches(entry: str, host: Host) -> bool:
    """Report whether an entry of NO_PROXY covers a host."""
    if entry == "*":
        return True
    if "/" in entry:
        try:
            return host.ip is not None and host.ip in ipaddress.ip_network(entry, strict=False)
        except ValueError:
            return False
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
