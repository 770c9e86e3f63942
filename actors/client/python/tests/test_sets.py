"""Jobs that ask for several locks in one request (N15)."""

import logging
import random
import sys
import time

import pytest
from harness import LONG_TTL, TIMEOUT, background, eventually
from simulation import Late, simulated, status

import lkactor
from lkactor import Lock


def enter(block):
    with block as value:
        return value


def busy(sim, lock, start, end):
    sim.after(start, lambda: sim.busy.add(lock))
    sim.after(end, lambda: sim.busy.remove(lock))


def wide(count):
    return [f"{i:070}" for i in range(count)]


def test_job_names_its_locks_once_and_reports_the_one_that_it_waits_for(sim, caplog):
    caplog.set_level(logging.INFO, "lkactor")
    sim.busy.add("c")
    sim.after(10, lambda: sim.busy.remove("c"))
    busy(sim, "b", 5, 60)
    with sim.client().lock_all(["c", "b", simulated.Lock("a", limit=2)]) as leases:
        assert list(leases) == ["a", "b", "c"]
    first, *polls = sim.bodies("Acquire")
    assert [(claim["lock"], claim.get("limit", 0)) for claim in first["locks"]] == [("a", 2), ("b", 0), ("c", 0)]
    assert {key for poll in polls for key in poll} == {"sessionId", "seq", "pollTimeout"}
    assert {body["seq"] for body in polls} == {1}
    assert caplog.messages[0].startswith("waiting: lock 'c'")


def test_waiting_job_holds_nothing_and_its_timeout_names_the_busy_lock(server, client):
    with client.lock("b"):
        job = background(enter, client.lock_all(["a", "b", "c"], timeout=1))
        server.await_counts("b", 1, 1)
        assert server.counts("a") == (0, 0)
        assert pytest.raises(lkactor.LockedError, job.result, TIMEOUT).value.lock == "b"
        server.await_counts("b", 1, 0)
        refused = background(enter, client.lock_all(["a", "b"], timeout=0))
        assert pytest.raises(lkactor.LockedError, refused.result, TIMEOUT).value.lock == "b"
    assert enter(client.lock("a")).token == 1


def test_job_that_gives_up_leaves_none_of_the_locks_that_it_has_kept(server, client):
    with client.lock("b"), client.session() as session:
        job = background(enter, session.lock_all([Lock("a", max_queue=1, min_hold=3600), "b"], timeout=1))
        server.await_counts("a", 1, 0)
        pytest.raises(lkactor.LockedError, job.result, TIMEOUT)
        assert not client.get_lock("a").locked


@pytest.mark.parametrize("by_parent", [False, True])
def test_nested_job_notices_its_callers_lock_while_it_waits_for_another(client, monkeypatch, by_parent):
    other = client.acquire("a")
    with client.session() as caller, caller.lock("b", shared=True), caller.lock("c", shared=True):
        block = client.lock_all(["a", Lock("b", shared=True), "c"], timeout=TIMEOUT)
        if by_parent:
            monkeypatch.setenv("LKACTOR_SESSIONS", caller.id)
            error = pytest.raises(lkactor.AlreadyHeldError, background(enter, block).result, TIMEOUT)
        else:
            error = pytest.raises(lkactor.AlreadyHeldError, enter, block)
        error.match(f"'c' is already held by {'a parent' if by_parent else 'an enclosing block'}.*upgraded")
    other.release()


def test_nested_job_notices_that_its_caller_has_the_only_slot_while_it_waits_for_another(client):
    other = client.acquire("a")
    with client.lock("pool", limit=1):
        block = client.lock_all(["a", Lock("pool", limit=1)], timeout=1)
        pytest.raises(lkactor.AlreadyHeldError, enter, block).match("'pool' is already held by an enclosing")
    other.release()


def test_nested_job_notices_a_move_to_a_pool_that_its_caller_fills(server, client, monkeypatch):
    monkeypatch.setattr("lkactor._acquire.CHECK_MOVES_EVERY", 1)
    monkeypatch.setattr("lkactor._acquire.MAX_POLL", 0.1)
    other, neighbor = client.acquire("a"), client.acquire("pool", limit=2)
    background(lambda: server.await_counts("a", 1, 1) or other.release())
    with client.lock("pool", limit=2):
        block = client.lock_all(["a", Lock("pool", limit=2)], timeout=TIMEOUT)
        pytest.raises(lkactor.AlreadyHeldError, enter, block).match("'pool' is already held by an enclosing")
    neighbor.release()


