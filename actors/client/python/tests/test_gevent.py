"""These tests run Debian's Python, with its packages python3-gevent and gunicorn."""

import os
import signal
import subprocess
import textwrap
from pathlib import Path
from urllib.request import urlopen

import pytest
from harness import ROOT, TIMEOUT, Process, background, eventually, listening

PYTHON = "/usr/bin/python3"
PATCH = "from gevent import monkey; monkey.patch_all()"
CLIENT = 'import lkactor; client = lkactor.Client(ttl=3, api_key_file="api.key"); client.read("a", "k")'
# ctypes releases the GIL, as a database driver does, but no other greenlet runs meanwhile.
LONG_CALL = "ctypes.CDLL(None).sleep(4)"
WAIT = """
import gevent
from lkactor import _clock
_clock.MAX_WAIT = 3600  # only a wake-up ends the wait

def wait_once(delay=0):
    flag = _clock.Flag()
    gevent.spawn_later(delay, flag.set)
    _clock.run(_clock.wait_blocking(flag, float("inf")))
"""


@pytest.fixture(autouse=True)
def importable(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))


def run_script(setup, code):
    script = "\n".join([*setup, "import ctypes, gevent", textwrap.dedent(code)])
    command = [PYTHON, "-Wignore", "-c", script]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT)
    assert result.stderr == ""
    return result.stdout


@pytest.mark.parametrize("setup", [(PATCH, CLIENT), (CLIENT, PATCH)], ids=["patched first", "patched last"])
def test_long_c_call_keeps_the_lease(secure, setup):
    code = f"""
        with client.lock("a") as lease:
            {LONG_CALL}
            client.write("a", "k", "v", lease.token)
        print("done")
    """
    assert run_script(setup, code) == "done\n"


@pytest.mark.parametrize("patch", [PATCH, "from gevent import monkey; monkey.patch_all(thread=False)"])
def test_greenlets_take_turns(secure, patch):
    code = """
        def job():
            with client.lock("a") as lease:
                assert not lease.lost.wait(0.01)
                return lease.token

        print(sorted(job.get() for job in [gevent.spawn(job) for _ in range(5)]))
        with client.lock("a"):
            try:
                job()
            except lkactor.AlreadyHeldError:
                print("nested")
    """
    assert run_script([patch, CLIENT], code) == "[1, 2, 3, 4, 5]\nnested\n"


def test_gunicorn_with_a_client_from_before_the_fork(secure, ports):
    Path("app.py").write_text(
        textwrap.dedent(f"""
            import ctypes
            {CLIENT}

            def app(environ, start_response):
                with client.lock("a") as lease:
                    if lease.token == 1:
                        {LONG_CALL}
                start_response("200 OK", [])
                return [str(lease.token).encode()]
        """)
    )
    address = f"127.0.0.1:{next(ports)}"
    flags = f"--preload --worker-class gevent --workers 2 --bind {address} app:app"
    with Process([PYTHON, "-m", "gunicorn", *flags.split()], start_new_session=True) as gunicorn:
        try:
            eventually(lambda: listening(address))
            requests = [background(lambda: urlopen(f"http://{address}", timeout=TIMEOUT).read()) for _ in range(4)]
            assert sorted(request.result(TIMEOUT) for request in requests) == [b"1", b"2", b"3", b"4"]
        finally:
            os.killpg(gunicorn.pid, signal.SIGKILL)


def test_records_are_written_on_the_applications_thread(secure):
    code = """
        import logging
        thread = monkey.get_original("_thread", "get_ident")
        threads = []
        logging.getLogger("lkactor").addFilter(lambda record: threads.append(thread()))
        try:
            with client.lock("a") as lease:
                lease._deadline = 0
                while not threads:
                    gevent.sleep(0.01)
        except lkactor.LeaseLostError:
            print(set(threads) == {thread()})
    """
    assert run_script([PATCH, CLIENT], code) == "True\n"


def test_records_outlive_a_thread_that_used_the_client(secure):
    code = """
        import gevent.threadpool, logging
        records = []
        logging.getLogger("lkactor").addFilter(records.append)
        try:
            with client.lock("a") as lease:
                pool = gevent.threadpool.ThreadPool(1)
                pool.apply(client.read, ("a", "k"))
                pool.kill()
                lease._deadline = 0
                while not records:
                    gevent.sleep(0.01)
        except lkactor.LeaseLostError:
            print("logged")
    """
    assert run_script([PATCH, CLIENT], code) == "logged\n"


def test_background_thread_schedules_no_callback_on_the_loop(secure):
    """That would race with the loop for its reference count, and end in LoopExit now and then."""
    record_threads = """
        import _thread, gevent
        from gevent.libev.corecext import loop
        thread = _thread.get_ident
        threads = set()

        class Loop(loop):
            def run_callback(self, *args):  # run_callback_threadsafe calls this too
                threads.add(thread())
                return super().run_callback(*args)

        gevent.config.loop = Loop
    """
    code = """
        import logging
        from lkactor import _clock, _log, _loop
        _clock.MAX_WAIT = 3600  # only a wake-up ends the wait
        logged = _clock.Flag()
        logging.getLogger("lkactor").addFilter(lambda record: logged.set())
        woken = _clock.Flag()
        for flag, action in (woken, woken.set), (logged, lambda: _log.log(logging.WARNING, "text")):
            gevent.spawn(_loop.post, action)  # runs once this greenlet waits
            _clock.run(_clock.wait_blocking(flag, float("inf")))
        print(threads == {thread()})
    """
    assert run_script([textwrap.dedent(record_threads), PATCH, CLIENT], code) == "True\n"


def test_client_does_not_keep_an_idle_hub_running():
    assert run_script([PATCH, WAIT], "wait_once(); print(gevent.wait(timeout=30))") == "True\n"


def test_busy_hub_wakes_a_greenlet_whose_signal_is_lost():
    """A child that was forked without gevent's hooks can read the signal in its parent's place."""
    lose_signals = """
        import gevent
        from gevent.libev import corecext

        class Deaf(corecext.async_):
            def send(self):
                pass

        class Loop(corecext.loop):
            def async_(self, ref=True, priority=None):
                return Deaf(self, ref, priority)

        gevent.config.loop = Loop
    """
    code = """
        waiters = [gevent.spawn(wait_once, delay) for delay in (0, 0.05)]
        for _ in range(20):
            gevent.sleep(0.01)
        print(all(waiter.successful() for waiter in waiters))
    """
    assert run_script([textwrap.dedent(lose_signals), PATCH, WAIT], code) == "True\n"


def test_no_greenlet_runs_while_a_fork_waits_for_an_exiting_thread():
    code = """
        import os
        from lkactor import _native
        _native.MAX_EXIT_WAIT = 3600
        _native._exits.get().begin()
        other = gevent.spawn(lambda: None)
        alive = [True, False]  # the thread is gone when the fork checks for the second time
        _native._exists = lambda _: alive.pop(0)
        if not os.fork():
            os._exit(0)
        print(alive, other.ready())
    """
    assert run_script([PATCH], code) == "[] False\n"
