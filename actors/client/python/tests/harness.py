"""Real servers, jobs in child processes, and a proxy that injects faults."""

import json
import re
import socket
import subprocess
import sys
import textwrap
import threading
import time
from concurrent.futures import Future, as_completed
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer

ROOT = Path(__file__).parent.parent
GUIDES = ROOT / "../../../docs/guides"
DOCUMENTS = [ROOT / "README.md", GUIDES / "python.md"]
EXAMPLES = re.findall(r"```python\n(.*?)```", "".join(path.read_text() for path in DOCUMENTS), re.DOTALL)
TIMEOUT = 90  # only a failing test waits this long
LONG_TTL = 3600  # so that expiry cannot hide a missing release


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while True:
        result = condition()
        if result:
            return result
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def background(function, *args, **kwargs):
    future = Future()

    def run():
        try:
            future.set_result(function(*args, **kwargs))
        except Exception as e:
            future.set_exception(e)

    threading.Thread(target=run, daemon=True).start()
    return future


def token(client, lock, **options):
    """Acquire and release a lock, and return the token."""
    options.setdefault("timeout", TIMEOUT)
    with client.lock(lock, **options) as lease:
        return lease.token


def post(address, path, body):
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as conn:
        conn.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = conn.getresponse()
        return response.status, response.getheader("Lkactor-Reason"), json.load(response)


def listening(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


class Process(subprocess.Popen):
    def __exit__(self, *error):
        self.kill()
        super().__exit__(*error)


class Server(Process):
    def __init__(self, port, *flags):
        self.port = port
        self.address = f"127.0.0.1:{port}"
        super().__init__(["lkactor", "serve", "--log-level=error", "--token-floor=0", "--listen", self.address, *flags])

    def listening(self):
        assert self.poll() is None, "the server exited"
        return listening(self.address)

    def call(self, method, service="Lock", **body):
        def attempt():
            status, _, response = post(self.address, f"/lkactor.v1.{service}Service/{method}", body)
            assert status in (200, 503), response
            if status != 200:
                return None
            return [response]  # in a list, because an empty response is false

        return eventually(attempt)[0]

    def counts(self, lock):
        """Return the numbers of holders and waiters."""
        state = self.call("GetLock", lock=lock)["lock"]
        return state.get("holderCount", 0), state.get("waiterCount", 0)

    def await_counts(self, lock, holders, waiters):
        eventually(lambda: self.counts(lock) == (holders, waiters))

    def revoke(self, lease, force=False):
        self.call("Revoke", "Admin", lock=lease.lock, token=lease.token, force=force)


class Job(Process):
    def __init__(self, code):
        command = [sys.executable, "-u", "-Wignore::DeprecationWarning", "-c", textwrap.dedent(code)]
        pipe = subprocess.PIPE
        super().__init__(command, cwd=ROOT, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True)

    @classmethod
    def holding(cls, code):
        """Start a job with a short TTL and wait until it prints "holding"."""
        job = cls(code)
        line = job.line()
        if not line.startswith("holding"):
            with job:
                raise AssertionError(f"{line}\n{job.finish()}")
        return job

    def line(self):
        return background(self.stdout.readline).result(TIMEOUT).strip()

    def finish(self):
        """Press Enter, wait for the exit and return the remaining output."""
        with suppress(BrokenPipeError), self.stdin:
            self.stdin.write("\n")
        self.wait(TIMEOUT)
        return self.stdout.read()


def no_fault(forward):
    return forward()


class Proxy(ThreadingHTTPServer):
    """Forwards calls, unless faults has a handler for the method.

    A handler receives a function that forwards the call and returns (status, reason, body). The
    handler returns such a tuple too, or None to drop the connection. The requests of a Batch are
    handled one by one.
    """

    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.upstream = upstream
        self.address = f"127.0.0.1:{self.server_port}"
        self.faults = {}
        self.calls = []

    def once(self, method, fault, then=no_fault):
        pending = iter([fault])

        def handle(forward):
            handler = next(pending, then)
            return handler(forward)

        self.faults[method] = handle


class ProxyHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        method = self.path.split("/")[-1]
        length = int(self.headers["Content-Length"])
        body = json.loads(self.rfile.read(length))
        with suppress(OSError):
            if method == "Batch":
                self.batch(body["requests"])
            else:
                self.respond(self.forward(method, body))

    def forward(self, method, body):
        self.server.calls.append(method)
        fault = self.server.faults.get(method, no_fault)
        return fault(lambda: post(self.server.upstream, f"/lkactor.v1.LockService/{method}", body))

    def respond(self, result):
        if not result:
            return
        status, reason, response = result
        self.send_response_only(status)
        if reason:
            self.send_header("Lkactor-Reason", reason)
        if "retryAfter" in response:
            self.send_header("Retry-After", response["retryAfter"])
        self.end_headers()
        self.wfile.write(json.dumps(response).encode() + b"\n")

    def batch(self, requests):
        self.respond((200, None, {"items": []}))
        calls = {}
        for index, request in enumerate(requests):
            ((kind, body),) = request.items()
            calls[background(self.forward, kind[0].upper() + kind[1:], body)] = index, kind
        for call in as_completed(calls):
            if not call.result():
                return
            index, kind = calls[call]
            status, reason, response = call.result()
            if status != 200:
                kind = "error"
                response = batch_error(reason, response)
            message = {"items": [{"index": index, "response": {kind: response}}]}
            self.wfile.write(json.dumps(message).encode() + b"\n")


def batch_error(reason, response):
    """Convert the error of a unary call to that of a request in a Batch."""
    error = {"reason": reason or "REASON_OUTCOME_UNKNOWN"}
    if isinstance(response, dict):
        error["message"] = response.get("message", "")
        error["transient"] = any(detail["debug"].get("transient") for detail in response.get("details", []))
    if "retryAfter" in response:
        error["retryAfter"] = response["retryAfter"] + "s"
    return error


class Relay(ThreadingTCPServer):
    """Forwards bytes, and records the connections and what is sent on them.

    Attributes:
        delay: How long each response is held back.
        dead: The connections with a lower number forward nothing more.
        reply: If set, it is the response to every request.
    """

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", 0), RelayHandler)
        self.upstream = upstream
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.connections = []
        self.delay = 0
        self.dead = 0
        self.reply = None
        background(self.serve_forever, 0.02)

    def __exit__(self, *error):
        self.shutdown()
        super().__exit__(*error)

    def count(self, text):
        return sum(sent.count(text.encode()) for sent in self.connections.copy())


class RelayHandler(BaseRequestHandler):
    def handle(self):
        relay = self.server
        sent = bytearray()
        self.number = len(relay.connections)
        self.due = 0
        relay.connections.append(sent)
        with suppress(OSError), socket.create_connection(relay.upstream.split(":")) as upstream:
            background(self.pass_responses, upstream)
            while data := self.request.recv(1 << 20):
                sent += data
                self.due = time.monotonic() + relay.delay
                if relay.reply:
                    self.request.sendall(relay.reply)
                elif self.number >= relay.dead:
                    upstream.sendall(data)
            upstream.shutdown(socket.SHUT_RDWR)

    def pass_responses(self, upstream):
        while data := upstream.recv(1 << 20):
            time.sleep(max(self.due - time.monotonic(), 0))
            if self.number >= self.server.dead:
                self.request.sendall(data)
        self.request.shutdown(socket.SHUT_RDWR)
