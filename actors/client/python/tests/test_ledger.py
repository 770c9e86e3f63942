import datetime
import sqlite3
import sys
from contextlib import ExitStack, closing, contextmanager, suppress
from unittest.mock import Mock

import psycopg
import psycopg2
import psycopg2.extras
import pytest
from harness import TIMEOUT, Job, background, eventually

import lkactor

A = ("a", 1)


@pytest.fixture
def url(postgres):
    with psycopg.connect(postgres) as conn:
        conn.execute("DROP TABLE IF EXISTS lkactor_fence, lkactor_ledger, loads")
    return postgres


def sqlite_dict_row(cursor, row):
    return {column[0]: value for column, value in zip(cursor.description, row)}


CONNECTIONS = {
    "psycopg": (psycopg, {}),
    "psycopg-autocommit": (psycopg, {"autocommit": True}),
    "psycopg-dict": (psycopg, {"row_factory": psycopg.rows.dict_row}),
    "psycopg-pipeline": (psycopg, {}),
    "psycopg-autocommit-pipeline": (psycopg, {"autocommit": True}),
    "psycopg2": (psycopg2, {}),
    "psycopg2-autocommit": (psycopg2, {"autocommit": True}),
    "psycopg2-dict": (psycopg2, {"cursor_factory": psycopg2.extras.RealDictCursor}),
    "sqlite3": (sqlite3, {}),
    "sqlite3-no-isolation": (sqlite3, {"isolation_level": None}),
    "sqlite3-dict": (sqlite3, {"row_factory": sqlite_dict_row}),
}
if sys.version_info >= (3, 12):
    CONNECTIONS |= {f"sqlite3-autocommit-{on}": (sqlite3, {"autocommit": on}) for on in (False, True)}


class Database:
    def __init__(self, driver, address):
        self.driver = driver
        self.address = address

    def sql(self, statement):
        """Commit a statement on another connection, and return the first column of its rows."""
        with closing(self.driver.connect(self.address)) as conn, conn:
            cursor = conn.cursor()
            cursor.execute(statement)
            return [row[0] for row in cursor] if cursor.description else None

    def loads(self):
        return self.sql("SELECT day FROM loads ORDER BY 1")


@pytest.fixture(params=CONNECTIONS)
def db(request, url, tmp_path):
    driver, settings = CONNECTIONS[request.param]
    db = Database(driver, tmp_path / "db" if driver is sqlite3 else url)
    db.sql("CREATE TABLE loads (day int)")
    with closing(driver.connect(db.address)) as conn, ExitStack() as stack:
        for name, value in settings.items():
            setattr(conn, name, value)
        if request.param.endswith("pipeline"):
            stack.enter_context(conn.pipeline())
        db.ledger = lkactor.Ledger(conn)
        db.ledger.create_schema()
        yield db


def load(cursor):
    cursor.execute("INSERT INTO loads VALUES (1)")


def never(cursor):
    pytest.fail("the work ran")


def test_work_commits_once_for_each_job_and_value(db):
    keys = [("load", "mon"), ("load", "Mon"), ("load", "mon "), ("lo'ad %s?", "mon"), ("load", "é" * 512)]
    for key in keys:
        assert db.ledger.done(*key) is False
        assert db.ledger.commit(*key, A, load) is True
        db.ledger.create_schema()
        assert db.ledger.done(*key) is True
        assert db.ledger.commit(*key, A, never) is False
    assert len(db.loads()) == len(keys)


def test_done_neither_blocks_nor_misses_another_connection(db):
    assert not db.ledger.done("load", "mon")
    db.sql("INSERT INTO lkactor_ledger (job, value, done_at) VALUES ('load', 'mon', CURRENT_TIMESTAMP)")
    assert db.ledger.done("load", "mon")


def test_skip_checks_and_records_the_token(db):
    db.ledger.commit("load", "mon", A, load)
    assert not db.ledger.commit("load", "mon", ("a", 2), never)
    for day in "mon", "tue":
        pytest.raises(lkactor.StaleTokenError, db.ledger.commit, "load", day, A, never)


def test_failed_work_keeps_its_error_and_is_not_recorded(db):
    def fail(cursor):
        load(cursor)
        cursor.execute("SELECT * FROM missing")

    pytest.raises(db.driver.Error, db.ledger.commit, "load", "mon", A, fail)
    assert db.ledger.commit("load", "mon", A, load)
    assert db.loads() == [1]


