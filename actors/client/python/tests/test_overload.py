"""Jobs that wait for an overloaded service."""

import pytest
from simulation import Reject, about, simulated

OVERLOADED = Reject("NOT_LOGGED", retry_after=1)


def enter(block):
    with block as value:
        return value


def overload(sim, seconds):
    sim.always["OpenSession"] = OVERLOADED
    sim.after(seconds, lambda: sim.always.clear())


@pytest.mark.parametrize(("timeout", "seconds"), [(None, 600), (900, 600), (1, 20)])
def test_job_outlasts_an_overload(sim, timeout, seconds):
    overload(sim, seconds)
    enter(sim.client().lock("a", timeout=timeout, latest=1))
    assert seconds <= sim.time <= seconds + 8


@pytest.mark.parametrize(("timeout", "seconds"), [(100, 100), (1, 30), (0, 30)])
def test_job_gives_up_after_both_timeouts(sim, timeout, seconds):
    sim.always["OpenSession"] = OVERLOADED
    pytest.raises(simulated.UnavailableError, enter, sim.client().lock("a", timeout=timeout)).match("NOT_LOGGED")
    assert sim.time == about(seconds)


def test_timeout_covers_the_overload_and_the_queue(sim):
    overload(sim, 60)
    sim.busy.add("a")
    pytest.raises(simulated.LockedError, enter, sim.client().lock("a", timeout=100))
    assert sim.time == about(100)


def test_session_waits_only_for_the_connect_timeout(sim):
    sim.always["OpenSession"] = OVERLOADED
    pytest.raises(simulated.UnavailableError, enter, sim.client().session())
    assert sim.time == about(30)


def test_earlier_overload_does_not_hide_an_outage(sim):
    client = sim.client()
    overload(sim, 5)
    enter(client.lock("a"))
    began = sim.time
    sim.always["OpenSession"] = Reject("NOT_LOGGED")
    pytest.raises(simulated.UnavailableError, enter, client.lock("a"))
    assert sim.time - began == about(30)
