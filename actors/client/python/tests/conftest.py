import glob
import os
import shutil
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from harness import LONG_TTL, Proxy, Relay, Server, background, eventually
from simulation import Simulation, simulated

import lkactor


def pytest_configure():
    """Unset the user's settings, before any test module or fixture can read them."""
    for name in list(os.environ):
        if name.startswith(("LKACTOR_", "PG", "CELERY_", "AIRFLOW", "DJANGO_")) or name.upper().endswith("_PROXY"):
            del os.environ[name]
    os.environ["XDG_STATE_HOME"] = os.devnull  # servers would remember their data directories there


@pytest.fixture(scope="session")
def ports():
    """Free ports below the ephemeral range. A UDP socket reserves each for this worker."""

    def generate():
        for port in range(24000, 25000):
            with suppress(OSError):
                reservation = reserved.enter_context(socket.socket(type=socket.SOCK_DGRAM))
                reservation.bind(("127.0.0.1", port))
                socket.create_server(("127.0.0.1", port)).close()
                yield port

    with ExitStack() as reserved:
        yield generate()


@pytest.fixture(scope="session")
def postgres():
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    assert initdb, "PostgreSQL is not installed"
    user = "nobody" if os.getuid() == 0 else None  # PostgreSQL refuses to run as root
    with tempfile.TemporaryDirectory() as data:

        def run(program, *args):
            subprocess.run([Path(initdb).with_name(program), "-D", data, *args], user=user, cwd=data, check=True)

        if user:
            shutil.chown(data, user)
        run("initdb", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
        run("pg_ctl", "start", "-l", "log", "-o", f"-F -h '' -k {data}")
        yield f"host={data} dbname=postgres user=postgres"
        run("pg_ctl", "stop", "-m", "immediate")


@pytest.fixture
def server(ports, monkeypatch):
    with Server(next(ports), "--memory") as server:
        eventually(server.listening)
        monkeypatch.setenv("LKACTOR_SERVER", server.address)
        yield server


@pytest.fixture
def client(server):
    return lkactor.Client(name="etl", ttl=LONG_TTL)


@pytest.fixture
def proxy(server):
    with Proxy(server.address) as proxy:
        background(proxy.serve_forever, 0.02)
        yield proxy
        proxy.shutdown()


@pytest.fixture
def relay(server):
    with Relay(server.address) as relay:
        yield relay


@pytest.fixture
def cluster(ports, tmp_path):
    """The three members of a cluster. The first is the leader."""
    peers = ",".join(f"{name}=127.0.0.1:{next(ports)}" for name in "abc")
    with ExitStack() as stack:
        members = {}
        for name in "abc":
            member = Server(next(ports), "--id", name, "--data", tmp_path / name, "--cluster", peers)
            members[name] = stack.enter_context(member)
        eventually(lambda: all(member.listening() for member in members.values()))
        leader = eventually(lambda: members["a"].call("GetClusterStatus", "Admin")["cluster"].get("leader"))
        yield [members.pop(leader), *members.values()]


@pytest.fixture
def sim(monkeypatch, caplog):
    """Runs the client on a fake clock against scripted members. Use it to test timing."""
    yield Simulation(monkeypatch)
    assert not simulated._request.in_use | simulated._request.acquiring
    assert not [record for record in caplog.get_records("call") if "a background task failed" in record.message]


@pytest.fixture
def fast_keepalives(monkeypatch):
    """Send frequent keepalives without the risk of a short TTL."""
    monkeypatch.setattr("lkactor._keepalive.MAX_KEEPALIVE_INTERVAL", 0.05)


@pytest.fixture(autouse=True)
def patient_cleanup(monkeypatch):
    """Wait for releases even on a busy machine."""
    monkeypatch.setattr("lkactor._cleanup.CLEANUP_TIMEOUT", 60)


@pytest.fixture
def in_order(monkeypatch):
    """Make clients try their servers in the order of the list."""
    monkeypatch.setattr("lkactor._members.RANDOM.shuffle", lambda endpoints: None)


@pytest.fixture
def suspend(monkeypatch):
    """A function that advances only CLOCK_BOOTTIME, as a suspend does."""
    real = time.clock_gettime
    pauses = []

    def clock_gettime(clock):
        if clock == time.CLOCK_BOOTTIME:
            return real(clock) + sum(pauses)
        return real(clock)

    monkeypatch.setattr(time, "clock_gettime", clock_gettime)
    return pauses.append


@pytest.fixture
def secure(ports, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    script = """
        for name in server job stranger; do
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name \
                -addext subjectAltName=IP:127.0.0.1,DNS:locks.invalid -keyout $name.key -out $name.pem
        done
        printf 'users:\n  job:\n    certificate: job\n    roles: {a: user}\n' >auth.yaml
        lkactor key create etl --auth-file auth.yaml --role user:a >api.key
    """
    subprocess.run(["sh", "-ec", script], check=True)
    flags = "--memory --tls-cert server.pem --tls-key server.key --client-ca job.pem --auth-file auth.yaml"
    with Server(next(ports), *flags.split()) as server:
        eventually(server.listening)
        monkeypatch.setenv("LKACTOR_SERVER", server.address)
        monkeypatch.setenv("LKACTOR_CA", "server.pem")
        yield server
