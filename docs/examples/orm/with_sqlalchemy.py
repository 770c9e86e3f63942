"""Fences a write with SQLAlchemy, on psycopg or psycopg2. See docs/guides/fencing.md."""

import lkactor
from sqlalchemy import Engine, exc, func, orm, select


def save(client: lkactor.Client, engine: Engine, row: object) -> None:
    """Insert a row of a mapped class, and commit before the lock is released."""
    with client.lock("exports/daily") as lease, orm.Session(engine) as session, session.begin():
        try:
            session.execute(select(func.lkactor_fence(lease.scope, lease.token)))
        except exc.DBAPIError as error:
            if error.orig.diag.sqlstate == "LK001":
                print("another job has taken over")  # don't retry
            raise
        session.add(row)
