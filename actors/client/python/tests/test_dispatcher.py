"""The schedule of retries, searches and batches, on a fake clock."""

import logging
from contextlib import suppress
from itertools import pairwise

import pytest
from simulation import NEVER, OMITTED, START, Late, Reject, about, status

import lkactor

FROZEN = Late(NEVER)
LEADERLESS = Reject("NOT_LOGGED")
OVERLOADED = Reject("NOT_LOGGED", retry_after=1)
BUSY = Reject("LIMIT_EXCEEDED", transient=True)


def gaps(times):
    return [later - earlier for earlier, later in pairwise(times)]


def warm(sim, members="a", **options):
    """Return a client that has had a response from the first member."""
    client = sim.client(members, **options)
    client.read("a", "k")
    sim.posts.clear()
    return client


def poll(sim, client, session):
    sim.busy.add("a")
    return sim.submit(client, "Acquire", 20, sessionId=session, seq=1, lock="a", pollTimeout="20s")


# Failover


@pytest.mark.parametrize("ttl, delay", [(1, 0.25), (4, 0.5), (15, 0.8), (3600, 0.8)])
def test_frozen_member_delays_the_first_lock_by_less_than_a_second(sim, ttl, delay):
    sim.always["a"] = FROZEN
    with sim.client("abc", ttl=ttl).lock("a"):
        assert sim.time == about(delay)
    assert sim.time == about(delay)
    assert [connection.member for connection in sim.connections] == ["a", "b"]


@pytest.mark.parametrize("ttl, retry_interval", [(1, 0.25), (8, 1), (3600, 2)])
def test_member_that_has_worked_gets_an_eighth_of_the_ttl(sim, ttl, retry_interval):
    client = warm(sim, "abc", ttl=ttl)
    sim.always["a"] = FROZEN
    client.read("a", "k")
    assert sim.times("Read") == about([0, retry_interval])
    assert sim.route("Read") == "ab"


def test_unreachable_members_are_skipped_at_once(sim):
    sim.down = {"a", "b"}
    sim.client("abc").read("a", "k")
    assert sim.time < 0.02


@pytest.mark.parametrize("jitter, expected", [(0, [0.8, 2, 4.4]), (1, [0.8, 2.4, 5.6])])
def test_search_slows_down_and_sends_only_probes(sim, jitter, expected):
    sim.jitter = jitter
    sim.always = dict.fromkeys("abc", FROZEN)
    client = sim.client("abc", ttl=3600, connect_timeout=9)
    sim.after(1, lambda: sim.submit(client, "Release"))
    pytest.raises(lkactor.UnavailableError, client.read, "a", "k").match("no response")
    assert sim.time == about(9)
    assert sim.times("ListEvents") == about(expected)
    assert sim.route("ListEvents") == "bca"
    assert len(sim.posts) == 4


def test_one_address_gets_three_probes_because_it_may_be_balanced(sim):
    sim.always["a"] = FROZEN
    sim.submit(sim.client(ttl=1), "Read")
    sim.run(9)
    assert sim.route("ListEvents") == "aaa"


def test_search_ends_when_no_call_needs_it(sim):
    sim.always = dict.fromkeys("abc", FROZEN)
    pytest.raises(lkactor.UnavailableError, sim.client("abc", connect_timeout=1).read, "a", "k")
    sim.run(9.5)
    assert sim.open_connections() == 1
    sim.run(0.5)
    assert sim.open_connections() == 0
    assert sim.route("ListEvents") == "b"


@pytest.mark.parametrize("pause", [0, 1, 6, 60])
@pytest.mark.parametrize("fault", [FROZEN, LEADERLESS, Late(3, LEADERLESS)])
@pytest.mark.parametrize("failed", ["a", "ab"])
def test_callers_with_short_timeouts_fail_over(sim, failed, fault, pause):
    client = warm(sim, "abc", connect_timeout=0.1)
    sim.always = dict.fromkeys(failed, fault)
    for _ in range(5 if pause else 40):
        with suppress(lkactor.UnavailableError):
            client.read("a", "k")
        sim.run(pause)
    client.read("a", "k")


