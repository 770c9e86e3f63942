"""HTTP framing, the decoding of responses, and credential files."""

import _socket
import json
import os
import socket
from pathlib import Path

import pytest
from harness import TIMEOUT, background, token
from simulation import status

import lkactor
from lkactor._clock import run
from lkactor._http import Connection, Endpoint
from lkactor._wire import Credentials, Failure, exchange

OPEN = ("OpenSession", b"{}")
READ = ("Read", b"{}")
OK = "HTTP/1.1 200 OK\r\n"
CHUNKED = OK + "Transfer-Encoding: Chunked\r\n\r\n"


class Canned(Connection):
    """Receives a response in pieces of a given size, and then the end of the stream."""

    def __init__(self, response, piece=1 << 20):
        super().__init__(Endpoint("localhost:1"))
        self.pieces = (response[i : i + piece].encode() for i in range(0, len(response), piece))
        self.sent = b""
        self._stream = self

    async def dial(self, tls):
        pass

    async def send(self, data):
        self.sent += data

    async def receive(self):
        return next(self.pieces, b"")

    def exchange(self, requests=(OPEN,), parks=False):
        self.outcomes = []
        return run(exchange(self, Credentials("", "", "", "", False), requests, parks, self.outcomes.append))


def response(body, status=200, headers=""):
    text = body if isinstance(body, str) else json.dumps(body)
    return f"HTTP/1.1 {status} X\r\n{headers}Content-Length: {len(text)}\r\n\r\n{text}"


@pytest.mark.parametrize("piece", [1, 1000])
@pytest.mark.parametrize(
    "text, reusable",
    [
        (response('{"sessionId": "1"}'), True),
        ("HTTP/1.1 100 Continue\r\n\r\n" + response('{"sessionId": "1"}'), True),
        (CHUNKED + '1;x=y\r\n{\r\n11\r\n"sessionId": "1"}\r\n0\r\nA: 1\r\nB: 2\r\n\r\n', True),
        (response('{"sessionId": "1"}', headers="CONNECTION: Close\r\n"), False),
        (response('{"sessionId": "1"}').replace("1.1", "1.0"), False),
        (OK + '\r\n{"sessionId": "1"}', False),
    ],
)
def test_framing(text, reusable, piece):
    connection = Canned(text, piece)
    assert connection.exchange() is None
    assert connection.outcomes == [{0: {"sessionId": "1"}}]
    assert connection.closed != reusable
    assert list(connection.pieces) == []


def test_connection_with_surplus_bytes_is_not_reused():
    connection = Canned(response({"sessionId": "1"}) * 2)
    assert connection.exchange() is None
    assert connection.closed


@pytest.mark.parametrize(
    "text, problem",
    [
        ("", "closed the connection"),
        (response("{} ")[:-1], "closed the connection"),
        (CHUNKED + "2\r\n{}\r\n", "closed the connection"),
        (CHUNKED + "z\r\n", "invalid length"),
        (OK + "Content-Length: -1\r\n\r\n", "invalid length"),
        ("SSH-2.0\r\n\r\n", "not HTTP"),
        ("x" * ((64 << 10) + 1), "not HTTP"),
        (response("x" * 101), "larger than 100 bytes"),
        (response("<html>"), "not from lkactor.*<html>"),
        (response([]), "not from lkactor"),
        (response([], 503, "Lkactor-Reason: REASON_NOT_LOGGED\r\n"), "not from lkactor"),
        (response({"details": ["x"]}, 503, "Lkactor-Reason: REASON_NOT_LOGGED\r\n"), "not from lkactor"),
    ],
    ids=lambda text: repr(text[-20:]),
)
def test_broken_response_leaves_the_outcome_unknown(monkeypatch, text, problem):
    monkeypatch.setattr("lkactor._wire.MAX_MESSAGE_BYTES", 100)
    connection = Canned(text)
    failure = connection.exchange()
    assert (failure.reason, connection.outcomes, connection.closed) == ("OUTCOME_UNKNOWN", [], True)
    assert all(part in failure.text for part in problem.split(".*"))


