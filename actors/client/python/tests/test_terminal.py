"""What a program that has not configured logging shows on a terminal."""

import os
import pty
import select
import subprocess
import sys

import pytest
from harness import ROOT, TIMEOUT
from simulation import simulated

from lkactor._acquire import WaitReport

POOL = """
import sys
from concurrent.futures import ProcessPoolExecutor

import lkactor
import lkactor._acquire

lkactor._acquire.REPORT_WAIT_AFTER = 0


def work():
    with lkactor.Client().lock("a", timeout=None):
        pass


if __name__ == "__main__":
    with ProcessPoolExecutor(1) as pool:
        with lkactor.Client(name="parent").lock("a"):
            result = pool.submit(work)
            sys.stdin.read()
        result.result()
"""


def test_worker_names_the_parent_that_it_waits_for(server, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)
    script = tmp_path / "pool.py"
    script.write_text(POOL)
    screen, terminal = pty.openpty()
    shown = b""
    try:
        with subprocess.Popen([sys.executable, script], stdin=subprocess.PIPE, stderr=terminal) as program:
            while b"held by 'parent'" not in shown and select.select([screen], [], [], TIMEOUT)[0]:
                shown += os.read(screen, 4096)
    finally:
        os.close(screen)
        os.close(terminal)
    assert b"waiting: lock 'a' is held by 'parent'" in shown
    assert program.returncode == 0


@pytest.mark.parametrize("is_terminal, shown", [(False, 0), (True, 2)])
def test_waits_show_once_a_minute_and_only_on_a_terminal(sim, caplog, monkeypatch, is_terminal, shown):
    monkeypatch.setattr(os, "isatty", lambda fd: is_terminal)
    client = sim.client()
    sim.busy.add("shown")
    for _ in range(10):
        with pytest.raises(simulated.LockedError), client.lock("shown", timeout=10):
            pass
    assert sum(message.startswith("waiting: ") for message in caplog.messages) == shown


@pytest.mark.parametrize("locks, shown", [(2, 2), (100, 10)])
def test_waits_for_several_locks_do_not_flood_the_terminal(caplog, monkeypatch, locks, shown):
    monkeypatch.setattr(WaitReport, "_shown", {})
    for task in range(100):
        WaitReport().waiting(f"pool-{task % locks}", "busy")
    assert caplog.messages.count("waiting: busy") == shown


def test_forked_worker_shows_a_wait_that_its_parent_has_shown(caplog, monkeypatch):
    monkeypatch.setattr(WaitReport, "_shown", {})
    WaitReport().waiting("a", "busy")
    monkeypatch.setattr(os, "getpid", os.getppid)
    WaitReport().waiting("a", "busy")
    assert caplog.messages.count("waiting: busy") == 2
