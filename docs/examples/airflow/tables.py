"""An Airflow 3 DAG whose tasks never work on the same table concurrently.

Copy this file to dags/ in AIRFLOW_HOME, where the tasks also write their output. With Airflow and
`lkactor serve` running, start two runs:

    airflow dags reserialize
    airflow dags unpause tables
    airflow dags trigger tables --logical-date 2025-01-01
    airflow dags trigger tables --logical-date 2025-01-02

A run has ds only if it has a logical date. ds suits only a daily DAG in UTC; otherwise use ts.
Each attempt that finds its lock busy uses up one of the retries. A program that ignores SIGTERM
outlasts its task's timeout, and keeps its lock until it ends.
"""

import os
import time
from datetime import timedelta

import lkactor
from airflow.sdk import DAG, task

OUTPUT = os.path.expanduser(os.getenv("AIRFLOW_HOME", "~/airflow"))
client = lkactor.Client()


@task
@client.with_lock(lambda table, ds: f"tables/{table}", once=lambda table, ds: f"export-{ds}", timeout=0)
def export(table: str, ds: str) -> None:  # Airflow passes the run's logical date as ds
    lease = lkactor.current_lease(f"tables/{table}")
    for part in range(30):
        lease.check()
        with open(f"{OUTPUT}/{table}.log", "a") as log:
            print(lease.token, part, file=log)
        time.sleep(1)  # stands for the work


@task.bash(cwd=OUTPUT)
def dump(table: str, ds: str) -> str:
    program = 'for part in $(seq 0 29); do echo "${LKACTOR_TOKEN:?} $part"; sleep 1; done >>"$0.log"'
    return f"lkactor run -v --name dump --lock tables/{table} --once dump-{ds} --wait 0s -- sh -c '{program}' {table}"


with DAG("tables", default_args={"retries": 60, "retry_delay": timedelta(seconds=10)}):
    export("orders")
    dump("invoices")