def test_slow_attempt_can_still_succeed_and_reports_its_own_send_time(sim):
    sim.script["Read"] = [Late(3, {"value": "first"}), FROZEN]
    call = sim.submit(sim.client("abc"), "Read")
    sim.run(3.01)
    assert call.result == ({"value": "first"}, about(START))


def test_late_success_of_a_former_member_does_not_bring_the_client_back(sim):
    client = sim.client("abc")
    sim.always = {"a": Late(5)}
    client.read("a", "k")
    sim.always = dict.fromkeys("abc", FROZEN)
    sim.submit(client, "Release")
    sim.run(6)
    assert sim.route("Release") == "b"


@pytest.mark.parametrize("latency, retry_interval", [(0.5, 1), (1.5, 3), (3, 4)])
def test_retry_interval_follows_the_latency_up_to_a_limit(sim, latency, retry_interval):
    sim.always = dict.fromkeys("abc", Late(latency))
    client = sim.client("abc", ttl=8)
    client.read("a", "k")
    sim.run(10)
    sim.posts.clear()
    sim.always = {"a": FROZEN}
    client.read("a", "k")
    assert gaps(sim.times("Read")) == about([retry_interval])


def test_slow_cluster_does_not_make_keepalives_wait_beyond_a_quarter_of_the_ttl(sim):
    sim.always = dict.fromkeys("abc", Late(3))
    client = sim.client("abc", ttl=8)
    client.read("a", "k")
    sim.run(10)
    sim.always = dict.fromkeys("abc", FROZEN)
    sim.submit(client, "KeepAlive")
    sim.run(9)
    assert gaps(sim.times("KeepAlive")) == about([2])  # and no third one while both are unanswered


def test_retry_interval_outlasts_one_fast_response(sim):
    sim.always = dict.fromkeys("abc", Late(3))
    client = sim.client("abc", ttl=8)
    client.read("a", "k")
    sim.run(10)
    sim.always = {}
    client.read("a", "k")
    sim.always = {"a": FROZEN}
    client.read("a", "k")
    assert gaps(sim.times("Read"))[-1] == about(3)


def test_retry_interval_grows_with_each_retry_of_a_call(sim):
    client = warm(sim, ttl=8)
    sim.script["Read"] = [FROZEN] * 3
    client.read("a", "k")
    assert gaps(sim.times("Read")) == about([1, 2, 3])


def test_probes_obey_an_overloaded_member(sim):
    sim.script["Read"] = [LEADERLESS]
    sim.script["ListEvents"] = [OVERLOADED]
    sim.client("abc").read("a", "k")
    assert sim.times("ListEvents") == about([0, 1])


def test_failure_at_a_former_member_starts_no_search(sim):
    sim.always["a"] = Late(2, LEADERLESS)
    client = sim.client("abc")
    client.read("a", "k")
    sim.script["Read"] = [Late(1.5)]
    client.read("a", "k")
    assert sim.route("ListEvents") == "b"


def test_member_without_a_leader_is_probed_first_and_keeps_its_connection(sim):
    sim.script["Read"] = [LEADERLESS]
    sim.client("abc").read("a", "k")
    assert sim.route("ListEvents") == "a"
    assert len(sim.connections) == 1


def test_member_that_fails_a_call_twice_is_left(sim):
    sim.script["Read"] = [LEADERLESS] * 2
    sim.client("abc").read("a", "k")
    assert sim.route("Read") == "aab"


@pytest.mark.parametrize("members, replaced", [("abc", False), ("ab", True), ("a", True)])
def test_failing_connection_is_replaced_only_if_it_may_be_balanced(sim, members, replaced):
    sim.always = dict.fromkeys(members, LEADERLESS)
    pytest.raises(lkactor.UnavailableError, sim.client(members, ttl=3600, connect_timeout=11).read, "a", "k")
    assert len(sim.connections) == len(members) * (3 if replaced else 1)  # after 4 s of errors
    assert gaps(sim.times("ListEvents"))[:8] == about([0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.5, 0.5])


