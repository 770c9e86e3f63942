"""The example's DAG under Airflow's scheduler. airflow must be on PATH."""

import json
import subprocess
import sys
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from frameworks import Service, example, swap_decorators, tokens
from harness import ROOT, TIMEOUT, eventually, listening

PARTS = 30  # that a task writes unless it is stopped
TABLES = {"export": "orders", "dump": "invoices"}  # by task


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AIRFLOW_HOME", str(tmp_path))
    monkeypatch.setenv("PYTHONPATH", str(ROOT))


@pytest.fixture
def api(server, ports, monkeypatch):
    """A function that calls the API behind Airflow's web interface."""
    port = next(ports)
    url = f"http://127.0.0.1:{port}"
    settings = {
        "API__BASE_URL": url,
        "API_AUTH__JWT_SECRET": "test" * 16,
        "CORE__LOAD_EXAMPLES": "false",
        "CORE__PARALLELISM": "4",
        "CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "true",
    }
    for name, value in settings.items():
        monkeypatch.setenv(f"AIRFLOW__{name}", value)
    Path("dags").mkdir()
    Path("dags/tables.py").write_text(example("airflow/tables.py"))
    subprocess.run(["airflow", "db", "migrate"], check=True)
    subprocess.run(["airflow", "dags", "reserialize"], check=True)
    headers = {"Content-Type": "application/json"}

    def call(method, path, **body):
        request = Request(url + path, json.dumps(body).encode() if body else None, headers, method=method)
        with urlopen(request, timeout=TIMEOUT) as response:
            return json.load(response)

    with (
        Service("airflow", "api-server", "--host", "127.0.0.1", "--port", str(port), "--workers", "1"),
        Service("airflow", "scheduler", "--skip-serve-logs"),
    ):
        eventually(lambda: listening(f"127.0.0.1:{port}"))
        headers["Authorization"] = "Bearer " + call("GET", "/auth/token")["access_token"]
        yield lambda method, path, **body: call(method, f"/api/v2/dags/tables{path}", **body)


def test_stopped_tasks_never_overlap_and_clear_respects_once(api, client):
    def await_second_run(state, path=""):
        eventually(lambda: api("GET", f"/dagRuns/second{path}")["state"] == state)

    api("PATCH", "", is_paused=False)
    api("POST", "/dagRuns", dag_run_id="first", logical_date="2025-01-01T00:00:00Z")
    for task, table in TABLES.items():
        eventually(lambda: tokens(table))
        assert client.get_lock(f"tables/{table}").holders[0].name == task
    api("POST", "/dagRuns", dag_run_id="second", logical_date="2025-01-02T00:00:00Z")
    for task in TABLES:
        await_second_run("up_for_retry", f"/taskInstances/{task}")
    api("PATCH", "/dagRuns/first", state="failed")
    await_second_run("success")
    before = {table: tokens(table) for table in TABLES.values()}
    for written in before.values():
        assert written.count(written[0]) < PARTS
        assert written.count(written[-1]) == PARTS

    def clear():
        api("POST", "/dagRuns/second/clear", dry_run=False)
        await_second_run("success")
        return [len(tokens(table)) - len(written) for table, written in before.items()]

    assert clear() == [0, 0]
    subprocess.run("lkactor once forget tables/orders export-2025-01-02".split(), check=True)
    assert clear() == [PARTS, 0]


def test_wrong_order_of_decorators_is_refused():
    code = swap_decorators(example("airflow/tables.py"))
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert "TypeError: with_lock" in result.stderr
