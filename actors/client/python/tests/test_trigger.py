"""Tests docs/deploy/fence.sql, and the fencing guide's code for ORMs (P7)."""

import asyncio
import itertools
import random
import re
import runpy
from collections import Counter
from contextlib import closing

import psycopg
import psycopg2
import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from harness import GUIDES, TIMEOUT, Job, Server, background, eventually
from sqlalchemy import orm

import lkactor

INSTALL = (GUIDES / "../deploy/fence.sql").read_text()
GUIDE = (GUIDES / "fencing.md").read_text()
EXAMPLES = GUIDES / "../examples/orm"
SCOPE = "exports/daily"
FENCE = f"SELECT lkactor_fence('{SCOPE}', 2)"
STALE = f"SELECT lkactor_fence('{SCOPE}', 1)"
WRITE = "UPDATE export SET total = 1"


def example(text):
    blocks = re.findall(r"```(\w*\n(.*?))```", GUIDE, re.DOTALL)
    (code,) = (code for with_language, code in blocks if text in with_language)
    return code


def protect(owner, arguments=f"'{SCOPE}'", each="STATEMENT"):
    events = "INSERT OR UPDATE OR DELETE" + (" OR TRUNCATE" if each == "STATEMENT" else "")
    owner.execute(
        f"CREATE OR REPLACE TRIGGER fence BEFORE {events} ON export "
        f"FOR EACH {each} EXECUTE FUNCTION lkactor_require_fence({arguments})"
    )


def failures(conn, *statements):
    """Run the statements, and return the SQLSTATE of each that fails."""
    states = []
    for statement in statements:
        try:
            conn.execute(statement)
        except psycopg.Error as e:
            states.append(e.sqlstate)
    return states


def totals(conn):
    return [total for (total,) in conn.execute("SELECT total FROM export ORDER BY day")]


@pytest.fixture
def owner(postgres):
    """The owner of the tables, who is no superuser. The name of their schema needs quotes."""
    with psycopg.connect(postgres, autocommit=True) as admin:
        for role in "owner", "job":
            admin.execute(f"""CREATE ROLE {role} LOGIN; ALTER ROLE {role} SET search_path = "My Shop" """)
        admin.execute('CREATE SCHEMA "My Shop" AUTHORIZATION owner; CREATE SCHEMA tenant AUTHORIZATION owner')
        with closing(psycopg.connect(postgres, user="owner", autocommit=True)) as conn:
            conn.execute(INSTALL)
            conn.execute("CREATE TABLE export (day serial PRIMARY KEY, total int); INSERT INTO export VALUES (0, 0)")
            protect(conn)
            conn.execute('GRANT USAGE ON SCHEMA "My Shop" TO job; GRANT ALL ON export, export_day_seq TO job')
            conn.execute(re.search(r"`(GRANT .*?)`", GUIDE)[1])
            yield conn
        admin.execute("DROP OWNED BY owner, job CASCADE; DROP ROLE owner, job")


@pytest.fixture
def url(postgres, owner):
    return f"{postgres} user=job"


@pytest.fixture
def job(url):
    with closing(psycopg.connect(url, autocommit=True)) as conn:
        yield conn


@pytest.mark.parametrize("each", ["STATEMENT", "ROW"])
@pytest.mark.parametrize(
    "write, want",
    [
        ("INSERT INTO export VALUES (1, 5)", [0, 5]),
        ("INSERT INTO export VALUES (0) ON CONFLICT (day) DO UPDATE SET total = 5", [5]),
        ("UPDATE export SET total = 5", [5]),
        ("DELETE FROM export", []),
        ("WITH deleted AS (DELETE FROM export) SELECT", []),
    ],
)
def test_write_needs_the_fence(owner, job, each, write, want):
    protect(owner, each=each)
    assert failures(job, write) == ["LK002"]
    assert failures(job, "BEGIN", FENCE, write, "COMMIT") == []
    assert totals(job) == want


