"""Slow DNS, distance, silent connections and buffering proxies, on a fake clock."""

import logging
import socket

import pytest
from simulation import NEVER, Late, Reject, about, address_info, simulated

import lkactor

IP = "10.0.0.1"
NEW_IP = "10.0.0.2"
NO_DNS = [Late(NEVER), Late(5, IP), Late(0, OSError("no such host")), Late(10, OSError("try again"))]
DELETED = socket.gaierror(socket.EAI_NONAME, "no such name")
UNREACHABLE = socket.gaierror(socket.EAI_AGAIN, "try again")


def redial(sim, client):
    """Make a call on a new connection, and return how long it took."""
    for connection in sim.connections:
        connection.tcp.is_usable = lambda: False
    began = sim.time
    client.read("a", "k")
    return sim.time - began


# DNS


def test_all_members_are_looked_up_at_the_first_call(sim):
    client = sim.client("abc")
    sim.run(1)
    assert sim.lookups == []  # the application may be about to fork
    client.read("a", "k")
    assert set(sim.lookups) == set("abc")


def test_member_without_an_address_is_looked_up_again_every_minute(sim):
    sim.dns = Late(0, OSError("no such host"))
    client = sim.client("ab", connect_timeout=0.001)
    pytest.raises(lkactor.UnavailableError, client.read, "a", "k")
    sim.dns = Late(0, IP)
    sim.run(1)
    sim.lookups.clear()
    with client.session():
        sim.run(50)
        assert sim.lookups == ["a"]
        sim.run(150)
        assert sim.lookups == ["a", "b"]


@pytest.mark.parametrize("dns", NO_DNS)
def test_job_survives_a_failover_without_dns(sim, dns):
    with sim.client("abc").lock("a"):
        sim.dns = dns
        sim.down.add("a")
        sim.run(30)
    assert sim.route("CloseSession") == "b"


@pytest.mark.parametrize("dns, delay", list(zip(NO_DNS, [0.25, 0.25, 0, 0.25])))
def test_dial_waits_only_briefly_if_it_has_addresses(sim, dns, delay):
    client = sim.client()
    client.read("a", "k")
    sim.dns = dns
    assert redial(sim, client) == about(delay)
    assert redial(sim, client) == about(0)  # it joins the lookup, whose head start is over


@pytest.mark.parametrize("delay", [0, 0.1, 1])
def test_fresh_answer_wins(sim, delay):
    client = sim.client()
    client.read("a", "k")
    sim.ip = NEW_IP
    sim.dns = Late(delay, NEW_IP)
    assert redial(sim, client) == about(delay)


@pytest.mark.parametrize("delay", [0, 0.5])
def test_addresses_of_a_deleted_name_are_forgotten(sim, delay):
    client = sim.client(connect_timeout=5)
    client.read("a", "k")
    sim.dns = Late(delay, DELETED)
    sim.dial_time = 1
    pytest.raises(lkactor.UnavailableError, redial, sim, client).match("DNS failed: .* no such name")
    sim.dns = Late(0, IP)
    client.read("a", "k")


@pytest.mark.parametrize("error, others", [(UNREACHABLE, ""), (DELETED, ",locks.invalid:98")], ids=["outage", "TLS"])
def test_addresses_are_kept_during_an_outage_and_with_tls(sim, error, others):
    client = simulated.Client(f"localhost:97{others}")
    client.read("a", "k")
    sim.dns = Late(0, error)
    assert redial(sim, client) == about(0)


@pytest.mark.parametrize("dns", [Late(10, UNREACHABLE), Late(NEVER)], ids=["resolver", "client"])
def test_addresses_are_kept_after_a_lookup_has_timed_out(sim, dns):
    client = sim.client()
    client.read("a", "k")
    sim.dns = dns
    for _ in range(3):
        assert redial(sim, client) == about(0.25)
        sim.run(61)


