import os
import select
import shutil
from pathlib import Path

import pytest
from harness import TIMEOUT, token

import lkactor
from lkactor._stream import TLS


@pytest.mark.parametrize("variables", [{"API_KEY_FILE": "api.key"}, {"CERT": "job.pem", "KEY": "job.key"}])
def test_credentials_from_environment(secure, monkeypatch, variables):
    pytest.raises(lkactor.PermissionDeniedError, token, lkactor.Client(), "a")
    for name, value in variables.items():
        monkeypatch.setenv(f"LKACTOR_{name}", value)
    assert token(lkactor.Client(), "a") == 1
    pytest.raises(lkactor.PermissionDeniedError, token, lkactor.Client(), "forbidden")


def test_server_is_verified(secure):
    for options in {"ca": "stranger.pem"}, {"server": f"localhost:{secure.port}"}:
        client = lkactor.Client(api_key_file="api.key", **options)
        pytest.raises(lkactor.PermissionDeniedError, token, client, "a").match("CERTIFICATE_VERIFY_FAILED")


def test_rejected_api_key_is_reloaded(secure):
    Path("current").write_text("expired")
    client = lkactor.Client(api_key_file="current")
    Path("api.key").replace("current")
    assert token(client, "a") == 1


def test_rejected_certificate_is_reloaded(secure):
    client = lkactor.Client(cert="stranger.pem", key="stranger.key")
    pytest.raises(lkactor.PermissionDeniedError, token, client, "a")
    Path("job.pem").replace("stranger.pem")
    Path("job.key").replace("stranger.key")
    assert token(client, "a") == 1


@pytest.mark.parametrize("content", [None, b"", b"\xff half written"])
@pytest.mark.parametrize("file", ["ca.pem", "own.pem", "job.key", "api.key"])
def test_failed_reload_keeps_the_credentials(secure, file, content):
    shutil.copy("server.pem", "ca.pem")
    shutil.copy("job.pem", "own.pem")
    client = lkactor.Client(ca="ca.pem", cert="own.pem", key="job.key", api_key_file="api.key")
    credentials = client._transport._credentials
    setting = "headers" if file == "api.key" else "tls"
    before = getattr(credentials, setting)
    Path(file).unlink()
    if content is not None:
        Path(file).write_bytes(content)
    credentials.reload()
    assert getattr(credentials, setting) is before
    assert token(client, "a") == 1


def test_alert_is_read_after_failed_send(secure, monkeypatch):
    async def send_late(conn, data, send=TLS.send):
        closed = select.poll()
        closed.register(conn._stream._socket, select.POLLRDHUP)
        closed.poll(TIMEOUT * 1000)
        await send(conn, data)

    monkeypatch.setattr(TLS, "send", send_late)
    pytest.raises(lkactor.PermissionDeniedError, token, lkactor.Client(cert="stranger.pem", key="stranger.key"), "a")


def test_plaintext_only_on_loopback():
    assert not lkactor.Client("localhost:1,[::1]:1,127.0.0.2:1")._transport._credentials.tls
    assert lkactor.Client("localhost:1,locks.example.com:1")._transport._credentials.tls


@pytest.mark.parametrize("address", ["host", "http://host:1", "a:1,", "a:99999"])
def test_invalid_address(address):
    pytest.raises(ValueError, lkactor.Client, address).match("host:port")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_credentials_saved_on_windows(secure, encoding):
    for name in "server.pem", "job.pem", "job.key", "api.key":
        Path(f"windows-{name}").write_text("\ufeff" + Path(name).read_text(), encoding=encoding, newline="\r\n")
    assert token(lkactor.Client(ca="windows-server.pem", api_key_file="windows-api.key"), "a") == 1
    assert token(lkactor.Client(cert="windows-job.pem", key="windows-job.key"), "a") == 2


@pytest.mark.parametrize("name", ["ca", "cert", "key", "api_key_file"])
def test_oversized_credential_file_is_refused(secure, name):
    Path("huge").touch()
    os.truncate("huge", (16 << 20) + 1)
    # The finite file comes first, so that a missing limit fails the test before it fills the memory.
    for path in "huge", "/dev/zero":
        options = {"cert": "job.pem", "key": "job.key", name: path}
        pytest.raises(OSError, lkactor.Client, **options).match(f"larger than 16 MiB.*{path}")


def test_credentials_from_pipes(secure):
    pipes = {}
    for name, file in {"ca": "server.pem", "cert": "job.pem", "key": "job.key"}.items():
        pipes[name], writer = os.pipe()
        os.write(writer, Path(file).read_bytes())
        os.close(writer)
    client = lkactor.Client(**{name: f"/dev/fd/{pipe}" for name, pipe in pipes.items()})
    assert token(client, "a") == 1
    for pipe in pipes.values():
        os.close(pipe)


@pytest.mark.parametrize("name", ["server", "ca", "cert", "key", "api_key_file"])
def test_setting_with_carriage_return_is_rejected(monkeypatch, name):
    pytest.raises(ValueError, lkactor.Client, **{name: "localhost:1\r"}).match(f"^{name} ends in a carriage return")
    variable = f"LKACTOR_{name.upper()}"
    monkeypatch.setenv(variable, "localhost:1\r")
    pytest.raises(ValueError, lkactor.Client).match(f"^{variable} ends in a carriage return")
