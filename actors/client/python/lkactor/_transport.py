"""JSON over HTTP, with retries and failover (step 1)."""

import ipaddress
import json
import logging
import math
import os
import random
import re
import ssl
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any

from . import errors
from ._clock import Inbox, Waiter, now, sleep
from ._log import log
from ._native import Connection, spawn

Message = dict[str, Any]

QUEUED = "ACQUIRE_STATUS_QUEUED"
# An attempt's socket timeout is ATTEMPT_TIMEOUT plus the poll time. A retry does not cancel earlier
# attempts, so this timeout also limits how many of them pile up.
ATTEMPT_TIMEOUT = 10.0
MIN_BACKOFF = 0.02
MAX_BACKOFF = 1.0
# A refusal costs an overloaded service about as much as a keepalive, so the pause that it asks for
# is doubled for each further one, up to this many times.
MAX_OVERLOAD_DOUBLINGS = 2
# After this many refusals, the client tries another member, which may have CPU to spare.
REFUSALS_PER_MEMBER = 3
# An address may be that of a load balancer, so a round of attempts has at least this many.
MIN_ROUND = 3
MAX_IDLE_CONNECTIONS = 8  # per endpoint
# OpenSSL's names for the TLS alerts that reject a certificate.
CERTIFICATE_ALERTS = {
    "SSLV3_ALERT_BAD_CERTIFICATE",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED",
    "SSLV3_ALERT_CERTIFICATE_REVOKED",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE",
    "TLSV1_ALERT_UNKNOWN_CA",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED",
}
FINAL_ERRORS = {
    "SESSION_NOT_FOUND": errors.SessionEndedError,
    "STALE_TOKEN": errors.StaleTokenError,
    "PERMISSION_DENIED": errors.PermissionDeniedError,
    "INVALID_ARGUMENT": errors.Error,
    "LIMIT_EXCEEDED": errors.Error,
    "STALE_REQUEST": errors.Error,
}


# The application may have seeded the global random generator.
RANDOM = random.SystemRandom()


def duration(seconds: float) -> str:
    return f"{seconds:.6f}s"


def backoff() -> Iterator[float]:
    delay = MIN_BACKOFF
    while True:
        yield RANDOM.uniform(delay / 2, delay)
        delay = min(2 * delay, MAX_BACKOFF)