def test_same_answer_does_not_restart_a_dial(sim):
    client = sim.client()
    client.read("a", "k")
    sim.dns = Late(0.5, IP)
    sim.dial_time = 1
    assert redial(sim, client) == about(1.25)


def test_lookup_outlives_its_dial(sim):
    sim.dns = Late(25, IP)
    sim.client().read("a", "k")
    assert sim.time == about(25)
    assert sim.lookups == ["a"]


def test_lookup_is_replaced_after_a_minute(sim):
    sim.dns = Late(NEVER)
    sim.after(1, lambda: setattr(sim, "dns", Late(0, IP)))
    sim.client(connect_timeout=90).read("a", "k")
    assert 60 <= sim.time < 62


def test_lookup_of_a_parent_process_is_not_joined(sim):
    sim.dns = Late(NEVER)
    host = simulated._resolve.Host("localhost", 97)
    inherited = host.look_up()
    assert host.look_up() is inherited
    inherited.pid = 0
    assert host.look_up() is not inherited


@pytest.mark.parametrize("call", [lambda client: client.read("a", "k"), lambda client: client.acquire("a")])
@pytest.mark.parametrize(
    "dns, timeout, text",
    [
        (Late(NEVER), 5, "DNS is slow: no answer for localhost after 5s"),
        (Late(NEVER), 15, "DNS is slow: no answer for localhost after 15s"),
        (Late(0, OSError("no such host")), 5, "DNS failed: lookup of localhost: no such host"),
    ],
)
def test_error_names_the_dns(sim, call, dns, timeout, text):
    sim.dns = dns
    pytest.raises(lkactor.UnavailableError, call, sim.client(connect_timeout=timeout)).match(f": {text}$")


def test_error_names_the_dns_and_the_last_known_address(sim):
    client = sim.client(connect_timeout=2)
    client.read("a", "k")
    sim.dns = Late(NEVER)
    sim.down.add("a")
    pytest.raises(lkactor.UnavailableError, client.read, "a", "k").match("DNS is slow.*last known address: refused")


def test_lost_lease_names_the_dns(sim):
    with pytest.raises(lkactor.LeaseLostError, match="DNS is slow"), sim.client("abc").lock("a"):
        sim.dns = Late(NEVER)
        sim.ip = NEW_IP
        sim.connections[0].silent = True
        sim.run(14)


def test_lost_lease_names_the_dns_after_another_error(sim):
    with pytest.raises(lkactor.LeaseLostError, match="NOT_LOGGED; .*DNS is slow"), sim.client("abc").lock("a"):
        sim.dns = Late(NEVER)
        sim.ip = NEW_IP
        sim.script["KeepAlive"] = [Reject("NOT_LOGGED")]
        sim.after(5.001, lambda: setattr(sim.connections[0], "silent", True))
        sim.run(14)


def test_error_names_an_address_that_did_not_resolve_although_the_call_failed_elsewhere(sim):
    client = sim.client("ab", connect_timeout=5)
    client._transport._endpoints[0].host.addresses = [address_info(IP)]
    sim.dns = Late(0, UNREACHABLE)
    sim.always["a"] = Reject("NOT_LOGGED")
    error = pytest.raises(lkactor.UnavailableError, client.acquire, "a")
    error.match(": OpenSession at localhost:97: NOT_LOGGED; localhost:98: DNS failed: .* try again$")


def test_error_does_not_name_the_dns_for_a_member_that_is_connected(sim):
    client = sim.client(connect_timeout=2)
    client.read("a", "k")
    sim.dns = Late(NEVER)
    sim.always["a"] = Late(NEVER)
    pytest.raises(lkactor.UnavailableError, redial, sim, client).match("no response$")


# One name for all members


def share_name(sim):
    sim.hosts = {"10.0.0.1": "a", "10.0.0.2": "b", "10.0.0.3": "c"}
    sim.dns = Late(0, " ".join(sim.hosts))


