"""The load that the client puts on slow and failing servers."""

import _socket
import json
import threading
import time
from contextlib import ExitStack

import pytest
from harness import LONG_TTL, TIMEOUT, Relay, background, eventually, token

import lkactor


def error_response(reason):
    body = json.dumps({"message": "injected"})
    head = f"HTTP/1.1 503 Unavailable\r\nLkactor-Reason: {reason}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n{body}".encode()


@pytest.fixture
def relays(server, in_order):
    with ExitStack() as stack:
        yield [stack.enter_context(Relay(server.address)) for _ in range(3)]


def connect(relays, **options):
    return lkactor.Client(",".join(relay.address for relay in relays), **options)


def connections(relays):
    return sum(len(relay.connections) for relay in relays)


def test_error_responses_cause_few_calls_and_connections(relays):
    for relay in relays:
        relay.reply = error_response("REASON_NOT_LOGGED")
    client = connect(relays, connect_timeout=TIMEOUT)
    started = time.monotonic()
    jobs = [background(token, client, str(i)) for i in range(200)]
    eventually(lambda: sum(relay.count("POST") for relay in relays) >= 10)
    assert time.monotonic() - started > 1
    assert connections(relays) == 3
    for relay in relays:
        relay.reply = None
    assert [job.result(TIMEOUT) for job in jobs] == [1] * 200


def test_slow_cluster_gets_no_duplicates(relays):
    for relay in relays:
        relay.delay = 2.5  # more than the client waits at first
    client = connect(relays, ttl=LONG_TTL)
    jobs = [background(token, client, str(i)) for i in range(100)]
    assert [job.result(TIMEOUT) for job in jobs] == [1] * 100
    assert sum(relay.count('"ttl"') for relay in relays) == 100
    assert sum(relay.count('"pollTimeout"') for relay in relays) == 100
    assert connections(relays) <= 6


def test_frozen_first_server_delays_a_call_briefly(relays, monkeypatch):
    monkeypatch.setattr("lkactor._batch.ATTEMPT_TIMEOUT", LONG_TTL)
    relays[0].dead = 100
    # The client's clock advances by exactly one second.
    clock = [lkactor._clock.now()]
    for module in "_batch", "_connections", "_dispatcher", "_members":
        monkeypatch.setattr(f"lkactor.{module}.now", lambda: clock[0])
    read = background(connect(relays, ttl=LONG_TTL).read, "a", "k")
    eventually(lambda: relays[0].count("POST"))
    clock[0] += 1
    assert read.result(TIMEOUT) is None
    assert [len(relay.connections) for relay in relays] == [1, 1, 0]


def test_keepalives_continue_during_a_search(proxy, fast_keepalives):
    client = lkactor.Client(proxy.address, ttl=LONG_TTL)
    with client.lock("a"):
        proxy.faults["ListEvents"] = lambda forward: None
        proxy.faults["KeepAlive"] = lambda forward: None
        eventually(lambda: "ListEvents" in proxy.calls)
        proxy.calls.clear()
        eventually(lambda: proxy.calls.count("KeepAlive") > 2)
        del proxy.faults["KeepAlive"]
        client.read("b", "k")  # a keepalive ends the search


def test_dead_connections_are_replaced(relay, fast_keepalives, monkeypatch):
    monkeypatch.setattr("lkactor._batch.ATTEMPT_TIMEOUT", LONG_TTL)
    client = lkactor.Client(relay.address, ttl=LONG_TTL)
    relay.delay = 0.05
    for job in [background(token, client, "a") for _ in range(10)]:
        job.result(TIMEOUT)
    relay.dead = len(relay.connections)
    assert relay.dead > 2
    assert token(client, "a") == 11


def test_refusal_holds_back_all_new_sessions_but_no_keepalive(proxy, fast_keepalives):
    client = lkactor.Client(proxy.address, ttl=LONG_TTL, connect_timeout=TIMEOUT)
    opens = []

    def refuse(forward):
        opens.append(time.monotonic())
        return 503, "REASON_NOT_LOGGED", {"message": "overloaded", "retryAfter": "1"}

    with client.lock("a"):
        proxy.faults["OpenSession"] = refuse
        jobs = [background(token, client, "0")]
        eventually(lambda: opens)
        jobs += [background(token, client, str(i)) for i in range(1, 10)]
        eventually(lambda: len(opens) >= 11)  # the second refusal is inside a Batch
        proxy.calls.clear()
        proxy.faults["OpenSession"] = lambda forward: opens.append(time.monotonic()) or forward()
        assert [job.result(TIMEOUT) for job in jobs] == [1] * 10
    assert opens[1] - opens[0] >= 1
    assert opens[11] - opens[1] >= 2
    assert proxy.calls[0] == "KeepAlive"


@pytest.mark.parametrize("resolver", ["fails", "hangs"])
def test_waiter_leaves_a_connection_for_keepalives(server, client, relay, fast_keepalives, monkeypatch, resolver):
    def resolve(host, *args, real=_socket.getaddrinfo):
        if host != "localhost":
            return real(host, *args)
        if resolver == "hangs":
            done.wait()
        raise OSError("DNS is down")

    done = threading.Event()
    named = lkactor.Client(relay.address.replace("127.0.0.1", "localhost"), ttl=LONG_TTL)
    with ExitStack() as stack:
        stack.callback(done.set)
        session = stack.enter_context(named.session())
        with client.lock("a"):
            monkeypatch.setattr(_socket, "getaddrinfo", resolve)
            waiter = background(token, session, "a")
            server.await_counts("a", 1, 1)
            before = relay.count("/KeepAlive")
            eventually(lambda: relay.count("/KeepAlive") > before + 30)
        assert waiter.result(TIMEOUT) == 2