@pytest.mark.parametrize(
    "status, reason",
    [
        (400, "INVALID_ARGUMENT"),
        (413, "INVALID_ARGUMENT"),
        (429, "NOT_LOGGED"),
        *[(status, "OUTCOME_UNKNOWN") for status in (204, 401, 404, 503)],
    ],
)
def test_error_of_a_proxy(status, reason):
    assert Canned(response("x" * 300, status)).exchange() == Failure(reason, f"HTTP {status}: {'x' * 200}")


@pytest.mark.parametrize("header, seconds", [("3", 3), ("Fri, 31 Dec 1999 23:59:59 GMT", 0)])
def test_retry_after(header, seconds):
    text = response({"message": "busy"}, 503, f"Lkactor-Reason: REASON_NOT_LOGGED\r\nRetry-After: {header}\r\n")
    assert Canned(text).exchange() == Failure("NOT_LOGGED", "busy", seconds, from_member=True)


@pytest.mark.parametrize("piece", [1, 1000])
def test_batch_is_decoded_line_by_line(piece):
    errors = [{"reason": "REASON_NOT_LOGGED", "message": "busy", "retryAfter": "1.5s"}, {"transient": True}, {}]
    items = [{"index": i, "response": {"error": error}} for i, error in enumerate(errors, 1)]
    lines = [{"items": []}, {"items": items}, {"items": [{"response": {"read": {}}}]}]
    connection = Canned(response("\n".join(map(json.dumps, lines))), piece)
    assert connection.exchange([READ] * 4) is None
    failures = {
        1: Failure("NOT_LOGGED", "busy", 1.5, from_member=True),
        2: Failure("TRANSIENT", "", from_member=True),
        3: Failure("OUTCOME_UNKNOWN", "", from_member=True),
    }
    assert connection.outcomes == [{}, failures, {0: {}}]


@pytest.mark.parametrize(
    "items", [1, [1], [{"index": 2}], [{"response": {"acquire": {}}}], [{"response": {"error": "no"}}]], ids=str
)
def test_batch_of_the_wrong_shape(items):
    assert "not from lkactor" in Canned(response({"items": items})).exchange([("Acquire", b"{}")] * 2).text


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("body", [{}, {"ok": True}], ids=str)
@pytest.mark.parametrize(
    "method", ["Write", "Delete", "Read", "KeepAlive", "Release", "CancelAcquire", "CloseSession", "ListEvents"]
)
def test_success_of_a_proxy_is_no_response(method, body, count):
    connection = Canned(response(body))
    failure = connection.exchange([(method, b"{}")] * count)
    assert connection.outcomes == []
    assert failure.reason == "OUTCOME_UNKNOWN"
    assert "not from lkactor" in failure.text


@pytest.mark.parametrize("parks, path", [(False, b"/Acquire "), (True, b"/Batch ")])
def test_only_polls_may_be_parked(parks, path):
    connection = Canned("")
    connection.exchange([("Acquire", b"{}")], parks)
    assert path in connection.sent
    assert b"\r\nHost: localhost:1\r\n" in connection.sent
    assert (b"\r\nLkactor-Immediate: 1\r\n" in connection.sent) != parks


def test_request_has_the_headers_that_firewalls_expect():
    connection = Canned("")
    connection.exchange()
    _, *headers = connection.sent.decode().split("\r\n")
    assert headers[:2] == ["Host: localhost:1", "User-Agent: lkactor-python"]
    assert {"Accept-Encoding: identity", "Connect-Protocol-Version: 1"} < set(headers)


def test_write_that_never_connected_is_repeated(client, proxy, monkeypatch):
    async def refuse_second(connection, tls, dial=Connection.dial):
        if connection.endpoint.address == proxy.address and next(refusals, False):
            raise ConnectionRefusedError
        await dial(connection, tls)

    refusals = iter([False, True])  # this proxy closes the connection after the probe
    monkeypatch.setattr(Connection, "dial", refuse_second)
    lkactor.Client(proxy.address).write("a", "k", "v", token(client, "a"))
    assert proxy.calls.count("Write") == 1


def test_write_avoids_a_proxy_that_accepts_everything(server, client, relay, in_order):
    relay.reply = response({}).encode()
    lkactor.Client(f"{relay.address},{server.address}").write("a", "k", "v", token(client, "a"))
    assert client.read("a", "k") == "v"