def test_bulk_writes_need_the_fence(job):
    def copy():
        with job.cursor().copy("COPY export FROM STDIN") as rows:
            rows.write_row((1, 5))

    writes = ["TRUNCATE export"]
    if job.info.server_version >= 150000:
        writes.append("MERGE INTO export USING (SELECT) s ON true WHEN MATCHED THEN DELETE")
    assert failures(job, *writes) == ["LK002"] * len(writes)
    pytest.raises(psycopg.Error, copy).match(f"INSERT on export .* '{SCOPE}'\nHINT: .*lkactor_fence")
    assert failures(job, "BEGIN", FENCE, *writes) == []
    copy()
    assert totals(job) == [5]


@pytest.mark.parametrize(
    "before, want",
    [
        ([FENCE], ["LK002"]),  # autocommit
        (["BEGIN", FENCE, WRITE, "COMMIT", "BEGIN"], ["LK002"]),  # the next user of a pooled connection
        (["BEGIN", FENCE, "COMMIT"], ["LK002"]),
        (["BEGIN", FENCE, "COMMIT AND CHAIN"], ["LK002"]),
        (["BEGIN", FENCE, "ROLLBACK"], ["LK002"]),
        (["BEGIN", "SAVEPOINT s", FENCE, "ROLLBACK TO s"], ["LK002"]),
        (["BEGIN", "SAVEPOINT s", FENCE, "RELEASE s"], []),
        (["BEGIN", FENCE, "SAVEPOINT s", FENCE, "ROLLBACK TO s"], []),
        ([FENCE, "BEGIN", FENCE], []),
        ([FENCE, "BEGIN", "SAVEPOINT s", STALE, "ROLLBACK TO s"], ["LK001", "LK002"]),
    ],
)
def test_fence_lasts_as_long_as_the_row_is_locked(job, before, want):
    assert failures(job, *before, WRITE) == want


@pytest.mark.parametrize(
    "arguments, scopes, allowed",
    [
        ("'ab'", ["x", "ab", "y"], True),
        ("'ab'", ["abc", "ab"], True),
        ("'ab'", ["a", "b", "abc", "cab", "ab#0", "*", "<6162>"], False),
        ("'é#*'", ["é#3"], True),
        ("'é#*'", ["é", "é/1", "xé#3"], False),
        (r"'a\b'", [r"a\b"], True),
        ("'a*b'", ["axb", "a*c"], False),
        ("'*'", ["a"], True),
        ("'*'", [], False),
        ("", ["a"], False),
        ("'a', 'b'", ["a"], False),
    ],
)
def test_scope_must_match(owner, job, arguments, scopes, allowed):
    protect(owner, arguments)
    fences = [f"SELECT lkactor_fence('{scope}', 1)" for scope in scopes]
    assert failures(job, "BEGIN", *fences, WRITE) == ([] if allowed else ["LK002"])


def test_repeated_fence_is_noted_once(job):
    job.execute("BEGIN; SELECT lkactor_fence('a', 1) FROM generate_series(1, 3)")
    assert job.execute("SHOW lkactor.scopes").fetchone() == ("<61>",)


def test_stale_token_names_both_tokens(job):
    job.execute(FENCE)
    job.execute("CREATE TEMP TABLE lkactor_fence (LIKE lkactor_fence INCLUDING ALL)")  # must be ignored
    error = pytest.raises(psycopg.Error, job.execute, STALE).value
    assert error.sqlstate == "LK001"
    assert error.diag.message_primary == f"stale token 1: the store has accepted token 2 for '{SCOPE}'"


def test_arguments_have_the_limits_of_package_fence(job):
    call = "SELECT lkactor_fence(%s, %s)"
    job.execute(call, ("é" * 512, 2**62))
    for arguments in (None, 1), ("", 1), ("é" * 512 + "a", 1), ("a", None), ("a", 0), ("a", 2**62 + 1):
        assert pytest.raises(psycopg.Error, job.execute, call, arguments).value.sqlstate == "22023"


