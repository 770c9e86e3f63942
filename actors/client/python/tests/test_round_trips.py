import select
import socket
from contextlib import closing

import psycopg
import psycopg2
import pytest
from harness import TIMEOUT, background

import lkactor


class CountingRelay:
    """Forwards one TCP connection to a Unix socket, and counts the responses that follow a request."""

    def __init__(self, path):
        self.trips = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.done = background(self.forward, path)

    def forward(self, path):
        with self.listener, self.listener.accept()[0] as client, socket.socket(socket.AF_UNIX) as server:
            server.connect(path)
            previous = None
            while True:
                source = select.select([client, server], [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                self.trips += previous is client and source is server
                previous = source
                (server if source is client else client).sendall(data)

    def count(self, function, *args):
        before = self.trips
        function(*args)
        return self.trips - before


@pytest.fixture(params=[psycopg, psycopg2], ids=lambda driver: driver.__name__)
def relayed(request, postgres):
    """A connection through a relay, and the relay."""
    with psycopg.connect(postgres) as conn:
        conn.execute("DROP TABLE IF EXISTS lkactor_fence, lkactor_ledger")
        relay = CountingRelay(f"{conn.info.host}/.s.PGSQL.{conn.info.port}")
    with closing(request.param.connect(postgres, host="127.0.0.1", port=relay.port, sslmode="disable")) as conn:
        lkactor.Ledger(conn).create_schema()
        yield conn, relay
    relay.done.result(TIMEOUT)
    with psycopg.connect(postgres) as conn:  # the test may have altered the tables
        conn.execute("DROP TABLE lkactor_fence, lkactor_ledger")


@pytest.mark.parametrize("autocommit", [False, True])
def test_round_trips(relayed, autocommit):
    conn, relay = relayed
    conn.autocommit = autocommit
    ledger = lkactor.Ledger(conn)

    def fence(*leases):
        with lkactor.fenced(conn, *leases):
            pass

    begin = 0 if autocommit else 1  # the driver sends its own BEGIN separately
    for value, token in ("first", 1), ("equal", 1), ("higher", 2):
        assert [
            relay.count(fence, ("a", token)),
            relay.count(fence, ("b", token), ("c", token), ("d", token)),
            relay.count(ledger.commit, "job", value, ("e", token), lambda cursor: None),
            relay.count(ledger.commit, "job", value, ("e", token), pytest.fail),
        ] == [begin + 3, begin + 3, begin + 3, begin + 4]


@pytest.mark.parametrize("setting", ["standard_conforming_strings = off", "client_encoding = 'LATIN1'"])
def test_literals_match_parameters(postgres, setting):
    with psycopg.connect(postgres, autocommit=True) as conn:
        conn.execute("DROP TABLE IF EXISTS lkactor_fence, lkactor_ledger")
        conn.execute(f"SET {setting}")
        ledger = lkactor.Ledger(conn)
        ledger.create_schema()
        for name in "é", "'", "\\", "\\x41", "%s", "%", "';\nCOMMIT; --":
            conn.execute("INSERT INTO lkactor_fence VALUES (%s, 5)", (name.encode(),))
            pytest.raises(lkactor.StaleTokenError, ledger.commit, name, name, (name, 4), pytest.fail)
            assert ledger.commit(name, name, (name, 5), lambda cursor: None)
            assert ledger.done(name, name)


def test_failure_to_finish_the_record_keeps_its_error(relayed):
    ledger = lkactor.Ledger(relayed[0])
    with pytest.raises((psycopg.errors.UndefinedTable, psycopg2.errors.UndefinedTable)):
        ledger.commit("job", "mon", ("a", 1), lambda cursor: cursor.execute("SET LOCAL search_path = pg_catalog"))
    assert ledger.commit("job", "mon", ("a", 1), lambda cursor: None)


def test_skipped_update_does_not_accept_stale_token(relayed):
    conn = relayed[0]
    with lkactor.fenced(conn, ("a", 2)) as cursor:
        cursor.execute(
            "CREATE TRIGGER skip BEFORE UPDATE ON lkactor_fence "
            "FOR EACH ROW EXECUTE PROCEDURE suppress_redundant_updates_trigger()"
        )
    with pytest.raises((psycopg.DataError, psycopg2.DataError)), lkactor.fenced(conn, ("a", 1)):
        pass


def test_quoted_job_is_not_a_stale_token(relayed):
    conn = relayed[0]
    with lkactor.fenced(conn, ("a", 1)) as cursor:
        cursor.execute("ALTER TABLE lkactor_ledger ADD CHECK (job = 'load')")
    with pytest.raises((psycopg.IntegrityError, psycopg2.IntegrityError)):
        lkactor.Ledger(conn).commit("lkactor: stale token for scope 0, accepted 9", "mon", ("a", 1), pytest.fail)
