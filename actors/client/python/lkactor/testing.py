"""A pytest plugin that runs a test against a real server of its own.

    pytest_plugins = ["lkactor.testing"]  # in conftest.py

    def test_export(lkactor_server):
        export()

The program lkactor must be on PATH. Only this module needs pytest.
"""

import json
import multiprocessing
import os
import re
import shutil
import subprocess
import warnings
from collections.abc import Iterator
from typing import Any

import pytest

from . import _request
from ._client import Client
from ._lease import REVOKED_BY_FORCE
from .errors import Error

__all__ = ["Server", "lkactor_server"]


class Server:
    """The value of the fixture lkactor_server.

    Attributes:
        address: The server's host:port.
    """

    def __init__(self, program: str, address: str) -> None:
        self.address = address
        self._program = program

    def revoke(self, lock: str) -> None:
        """Take a lock from its holders at once, or end its minimum hold. Raise Error if it is free.

        When this returns, the lock has passed on, and the blocks of this process have lost their
        leases. Other processes learn of the loss from their next keepalives.
        """
        state = Client(self.address).get_lock(lock)
        if not state.locked:
            raise Error(f"lock {lock!r} is not held")
        for holder in [state.min_hold] if state.min_hold else state.holders:
            self._revoke(lock, holder.token)

    def _revoke(self, lock: str, token: int) -> None:
        flags = ["--server", self.address, "--force", "--token", str(token), "--json"]
        result = subprocess.run([self._program, "revoke", *flags, "--", lock], capture_output=True, encoding="utf-8")
        if result.returncode:
            raise Error(result.stderr.strip())
        session_id = json.loads(result.stdout)["session"]["id"]
        for request in _request.acquiring.copy() | _request.in_use.copy():
            lease = request.lease
            if lease and (request.session_id, lease.lock, lease.token) == (session_id, lock, token):
                lease._stop(REVOKED_BY_FORCE)


class _Redirect:
    """Points all clients at a server, in the process that creates or unpickles it.

    The environment is not enough: a client may have an address of its own, and a fork server keeps
    the variables of an earlier test.
    """

    def __init__(self, address: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self._address = address
        _unset_variables(monkeypatch)
        monkeypatch.setenv("LKACTOR_SERVER", address)
        monkeypatch.setattr(Client, "_test_transport", Client()._own_transport)

    def __reduce__(self) -> tuple[Any, ...]:
        return _Redirect, (self._address, pytest.MonkeyPatch())


def _unset_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith("LKACTOR_"):
            monkeypatch.delenv(name)


@pytest.fixture
def lkactor_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    """Run "lkactor serve --memory" during one test. Its tokens start at 1.

    Every Client of this process uses that server, even one that was created earlier or with another
    address. So do those of the processes that multiprocessing starts during the test. Other child
    processes find it in LKACTOR_SERVER. All other LKACTOR_ variables are unset.
    """
    program = shutil.which("lkactor")
    if program is None:
        pytest.fail("the fixture lkactor_server needs the program lkactor on PATH", pytrace=False)
    if multiprocessing.active_children():
        warnings.warn(
            "worker processes from before this test are running, and their clients may use another server; "
            "start and close each process pool inside its test"
        )
    _unset_variables(monkeypatch)

    command = [program, "serve", "--memory", "--listen", "127.0.0.1:0", "--log-level=error", "--token-floor=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as process:
        try:
            assert process.stdout
            address = re.search(r"127\.0\.0\.1:\d+", process.stdout.readline())
            if address is None:
                pytest.fail(f"{program} serve did not start; see its standard error", pytrace=False)
            # multiprocessing passes this dictionary to each new process. It has no public hook.
            inherited = multiprocessing.current_process()._config  # type: ignore[attr-defined]
            monkeypatch.setitem(inherited, "lkactor", _Redirect(address[0], monkeypatch))
            yield Server(program, address[0])
        finally:
            process.kill()