def test_other_locks_are_refused_but_other_slots_are_not(db):
    db.ledger.commit("load", "mon", [("pool#0", 1), ("é", 1), ("pool#1", 1)], load)
    assert db.sql("SELECT locks FROM lkactor_ledger") == ['["pool","é"]']
    assert not db.ledger.commit("load", "mon", (("é", 1), ("pool#12", 1)), never)
    for leases in A, ("é", 1), [("é", 1), ("po#1ol", 1)], [("é", 1), ("pool", 1), A]:
        pytest.raises(lkactor.WrongScopeError, db.ledger.commit, "load", "mon", leases, never).match("own job name")


def test_locks_are_compared_after_parsing(db):
    arguments = "load", "mon", [A, ("b", 1)], never
    db.sql("INSERT INTO lkactor_ledger (job, value, done_at) VALUES ('load', 'mon', CURRENT_TIMESTAMP)")
    for locks in "NULL", "''", """'["b", "\\u0061", "b"]'""":
        db.sql(f"UPDATE lkactor_ledger SET locks = {locks}")
        assert not db.ledger.commit(*arguments)
    for locks in "[]", "a,b", '"ab"', '[["a"]]':
        db.sql(f"UPDATE lkactor_ledger SET locks = '{locks}'")
        pytest.raises(lkactor.WrongScopeError, db.ledger.commit, *arguments)


def test_early_commit_is_neither_done_nor_repeated(db):
    def work(cursor):
        load(cursor)
        cursor.execute("COMMIT")

    pytest.raises(lkactor.OutcomeUnknownError, db.ledger.commit, "load", "mon", A, work)
    assert not db.ledger.done("load", "mon")
    pytest.raises(lkactor.OutcomeUnknownError, db.ledger.commit, "load", "mon", A, never).match("delete its row")
    assert db.loads() == [1]
    db.sql("DELETE FROM lkactor_ledger")
    assert db.ledger.commit("load", "mon", A, load)


def test_early_rollback_is_not_done(db):
    def work(cursor):
        load(cursor)
        cursor.execute("ROLLBACK")

    pytest.raises(lkactor.OutcomeUnknownError, db.ledger.commit, "load", "mon", A, work)
    assert db.ledger.commit("load", "mon", A, load)
    assert db.loads() == [1]


def test_missing_table_names_the_remedy(db):
    db.sql("DROP TABLE lkactor_ledger")
    pytest.raises(lkactor.Error, db.ledger.done, "load", "mon").match("create_schema")
    pytest.raises(lkactor.Error, db.ledger.commit, "load", "mon", A, never).match("create_schema")
    db.sql("DROP TABLE lkactor_fence")
    pytest.raises(lkactor.Error, db.ledger.commit, "load", "mon", A, never).match("create_schema")


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_role_with_its_own_schema_shares_the_table_and_needs_three_grants(url, driver):
    with psycopg.connect(url, autocommit=True) as admin, ExitStack() as stack:
        lkactor.create_fence_table(admin)
        admin.execute("CREATE ROLE loader LOGIN; CREATE SCHEMA AUTHORIZATION loader")
        stack.callback(admin.execute, "DROP OWNED BY loader; DROP ROLE loader")
        admin.execute("GRANT ALL ON lkactor_fence TO loader; SET search_path = loader, public")
        lkactor.Ledger(admin).create_schema()
        ledger = lkactor.Ledger(stack.enter_context(closing(driver.connect(url, user="loader"))))
        ledger.create_schema()
        for rights in "SELECT, INSERT", "SELECT, UPDATE", "INSERT, UPDATE":
            admin.execute(f"REVOKE ALL ON lkactor_ledger FROM loader; GRANT {rights} ON lkactor_ledger TO loader")
            pytest.raises(lkactor.Error, ledger.commit, "load", "mon", A, never).match("grant the role")
        pytest.raises(lkactor.Error, ledger.done, "load", "mon").match("grant the role")
        admin.execute("GRANT SELECT ON public.lkactor_ledger TO loader")
        assert ledger.commit("load", "mon", A, lambda cursor: None)