@pytest.mark.parametrize("fault", [Late(NEVER), Reject("NOT_LOGGED")], ids=["frozen", "cut off"])
@pytest.mark.parametrize("failed", ["a", "ab", "ac"])
def test_each_address_of_a_name_is_an_endpoint(sim, failed, fault):
    share_name(sim)
    with sim.client().lock("a"):
        sim.always = dict.fromkeys(failed, fault)
        sim.client(connect_timeout=3).read("a", "k")
        sim.run(60)


def test_client_follows_a_name_that_gains_and_loses_addresses(sim):
    with sim.client().lock("a"):
        share_name(sim)
        sim.always = {"a": Late(NEVER)}
        sim.run(30)
        sim.dns = Late(0, IP)
        sim.always = dict.fromkeys("bc", Late(NEVER))
        sim.run(30)


def test_client_passes_over_addresses_that_refuse(sim):
    share_name(sim)
    sim.down = set("ab")
    sim.client(connect_timeout=1).read("a", "k")


def test_clients_spread_over_the_addresses_of_a_name(sim):
    share_name(sim)
    for step in range(19):
        sim.jitter = step / 19
        sim.client().read("a", "k")
    assert set(sim.route("Read")) == set("abc")


def test_servers_of_a_name_are_sorted_and_have_an_address_of_each_version():
    host = simulated._resolve.Host("locks", 1)
    host.addresses = [address_info(ip) for ip in ("fd::1", NEW_IP, IP, NEW_IP)]
    assert len(host.servers()) == 2
    assert [address[4][0] for address in host.addresses_of(2)] == ["fd::1", IP]
    assert [address[4][0] for address in host.addresses_of(3)] == [NEW_IP]
    assert host.addresses_of(None) == host.addresses


def test_error_mentions_a_problem_of_a_name_once(sim):
    share_name(sim)
    sim.always = dict.fromkeys("abc", Late(NEVER))
    error = pytest.raises(lkactor.UnavailableError, sim.client(connect_timeout=8).read, "a", "k")
    assert str(error.value).count("no response") == 1


# Distance


@pytest.mark.parametrize("slow, latency", [("a", 0.5), ("a", 0.7), ("a", 1.5), ("Acquire", 1.5)])
def test_job_fails_if_the_latency_makes_its_ttl_unusable(sim, slow, latency):
    sim.always[slow] = Late(latency)
    with pytest.raises(lkactor.UnavailableError, match=f"takes {latency} s .* TTL of 1 s .*; raise ttl"):
        with sim.client(ttl=1).lock_all(["a", "b"]):
            pytest.fail("the work has started")
    sim.run(60)


def test_block_waits_for_a_keepalive_if_less_than_half_the_ttl_is_left(sim):
    lease = {"lock": "a", "token": "1", "remaining": "7s"}
    sim.script["Acquire"] = [{"status": "ACQUIRE_STATUS_GRANTED", "lease": lease}]
    sim.leases["1"]["a"] = lease | {"remaining": "15s"}
    with sim.client().lock("a"):
        assert sim.times("KeepAlive") == about([sim.time])


def test_free_lock_that_expires_before_the_block_is_no_conflict(sim):
    sim.always["a"] = Late(0.5)
    with pytest.raises(lkactor.UnavailableError), sim.client(ttl=1).lock("a", timeout=0):
        pytest.fail("the work has started")
    sim.run(60)


@pytest.mark.parametrize(
    "ttl, silence, error",
    [(15, 8, lkactor.LockedError), (15, 21, lkactor.UnavailableError), (600, 81, lkactor.UnavailableError)],
)
def test_wait_that_ends_in_an_outage_is_no_conflict(sim, ttl, silence, error):
    sim.busy.add("a")
    sim.after(100 - silence, lambda: sim.always.update(a=Late(NEVER)))
    with pytest.raises(error), sim.client(ttl=ttl).lock("a", timeout=100):
        pytest.fail("the work has started")
    sim.run(60)


