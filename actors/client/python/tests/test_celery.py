"""The example's tasks on two Celery workers. redis-server must be on PATH."""

import sys
from pathlib import Path
from unittest.mock import Mock, mock_open

import pytest
from celery import Celery
from frameworks import Service, example, lines, swap_decorators, tokens
from harness import ROOT, eventually, listening

import lkactor

PARTS = 10  # that a task writes unless it is stopped


@pytest.fixture
def app(server, ports, tmp_path, monkeypatch):
    port = next(ports)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("CELERY_BROKER_URL", f"redis://127.0.0.1:{port}")
    Path("tasks.py").write_text(example("celery/tasks.py"))
    worker = [sys.executable, *"-m celery -A tasks worker -c 4 -l info -f workers.log".split()]
    with Service("redis-server", "--bind", "127.0.0.1", "--port", str(port)):
        eventually(lambda: listening(f"127.0.0.1:{port}"))
        with Service(*worker, "-n", "one", "-Q", "one"), Service(*worker, "-n", "two", "-Q", "two"), Celery() as app:
            eventually(lambda: logged(" ready.") == 2)
            yield app


def logged(*texts):
    return sum(all(text in line for text in texts) for line in lines("workers.log"))


@pytest.fixture
def stop_and_replace(app, client):
    def run(task, signal):
        """Stop a task on one worker while the other worker retries it. Return the latter's ID."""
        table = f"{task}-{signal}"
        first = app.send_task(f"tasks.{task}", [table], queue="one")
        eventually(lambda: tokens(table))
        assert client.get_lock(f"tables/{table}").holders[0].name == task
        second = app.send_task(f"tasks.{task}", [table], queue="two")
        eventually(lambda: logged(second.id, "retry"))
        app.control.terminate(first.id, signal=signal)
        eventually(lambda: logged("Terminating", first.id))
        return second.id

    return run


def test_stopped_tasks_never_overlap_with_their_successors(stop_and_replace):
    # The cases run side by side, because they mostly wait.
    cases = [(task, signal) for signal in ("SIGKILL", "SIGTERM") for task in ("export", "dump")]
    successors = [stop_and_replace(*case) for case in cases]
    for case, successor in zip(cases, successors):
        eventually(lambda: logged(successor, "succeeded"))
        written = tokens("-".join(case))
        assert written.count(written[-1]) == PARTS
        if case != ("dump", "SIGKILL"):  # that program may finish, under its lock
            assert written.count(written[0]) < PARTS


def test_once_allows_a_retry_and_skips_a_duplicate(app):
    first = app.send_task("tasks.report", ["orders", "monday"], queue="one")
    eventually(lambda: logged(first.id, "FileNotFoundError"))
    Path("orders.log").touch()
    app.send_task("tasks.report", kwargs={"table": "orders", "day": "monday"}, queue="two")
    eventually(lambda: logged("succeeded") == 2)
    assert lines("reports.log") == ["monday orders 0"]


@pytest.mark.parametrize(
    "error, state", [(lkactor.UnavailableError, "SUCCESS"), (lkactor.OutcomeUnknownError, "FAILURE")]
)
def test_report_retries_unless_the_outcome_is_unknown(server, error, state):
    file = mock_open()()
    fail_once = Mock(side_effect=[error(), file, file])
    # Celery reuses a task of the same name, so each case needs its own module name.
    tasks = {"__name__": error.__name__, "open": fail_once}
    exec(example("celery/tasks.py"), tasks)
    assert tasks["report"].apply(["orders", "monday"]).state == state
    assert fail_once.called


def test_wrong_order_of_decorators_is_refused():
    code = swap_decorators(example("celery/tasks.py"))
    pytest.raises(TypeError, exec, code, {"__name__": "tasks"}).match("directly above")
