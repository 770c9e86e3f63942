"""The outages of a single server that a job survives, as docs/start/concepts.md lists them."""

from contextlib import suppress

import pytest

import lkactor


@pytest.mark.parametrize("jitter", [0, 1])
@pytest.mark.parametrize(
    "ttl, silent, outage, survives",
    [
        (15, True, 5, True),
        (15, False, 8, True),
        (15, False, 9, False),
        (120, True, 90, True),
        (120, False, 102, True),
        (120, False, 103, False),
    ],
)
def test_outage_that_begins_just_before_a_keepalive(sim, jitter, ttl, silent, outage, survives):
    sim.jitter = jitter
    ip = sim.ip
    with suppress(lkactor.LeaseLostError), sim.client(ttl=ttl).lock("a") as lease:
        sim.run(4.99)
        if silent:
            sim.ip = None
            for connection in sim.connections:
                connection.silent = True
        else:
            sim.down.add("a")
        sim.run(outage)
        sim.ip = ip
        sim.down.clear()
        sim.run(ttl)
        lost = lease.lost.is_set()
    assert lost != survives