def test_idle_connections_are_distrusted_after_one_has_gone_silent(sim):
    client = sim.client()
    for method in "Read", "Release", "KeepAlive":
        sim.script[method] = [Late(0.1)]
        sim.submit(client, method)
    sim.run(1)
    sim.script["Read"] = [FROZEN]
    client.read("a", "k")
    assert sim.posts[-1].connection is sim.connections[3]
    assert sim.open_connections() == 2


def test_connection_that_the_server_has_closed_is_not_used(sim):
    client = warm(sim)
    sim.connections[0].tcp.is_usable = lambda: False
    client.read("a", "k")
    assert [post.method for post in sim.posts] == ["Read"]
    assert sim.open_connections() == 1


# Errors


@pytest.mark.parametrize("batch", [1, 2])
@pytest.mark.parametrize(
    "reason, error",
    [
        ("SESSION_NOT_FOUND", lkactor.SessionEndedError),
        ("STALE_TOKEN", lkactor.StaleTokenError),
        ("PERMISSION_DENIED", lkactor.PermissionDeniedError),
        ("INVALID_ARGUMENT", lkactor.Error),
        ("LIMIT_EXCEEDED", lkactor.Error),
        ("STALE_REQUEST", lkactor.Error),
    ],
)
def test_final_error_is_not_retried(sim, reason, error, batch):
    sim.script["Read"] = [Reject(reason)]
    client = sim.client("abc")
    first, *others = [sim.submit(client, "Read") for _ in range(batch)]
    sim.run(5)
    assert type(first.result) is error
    assert all(call.result.response == {} for call in others)
    assert len(sim.posts) == 1


@pytest.mark.parametrize("reason", ["NOT_LOGGED", "OUTCOME_UNKNOWN", "STOPPED", "UNAUTHENTICATED", "FUTURE"])
def test_other_errors_are_retried_and_logged(sim, caplog, reason):
    caplog.set_level(logging.DEBUG, "lkactor")
    sim.script["Read"] = [Reject(reason), {"value": "v"}]
    assert sim.client().read("a", "k") == "v"
    assert caplog.record_tuples == [("lkactor", logging.DEBUG, f"requests at localhost:97: {reason}")]


@pytest.mark.parametrize("ttl, jitter, longest", [(3600, 1, 1), (3600, 0, 1), (1, 1, 0.25)])
def test_backoff_doubles_up_to_a_limit(sim, ttl, jitter, longest):
    sim.jitter = jitter
    sim.script["Read"] = [BUSY] * 8
    sim.client("abc", ttl=ttl).read("a", "k")
    assert gaps(sim.times("Read")) == about([min(0.02 * 2**i, longest) * (1 + jitter) / 2 for i in range(8)])
    assert sim.route("Read") == "a" * 9
    assert sim.route("ListEvents") == ""


@pytest.mark.parametrize("jitter", [0, 1])
@pytest.mark.parametrize("batch", [1, 5])
def test_refusals_double_the_pause_and_every_third_changes_the_member(sim, jitter, batch):
    sim.jitter = jitter
    sim.script["OpenSession"] = [OVERLOADED] * 4 * batch + [None] * batch + [OVERLOADED]
    client = sim.client("abc")
    for _ in range(batch):
        sim.submit(client, "OpenSession")
    sim.run(30)
    assert gaps(sim.times("OpenSession")) == about([pause * (1 + jitter) for pause in (1, 2, 4, 4)])
    assert sim.route("OpenSession") == "aaabb"
    assert len(sim.connections) == 2

    sim.submit(client, "OpenSession")
    sim.run(30)
    assert gaps(sim.times("OpenSession"))[-1] == about(1 + jitter)


