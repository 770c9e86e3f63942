"""JSON over HTTP, with retries and failover (step 1)."""

import _thread
import ipaddress
import json
import os
import random
import re
import ssl
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any

from . import errors
from ._clock import Inbox, now

Message = dict[str, Any]

QUEUED = "ACQUIRE_STATUS_QUEUED"
# An attempt's socket timeout is ATTEMPT_TIMEOUT plus the poll time. A retry does not cancel earlier
# attempts, so this timeout also limits how many of them pile up.
ATTEMPT_TIMEOUT = 10.0
MIN_BACKOFF, MAX_BACKOFF = 0.02, 1.0
MAX_IDLE_CONNECTIONS = 8  # per endpoint
TRANSIENT_LIMITS = {"in_flight", "in_flight_bytes", "buffered_bytes", "calls"}
FINAL_ERRORS = {
    "SESSION_NOT_FOUND": errors.SessionEndedError,
    "STALE_TOKEN": errors.StaleTokenError,
    "PERMISSION_DENIED": errors.PermissionDeniedError,
    "INVALID_ARGUMENT": errors.Error,
    "LIMIT_EXCEEDED": errors.Error,
    "STALE_REQUEST": errors.Error,
}


def duration(seconds: float) -> str:
    return f"{seconds:.6f}s"


def spawn(target: Callable[..., object], *args: object) -> None:
    """Start a daemon thread.

    This avoids Thread.start, which can turn a KeyboardInterrupt into a RuntimeError.
    """
    _thread.start_new_thread(target, args)


def backoff() -> Iterator[float]:
    # Avoid the global random generator, which the application may have seeded.
    jitter, delay = random.SystemRandom(), MIN_BACKOFF
    while True:
        yield jitter.uniform(delay / 2, delay)
        delay = min(2 * delay, MAX_BACKOFF)


class Endpoint:
    """The address of a member, and the idle connections to it."""

    def __init__(self, address: str) -> None:
        self.address, self.pid = address, os.getpid()
        self.idle: deque[HTTPConnection] = deque()
        match = re.fullmatch(r"(\[[^]\s]+\]|[^:/\s]+):(\d+)", address)
        if not match or int(match[2]) > 65535:
            raise ValueError(f"server address {address!r} must have the form host:port")
        try:
            self.loopback = ipaddress.ip_address(match[1].strip("[]")).is_loopback
        except ValueError:
            self.loopback = match[1] == "localhost"

    def connection(self, tls: ssl.SSLContext | None) -> HTTPConnection:
        if self.pid != os.getpid():  # after a fork, the parent still uses these sockets
            self.close_idle()
            self.pid = os.getpid()
        with suppress(IndexError):
            return self.idle.pop()
        return HTTPSConnection(self.address, context=tls) if tls else HTTPConnection(self.address)

    def close_idle(self, keep: int = 0) -> None:
        with suppress(IndexError):
            while len(self.idle) > keep:
                self.idle.popleft().close()

    __del__ = close_idle


@dataclass
class Attempt:
    """One transmission of a request, and its result."""

    endpoint: int
    sent: float
    response: Message = field(default_factory=dict)
    reason: str = "NOT_LOGGED"  # empty on success
    error: str = ""


