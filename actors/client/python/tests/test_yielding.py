"""Jobs that yield their unused locks while they wait (N15)."""

import asyncio
import logging
import random
import time

import pytest
from harness import LONG_TTL, TIMEOUT, background, eventually
from simulation import NEVER, Late, about, simulated, status

import lkactor

Lock = simulated.Lock


def enter(block):
    with block as value:
        return value


def busy(sim, lock, start, end):
    sim.after(start, lambda: sim.busy.add(lock))
    sim.after(end, lambda: sim.busy.remove(lock))


def requests(sim):
    """Return one body for each numbered request."""
    return list({body["seq"]: body for body in sim.bodies("Acquire")}.values())


def yielded(sim):
    return "".join(body["lock"] for body in sim.bodies("Release") if body.get("yielded") and body["skipMinHold"])


def test_job_yields_and_never_waits_while_it_holds_a_later_lock(sim, caplog):
    caplog.set_level(logging.INFO, "lkactor")
    busy(sim, "c", 0, 10)
    busy(sim, "b", 5, 20)
    with sim.client().lock_all(["c", "b", "a"]) as leases:
        assert [(name, lease.token) for name, lease in leases.items()] == [("a", 7), ("b", 6), ("c", 8)]
    assert yielded(sim) == "abca"
    assert sim.times("Release") == about([1, 10, 11])
    assert [(r["lock"], r["noWait"], r.get("willWait"), r.get("waited")) for r in requests(sim)[2:]] == [
        ("c", False, None, None),
        ("a", True, True, None),
        ("b", True, True, None),
        ("b", False, None, "10.000000s"),
        ("a", True, True, None),
        ("c", False, None, "20.000000s"),
    ]
    assert sim.bodies("CancelAcquire") == []
    assert caplog.messages[1:] == ["acquired lock 'c' after 20.0 s, with token 8"]


@pytest.mark.parametrize("keep_order", [False, True])
def test_keep_order(sim, keep_order):
    client = sim.client()
    with client.session() as session:
        for owner in client, session:
            busy(sim, "b", 0, 5)
            enter(owner.lock_all(["a", "b"], keep_order=keep_order))
    busy(sim, "b", 0, 5)
    client.with_lock("a", "b", keep_order=keep_order)(lambda: None)()
    assert yielded(sim) == ("" if keep_order else "aaa")


@pytest.mark.parametrize("held, options", [([], {"max_queue": 5}), ([], {"latest": 1}), (["z"], {})])
def test_other_jobs_that_keep_their_order(sim, held, options):
    busy(sim, "b", 0, 5)
    with sim.client().session() as session, session.lock_all(held):
        enter(session.lock_all(["a", "b", Lock("c", **options)]))
    assert yielded(sim) == ""


@pytest.mark.parametrize("options, order", [({}, "bac"), ({"keep_order": True}, "abc"), ({"timeout": 0}, "abc")])
def test_lock_with_once_is_first_unless_the_order_is_kept(sim, options, order):
    leases = enter(sim.client().lock_all(["a", Lock("b", once="v"), "c"], **options))
    assert "".join(request["lock"] for request in requests(sim)) == order
    assert sim.bodies("MarkDone") == [{"lock": "b", "once": "v", "token": leases["b"].token}]


@pytest.mark.parametrize("held, awaited, yields_at", [(0, 0, 6), (0, 60, 6), (60, 0, 1)])
def test_job_keeps_its_locks_while_its_queue_moves_unless_one_has_a_min_hold(sim, held, awaited, yields_at):
    def move():
        sim.always["Acquire"] = status("QUEUED", position=100 - int(sim.time))

    busy(sim, "b", 0, 20)
    for second in range(5):
        sim.after(second + 0.5, move)
    locks = [Lock("a", min_hold=held), Lock("b", min_hold=awaited)]
    pytest.raises(lkactor.LockedError, enter, sim.client().lock_all(locks, timeout=10))
    assert sim.times("Release") == about([yields_at])


def test_job_with_two_always_busy_locks_does_not_starve(sim):
    def pass_on():
        """Grant what the job waits for. Other jobs take whatever else it does not hold."""
        sim.busy = {"a", "b"} - {sim.latest["1"]["lock"], *sim.leases["1"]}
        sim.after(2, pass_on)

    sim.busy.add("b")
    sim.after(2, pass_on)
    enter(sim.client().lock_all(["a", "b"], timeout=100))
    assert yielded(sim) == "ab" * 5


def test_wait_that_ends_during_a_yield_is_a_conflict(sim):
    sim.busy.add("b")
    sim.always["Release"] = Late(NEVER)
    error = pytest.raises(lkactor.LockedError, enter, sim.client().lock_all(["a", "b"], timeout=2))
    assert error.value.lock == "b"
    sim.run(60)


def test_yield_without_a_response_for_the_ttl_is_an_outage(sim):
    sim.busy.add("b")
    sim.always["Release"] = Late(NEVER)
    pytest.raises(lkactor.UnavailableError, enter, sim.client().lock_all(["a", "b"], timeout=20))
    sim.run(60)


def test_known_loss_is_not_hidden_by_a_yield(sim):
    busy(sim, "b", 0, 5)
    sim.after(0.1, lambda: sim.leases["1"].clear())
    pytest.raises(lkactor.LeaseLostError, enter, sim.client(ttl=2).lock_all(["a", "b"])).match("by force")


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr("lkactor._session.PATIENCE", 0.01)


def test_revocation_just_before_a_yield_stops_the_job(server, client, proxy, impatient):
    def revoke(forward):
        server.call("Revoke", "Admin", lock="a", token=1)
        return forward()

    async def job():
        async with lkactor.Client(proxy.address, ttl=LONG_TTL).lock_all(["a", "b"]):
            pass

    proxy.once("Release", revoke)
    with client.lock("b"):
        pytest.raises(lkactor.LeaseLostError, background(asyncio.run, job()).result, TIMEOUT).match("'a'.* revoked")
        assert server.counts("b") == (1, 0)


def test_deadlock_just_before_a_yield_makes_the_job_start_over(server, client, proxy, impatient):
    responses = []

    def await_deadlock(forward):
        server.await_counts("a", 1, 1)
        responses.append(forward())
        return responses[0]

    proxy.once("Release", await_deadlock)
    with client.session() as older, older.lock("b"):
        job = background(enter, lkactor.Client(proxy.address, ttl=LONG_TTL).lock_all(["a", "b"]))
        eventually(lambda: "Release" in proxy.calls)
        enter(older.lock("a"))
    assert list(job.result(TIMEOUT)) == ["a", "b"]
    assert responses[0][2]["revoked"]


def test_work_starts_with_all_leases_despite_faults_and_a_new_leader(cluster, proxy, impatient):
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
        eventually(lambda: "YIELDED" in str(follower.call("ListEvents", afterRevision=0)))
        leader.kill()
    for job in jobs:
        job.result(TIMEOUT)
    assert "ACQUIRE_STATUS_DEADLOCK" not in statuses