def test_refusal_delays_only_new_sessions(sim):
    sim.script["OpenSession"] = [OVERLOADED]
    client = sim.client()
    sim.submit(client, "OpenSession")
    sim.run(0.5)
    sim.submit(client, "OpenSession")
    client.read("a", "k")
    assert sim.time == about(0.5)
    assert sim.sizes("OpenSession") == [1]


@pytest.mark.parametrize("whole_batch", [False, True])
def test_refused_polls_neither_change_the_member_nor_delay_new_sessions(sim, whole_batch):
    sim.script["Batch" if whole_batch else "Acquire"] = [Reject("OUTCOME_UNKNOWN", retry_after=1)] * 5
    client = sim.client("abc")
    poll(sim, client, 1)
    sim.run(4.5)
    sim.submit(client, "OpenSession")
    sim.run(10)
    assert sim.times("Acquire") == about([0, 1, 2, 3, 4, 5])
    assert sim.times("OpenSession") == about([4.5])
    assert {post.member for post in sim.posts} == {"a"}


@pytest.mark.parametrize("rejecting, denied", [("a", False), ("ab", True), ("abc", True)])
def test_client_gives_up_once_most_members_have_rejected_it_twice(sim, rejecting, denied):
    sim.always = dict.fromkeys("abc", LEADERLESS) | dict.fromkeys(rejecting, Reject("UNAUTHENTICATED"))
    error = lkactor.PermissionDeniedError if denied else lkactor.UnavailableError
    pytest.raises(error, sim.client("abc").read, "a", "k")
    assert all(post.connection.closed for post in sim.posts if post.member in rejecting)


@pytest.mark.parametrize("members", ["ab", "ba", "abc"])
@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("call", [lambda client: client.read("a", "k"), lambda client: client.acquire("a")])
def test_member_that_is_down_does_not_hide_a_rejection(sim, members, frozen, call):
    sim.always = {"a": Reject("UNAUTHENTICATED"), "b": FROZEN, "c": FROZEN}
    sim.down = set() if frozen else {"b", "c"}
    pytest.raises(lkactor.PermissionDeniedError, call, sim.client(members)).match("UNAUTHENTICATED")


def test_rejected_client_waits_for_a_member_that_is_down(sim):
    sim.always["a"] = Reject("UNAUTHENTICATED")
    sim.down = {"b"}
    sim.after(20, sim.down.clear)
    client = sim.client("ab")
    client.read("a", "k")

    # The credentials have worked, so the member that rejects them is misconfigured.
    sim.always["b"] = FROZEN
    pytest.raises(lkactor.UnavailableError, client.read, "a", "k")


def test_rejection_closes_idle_connections_and_each_call_gets_a_second_attempt(sim):
    client = sim.client()
    for method in "Read", "Release", "KeepAlive":
        sim.script[method] = [Late(0.1)]
        sim.submit(client, method)
    sim.run(1)
    sim.always["a"] = Reject("UNAUTHENTICATED")
    for _ in range(2):
        sim.posts.clear()
        pytest.raises(lkactor.PermissionDeniedError, client.read, "a", "k")
        assert (len(sim.posts), sim.open_connections()) == (2, 0)


def test_success_forgets_rejections(sim):
    client = sim.client()
    for _ in range(3):
        sim.script["Read"] = [Reject("UNAUTHENTICATED")]
        client.read("a", "k")


def test_timeout_gives_the_last_error_of_each_address(sim):
    sim.always = {"a": FROZEN, "b": LEADERLESS}
    sim.down.add("c")
    error = pytest.raises(lkactor.UnavailableError, sim.client("abc", connect_timeout=5).read, "a", "k")
    error.match(":99: localhost:97: no response; localhost:98: NOT_LOGGED; localhost:99: refused$")


def test_success_forgets_the_last_error(sim):
    sim.script["Read"] = [LEADERLESS]
    client = warm(sim, connect_timeout=1)
    sim.always["a"] = FROZEN
    pytest.raises(lkactor.UnavailableError, client.read, "a", "k").match(": no response$")


