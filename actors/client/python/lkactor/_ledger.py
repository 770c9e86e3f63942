"""Work that commits exactly once, on the same table as sqlfence.Ledger in Go."""

import inspect
import json
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Any

from ._lease import Lease
from ._sql import (
    Statement,
    create_fence_table,
    execute,
    execute_each,
    guard,
    is_sqlite,
    scope_and_token,
    sql_state,
    sqlite_reader,
    unfenced,
)
from .errors import Error, OutcomeUnknownError, WrongScopeError

_MAX_NAME_BYTES = 1024
_SLOT_SUFFIX = re.compile(r"#[0-9]+\Z")  # the name of a lock cannot end like this

# The table goes beside the tokens. In the first schema of the path, each role could get its own.
_POSTGRESQL_SCHEMA = """DO $$ BEGIN IF to_regclass('lkactor_ledger') IS NULL THEN
    PERFORM pg_advisory_xact_lock(7811887370228231493);
    EXECUTE 'CREATE TABLE IF NOT EXISTS '
        || (pg_identify_object('pg_class'::regclass, 'lkactor_fence'::regclass, 0)).schema
        || '.lkactor_ledger (job text COLLATE "C", value text COLLATE "C", done_at timestamptz, locks text,
        PRIMARY KEY (job, value))';
    END IF; END $$"""
_SQLITE_SCHEMA = """CREATE TABLE IF NOT EXISTS lkactor_ledger (
    job TEXT NOT NULL, value TEXT NOT NULL, done_at TEXT, locks TEXT, PRIMARY KEY (job, value)) WITHOUT ROWID"""
# This fails for a role that could begin a record, but not finish it after the work.
_CHECK_RIGHTS = "UPDATE lkactor_ledger SET done_at = done_at WHERE 1 = 0"
# These are upserts because under SERIALIZABLE, a SELECT or UPDATE would make unrelated jobs fail.
_BEGIN = "INSERT INTO lkactor_ledger (job, value, locks) VALUES (%s, %s, %s) ON CONFLICT (job, value) DO NOTHING"
_FINISH = """INSERT INTO lkactor_ledger (job, value) VALUES (%s, %s)
    ON CONFLICT (job, value) DO UPDATE SET done_at = {now}"""
_SELECT = "SELECT done_at IS NOT NULL AS finished, locks FROM lkactor_ledger WHERE job = %s AND value = %s"


class Ledger:
    """Commits work exactly once, by recording it in lkactor_ledger in the work's own transaction.

    A job, such as "load-orders", and a value, such as a date, identify the work. Each is a string of
    1 to 1,024 bytes without NUL. Do not also give the job's lock the option once, which would skip
    work that the database has lost.

    Every method requires of the connection what fenced does, so give each thread its own Ledger.
    """

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def create_schema(self) -> None:
        """Create lkactor_fence and lkactor_ledger unless they exist. Jobs may do so concurrently."""
        create_fence_table(self._connection)
        with unfenced(self._connection) as cursor:
            execute(cursor, _SQLITE_SCHEMA if is_sqlite(self._connection) else _POSTGRESQL_SCHEMA)

    def done(self, job: str, value: str) -> bool:
        """Report whether job has been committed for value.

        This needs no lock, so it can spare a job its wait and its preparation. After False, commit
        may still skip or refuse the work.
        """
        _check_key(job, value)
        try:
            record = self._read_committed(job, value)
        except Exception as e:
            _raise_with_remedy(e)
            raise
        return record is not None and record[0]

    def commit(
        self,
        job: str,
        value: str,
        leases: Lease | tuple[str, int] | Sequence[Lease | tuple[str, int]],
        work: Callable[[Any], object],
    ) -> bool:
        """Call work(cursor) as in a fenced block, unless job has been committed for value.

        Return whether this call has committed the work. The tokens are checked and recorded in
        either case. A second call is skipped, so for several transactions, give each its own value.
        leases is a Lease, a (scope, token) pair, or a list of those. work must be a plain function.

        This raises WrongScopeError if the work was recorded under other locks. Another slot of a
        pool is the same lock.

        Unless work commits or rolls back, it is safe to retry after any error, including
        OutcomeUnknownError. If work has committed, every retry raises OutcomeUnknownError until its
        row is deleted.
        """
        _check_key(job, value)
        tokens = _tokens(leases)
        _check_work(work)
        locks = sorted({_SLOT_SUFFIX.sub("", scope) for scope, _ in tokens})
        listed = json.dumps(locks, ensure_ascii=False, separators=(",", ":"))
        first: list[Statement] = [(_CHECK_RIGHTS, ()), (_BEGIN, (job, value, listed))]
        ran = False

        def begun(inserted: int) -> list[Statement]:
            nonlocal ran
            ran = inserted == 1
            if not ran:
                self._check_record(job, value, locks)
                return []
            now = "CURRENT_TIMESTAMP" if is_sqlite(self._connection) else "clock_timestamp()"
            return [(_FINISH.format(now=now), (job, value))]

        # The row is inserted before the work, so that a writer in another scope waits. It counts as
        # done only once the transaction is known to have lasted, because work may commit the row.
        try:
            with guard(self._connection, tokens, first, begun) as cursor:
                if ran:
                    _check_result(work(cursor))
        except Exception as e:
            if not ran:  # a later error may be about the work's own tables
                _raise_with_remedy(e)
            raise
        return ran

    def _check_record(self, job: str, value: str, locks: list[str]) -> None:
        """Raise an error unless the existing row allows the work to be skipped."""
        record = self._read(job, value)
        if record is None:
            raise Error(f"the record of {job!r} for {value!r} was just deleted; try again")
        finished, recorded_locks = record
        if not finished:
            raise OutcomeUnknownError(
                f"an earlier attempt of {job!r} for {value!r} may have committed part of its work; "
                "undo that, and delete its row in lkactor_ledger"
            )
        if recorded_locks and not _lists_exactly(recorded_locks, locks):
            raise WrongScopeError(
                f"{job!r} was done for {value!r} under the locks {recorded_locks}, not {locks}; give different work "
                "its own job name, or after renaming a lock, set the column locks of lkactor_ledger to NULL"
            )

    def _read_committed(self, job: str, value: str) -> tuple[bool, str | None] | None:
        """Read a row without committing or discarding any of the caller's writes."""
        if not is_sqlite(self._connection) or getattr(self._connection, "autocommit", None) is not False:
            with unfenced(self._connection):  # refuses a connection that is in a transaction
                return self._read(job, value)
        # This connection is always in a transaction, which may have writes. A read in it would keep
        # its lock and snapshot until the caller commits, and so block or miss other processes.
        with sqlite_reader(self._connection) as reader:
            return Ledger(reader)._read(job, value)

    def _read(self, job: str, value: str) -> tuple[bool, str | None] | None:
        """Return whether a row is finished, and its locks. Return None if there is no row."""
        with closing(self._connection.cursor()) as cursor:
            execute_each(self._connection, cursor, [(_SELECT, (job, value))])
            row = cursor.fetchone()
        if row is None:
            return None
        finished, locks = (row["finished"], row["locks"]) if isinstance(row, Mapping) else row
        return bool(finished), locks


