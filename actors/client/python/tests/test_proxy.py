"""HTTPS_PROXY and NO_PROXY. The commands are the reference."""

import base64
import socket
import ssl
import subprocess
from contextlib import suppress
from select import select
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest
from harness import TIMEOUT, background, eventually, token
from simulation import NEVER, Late, simulated

import lkactor
from lkactor._http import Endpoint

NAME = "locks.invalid"  # only the tunnel can reach it
LOGIN = "me%40corp:p%3Ass"


class Tunnel(ThreadingTCPServer):
    """A proxy that connects every client to one port, and records what they ask for."""

    daemon_threads = True

    def __init__(self, scheme, port, login=None):
        super().__init__(("127.0.0.1", 0), TunnelHandler)
        self.port = port
        self.login = login
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.targets = set()
        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain("server.pem", "server.key")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        background(self.serve_forever, 0.02)

    def __exit__(self, *error):
        self.shutdown()
        super().__exit__(*error)


class TunnelHandler(StreamRequestHandler):
    def handle(self):
        with suppress(OSError):
            target = self.connect()
            if target:
                self.server.targets.add(target)
                self.relay()

    def connect(self):
        first, *headers = iter(lambda: self.rfile.readline().decode().strip(), "")
        login = self.server.login
        if login and f"Proxy-Authorization: Basic {base64.b64encode(login).decode()}" not in headers:
            self.wfile.write(b"HTTP/1.1 407 No\r\nContent-Length: 2\r\n\r\nno")
            return None
        self.wfile.write(b"HTTP/1.0 200 Connection established\r\n\r\n")
        return first.removeprefix("CONNECT ").removesuffix(" HTTP/1.1")

    def relay(self):
        with socket.create_connection(("127.0.0.1", self.server.port)) as upstream:
            other = {self.request: upstream, upstream: self.request}
            while True:
                for source in select(list(other), [], [])[0]:
                    data = source.recv(1 << 20)
                    if not data:
                        return
                    other[source].sendall(data)


@pytest.fixture
def hidden(secure, monkeypatch):
    monkeypatch.setenv("LKACTOR_SERVER", f"{NAME}:7411")
    monkeypatch.setenv("LKACTOR_API_KEY_FILE", "api.key")
    return secure


@pytest.mark.parametrize(
    "scheme, url",
    [
        ("http", "{}"),
        ("http", f"http://{LOGIN}@{{}}/"),
        ("https", f"https://{LOGIN}@{{}}"),
    ],
)
def test_client_works_where_the_commands_do(hidden, monkeypatch, scheme, url):
    with Tunnel(scheme, hidden.port, b"me@corp:p:ss" if LOGIN in url else None) as tunnel:
        monkeypatch.setenv("HTTPS_PROXY", url.format(tunnel.address))
        subprocess.run("lkactor run --lock a -- true".split(), check=True, timeout=TIMEOUT)
        client = lkactor.Client()
        value = "v" * 60_000  # several TLS records
        with client.lock("a") as lease:
            client.write("a", "k", value, lease.token)
        assert client.read("a", "k") == value
        assert tunnel.targets == {f"{NAME}:7411"}


def test_server_is_verified_through_the_tunnel(hidden, monkeypatch):
    with Tunnel("http", hidden.port) as tunnel:
        monkeypatch.setenv("HTTPS_PROXY", f"http://{tunnel.address}")
        client = lkactor.Client("192.0.2.1:1")
        pytest.raises(lkactor.PermissionDeniedError, token, client, "a").match("CERTIFICATE_VERIFY_FAILED")
        assert tunnel.targets == {"192.0.2.1:1"}


def test_absolute_name_matches_the_certificate(hidden, monkeypatch):
    with Tunnel("http", hidden.port) as tunnel:
        monkeypatch.setenv("HTTPS_PROXY", tunnel.address)
        assert token(lkactor.Client(f"{NAME}.:7411"), "a") == 1


@pytest.mark.parametrize("login", ["", "me:hunter2@"])
def test_error_names_the_proxy_but_not_its_password(monkeypatch, login):
    def error():
        return str(pytest.raises(lkactor.UnavailableError, client.read, "a", "k").value)

    with Tunnel("http", 0, b"me:secret") as tunnel:
        monkeypatch.setenv("HTTPS_PROXY", f"http://{login}{tunnel.address}")
        client = lkactor.Client(f"{NAME}:7411", connect_timeout=0.1)
        eventually(lambda: f"proxy {tunnel.address}: " in error())
        assert error().endswith("the user and password in HTTPS_PROXY")
        assert "hunter2" not in error()