@pytest.mark.parametrize(
    "method, response",
    [
        ("OpenSession", {}),
        ("OpenSession", ["sessionId"]),
        ("Acquire", {}),
        ("Acquire", {"status": "ok"}),
        ("Acquire", {"status": 200}),
        ("Acquire", status("GRANTED")),
        ("Acquire", status("GRANTED", lease={})),
        ("Acquire", status("GRANTED", lease={"lock": "a", "token": "one"})),
        ("Acquire", status("LOCKED", holders=[{"session": {}}])),
        ("Acquire", status("LOCKED", holders=[{"session": {"metadata": 1}, "lease": {"token": "1"}}])),
        ("Acquire", status("LOCKED", minHold={"token": "1"})),
        ("Acquire", status("QUEUED", holders=[{"lease": {"token": "1"}}])),
        ("Acquire", status("DEADLOCK", cycle=[{"lock": "a"}])),
    ],
)
def test_response_of_the_wrong_shape_counts_as_a_failed_attempt(sim, method, response):
    sim.script[method] = [response]
    client = sim.client("ab", connect_timeout=1)
    with client.lock("a"):
        assert sim.route(method) == "ab"
    sim.always[method] = response
    pytest.raises(lkactor.UnavailableError, client.lock("a", timeout=0).__enter__).match("not from lkactor")


@pytest.mark.parametrize(
    "method, response",
    [
        ("KeepAlive", {"lastSeq": "1", "leases": [{"lock": "a"}]}),
        ("KeepAlive", {"lastSeq": "1", "leases": [{"lock": "a", "token": "1", "remaining": "soon"}]}),
        ("KeepAlive", {"lastSeq": "1", "leases": {}}),
        ("KeepAlive", {"lastSeq": "one"}),
        ("CloseSession", {"closed": True, "leases": [{"token": "1"}]}),
    ],
)
def test_lease_survives_a_response_of_the_wrong_shape(sim, caplog, method, response):
    sim.script[method] = [response]
    with sim.client("ab").lock("a"):
        sim.run(6)
    assert len(sim.bodies(method)) == 2
    assert all(record.levelno < logging.ERROR for record in caplog.records)


# Writes


@pytest.mark.parametrize("rejection", [LEADERLESS, BUSY, Reject("UNAUTHENTICATED")])
def test_write_without_effect_is_repeated(sim, rejection):
    sim.script["Write"] = [rejection]
    sim.client().write("a", "k", "v", 7)
    assert sim.bodies("Write") == [{"lock": "a", "key": "k", "value": "v", "token": 7}] * 2


@pytest.mark.parametrize("response", [Reject("OUTCOME_UNKNOWN"), Reject("STOPPED"), Reject("FUTURE"), FROZEN, []])
def test_write_that_may_have_had_an_effect_is_not_repeated(sim, response):
    sim.script["Write"] = [response]
    pytest.raises(lkactor.OutcomeUnknownError, sim.client("abc", connect_timeout=1).write, "a", "k", "v", 1)
    sim.run(20)
    assert sim.route("Write") == "a"


@pytest.mark.parametrize("offset", [-0.01, 0, 0.01])
@pytest.mark.parametrize("refused, writes", [("ListEvents", 1), ("Write", 2)])
def test_write_is_sent_once_after_a_refusal_that_coincides_with_a_timer(sim, refused, writes, offset):
    client = warm(sim, "abc", ttl=8)  # an attempt is overdue after 1 s
    sim.script[refused] = [Late(1 + offset, LEADERLESS)]
    sim.always["Write"] = Late(5)
    client.write("a", "k", "v", 1)
    sim.run(20)
    assert len(sim.bodies("Write")) == writes


def test_write_in_flight_outlasts_the_connect_timeout_and_a_failover(sim):
    sim.script["ListEvents"] = [Late(0.5)]
    sim.script["Write"] = [Late(9.9)]
    sim.client("abc", connect_timeout=1).write("a", "k", "v", 1)
    assert sim.route("Write") == "a"


