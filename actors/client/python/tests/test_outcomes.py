"""How each outcome of a job reaches its caller."""

from contextlib import nullcontext

import pytest
from simulation import Flag, Late, Reject, status

import lkactor


def fail(sim, session):
    raise ZeroDivisionError


def outlive_lease(sim, session):
    sim.down.add("a")
    sim.run(20)


def acquire_more(sim, session):
    sim.always["Acquire"] = status("DEADLOCK")
    with session.lock("b"):
        pass


def succeed(sim, session):
    pass


# The responses of the service, the timeout, the work if it should start, and the exception.
OUTCOMES = {
    "ran": ({}, None, succeed, None),
    "failed": ({}, None, fail, ZeroDivisionError),
    "skipped": ({"Acquire": status("DONE")}, None, None, lkactor.AlreadyDoneError),
    "replaced": ({"Acquire": status("REPLACED", latest="2")}, None, None, lkactor.ReplacedError),
    "locked": ({"Acquire": status("LOCKED")}, 0, None, lkactor.LockedError),
    "wait elapsed": ({"Acquire": status("QUEUED")}, 5, None, lkactor.LockedError),
    "wait elapsed in deadlocks": ({"Acquire": Late(0.3, status("DEADLOCK"))}, 5, None, lkactor.LockedError),
    "canceled while waiting": ({"Acquire": status("QUEUED")}, None, None, KeyboardInterrupt),
    "lost": ({}, None, outlive_lease, lkactor.LeaseLostError),
    "not recorded": ({"MarkDone": Reject("STALE_TOKEN")}, None, succeed, lkactor.NotRecordedError),
    "interrupted victim": ({}, None, acquire_more, lkactor.DeadlockError),
}


@pytest.mark.parametrize("responses, timeout, work, error", OUTCOMES.values(), ids=OUTCOMES)
def test_outcome(sim, monkeypatch, responses, timeout, work, error):
    block = Flag.block

    def interrupt(flag, seconds):
        monkeypatch.setattr(Flag, "block", block)
        raise KeyboardInterrupt

    sim.always.update(responses)
    if responses.get("Acquire") == status("QUEUED"):
        sim.busy.add("a")
    if error is KeyboardInterrupt:
        sim.after(2, lambda: monkeypatch.setattr(Flag, "block", interrupt))
    latest = None if timeout == 0 else 1
    started = False
    with pytest.raises(error) if error else nullcontext() as raised:
        with sim.client().session() as session, session.lock("a", timeout=timeout, latest=latest, once="v"):
            started = True
            work(sim, session)
    assert started == (work is not None)
    assert bool(sim.bodies("MarkDone")) == (work is succeed)
    if error:
        assert isinstance(raised.value, lkactor.LockedError) == (error is lkactor.LockedError)
