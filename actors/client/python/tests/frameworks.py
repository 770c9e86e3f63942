"""Runs the Celery and Airflow programs in docs/examples, unchanged."""

import os
import re
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from harness import GUIDES


def example(name):
    """Return the text of a file in docs/examples."""
    return (GUIDES / "../examples" / name).read_text()


def swap_decorators(code):
    return re.sub(r"(@.*\n)(@client.with_lock.*\n)", r"\2\1", code)


def lines(file):
    return Path(file).read_text().splitlines() if Path(file).exists() else []


def tokens(table):
    """Return the token of each write to a table, after checking that no two tasks overlapped."""
    written = [int(line.split()[0]) for line in lines(f"{table}.log")]
    assert written == sorted(written), table
    return written


class Service(subprocess.Popen):
    """A process that is killed with its workers at the end of a with statement."""

    def __init__(self, *command):
        super().__init__(command, start_new_session=True)

    def __exit__(self, *error):
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        super().__exit__(*error)