@pytest.mark.parametrize("fault", [LEADERLESS, FROZEN, Late(3)])
def test_write_that_cannot_start_fails_in_time_and_is_never_sent(sim, fault):
    sim.always = dict.fromkeys("abc", fault)
    pytest.raises(lkactor.UnavailableError, sim.client("abc", connect_timeout=2).write, "a", "k", "v", 1)
    assert sim.time == about(2)
    sim.always = {}
    sim.run(20)
    assert sim.route("Write") == ""


def test_member_that_was_left_gets_no_write_when_it_recovers(sim):
    sim.always["a"] = Late(2)
    sim.script["Write"] = [Late(5)]
    sim.client("abc").write("a", "k", "v", 1)
    assert sim.route("Write") == "b"


# Batches


@pytest.mark.parametrize("stuck", ["KeepAlive", "Release", "CancelAcquire", "CloseSession", "Read", "Write", "Delete"])
def test_no_lane_delays_another(sim, stuck):
    lanes = [{"KeepAlive"}, {"Release", "CancelAcquire", "CloseSession"}, {"Read"}, {"Write", "Delete"}]
    client = warm(sim)
    sim.script[stuck] = [Late(1)]
    sim.submit(client, stuck)
    sim.run(0.1)
    calls = [sim.submit(client, method) for lane in lanes for method in lane]
    sim.run(0.1)
    assert {call.method for call in calls if not call.done} == next(lane for lane in lanes if stuck in lane)
    sim.run(1)
    assert all(call.done for call in calls)


@pytest.mark.parametrize(
    "method, padding, expected",
    [
        ("Read", 0, [1024, 1]),
        ("GetLock", 0, [16, 1]),
        ("Read", 1024 - 28, [60, 1]),
        ("Read", 1024 - 27, [59, 1]),
        ("Read", 100_000, [1, 1]),
        ("Write", 100 * 1024 - 28, [10, 1]),
    ],
)
def test_batch_limits(sim, method, padding, expected):
    client = sim.client()
    for _ in range(sum(expected)):
        sim.submit(client, method, x="x" * padding)
    sim.run(1)
    assert sim.sizes(method) == expected


def test_transient_limit_halves_the_batch(sim):
    sim.script["Read"] = [BUSY] * 8
    client = sim.client()
    for _ in range(8):
        sim.submit(client, "Read")
    sim.run(1)
    assert sim.sizes("Read") == [8, 4, 4]


@pytest.mark.parametrize(
    "reason, sizes", [("INVALID_ARGUMENT", [4, 2, 2]), ("LIMIT_EXCEEDED", [4, 2, 2]), ("OUTCOME_UNKNOWN", [4, 4])]
)
def test_batch_that_is_invalid_as_a_whole_is_split(sim, reason, sizes):
    sim.script["Batch"] = [Reject(reason)]
    client = sim.client()
    calls = [sim.submit(client, "Read") for _ in range(4)]
    sim.run(1)
    assert sim.sizes("Read") == sizes
    assert all(call.result.response == {} for call in calls)


@pytest.mark.parametrize(
    "method, sizes, result", [("Read", [2, 1], tuple), ("Write", [2], lkactor.OutcomeUnknownError)]
)
def test_response_that_is_missing_from_its_batch(sim, method, sizes, result):
    sim.script[method] = [None, OMITTED]
    client = sim.client()
    first, second = [sim.submit(client, method) for _ in range(2)]
    sim.run(1)
    assert sim.sizes(method) == sizes
    assert first.result.response == {}
    assert isinstance(second.result, result)


def test_abandoned_call_is_not_sent(sim):
    sim.script["Read"] = [BUSY] * 100
    pytest.raises(lkactor.UnavailableError, sim.client(connect_timeout=1).read, "a", "k").match("Read at localhost")
    sim.run(10)
    assert max(sim.times("Read")) < 1