class Endpoint:
    """The address of a member, and the idle connections to it."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.pid = os.getpid()
        self.idle: deque[Connection] = deque()
        match = re.fullmatch(r"(\[[^]\s]+\]|[^:/\s]+):(\d+)", address)
        if not match or int(match[2]) > 65535:
            raise ValueError(f"server address {address!r} must have the form host:port")
        self.host = match[1].strip("[]")
        self.port = int(match[2])
        try:
            self.loopback = ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            self.loopback = self.host == "localhost"

    def connection(self, tls: ssl.SSLContext | None) -> Connection:
        if self.pid != os.getpid():  # after a fork, the parent still uses these sockets
            self.close_idle()
            self.pid = os.getpid()
        with suppress(IndexError):
            return self.idle.pop()
        return Connection(self.host, self.port, tls, ATTEMPT_TIMEOUT)

    def close_idle(self, keep: int = 0) -> None:
        with suppress(IndexError):
            while len(self.idle) > keep:
                self.idle.popleft().disconnect()

    __del__ = close_idle


@dataclass
class Attempt:
    """One transmission of a request, and its result."""

    endpoint: int
    sent: float
    response: Message = field(default_factory=dict)
    reason: str = "NOT_LOGGED"  # empty on success
    error: str = ""
    retry_after: float = 0  # seconds; set if the service is overloaded
    unexpected: Exception | None = None  # a failure that is not the network's, so a retry is futile

    def keeps_connection(self) -> bool:
        """Report whether the member is working. If not, a load balancer may pick a better one."""
        return not self.reason or self.reason in FINAL_ERRORS or self.retry_after > 0


class Transport:
    """Sends calls to one cluster. It uses no mutex, because a fork could leave one locked."""

    def __init__(self, server: str, ca: str, cert: str, key: str, api_key_file: str, ttl: float) -> None:
        self._endpoints = [Endpoint(address) for address in server.split(",")]
        RANDOM.shuffle(self._endpoints)  # so that a fleet spreads over the members
        self._current = 0
        self._server = server
        self._retry_after = min(max(ttl / 8, 0.25), 2)
        self._ca = ca
        self._cert = cert
        self._key = key
        self._api_key_file = api_key_file
        self._headers = {"Content-Type": "application/json"}
        self._tls: ssl.SSLContext | None = None
        if ca or cert or not all(endpoint.loopback for endpoint in self._endpoints):
            self._load_certificates()
        if api_key_file:
            self._load_api_key()

    async def call(
        self,
        wait: Waiter,
        method: str,
        body: Message,
        deadline: float,
        *,
        check: Callable[[], None] = lambda: None,
        failed: Callable[[str], None] = lambda error: None,
        poll: float = 0,
        inbox: Inbox[Attempt | None] | None = None,
    ) -> Attempt:
        """Retry an idempotent call until it succeeds or fails permanently. Stop if check raises.

        The server may park the call for poll seconds. Another thread can put None in inbox to have
        the call resent immediately. failed receives the error of each attempt that is retried.
        """
        results = inbox or Inbox()
        data = json.dumps(body).encode()
        delays = backoff()
        rejections: Counter[int] = Counter()
        latest: Attempt | None = None
        resend_at = now()
        unanswered = 0
        refusals = 0
        error = "no response"
        while now() < deadline:
            check()
            if now() >= resend_at:
                if latest and latest.endpoint == self._current:
                    self._current = (latest.endpoint + 1) % len(self._endpoints)
                latest = Attempt(self._current, now())
                # If every member has been slow, further connections would only add to the load.
                slow = unanswered >= max(len(self._endpoints), MIN_ROUND)
                patience = (1.5 if method == "KeepAlive" else 4) if slow else 1
                resend_at = latest.sent + self._retry_after * patience + poll
                unanswered += 1
                spawn(self._attempt, latest, method, data, poll, results.put)

            try:
                result = await results.get(wait, min(resend_at, deadline))
            except IndexError:
                continue
            if result is None:
                latest = None
                resend_at = now()
            elif result.unexpected:
                raise result.unexpected
            elif result.reason in FINAL_ERRORS:
                raise FINAL_ERRORS[result.reason](result.error)
            elif result.reason:
                error = result.error
                failed(error)
                # Give up only once most members have rejected the client twice. The first rejection
                # reloads the credentials, and a single member may be misconfigured.
                if result.reason == "UNAUTHENTICATED":
                    rejections[result.endpoint] += 1
                rejected_twice = sum(count > 1 for count in rejections.values())
                if rejected_twice > len(self._endpoints) / 2:
                    raise errors.PermissionDeniedError(error)
                if result.retry_after:
                    factor = 2 ** min(refusals, MAX_OVERLOAD_DOUBLINGS)
                    resend_at = now() + result.retry_after * factor * RANDOM.uniform(1, 2)
                    refusals += 1
                    if refusals % REFUSALS_PER_MEMBER:
                        latest = None  # stay with this member
                elif result is latest:
                    unanswered -= 1
                    resend_at = now() + min(next(delays), self._retry_after)
            elif result is latest or result.response.get("status") != QUEUED:
                return result
        raise errors.UnavailableError(f"cannot reach the lock service at {self._server}: {error}")

    async def call_once(self, wait: Waiter, method: str, body: Message, deadline: float) -> None:
        """Make a call that must not take effect twice."""
        data = json.dumps(body).encode()
        for delay in backoff():
            # A frozen member or a dead connection would leave the outcome unknown, so probe first.
            probe = await self.call(wait, "ListEvents", {}, deadline)
            results: Inbox[Attempt] = Inbox()
            spawn(self._attempt, Attempt(probe.endpoint, now()), method, data, 0, results.put)
            result = None
            while result is None:  # the attempt has a timeout of its own
                with suppress(IndexError):
                    result = await results.get(wait, math.inf)
            if result.unexpected:
                raise errors.OutcomeUnknownError(f"{method}: {result.unexpected!r}") from result.unexpected
            if not result.reason:
                return
            if result.reason not in ("NOT_LOGGED", "UNAUTHENTICATED"):
                error_class = FINAL_ERRORS.get(result.reason, errors.OutcomeUnknownError)
                raise error_class(result.error)
            await sleep(wait, delay)

    def _attempt(
        self, attempt: Attempt, method: str, data: bytes, poll: float, done: Callable[[Attempt], None]
    ) -> None:
        """Send a request once, and pass the result to done. This runs on a thread of its own."""
        endpoint = self._endpoints[attempt.endpoint]
        try:
            self._send(attempt, method, data, poll)
        except (OSError, HTTPException, json.JSONDecodeError) as e:
            attempt.error = str(e)
            if _is_certificate_error(e):
                attempt.reason = "UNAUTHENTICATED"
        except Exception as e:
            attempt.unexpected = e
            attempt.error = repr(e)
        if attempt.reason:
            attempt.error = f"{method} at {endpoint.address}: {attempt.error}"
            log(logging.DEBUG, "%s", attempt.error)
            if attempt.reason == "UNAUTHENTICATED":
                self._reload()
        if not attempt.keeps_connection():
            endpoint.close_idle()
        done(attempt)

    def _send(self, attempt: Attempt, method: str, data: bytes, poll: float) -> None:
        endpoint = self._endpoints[attempt.endpoint]
        connection = endpoint.connection(self._tls)
        reusable = False
        try:
            connection.settimeout(ATTEMPT_TIMEOUT + poll)
            http = HTTPConnection(endpoint.address)
            http.sock = connection
            attempt.reason = "OUTCOME_UNKNOWN"
            with suppress(ConnectionError, ssl.SSLError):  # a TLS alert may say why the server hung up
                http.request("POST", f"/lkactor.v1.LockService/{method}", data, self._headers)
            response = http.getresponse()
            _read_response(attempt, response)
            reusable = attempt.keeps_connection() and not response.will_close
        finally:
            if reusable:
                endpoint.idle.append(connection)
                endpoint.close_idle(keep=MAX_IDLE_CONNECTIONS)
            else:
                connection.disconnect()

    def _reload(self) -> None:
        # Reload only regular files, because a pipe can be read only once. Ignore errors, because a
        # file may be half written.
        with suppress(OSError, ValueError):
            if os.path.isfile(self._api_key_file):
                self._load_api_key()
        paths = [path for path in (self._ca, self._cert, self._key) if path]
        with suppress(OSError):
            if self._tls and all(os.path.isfile(path) for path in paths):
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


def _read_response(attempt: Attempt, response: HTTPResponse) -> None:
    text = response.read().decode(errors="replace")
    reason = response.getheader("Lkactor-Reason")
    if response.status == 200:
        attempt.response = json.loads(text)
        attempt.reason = ""
    elif reason:
        failure = json.loads(text)
        details = failure.get("details", [])
        transient = any(detail.get("debug", {}).get("transient") for detail in details)
        attempt.reason = "NOT_LOGGED" if transient else reason.removeprefix("REASON_")
        attempt.error = failure.get("message", "")
        seconds = response.getheader("Retry-After", "")
        attempt.retry_after = int(seconds) if seconds.isdecimal() else 0
    else:
        attempt.error = f"HTTP {response.status}: {text.strip():.200}"
        if response.status in (400, 413):
            attempt.reason = "INVALID_ARGUMENT"


def _is_certificate_error(error: Exception) -> bool:
    """Report whether either side of a TLS handshake rejected the other."""
    return isinstance(error, ssl.SSLCertVerificationError) or getattr(error, "reason", None) in CERTIFICATE_ALERTS
