"""Lost, duplicated and delayed messages, and failing members."""

import logging
import os
import random
import signal
import threading
import time

import pytest
from harness import LONG_TTL, TIMEOUT, Server, background, eventually, no_fault, post, token

import lkactor


@pytest.fixture
def proxied(proxy):
    return lkactor.Client(proxy.address, ttl=LONG_TTL)


def lose_request(forward):
    return None


def lose_response(forward):
    forward()


def duplicate(forward):
    forward()
    return forward()


def proxy_error(forward):
    return 404, None, "no such route"


def endings(server):
    """Return the cause of every lease that has ended."""
    events = server.call("ListEvents", afterRevision=0)["events"]
    return [event["cause"] for event in events if event["type"] == "EVENT_TYPE_LEASE_ENDED"]


def await_extension(lease):
    deadline = lease._deadline

    def extended():
        lease.check()
        return lease._deadline > deadline

    eventually(extended)


@pytest.mark.parametrize("fault", [lose_request, lose_response, duplicate, proxy_error])
def test_every_session_call_survives(server, proxy, proxied, fast_keepalives, fault):
    for method in ("OpenSession", "Acquire", "KeepAlive", "Release", "CancelAcquire", "CloseSession"):
        proxy.once(method, fault)
    state = random.getstate()
    with proxied.session() as session, proxied.session() as waiter:
        with session.lock("a") as lease:
            assert lease.token == 1
            await_extension(lease)
            attempt = background(token, waiter, "a", timeout=0.1)
            assert isinstance(attempt.exception(TIMEOUT), lkactor.LockedError)
        assert server.counts("a") == (0, 0)
    assert waiter.id not in str(server.call("ListSessions"))
    assert random.getstate() == state


def test_write_is_repeated_only_if_it_had_no_effect(proxy, proxied):
    current = token(proxied, "a")
    proxy.once("Write", lose_response)
    pytest.raises(lkactor.OutcomeUnknownError, proxied.write, "a", "k", "v", current)
    assert proxy.calls.count("Write") == 1
    overloaded = 429, "REASON_LIMIT_EXCEEDED", {"details": [{"debug": {"transient": True}}]}
    for rejection in (503, "REASON_NOT_LOGGED", {}), overloaded:
        proxy.once("Write", lambda forward: rejection)
        proxied.write("a", "k", rejection[1], current)
        assert proxied.read("a", "k") == rejection[1]


def test_deadline_counts_from_send_time(server, proxy, proxied, suspend):
    def delay_grant(forward):
        grant = forward()
        server.call("Revoke", "Admin", lock="a", token=1, force=True)
        suspend(LONG_TTL)
        proxy.faults.clear()
        return grant

    proxy.once("Acquire", delay_grant, then=lose_request)
    assert token(proxied, "a", timeout=None, min_hold=3600) == 2


def test_old_keepalive_does_not_end_new_lease(proxy, proxied, fast_keepalives):
    answered = threading.Event()
    granted = threading.Event()

    def delay(forward):
        response = forward()
        answered.set()
        granted.wait(TIMEOUT)
        return response

    proxy.faults["KeepAlive"] = delay
    with proxied.session() as session:
        assert answered.wait(TIMEOUT)
        with session.lock("a") as lease:
            granted.set()
            await_extension(lease)


def test_keepalive_restarts_stuck_poll(client, proxy, proxied, fast_keepalives, monkeypatch):
    monkeypatch.setattr("lkactor._acquire.MAX_POLL", LONG_TTL)
    parked = threading.Event()
    done = threading.Event()

    def withhold_response(forward):
        proxy.faults.clear()
        parked.set()
        done.wait()

    proxy.once("Acquire", no_fault, then=withhold_response)
    with client.lock("a"):
        waiter = background(token, proxied, "a", timeout=None)
        assert parked.wait(TIMEOUT)
    assert waiter.result(TIMEOUT) == 2
    done.set()


def test_lease_expires_during_suspend_and_is_released(server, client, suspend):
    with client.session() as session:
        with pytest.raises(lkactor.LeaseLostError, match="expired: .* was stalled"), session.lock("a") as lease:
            suspend(LONG_TTL)
            assert lease.lost.is_set()
            server.await_counts("a", 0, 0)
        assert token(session, "a") == 2
    assert endings(server) == ["CAUSE_EXPIRED", "CAUSE_RELEASED"]


def test_next_acquire_waits_for_release(proxy, proxied, monkeypatch):
    monkeypatch.setattr("lkactor._cleanup.CLEANUP_TIMEOUT", 0)
    proxy.faults["Release"] = lose_request
    with proxied.session() as session:
        with pytest.raises(KeyError), session.lock("a"):
            raise KeyError  # a success would wait for its release
        again = background(token, session, "a")
        eventually(lambda: proxy.calls.count("Release") > 3)
        proxy.faults.clear()
        assert again.result(TIMEOUT) == 2


def test_unreachable_service(ports):
    address = f"127.0.0.1:{next(ports)}"
    client = lkactor.Client(address, connect_timeout=0.1)
    pytest.raises(lkactor.UnavailableError, token, client, "a").match(address)
    pytest.raises(lkactor.UnavailableError, client.write, "a", "k", "v", 1)