@pytest.mark.parametrize("timeout", [0.1, 5, 15])
def test_error_names_a_silent_proxy(sim, monkeypatch, timeout):
    monkeypatch.setenv("HTTPS_PROXY", "me:hunter2@proxy.invalid:3128")
    sim.always["a"] = Late(NEVER)
    client = simulated.Client(f"{NAME}:97", connect_timeout=timeout)
    error = pytest.raises(lkactor.UnavailableError, client.read, "a", "k")
    error.match(f"{NAME}:97: no response through proxy proxy.invalid:3128$")


@pytest.mark.parametrize("url", ["ftp://proxy", "http://", "proxy:port", "http://me:hunter2#@proxy:1"])
def test_invalid_proxy_is_refused_only_if_it_applies(monkeypatch, url):
    monkeypatch.setenv("HTTPS_PROXY", url)
    error = pytest.raises(ValueError, lkactor.Client, f"{NAME}:1")
    assert error.match("HTTPS_PROXY must have the form") and "hunter2" not in str(error.value)
    lkactor.Client("localhost:1")


@pytest.mark.parametrize("variable", ["HTTPS_PROXY", "https_proxy"])
@pytest.mark.parametrize("scheme", ["socks5", "socks5h", "SOCKS4"])
def test_socks_proxy_is_refused_when_the_client_is_created(monkeypatch, variable, scheme):
    monkeypatch.setenv(variable, f"{scheme}://me:hunter2@proxy.invalid")
    monkeypatch.setenv("NO_PROXY", "direct.invalid")
    error = pytest.raises(ValueError, lkactor.Client, f"direct.invalid:1,{NAME}:1")
    assert str(error.value) == (
        f"{variable} names a SOCKS proxy, which the Python client does not support; "
        f"set it to an HTTP proxy, or add {NAME} to NO_PROXY to connect directly"
    )


def test_socks_proxy_that_does_not_apply_is_ignored(server, monkeypatch):
    for variable in "HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY":
        monkeypatch.setenv(variable, "socks5://proxy.invalid")
    assert token(lkactor.Client(), "a") == 1  # on loopback

    monkeypatch.setenv("NO_PROXY", NAME)
    assert Endpoint(f"{NAME}:1").proxy is None
    lkactor.Client(f"{NAME}:1")

    monkeypatch.delenv("NO_PROXY")
    monkeypatch.delenv("HTTPS_PROXY")
    lkactor.Client(f"{NAME}:1")


@pytest.mark.parametrize(
    "variables, expected",
    [
        ({"HTTP_PROXY": "a", "ALL_PROXY": "a"}, None),
        ({"HTTPS_PROXY": "a", "https_proxy": "b"}, ("a", 80)),
        ({"HTTPS_PROXY": "", "https_proxy": "https://b"}, ("b", 443)),
        ({"HTTPS_PROXY": "http://[::1]"}, ("::1", 80)),
        ({"HTTPS_PROXY": "a:3128", "no_proxy": "*"}, None),
        ({"HTTPS_PROXY": "a:3128", "no_proxy": "*", "NO_PROXY": "other"}, ("a", 3128)),
    ],
)
def test_variables(monkeypatch, variables, expected):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    proxy = Endpoint(f"{NAME}:1").proxy
    assert (proxy and (proxy.host.name, proxy.host.port)) == expected


@pytest.mark.parametrize(
    "no_proxy, direct, proxied",
    [
        ("", "localhost:1 127.0.0.2:1 [::1]:1", "a.com:1 a.com.:1 10.0.0.1:1"),
        ("x, *", "a.com:1 10.0.0.1:1", ""),
        (" A.com ,,", "a.com:1 b.a.COM:1", "ba.com:1 a.com.b:1"),
        (".a.com", "b.a.com:1", "a.com:1"),
        ("*.a.com", "b.a.com:1", "a.com:1"),
        ("*a.com,:1", "", "a.com:1 ba.com:1"),
        ("a.com:1", "a.com:1 b.a.com:1", "a.com:2"),
        ("10.0.0.1,10.0.0.2:1,0.3", "10.0.0.1:9 10.0.0.2:1", "10.0.0.2:2 10.0.0.3:1"),
        ("10.0.0.5/24,bad/net", "10.0.0.1:1", "10.0.1.1:1 a.com:1 [fd00::1]:1"),
        ("fd00:0::1,[fd00::2]:1,fd01::/16", "[fd00::1]:9 [fd00::2]:1 [fd01::9]:1", "[fd00::2]:2"),
    ],
)
def test_no_proxy(monkeypatch, no_proxy, direct, proxied):
    monkeypatch.setenv("HTTPS_PROXY", "proxy")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    addresses = direct.split() + proxied.split()
    assert [address for address in addresses if Endpoint(address).proxy] == proxied.split()