class Transport:
    """Sends calls to one cluster. It uses no mutex, because a fork could leave one locked."""

    def __init__(self, server: str, ca: str, cert: str, key: str, api_key_file: str, ttl: float) -> None:
        self._endpoints = [Endpoint(address) for address in server.split(",")]
        self._current = 0
        self._retry_after = min(max(ttl / 8, 0.25), 2)
        self._ca, self._cert, self._key, self._api_key_file = ca, cert, key, api_key_file
        self._headers = {"Content-Type": "application/json"}
        self._tls: ssl.SSLContext | None = None
        if ca or cert or not all(endpoint.loopback for endpoint in self._endpoints):
            self._load_certificates()
        if api_key_file:
            self._load_api_key()

    def call(
        self,
        method: str,
        body: Message,
        deadline: float,
        *,
        check: Callable[[], None] = lambda: None,
        poll: float = 0,
        inbox: Inbox[Attempt | None] | None = None,
    ) -> Attempt:
        """Retry an idempotent call until it succeeds or fails permanently. Stop if check raises.

        The server may park the call for poll seconds. Another thread can put None in inbox to have
        the call resent immediately.
        """
        results, data, delays = inbox or Inbox(), json.dumps(body).encode(), backoff()
        rejections: Counter[int] = Counter()
        latest, resend_at, error = None, now(), "no response"
        while now() < deadline:
            check()
            if now() >= resend_at:
                if latest and latest.endpoint == self._current:
                    self._current = (latest.endpoint + 1) % len(self._endpoints)
                latest = Attempt(self._current, now())
                resend_at = latest.sent + self._retry_after + poll
                spawn(lambda attempt: results.put(self._send(attempt, method, data, poll)), latest)
            try:
                result = results.get(min(resend_at, deadline))
            except IndexError:
                continue
            if result is None:
                latest, resend_at = None, now()
            elif result.reason in FINAL_ERRORS:
                raise FINAL_ERRORS[result.reason](result.error)
            elif result.reason:
                error = result.error
                # Give up only once most members have rejected the client twice. The first rejection
                # reloads the credentials, and a single member may be misconfigured.
                rejections[result.endpoint] += result.reason == "UNAUTHENTICATED"
                if sum(count > 1 for count in rejections.values()) > len(self._endpoints) / 2:
                    raise errors.PermissionDeniedError(error)
                if result is latest:
                    resend_at = now() + min(next(delays), self._retry_after)
            elif result is latest or result.response.get("status") != QUEUED:
                return result
        server = ",".join(endpoint.address for endpoint in self._endpoints)
        raise errors.UnavailableError(f"cannot reach the lock service at {server}: {error}")

    def call_once(self, method: str, body: Message, deadline: float) -> None:
        """Make a call that must not take effect twice."""
        for delay in backoff():
            # A frozen member or a dead connection would leave the outcome unknown, so probe first.
            probe = self.call("ListEvents", {}, deadline)
            result = self._send(Attempt(probe.endpoint, now()), method, json.dumps(body).encode(), 0)
            if not result.reason:
                return
            if result.reason not in ("NOT_LOGGED", "UNAUTHENTICATED"):
                raise FINAL_ERRORS.get(result.reason, errors.OutcomeUnknownError)(result.error)
            time.sleep(delay)

    def _send(self, attempt: Attempt, method: str, data: bytes, poll: float) -> Attempt:
        endpoint = self._endpoints[attempt.endpoint]
        conn = endpoint.connection(self._tls)
        try:
            if conn.sock is None:
                conn.timeout = ATTEMPT_TIMEOUT
                conn.connect()
            conn.sock.settimeout(ATTEMPT_TIMEOUT + poll)
            attempt.reason = "OUTCOME_UNKNOWN"
            with suppress(ConnectionError, ssl.SSLError):  # a TLS alert may say why the server hung up
                conn.request("POST", f"/lkactor.v1.LockService/{method}", data, self._headers)
            response = conn.getresponse()
            text = response.read().decode(errors="replace")
            if response.status == 200:
                attempt.response, attempt.reason = json.loads(text), ""
                endpoint.idle.append(conn)
                endpoint.close_idle(keep=MAX_IDLE_CONNECTIONS)
                return attempt
            if reason := response.getheader("Lkactor-Reason"):
                failure = json.loads(text)
                attempt.reason, message = reason.removeprefix("REASON_"), failure.get("message")
                if any(d.get("debug", {}).get("field") in TRANSIENT_LIMITS for d in failure.get("details", [])):
                    attempt.reason = "NOT_LOGGED"
            else:
                message = f"HTTP {response.status}: {text.strip():.200}"
                if response.status in (400, 413):
                    attempt.reason = "INVALID_ARGUMENT"
        except (OSError, HTTPException, ValueError) as e:
            message = str(e)
            if isinstance(e, ssl.SSLError) and re.search("CERTIFICATE|UNKNOWN_CA", message):
                attempt.reason = "UNAUTHENTICATED"
        attempt.error = f"{method} at {endpoint.address}: {message}"
        if attempt.reason == "UNAUTHENTICATED":
            self._reload()
        conn.close()
        endpoint.close_idle()
        return attempt

    def _reload(self) -> None:
        # Reload only regular files, because a pipe can be read only once. Ignore errors, because a
        # file may be half written.
        with suppress(OSError, ValueError):
            if os.path.isfile(self._api_key_file):
                self._load_api_key()
        with suppress(OSError):
            if self._tls and all(os.path.isfile(f) for f in (self._ca, self._cert, self._key) if f):
                self._load_certificates()

    def _load_api_key(self) -> None:
        with open(self._api_key_file, encoding="ascii") as file:
            words = file.read().split()
        if len(words) != 1:
            raise ValueError(f"{self._api_key_file} must contain only an API key")
        self._headers = self._headers | {"Authorization": f"Bearer {words[0]}"}

    def _load_certificates(self) -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        try:
            if self._ca:
                tls.load_verify_locations(self._ca)
            else:
                tls.load_default_certs()
            if self._cert:
                tls.load_cert_chain(self._cert, self._key or None)
        except OSError as e:
            raise OSError(f"loading ca={self._ca!r}, cert={self._cert!r}, key={self._key!r}: {e}") from e
        self._tls = tls