@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_failover_keeps_lease_and_queue(cluster, fast_keepalives, in_order, failure):
    leader = cluster[0]
    addresses = ",".join(member.address for member in cluster)
    holder = lkactor.Client(addresses, ttl=LONG_TTL, connect_timeout=TIMEOUT)
    other = lkactor.Client(addresses, ttl=LONG_TTL, connect_timeout=TIMEOUT)
    with holder.lock("a") as lease:
        waiter = background(token, other, "a")
        leader.await_counts("a", 1, 1)
        leader.send_signal(failure)
        await_extension(lease)  # this response may predate the failure
        await_extension(lease)
    assert waiter.result(TIMEOUT) == lease.token + 1


def test_write_avoids_frozen_member(ports, server, client, in_order):
    with Server(next(ports), "--memory") as frozen:
        eventually(frozen.listening)
        frozen.send_signal(signal.SIGSTOP)
        os.waitpid(frozen.pid, os.WUNTRACED)
        writer = lkactor.Client(f"{frozen.address},{server.address}", ttl=1)
        writer.write("a", "k", "v", token(client, "a"))
    assert client.read("a", "k") == "v"


def test_starting_over_respects_timeout(proxy, proxied):
    proxy.faults["Acquire"] = lambda forward: (200, None, {"status": "ACQUIRE_STATUS_ENDED"})
    attempt = background(token, proxied, "a", timeout=0.1)
    error = attempt.exception(TIMEOUT)
    assert (type(error), type(error.__cause__)) == (lkactor.LockedError, lkactor.LeaseLostError)


def test_revoked_grant_does_not_start_over(server, proxy, proxied):
    def revoke_grant(forward):
        forward()
        post(server.address, "/lkactor.v1.AdminService/Revoke", {"lock": "a", "token": 1})
        return forward()

    proxy.faults["Acquire"] = revoke_grant
    with pytest.raises(lkactor.LeaseLostError, match="token 1: .* revoked"), proxied.lock_all(["a", "b"]):
        pass
    proxy.faults.clear()
    assert token(proxied, "a") == 2
    assert token(proxied, "b") == 2


def test_delete_is_not_repeated(proxy, proxied):
    proxy.once("Delete", lose_response)
    pytest.raises(lkactor.OutcomeUnknownError, proxied.delete, "a", "k", token(proxied, "a"))
    assert proxy.calls.count("Delete") == 1


def test_duplicate_close_is_no_loss(proxy, proxied):
    proxy.once("CloseSession", duplicate)
    assert token(proxied, "a") == 1


def test_expiry_names_the_failure_and_is_logged(proxy, proxied, fast_keepalives, caplog):
    proxy.faults["KeepAlive"] = proxy_error
    with pytest.raises(lkactor.LeaseLostError) as e, proxied.lock("a") as lease:
        eventually(lambda: "a keepalive failed" in caplog.text)
        lease._deadline = 0
    e.match("expired: the last keepalive succeeded .* s earlier; the later ones failed: KeepAlive at .* HTTP 404")
    eventually(lambda: ("lkactor", logging.WARNING, str(e.value)) in caplog.record_tuples)


def test_unexpected_exception_surfaces(client, fast_keepalives, monkeypatch, caplog):
    with pytest.raises(lkactor.LeaseLostError, match="ZeroDivisionError") as e, client.lock("a") as lease:
        with monkeypatch.context() as patch:
            patch.setattr("lkactor._wire._decode", lambda *_: 1 / 0)
            pytest.raises(ZeroDivisionError, token, client, "b")
            eventually(lambda: "failed unexpectedly" in caplog.text)
            lease._deadline = 0
            assert lease.lost.is_set()
    assert isinstance(e.value.__cause__, ZeroDivisionError)


def test_lease_is_lost_before_its_deadline(proxy, proxied, suspend):
    proxy.faults["KeepAlive"] = lose_request
    with pytest.raises(lkactor.LeaseLostError, match="expired"), proxied.lock("a"):
        suspend(0.95 * LONG_TTL)


def test_session_records_expiry_if_the_release_fails(server, proxy, proxied, monkeypatch):
    monkeypatch.setattr("lkactor._cleanup.CLEANUP_TIMEOUT", 2)
    proxy.faults["Release"] = lose_request
    with pytest.raises(lkactor.LeaseLostError), proxied.lock("a") as lease:
        lease._deadline = 0
    assert eventually(lambda: endings(server)) == ["CAUSE_SESSION_EXPIRED"]


def test_clients_spread_over_servers(server, proxy):
    clients = 60
    for _ in range(clients):
        lkactor.Client(f"{proxy.address},{server.address}").read("a", "k")
    assert 0 < len(proxy.calls) < clients


def test_refused_session_waits_and_stays_with_its_member(server, proxy, in_order):
    times = []

    def refuse(forward):
        times.append(time.monotonic())
        return 503, "REASON_NOT_LOGGED", {"message": "overloaded", "retryAfter": "1"}

    def accept(forward):
        times.append(time.monotonic())
        return forward()

    proxy.once("OpenSession", refuse, then=accept)
    with lkactor.Client(f"{proxy.address},{server.address}", ttl=LONG_TTL).lock("a"):
        assert times[1] - times[0] >= 1
