"""A holder's read fences out the earlier holders."""

import json

import pytest
from simulation import Reject

import lkactor


def earlier_token(client):
    with client.lock("a") as lease:
        return lease.token


@pytest.mark.parametrize("shared", [False, True])
def test_read_fences_out_earlier_holders(client, shared):
    stale = earlier_token(client)
    with client.lock("a", shared=shared):
        assert client.read("a", "counter") is None
        pytest.raises(lkactor.StaleTokenError, client.write, "a", "counter", "1", stale)


def test_read_fences_with_an_inherited_lease(client, monkeypatch):
    stale = earlier_token(client)
    monkeypatch.setenv("LKACTOR_SCOPE", "a")
    for token in 1 << 60, earlier_token(client):  # the first is another service's
        monkeypatch.setenv("LKACTOR_TOKEN", str(token))
        assert client.read("a", "counter") is None
    pytest.raises(lkactor.StaleTokenError, client.write, "a", "counter", "1", stale)


def test_read_fences_with_each_of_several_inherited_leases(client, monkeypatch, tmp_path):
    stale = earlier_token(client)
    for in_file in False, True:
        token = earlier_token(client)
        leases = json.dumps([{"lock": "pool", "token": "1", "slot": 0}, {"lock": "a", "token": str(token)}])
        (tmp_path / "leases").write_text(leases)
        monkeypatch.setenv("LKACTOR_LEASES", json.dumps([{"file": str(tmp_path / "leases")}]) if in_file else leases)
        assert client.read("a", "counter") is None
        pytest.raises(lkactor.StaleTokenError, client.write, "a", "counter", "1", stale)
        stale = token


def test_holders_of_a_semaphore_do_not_fence_each_other(client):
    with client.lock("a", limit=2) as first, client.lock("a", limit=2):
        client.read("a", "k")
        client.write("a", "k", "v", first.token)


def test_token_is_sent_until_it_is_accepted_and_then_no_more(sim):
    client = sim.client()
    sim.script["Delete"] = [Reject("OUTCOME_UNKNOWN")]
    client.read("a", "k")
    with client.lock("a"):
        client.read("a", "k")
        client.read("a", "k")
    assert sim.bodies("Delete") == [{"lock": "a", "key": "lkactor.fence", "token": 1}] * 2