@pytest.mark.parametrize("autocommit", [False, True])
def test_no_statement_is_prepared_because_a_pooler_would_mix_them_up(url, autocommit):
    with psycopg.connect(url, autocommit=autocommit, prepare_threshold=1) as conn:
        ledger = lkactor.Ledger(conn)
        for day in "aabb":
            ledger.create_schema()
            ledger.commit("load", day, A, lambda cursor: None)
            assert ledger.done("load", day)
        assert conn.execute("SELECT statement FROM pg_prepared_statements").fetchall() == []


def generator(cursor):
    yield


async def coroutine(cursor):
    pass


async def async_generator(cursor):
    yield


def test_bad_arguments_are_refused_before_the_connection_is_used():
    ledger = lkactor.Ledger(None)
    names = {"": ValueError, "a\0": ValueError, "é" * 513: ValueError, datetime.date.min: TypeError, b"a": TypeError}
    for name, error in names.items():
        pytest.raises(error, ledger.done, name, "mon").match("ledger's job")
        pytest.raises(error, ledger.commit, "load", name, A, never).match("ledger's value")
    for leases in None, "ab", ("a", "1"), ("", 1), ("a", 0), {"a": 1}, [A, None]:
        pytest.raises(TypeError, ledger.commit, "load", "mon", leases, never).match("expected a Lease")
    pytest.raises(ValueError, ledger.commit, "load", "mon", [], never).match("empty")
    for work in None, generator, coroutine, async_generator:
        pytest.raises(TypeError, ledger.commit, "load", "mon", A, work).match("without async and yield")


@pytest.mark.parametrize("lazy", [generator, coroutine, async_generator, contextmanager(generator)])
def test_result_that_has_not_run_is_refused(lazy):
    with closing(sqlite3.connect(":memory:")) as conn:
        ledger = lkactor.Ledger(conn)
        ledger.create_schema()
        pytest.raises(TypeError, ledger.commit, "load", "mon", A, lambda cursor: lazy(cursor)).match("has not run")
        assert ledger.commit("load", "mon", A, lambda cursor: None)


def test_leases_of_a_service(client):
    locks = ["a", lkactor.Lock("pool", limit=2), lkactor.Lock("in", shared=True)]
    with closing(sqlite3.connect(":memory:")) as conn, client.lock_all(locks) as leases:
        ledger = lkactor.Ledger(conn)
        ledger.create_schema()
        assert ledger.commit("load", "mon", leases["a"], lambda cursor: None)
        assert ledger.commit("load", "tue", [leases["a"], leases["pool"]], lambda cursor: None)
        pytest.raises(ValueError, ledger.commit, "load", "wed", leases["in"], never).match("shared")
        assert conn.execute("SELECT locks FROM lkactor_ledger").fetchall() == [('["a"]',), ('["a","pool"]',)]


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("arrived", [False, True])
def test_retry_is_safe_after_a_lost_response_to_the_commit(url, driver, arrived):
    def commit():
        if arrived:
            conn.commit()
        conn.close()
        broken.closed = True
        raise driver.OperationalError("server closed the connection unexpectedly")

    db = Database(driver, url)
    db.sql("CREATE TABLE loads (day int)")
    with closing(driver.connect(url)) as conn, closing(driver.connect(url)) as other:
        lkactor.Ledger(conn).create_schema()
        broken = Mock(wraps=conn, autocommit=False, closed=False, info=conn.info, commit=commit)
        pytest.raises(lkactor.OutcomeUnknownError, lkactor.Ledger(broken).commit, "load", "mon", A, load)
        assert lkactor.Ledger(other).commit("load", "mon", A, load) is not arrived
    assert db.loads() == [1]


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("level", [r"read\ committed", r"repeatable\ read", "serializable"])
@pytest.mark.parametrize("first_fails", [False, True])
def test_writer_in_another_slot_waits(url, driver, level, first_fails):
    def second_writer():
        with suppress(psycopg.errors.SerializationFailure, psycopg2.errors.SerializationFailure):
            return second.commit("load", "mon", ("pool#1", 1), load)
        return second.commit("load", "mon", ("pool#1", 1), load)

    def work(cursor):
        load(cursor)
        waiters.append(background(second_writer))
        eventually(lambda: db.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        if first_fails:
            raise KeyError

    db = Database(driver, url)
    db.sql("CREATE TABLE loads (day int)")
    waiters = []
    options = f"-c default_transaction_isolation={level}"
    with ExitStack() as stack:
        first, second = (
            lkactor.Ledger(stack.enter_context(closing(driver.connect(url, options=options)))) for _ in "12"
        )
        first.create_schema()
        with suppress(KeyError):
            assert first.commit("load", "mon", ("pool#0", 1), work)
        assert waiters[0].result(TIMEOUT) is first_fails
    assert db.loads() == [1]


def test_writer_in_another_slot_cannot_pass_on_sqlite(tmp_path):
    def work(cursor):
        assert not second.done("load", "mon")
        pytest.raises(sqlite3.OperationalError, second.commit, "load", "mon", ("pool#1", 1), never).match("locked")

    path = tmp_path / "db"
    with closing(sqlite3.connect(path)) as conn, closing(sqlite3.connect(path, timeout=0)) as other:
        first, second = lkactor.Ledger(conn), lkactor.Ledger(other)
        first.create_schema()
        assert first.commit("load", "mon", ("pool#0", 1), work)
        assert not second.commit("load", "mon", ("pool#1", 1), never)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="sqlite3 has no autocommit attribute")
