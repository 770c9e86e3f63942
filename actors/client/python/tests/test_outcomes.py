"""How each outcome of a job reaches its caller and the service."""

import asyncio
from contextlib import nullcontext, suppress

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

REPORTED = dict.fromkeys(OUTCOMES, "FAILED") | {
    "ran": "SUCCEEDED",
    "skipped": "",
    "replaced": "",
    "locked": "",
    "canceled while waiting": "CANCELED",
    "lost": "LEASE_LOST",
    "interrupted victim": "LEASE_LOST",
}


def reported(sim):
    bodies = sim.bodies("CloseSession")
    return [body.get("outcome", {}).get("kind", "").removeprefix("OUTCOME_KIND_") for body in bodies]


@pytest.mark.parametrize("responses, timeout, work, error", OUTCOMES.values(), ids=OUTCOMES)
def test_outcome(sim, monkeypatch, request, responses, timeout, work, error):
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
    sim.down.clear()
    sim.run(5)
    assert reported(sim)[-1:] == [REPORTED[request.node.callspec.id]]
    assert bool(sim.bodies("MarkDone")) == (work is succeed)
    if error:
        assert isinstance(raised.value, lkactor.LockedError) == (error is lkactor.LockedError)


@pytest.mark.parametrize("locks", [["a"], ["a", "b"]])
@pytest.mark.parametrize(
    "error, kind",
    [
        (SystemExit(), "SUCCEEDED"),
        (SystemExit(0), "SUCCEEDED"),
        (SystemExit(3), "FAILED"),
        (lkactor.LeaseLostError("of a nested job"), "FAILED"),
        (lkactor.AlreadyDoneError("of a nested job"), "FAILED"),
        (KeyboardInterrupt(), "CANCELED"),
        (asyncio.CancelledError(), "CANCELED"),
        (GeneratorExit(), ""),
    ],
)
def test_exception_in_block_is_reported(sim, locks, error, kind):
    with suppress(type(error)), sim.client().lock_all(locks):
        raise error
    assert reported(sim) == [kind]


def test_success_counts_the_leases_to_confirm(sim):
    with sim.client().lock_all(["a", "b", "c"]) as leases:
        leases["b"].release()
    assert reported(sim) == ["SUCCEEDED"]
    assert sim.bodies("CloseSession")[0]["heldLeases"] == 2


def test_loss_that_only_a_late_release_reveals_is_reported(sim):
    sim.script["Release"] = [Reject("PERMISSION_DENIED")] * 8 + [{"released": False}]
    with pytest.raises(lkactor.LeaseLostError), sim.client().lock_all(["a", "b"]) as leases:
        leases["a"].release()
    assert reported(sim) == ["LEASE_LOST"]


def test_lease_without_a_block_has_no_outcome(sim):
    sim.client().acquire("a").release()
    assert reported(sim) == [""]


def test_close_is_repeated_without_a_rejected_outcome(sim):
    sim.script["CloseSession"] = [Reject("INVALID_ARGUMENT")]
    with sim.client().lock("a"):
        pass
    assert reported(sim) == ["SUCCEEDED", ""]


def test_confirmation_is_repeated_without_a_rejected_urgency(sim):
    sim.script["KeepAlive"] = [Reject("INVALID_ARGUMENT")]
    with sim.client().lock("a", once="v"):
        pass
    assert ["urgent" in body for body in sim.bodies("KeepAlive")] == [True, False]
    assert sim.bodies("MarkDone")


@pytest.mark.parametrize("padding, count", [(0, 8), (4070, 1), (4072, 0)])
def test_session_names_the_innermost_parents_that_fit(sim, monkeypatch, padding, count):
    parents = [f"f{i}" for i in range(10)]
    with sim.client().lock("a"):
        monkeypatch.setenv("LKACTOR_SESSIONS", " ".join(parents))
        with sim.client(metadata={"host": "", "pid": "", "pad": "x" * padding}).session():
            pass
    outer, inner = [body["metadata"].get("lkactor.parents", "").split() for body in sim.bodies("OpenSession")]
    assert outer == []
    assert inner == [*parents, "1"][11 - count :]
