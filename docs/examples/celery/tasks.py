"""Celery tasks that never work on the same table concurrently.

With Redis and `lkactor serve` running, start two workers and send the same task twice:

    celery -A tasks worker -n one &
    celery -A tasks worker -n two &
    python -c 'from tasks import export; export.delay("orders"); export.delay("orders")'

In orders.log, all the lines of one token come before those of the next.
"""

import subprocess
import time

import lkactor
from celery import Celery, Task

app = Celery("tasks", broker="redis://127.0.0.1")
client = lkactor.Client()

RETRY = {
    "autoretry_for": (lkactor.LockedError, lkactor.UnavailableError, lkactor.LeaseLostError),
    "default_retry_delay": 3,
    "max_retries": 200,
}


@app.task(**RETRY)
@client.with_lock(lambda table: f"tables/{table}", timeout=0)
def export(table: str) -> None:
    """Do the work in Python. If the lock is busy, Celery sends the task again later."""
    lease = lkactor.current_lease(f"tables/{table}")
    for part in range(10):
        lease.check()
        with open(f"{table}.log", "a") as log:
            print(lease.token, part, file=log)
        time.sleep(1)  # stands for the work


# This stands for a program such as pg_dump.
DUMP = 'for part in $(seq 0 9); do echo "${LKACTOR_TOKEN:?} $part"; sleep 1; done | cat >>"$0.log"'


@app.task(bind=True, **RETRY)
def dump(self: Task, table: str) -> None:
    """Run a program under the same lock as export.

    After SIGTERM or a time limit, the program is stopped. If only the worker is killed, the program
    keeps the lock until it has finished.
    """
    lock = ["lkactor", "run", "--name", "dump", "--lock", f"tables/{table}", "--wait", "0s", "--"]
    result = subprocess.run([*lock, "sh", "-c", DUMP, table], check=False)
    if result.returncode in (69, 75, 79):  # unreachable, locked, or lost
        raise self.retry()
    result.check_returncode()


@app.task(autoretry_for=(OSError, *RETRY["autoretry_for"]), default_retry_delay=3, max_retries=200)
@client.with_lock(lambda table, day: f"reports/{table}", once=lambda table, day: f"report-{day}", timeout=0)
def report(table: str, day: str) -> None:
    """Skip a duplicate of a task that has succeeded. A failure records nothing, so retries run."""
    with open(f"{table}.log") as log, open("reports.log", "a") as reports:
        print(day, table, len(log.readlines()), file=reports)