def _check_key(job: object, value: object) -> None:
    for field, text in ("job", job), ("value", value):
        if not isinstance(text, str):  # drivers spell a date or a number in different ways
            raise TypeError(f"the ledger's {field} must be a string, got {text!r}; for a date, use isoformat()")
        if not 0 < len(text.encode()) <= _MAX_NAME_BYTES or "\0" in text:
            raise ValueError(f"the ledger's {field} must have 1 to {_MAX_NAME_BYTES} bytes and no NUL, got {text!r}")


def _tokens(leases: object) -> list[tuple[str, int]]:
    """Return the scope and token of each lease."""
    # A pair is also a sequence, but begins with its scope.
    if isinstance(leases, Sequence) and not (leases and isinstance(leases[0], str)):
        items = leases
    else:
        items = [leases]
    if not items:
        raise ValueError("the list of leases is empty; pass the lease of the lock that protects the work")
    return [_token(item) for item in items]


def _token(lease: object) -> tuple[str, int]:
    match lease:
        case Lease():
            return scope_and_token(lease)
        case [str(scope), int(token)] if scope and token > 0:
            return scope, token
    raise TypeError(
        f"expected a Lease, or a (scope, token) pair of a name and a positive int, got {lease!r}; "
        "for the result of lock_all, pass a list of the leases that protect the writes"
    )


def _check_work(work: object) -> None:
    is_async = inspect.iscoroutinefunction(work) or inspect.isasyncgenfunction(work)
    if not callable(work) or is_async or inspect.isgeneratorfunction(work):
        raise TypeError(f"work must be a function of a cursor, without async and yield, got {work!r}")


def _check_result(result: object) -> None:
    # contextmanager wraps a generator. getattr could run the result's code.
    generator = inspect.getattr_static(result, "gen", result)
    if inspect.isawaitable(result) or inspect.isgenerator(generator) or inspect.isasyncgen(generator):
        if inspect.iscoroutine(result):
            result.close()  # avoids a warning that it was never awaited
        raise TypeError("work returned a generator or awaitable, which has not run; pass a def without async and yield")


def _lists_exactly(text: str, locks: list[str]) -> bool:
    """Report whether a JSON array, which each language spells in its own way, has the names in locks."""
    try:
        names = json.loads(text)
        return isinstance(names, list) and set(names) == set(locks)
    except (TypeError, ValueError):
        return False


def _raise_with_remedy(error: Exception) -> None:
    """Raise an Error that names the remedy, if error reports a missing table or grant."""
    state = sql_state(error)
    message = str(error).partition("\n")[0]  # PostgreSQL's later lines quote the statement
    if state == "42P01" or message.startswith("no such table"):
        raise Error(f"{message}; call Ledger.create_schema first") from error
    if state == "42501":
        raise Error(
            f"{message}; grant the role SELECT, INSERT and UPDATE on lkactor_fence and lkactor_ledger"
        ) from error
