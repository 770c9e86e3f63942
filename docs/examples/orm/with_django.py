"""Fences a write with Django. See docs/guides/fencing.md.

If a migration changes data or makes a column NOT NULL, begin it with RunSQL(statement, ""), where
statement is the guide's statement for migrations. To make it reversible, end it with
RunSQL("", statement).

The trigger refuses fixtures and Django's flush. So in tests, begin setUpClass with DROP TRIGGER IF
EXISTS, but only if the database's name starts with "test_", because some tests run without a test
database.
"""

import lkactor
from django.db import DatabaseError, connection, models, transaction


def save(client: lkactor.Client, row: models.Model) -> None:
    """Save the row, and commit before the lock is released."""
    with client.lock("exports/daily") as lease, transaction.atomic(durable=True), connection.cursor() as cursor:
        try:
            cursor.execute("SELECT lkactor_fence(%s, %s)", [lease.scope, lease.token])
        except DatabaseError as error:
            if error.__cause__.diag.sqlstate == "LK001":
                print("another job has taken over")  # don't retry
            raise
        row.save()
