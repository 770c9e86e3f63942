"""Jobs in a pool whose size an admin has stored (N16)."""

import re

import pytest
from harness import TIMEOUT, background, eventually, token

import lkactor
from lkactor import Lock

PAUSED = "lock 'pool' is unavailable; an admin has paused the pool"


def resize(server, **size):
    server.call("Resize", "Admin", lock="pool", **size)


@pytest.mark.parametrize("timeout", [0, 0.05])
@pytest.mark.parametrize(
    "size, reason", [(1, "an admin has set the pool's size to 1"), (0, "an admin has paused the pool")]
)
def test_error_names_holder_and_size(server, client, timeout, size, reason):
    with client.lock("pool", limit=8) as lease:
        resize(server, size=size)
        error = background(token, client, "pool", limit=8, timeout=timeout).exception(TIMEOUT)
        lease.check()
    assert isinstance(error, lkactor.LockedError)
    assert str(error) == f"lock 'pool' is held by {error.holders[0]}; {reason}"


def test_error_names_no_size_after_its_removal(server, client):
    resize(server, size=0)
    resize(server)
    with client.lock("pool", limit=1):
        error = background(token, client, "pool", limit=1, timeout=0).exception(TIMEOUT)
    assert str(error) == f"lock 'pool' is held by {error.holders[0]}"


@pytest.mark.parametrize("timeout", [0, 0.05])
@pytest.mark.parametrize("others", [[], ["table"]])
def test_idle_paused_pool_has_no_holder_to_name(server, client, timeout, others):
    resize(server, size=0)
    with pytest.raises(lkactor.LockedError) as e, client.lock_all([*others, Lock("pool", limit=8)], timeout=timeout):
        pass
    assert (str(e.value), e.value.lock, e.value.holders) == (PAUSED, "pool", ())


def test_wait_for_a_paused_pool_is_logged_and_ends_with_the_pause(server, client, caplog, monkeypatch):
    monkeypatch.setattr("lkactor._acquire.REPORT_WAIT_AFTER", 0.05)
    caplog.set_level("INFO", "lkactor")
    resize(server, size=0)
    job = background(token, client, "pool", limit=8)
    eventually(lambda: f"waiting: {PAUSED}" in caplog.messages)

    # A request without a limit is not paused itself, but must not overtake the job.
    error = pytest.raises(lkactor.LockedError, token, client, "pool", max_queue=1).value
    assert str(error) == f"{PAUSED}, and its queue has reached max_queue=1"
    resize(server)
    assert job.result(TIMEOUT) == 1


def test_nested_block_learns_why_there_is_no_second_slot(server, client):
    with client.lock("pool", limit=8):
        resize(server, size=1)
        error = pytest.raises(lkactor.AlreadyHeldError, token, client, "pool", limit=8)
    error.match("; an admin has set the pool's size to 1$")


def test_error_for_a_second_slot_names_both_cures(client, monkeypatch):
    cures = ".*release the first slot, or give the nested work a pool of its own"
    with client.lock("pool", limit=1):
        pytest.raises(lkactor.AlreadyHeldError, token, client, "pool", limit=1).match("enclosing block" + cures)
    with client.session() as session, session.lock("pool", limit=1):
        pytest.raises(lkactor.AlreadyHeldError, token, session, "pool", limit=1).match("this session" + cures)
        monkeypatch.setenv("LKACTOR_SESSIONS", session.id)
        assert re.search("a parent" + cures, str(background(token, client, "pool", limit=1).exception(TIMEOUT)))


def test_slot_can_exceed_the_limit_of_the_job(server, client):
    def second_job():
        with client.lock("pool", limit=1, timeout=TIMEOUT) as lease:
            return lease.slot, lease.scope

    with client.lock("pool", limit=1):
        job = background(second_job)
        server.await_counts("pool", 1, 1)
        resize(server, size=2)
        assert job.result(TIMEOUT) == (1, "pool#1")


def test_get_lock_has_the_size(server, client):
    assert client.get_lock("pool").size is None
    resize(server, size=0)
    assert client.get_lock("pool").size == 0
