"""Jobs whose session ends while they wait."""

import signal

import pytest
from harness import TIMEOUT, Job, background, token
from simulation import Late, Reject, about, simulated

import lkactor

GONE = Reject("SESSION_NOT_FOUND")


def test_stalled_waiter_queues_again(server, client):
    holder = client.acquire("a")
    with Job("import lkactor; print(lkactor.Client(ttl=3).acquire('a').lock)") as waiter:
        server.await_counts("a", 1, 1)
        waiter.send_signal(signal.SIGSTOP)
        server.await_counts("a", 1, 0)
        waiter.send_signal(signal.SIGCONT)
        server.await_counts("a", 1, 1)
        holder.release()
        assert waiter.finish() == "a\n"


def test_revoking_the_session_stops_the_job(server, client):
    with client.lock("a"):
        waiter = background(token, client, "a")
        server.await_counts("a", 1, 1)
        (queued,) = server.call("GetLock", lock="a")["lock"]["waiters"]
        server.call("RevokeSession", "Admin", sessionId=queued["session"]["id"])
        pytest.raises(lkactor.Error, waiter.result, TIMEOUT).match("an operator canceled")


@pytest.mark.parametrize("timeout", [None, 10])
def test_job_pauses_before_each_new_session(sim, caplog, timeout):
    sim.jitter = 1
    sim.script["Acquire"] = [GONE] * 4
    token(sim.client(), "a", timeout=timeout)
    assert sim.times("OpenSession") == about([0, 0.1, 0.2, 0.3, 0.4])
    assert "quota" not in caplog.text


def test_timeout_covers_all_sessions(sim):
    sim.script["Acquire"] = [Late(1, GONE)] * 3
    sim.busy.add("a")
    pytest.raises(lkactor.LockedError, token, sim.client(), "a", timeout=10)
    assert sim.time == about(10)


@pytest.mark.parametrize("timeout", [0, 1])
def test_job_without_a_session_times_out_as_unavailable(sim, timeout):
    sim.always["Acquire"] = GONE
    pytest.raises(lkactor.UnavailableError, token, sim.client(), "a", timeout=timeout).match("SESSION_NOT_FOUND")
    assert sim.time == about(timeout)


def test_job_gives_up_if_the_service_is_too_slow_for_its_ttl(sim):
    sim.always = {"OpenSession": Late(0.6), "Acquire": GONE, "KeepAlive": GONE}
    pytest.raises(lkactor.UnavailableError, token, sim.client(ttl=1), "a", timeout=None).match("raise ttl")


def test_job_does_not_start_over_during_shutdown(sim, monkeypatch):
    sim.script["Acquire"] = [GONE]
    monkeypatch.setattr(simulated._session_state.SessionState, "has_threads", lambda state: False)
    pytest.raises(lkactor.SessionEndedError, token, sim.client(), "a")


def test_work_is_never_repeated(sim):
    with pytest.raises(lkactor.SessionEndedError), sim.client().lock("a"):
        raise lkactor.SessionEndedError("of another session")
    assert len(sim.times("OpenSession")) == 1


def test_explicit_session_is_not_replaced(sim):
    sim.script["Acquire"] = [GONE]
    with sim.client().session() as session:
        pytest.raises(lkactor.SessionEndedError, token, session, "a")
    assert len(sim.times("OpenSession")) == 1