def test_lone_surrogate_is_an_invalid_request(client):
    assert pytest.raises(lkactor.Error, client.read, "a", "\ud800").type is lkactor.Error


@pytest.mark.parametrize("first", ["refuses", "is silent"])
def test_next_address_of_a_host_is_tried(server, ports, monkeypatch, first):
    def resolve(host, *args, real=_socket.getaddrinfo):
        return real(*bad, *args[1:]) + real("127.0.0.1", *args) if host == "localhost" else real(host, *args)

    bad = "127.0.0.1", next(ports)
    monkeypatch.setattr(_socket, "getaddrinfo", resolve)
    monkeypatch.setattr("lkactor._stream.NEXT_ADDRESS_AFTER", 0.05)
    with socket.create_server(bad, backlog=0) as full, socket.create_connection(bad):
        if first == "refuses":
            full.close()
        assert lkactor.Client(f"localhost:{server.port}").read("a", "k") is None


@pytest.mark.parametrize("content", ["", "two words", "é"])
def test_invalid_key_file_is_refused_at_first_and_ignored_later(tmp_path, content):
    file = tmp_path / "key"
    file.write_text("secret\n")
    credentials = lkactor.Client(api_key_file=file)._transport._credentials
    file.write_text(content)
    pytest.raises(ValueError, lkactor.Client, api_key_file=file)
    credentials.reload()
    assert credentials.headers == {"Authorization": "Bearer secret"}


def test_pipe_is_not_read_again(tmp_path):
    pipe = tmp_path / "key"
    os.mkfifo(pipe)
    background(pipe.write_text, "secret")
    credentials = lkactor.Client(api_key_file=pipe)._transport._credentials
    background(credentials.reload).result(TIMEOUT)


def test_credential_files(secure, monkeypatch):
    for option in "ca", "cert", "api_key_file":
        pytest.raises(OSError, lkactor.Client, **{option: "missing"}).match("missing")
    monkeypatch.delenv("LKACTOR_CA")
    assert lkactor.Client(cert="job.pem", key="job.key")._transport._credentials.tls

    Path("current").write_text("expired")
    client = lkactor.Client(ca="server.pem", api_key_file="current")
    Path("api.key").replace("current")
    Path("server.pem").write_text("half written")
    monkeypatch.chdir("/")
    with client.lock("a") as lease:
        client.write("a", "k", "v", lease.token)  # its probe needs no further role


FORGED = "/../$(id)\x1b[2J\nforged"
EDGE = {"waiter": {}, "lock": "a", "blocker": {}}


@pytest.mark.parametrize(
    "method, text",
    [
        ("OpenSession", response({"sessionId": FORGED})),
        ("OpenSession", response(FORGED, 502)),
        ("OpenSession", response({"message": FORGED}, 400, "Lkactor-Reason: REASON_INVALID_ARGUMENT\r\n")),
        ("Read", response({"items": [{"response": {"error": {"message": FORGED}}}]})),
        ("Acquire", response({"lease": {"slot": FORGED, "lock": "a", "token": "1"}} | status("GRANTED"))),
        ("Acquire", response({"cycle": [{"stuckHolders": FORGED} | EDGE]} | status("DEADLOCK"))),
    ],
    ids=["session ID", "proxy", "rejection", "batch", "slot", "cycle"],
)
def test_text_from_a_false_server_is_refused_or_escaped(method, text):
    connection = Canned(text)
    failure = connection.exchange([(method, b"{}")]) or connection.outcomes[0][0]
    assert "forged" in failure.text
    assert failure.text.isprintable()


def test_grant_of_another_lock_is_refused(sim):
    sim.script["Acquire"] = [status("GRANTED", lease={"lock": FORGED, "token": "1", "remaining": "15s"})]
    with pytest.raises(lkactor.Error, match="not from lkactor"), sim.client().lock("a"):
        pytest.fail("the block ran")


def test_another_jobs_metadata_is_escaped():
    metadata = dict.fromkeys(["host", "pid", "login", "reason"], FORGED)
    assert str(lkactor.errors.Holder(FORGED, 1, metadata, FORGED)).isprintable()