def test_successor_waits_for_a_fenced_transaction(owner, job):
    job.execute(f"BEGIN; {STALE}")
    successor = background(owner.execute, f"{FENCE}; UPDATE export SET total = 2")
    eventually(lambda: job.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
    job.execute(f"{WRITE}; COMMIT")
    successor.result(TIMEOUT)
    assert totals(job) == [2]


def test_careless_writers_never_write_after_their_successors(url, job):
    tokens = itertools.count(1)

    def write(seed):
        choose = random.Random(seed).choice
        seen = Counter()
        with psycopg.connect(url, autocommit=True) as conn:
            for _ in range(200):
                token = max(1, next(tokens) - choose([0, 0, 5]))
                level = choose(["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
                begin = f"BEGIN ISOLATION LEVEL {level}; SAVEPOINT s; SELECT lkactor_fence('{SCOPE}', {token})"
                between = choose(["SELECT", "RELEASE s", "COMMIT", "ROLLBACK TO s"])
                seen.update(failures(conn, begin, between, f"INSERT INTO export (total) VALUES ({token})", "COMMIT"))
        return seen

    writers = [background(write, seed) for seed in range(4)]
    seen = sum((writer.result(TIMEOUT) for writer in writers), Counter())
    written = totals(job)
    assert written == sorted(written)
    assert len(written) > 1 and seen["LK001"] and seen["LK002"]


def test_installation_keeps_tokens_and_settings_and_names_its_table(owner):
    assert not re.search(r"[%?]|(?<!:):\w", INSTALL), "a driver would take this for a placeholder"
    notices = []
    owner.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    owner.execute(FENCE)
    owner.execute("""SET search_path = tenant, "My Shop"; SET lock_timeout = '1min'""")
    with owner.transaction():
        owner.execute(INSTALL)
        assert owner.execute("SELECT current_schema, current_setting('lock_timeout')").fetchone() == ("tenant", "1min")
    assert failures(owner, STALE, WRITE, "SET search_path = tenant", INSTALL) == ["LK001", "LK002"]
    assert notices == [
        'using the existing token table "My Shop".lkactor_fence',
        "created the token table tenant.lkactor_fence",
    ]


def test_installation_gives_way_to_an_open_transaction(owner, job):
    job.execute(f"BEGIN; {FENCE}")
    assert failures(owner, "SET statement_timeout = '30s'", INSTALL) == ["55P03"]


def test_concurrent_installations_take_turns(postgres, owner):
    with psycopg.connect(postgres, user="owner", autocommit=True, options="-c search_path=tenant") as second:
        with owner.transaction():
            owner.execute("SET search_path = tenant")
            owner.execute(INSTALL)
            installation = background(second.execute, INSTALL)
            eventually(lambda: owner.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
        installation.result(TIMEOUT)


def test_migration_of_the_guide(owner):
    migration = ["BEGIN", example("sql\nINSERT INTO lkactor_fence"), WRITE, "COMMIT"]
    assert failures(owner, *migration, STALE, FENCE) == []  # before any job has run
    assert failures(owner, *migration, WRITE, STALE, FENCE) == ["LK002", "LK001"]


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
@pytest.mark.parametrize("options, pattern", [({}, SCOPE), ({"limit": 2}, SCOPE + "#*")])
def test_fenced_satisfies_the_trigger(client, owner, url, driver, options, pattern):
    protect(owner, f"'{pattern}'")
    with closing(driver.connect(url)) as conn, client.lock(SCOPE, **options) as lease:
        for _ in range(2):  # the second token is equal to the stored token
            with lkactor.fenced(conn, lease) as cursor:
                cursor.execute("UPDATE export SET total = total + 1")
        pytest.raises(driver.Error, conn.cursor().execute, WRITE).match("not fenced")
    assert totals(owner) == [2]


class Export(orm.declarative_base()):
    __tablename__ = "export"
    day = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    total = sqlalchemy.Column(sqlalchemy.Integer)


@pytest.fixture(params=["psycopg", "psycopg2"])
def engine(request, owner):
    engine = sqlalchemy.create_engine(f"postgresql+{request.param}://job@/postgres?host={owner.info.host}")
    yield engine
    engine.dispose()


def test_sqlalchemy_example(ports, monkeypatch, owner, engine, capsys):
    def run(day):
        save = runpy.run_path(str(EXAMPLES / "with_sqlalchemy.py"))["save"]
        save(lkactor.Client(), engine, Export(day=day, total=1042))

    # These tokens do not fit the type that SQLAlchemy gives a small integer.
    with Server(next(ports), "--memory", "--token-floor", "auto") as server:
        eventually(server.listening)
        monkeypatch.setenv("LKACTOR_SERVER", server.address)
        run(1)
        owner.execute("UPDATE lkactor_fence SET token = token + 10")
        pytest.raises(sqlalchemy.exc.DBAPIError, run, 2)
    assert capsys.readouterr().out == "another job has taken over\n"
    assert totals(owner) == [0, 1042]


def test_sqlalchemy_cannot_flush_after_fenced(engine):
    with orm.Session(engine) as session:
        with lkactor.fenced(session.connection().connection.driver_connection, (SCOPE, 1)):
            session.get(Export, 0).total = 1
        pytest.raises(sqlalchemy.exc.DBAPIError, session.commit).match("not fenced")


def test_fenced_refuses_orms_and_asynchronous_connections(url, engine):
    asynchronous = asyncio.run(psycopg.AsyncConnection.connect(url))
    with orm.Session(engine) as session:
        for wrong in engine, session, session.connection(), session.connection().connection, asynchronous:
            with pytest.raises(TypeError, match="SELECT lkactor_fence"), lkactor.fenced(wrong, (SCOPE, 1)):
                pass
    asyncio.run(asynchronous.close())


def test_django(server, owner):
    # Django's settings are global, so it gets a process of its own.
    code = f"""
        import django, lkactor, pytest, runpy
        from django.conf import settings
        from django.db import DatabaseError, connection, migrations, models

        database = dict(ENGINE="django.db.backends.postgresql", HOST={owner.info.host!r}, NAME="postgres", USER="owner")
        settings.configure(DATABASES=dict(default=database))
        django.setup()
        with connection.schema_editor() as editor:
            migrations.RunSQL({INSTALL!r}).database_forwards("shop", editor, None, None)

        class Export(models.Model):
            day = models.IntegerField(primary_key=True)
            total = models.IntegerField()

            class Meta:
                app_label = "shop"
                db_table = "export"

        def run(day):
            save = runpy.run_path({str(EXAMPLES / "with_django.py")!r})["save"]
            save(lkactor.Client(), Export(day=day, total=1042))

        run(1)
        connection.cursor().execute("SELECT lkactor_fence('{SCOPE}', 10)")  # outside atomic
        pytest.raises(DatabaseError, Export(2, 2).save).match("not fenced")
        pytest.raises(DatabaseError, run, 3)
        with pytest.raises(TypeError, match="SELECT lkactor_fence"), lkactor.fenced(connection, ("a", 1)):
            pass
    """
    with Job(code) as job:
        assert job.finish() == "another job has taken over\n"
    assert totals(owner) == [0, 1042]


def test_guide_hides_our_tables_from_alembic(postgres, owner):
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(postgres, user="owner"))

    def dropped_tables(**options):
        with engine.connect() as conn:
            changes = compare_metadata(MigrationContext.configure(conn, opts=options), sqlalchemy.MetaData())
        return {change[1].name for change in changes if change[0] == "remove_table"}

    include_name = eval(re.search(r"`include_name=(.*?)`", GUIDE)[1])
    assert dropped_tables() == {"export", "lkactor_fence", "lkactor_ledger"}
    assert dropped_tables(include_name=include_name) == {"export"}
    engine.dispose()