def test_occasional_late_grants_do_not_add_up(sim):
    with sim.client(ttl=1).session() as session:
        for _ in range(5):
            sim.script["Acquire"] = [Late(1), Late(2), Late(2)]  # the first attempt and its retries
            with session.lock("a"):
                pass


@pytest.mark.parametrize(
    "latency, ttl, details",
    [
        (0.09, 5, None),
        (0.101, 9, "ttl 9 s, latency 101 ms, safe TTL 10 s"),
        (0.3, 13, None),
        (0.6, 15, "ttl 15 s, latency 600 ms, safe TTL 16 s"),
    ],
)
def test_ttl_that_is_too_short_for_the_latency_is_reported_once(sim, caplog, latency, ttl, details):
    sim.always["a"] = Late(latency)
    client = sim.client(ttl=ttl)
    for _ in range(2):
        client.acquire("a").release()
    text = f"the TTL is too short for the latency of the lock service, so a failover can stop this job ({details})"
    assert caplog.record_tuples == ([("lkactor", logging.WARNING, text)] if details else [])


def test_slow_dial_or_response_is_not_taken_for_distance(sim, caplog):
    sim.dns = Late(1, IP)
    sim.dial_time = 1
    sim.script["OpenSession"] = [None, Late(0.5)]
    client = sim.client(ttl=5)
    for _ in range(2):
        client.acquire("a").release()
    assert caplog.messages == []


def far_away(sim, latency):
    """Delay all members. A dial takes a round trip for TCP, one for TLS, and a lost packet."""
    sim.always = dict.fromkeys("abc", Late(latency))
    sim.dial_time = 2 * latency + 1 if latency else 0


@pytest.mark.parametrize("jitter", [0, 1])
@pytest.mark.parametrize("latency, ttl", [(0, 15), (0.15, 15), (0.3, 15), (0.15, 11), (0.3, 13), (0.5, 15)])
@pytest.mark.parametrize("leader", "abc")
def test_distant_job_survives_a_silent_leader(sim, leader, latency, ttl, jitter):
    def elect():
        sim.always |= dict.fromkeys(followers, Late(latency))

    def fail():
        # A follower holds a request back until there is a leader.
        sim.always = dict.fromkeys(followers, Late(3 + latency, Reject("OUTCOME_UNKNOWN"))) | {leader: Late(NEVER)}
        sim.after(3, elect)

    followers = "abc".replace(leader, "")
    sim.jitter = jitter
    far_away(sim, latency)
    with sim.client("abc", ttl=ttl).lock("a"):
        sim.run(60, lambda: len(sim.times("KeepAlive")) == 4)
        sim.after(ttl / 3 - 0.01, fail)  # just before the next one
        sim.run(60)


@pytest.mark.parametrize("latency", [0, 0.15, 0.3])
@pytest.mark.parametrize("connections", [1, 3])
def test_job_survives_silent_connections_to_the_only_member_that_works(sim, connections, latency):
    sim.jitter = 1
    far_away(sim, latency)
    client = sim.client("abc")
    with client.lock("a"):
        for method in ["Read", "Release", "Write"][:connections]:
            sim.submit(client, method)
        sim.run(12)
        sim.always |= dict.fromkeys("bc", Late(NEVER))
        for connection in sim.connections:
            connection.silent = True
        sim.run(60)


@pytest.mark.parametrize("members", ["a", "abc"])
def test_waiters_get_their_locks_through_a_proxy_that_buffers_responses(sim, caplog, members):
    sim.buffering = True
    sim.busy = {"a", "b"}
    client = sim.client(members)
    sim.submit(client, "Acquire", 5, sessionId="other", seq=1, lock="b", pollTimeout="5s")
    sim.after(60, lambda: sim.busy.remove("a"))
    with client.lock("a"):
        assert 60 <= sim.time < 66
    assert len(sim.connections) <= 8
    assert caplog.messages == []