@pytest.mark.parametrize("setting", ["journal_mode=DELETE", "journal_mode=WAL", "locking_mode=EXCLUSIVE", "memory"])
def test_done_neither_commits_nor_discards_pending_writes(tmp_path, setting):
    with closing(sqlite3.connect(":memory:" if setting == "memory" else tmp_path / "db")) as conn:
        conn.executescript(f"PRAGMA {setting}; CREATE TABLE loads (day int)")
        conn.autocommit = False
        ledger = lkactor.Ledger(conn)
        ledger.create_schema()
        ledger.commit("load", "mon", A, load)
        load(conn)
        assert ledger.done("load", "mon")
        assert conn.execute("SELECT count(*) FROM loads").fetchall() == [(2,)]
        conn.rollback()
        assert conn.execute("SELECT count(*) FROM loads").fetchall() == [(1,)]


# Each worker starts over at day 0, in the other slot, and is killed soon after its first new day.
# The first worker kills itself right after a commit, so that this moment is always among the kills.
KILLS = """
    import itertools, os, random, signal, time
    import lkactor, {driver} as driver

    def run(token, days, after_commit):
        conn = driver.connect({address!r})
        ledger = lkactor.Ledger(conn)
        ledger.create_schema()
        lease = "pool#%d" % (token % 2), token
        for day in days:
            def work(cursor):
                for _ in range(2):
                    cursor.execute("INSERT INTO loads VALUES (%d)" % day)

            if not {record_late}:
                if ledger.commit("load", str(day), lease, work):
                    after_commit(day)
            elif not ledger.done("load", str(day)):
                with lkactor.fenced(conn, lease) as cursor:
                    work(cursor)
                after_commit(day)
                ledger.commit("load", str(day), lease, lambda cursor: None)
        conn.close()

    last = 0
    for token in range(1, {kills} + 1):
        reader, writer = os.pipe()
        pid = os.fork()
        if pid == 0:
            def report(day):
                os.write(writer, b"%d " % day)
                if token == 1:
                    os.kill(os.getpid(), signal.SIGKILL)

            os.close(reader)
            run(token, itertools.count(), report)
        os.close(writer)
        with open(reader, "rb") as pipe:
            pipe.peek(1)
            if token > 1:
                time.sleep(random.uniform(0, 0.005))
                os.kill(pid, signal.SIGKILL)
            assert os.waitpid(pid, 0)[1] == signal.SIGKILL
            last = max(last, *map(int, pipe.read().split()))
    run(token + 1, range(last + 3), lambda day: None)
    print(last + 3)
"""


@pytest.mark.parametrize("driver", [psycopg, sqlite3], ids=["postgresql", "sqlite"])
@pytest.mark.parametrize("record_late", [False, True], ids=["ledger", "control"])
def test_killed_processes_leave_no_duplicate_and_no_gap(url, tmp_path, driver, record_late):
    db = Database(driver, str(tmp_path / "db") if driver is sqlite3 else url)
    db.sql("CREATE TABLE loads (day int)")
    kills = 3 if record_late else 25
    with Job(KILLS.format(driver=driver.__name__, address=db.address, record_late=record_late, kills=kills)) as job:
        output = job.finish()
        assert job.returncode == 0, output
    expected = sorted(2 * list(range(int(output))))
    assert (db.loads() == expected) is not record_late
    assert (db.loads().count(0) > 2) is record_late  # the control fails because of a duplicate