def test_fourth_batch_of_polls_is_merged_oldest_first(sim):
    client = sim.client()
    for session in range(4):
        poll(sim, client, session)
        sim.run(0.5)
    assert sim.sizes("Acquire") == [1, 1, 1, 4]
    assert [body["sessionId"] for body in sim.bodies("Acquire")[3:]] == [0, 1, 2, 3]
    assert len(sim.connections) == 4


def test_merge_leaves_a_much_larger_batch_alone(sim):
    client = sim.client()
    for batch, size in enumerate([16, 1, 1, 1]):
        for i in range(size):
            poll(sim, client, f"{batch}/{i}")
        sim.run(0.5)
    assert sim.sizes("Acquire") == [16, 1, 1, 3]


@pytest.mark.parametrize("size, pause", [(20, 0.06), (100, 0.25)])
def test_merges_are_paced_by_their_size(sim, size, pause):
    client = sim.client()
    for batch, count in enumerate([size, size, size, 1, 1, 1, 1]):
        for i in range(count):
            poll(sim, client, f"{batch}/{i}")
        sim.run(0.0001)
    sim.run(1)
    assert sim.sizes("Acquire") == [size, size, size, 3 * size + 1, 1, 1, 3]
    assert sim.times("Acquire")[-1] == about(pause)


def test_poll_is_sent_as_soon_as_the_previous_one_is_parked(sim):
    client = sim.client()
    sim.script["Acquire"] = [Late(0.2)]
    poll(sim, client, 1)
    sim.run(0.1)
    poll(sim, client, 2)
    sim.run(1)
    assert sim.times("Acquire") == about([0, 0.2])


def test_full_batches_of_polls_get_connections_of_their_own(sim, monkeypatch):
    monkeypatch.setattr("simulated._batch.MAX_BATCH_CALLS", 2)
    client = sim.client()
    for session in range(21):
        poll(sim, client, session)
    sim.run(10)
    assert sim.sizes("Acquire") == [2] * 10 + [1]
    assert sim.open_connections() == 11


def test_poll_leaves_the_last_idle_connection(sim):
    client = warm(sim)
    poll(sim, client, 1)
    sim.run(1)
    sim.submit(client, "KeepAlive")
    sim.run(1)
    assert [post.connection for post in sim.posts] == sim.connections[::-1]


def test_parked_poll_is_not_overdue(sim):
    poll(sim, sim.client("abc"), 1)
    sim.run(50)
    assert [post.time for post in sim.posts] == about([0, 20, 40])


def test_poll_that_the_server_does_not_park_is_paced(sim):
    sim.busy.add("a")
    sim.submit(sim.client(), "Acquire", 20, sessionId=1, lock="a")
    sim.run(0.35)
    assert sim.times("Acquire") == about([0, 0.1, 0.2, 0.3])


def test_poll_that_stays_parked_is_repeated(sim):
    sim.busy.add("a")
    sim.submit(sim.client(ttl=4), "Acquire", 5, sessionId=1, lock="a", pollTimeout="1000s")
    sim.run(7)
    assert sim.times("Acquire") == about([0, 6.01])


def test_abandoned_poll_frees_its_connection(sim):
    client = sim.client(ttl=8)
    call = poll(sim, client, 1)
    sim.run(1)
    call.done = True
    client.read("a", "k")
    sim.run(2.1)
    assert sim.posts[0].connection.closed


def test_parked_polls_move_to_the_new_member(sim):
    client = sim.client("abc")
    poll(sim, client, 1)
    sim.run(1)
    sim.always["a"] = FROZEN
    client.read("a", "k")
    sim.run(1)
    assert sim.route("Acquire") == "ab"


def test_connection_limit_spares_a_write_in_flight(sim):
    client = warm(sim, "abc", ttl=1)
    sim.script["Write"] = [Late(9)]
    sim.always = dict.fromkeys(["Read", "Release", "KeepAlive"], FROZEN)
    write, *_ = [sim.submit(client, method) for method in ("Write", "Read", "Release", "KeepAlive")]
    counts = []
    sim.run(9.1, lambda: counts.append(sim.open_connections()))
    assert max(counts) == 8
    assert write.result.response == {}