def test_wide_job_needs_one_acquire(proxy):
    with lkactor.Client(proxy.address, ttl=LONG_TTL).lock_all(wide(1500)) as leases:
        assert list(leases) == wide(1500)
    assert proxy.calls.count("Acquire") == 1


def test_wide_job_that_fails_only_closes_its_session(sim):
    with pytest.raises(KeyError), sim.client().lock_all(wide(1500)):
        raise KeyError
    assert (sim.bodies("Release"), sim.bodies("CancelAcquire")) == ([], [])
    assert len(sim.bodies("CloseSession")) == 1


def test_wide_job_that_does_not_start_needs_one_cancellation(sim):
    leases = [{"lock": name, "token": "1", "remaining": "15s", "revoked": True} for name in wide(100)]
    sim.script["Acquire"] = [status("GRANTED", leases=leases)]
    pytest.raises(lkactor.LeaseLostError, enter, sim.client().lock_all(wide(100)))
    assert (sim.bodies("Release"), sim.bodies("CancelAcquire")) == ([], [{"sessionId": "1", "seq": 1}])


def test_session_limits_its_releases_in_progress(sim):
    sim.always["Release"] = Late(0.1, {"released": True})
    with sim.client().session() as session:
        enter(session.lock_all(wide(600)))
    assert (len(sim.bodies("Release")), len(sim.times("Release"))) == (600, 3)  # in three batches


def test_loss_of_a_wide_job_is_one_warning(sim, caplog):
    with pytest.raises(lkactor.LeaseLostError), sim.client().lock_all(wide(100)) as leases:
        sim.leases["1"].clear()
        leases[wide(100)[-1]].lost.wait()
    assert len(caplog.messages) == 1


def test_job_that_can_never_fit_names_the_limit(client):
    pytest.raises(lkactor.Error, enter, client.lock_all([f"{i:0900}" for i in range(1500)])).match("request_bytes")


@pytest.mark.parametrize("in_session", [False, True])
def test_cost_of_a_wide_job_is_linear(sim, in_session):
    def lines_per_lock(count):
        lines = 0

        def trace(frame, event, _):
            nonlocal lines
            lines += 1
            return trace if frame.f_globals.get("__package__") == "simulated" else None

        client = sim.client()
        previous = sys.gettrace()
        sys.settrace(trace)
        try:
            with client.session() as session:
                enter((session if in_session else client).lock_all(wide(count)))
        finally:
            sys.settrace(previous)
        return lines / count

    assert lines_per_lock(1000) < 1.5 * lines_per_lock(100)


def test_work_starts_with_all_leases_despite_faults_and_a_new_leader(cluster, proxy):
    leader, follower, _ = cluster
    statuses = set()

    def unreliable(forward):
        fault = random.randrange(20)
        if fault == 0:
            return None
        if fault == 1:  # a duplicate that arrives late
            background(lambda: time.sleep(0.1) or forward())
        response = forward()
        statuses.add(response[2].get("status"))
        if fault == 2:
            time.sleep(0.1)
        return None if fault == 3 else response

    def work(names):
        for _ in range(3):
            with lkactor.Client(proxy.address, ttl=LONG_TTL).lock_all(list(names)) as leases:
                for name in names:
                    (holder,) = follower.call("GetLock", lock=name)["lock"]["holders"]
                    assert int(holder["lease"]["token"]) == leases[name].token
                time.sleep(0.05)

    proxy.upstream = follower.address
    proxy.faults = dict.fromkeys(["Acquire", "Release", "KeepAlive"], unreliable)
    with lkactor.Client(follower.address, ttl=LONG_TTL).lock("d"):
        jobs = [background(work, names) for names in ["ab", "bc", "cd", "ad", "abd", "abcd"]]
        eventually(lambda: follower.counts("d")[1] >= 3)
        leader.kill()
    for job in jobs:
        job.result(TIMEOUT)
    assert "ACQUIRE_STATUS_DEADLOCK" not in statuses
