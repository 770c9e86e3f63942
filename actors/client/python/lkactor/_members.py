"""Finding a member that works, and judging how long to wait for one.

A frozen member or a dead connection gives no error, so it looks the same as a slow cluster. Waiting
for a timeout could cost a lease, and giving up early would discard the responses of a slow member.
So when an attempt fails or is overdue, the dispatcher searches: it leaves the attempt open, probes
one member after another, and moves to the first that responds. Meanwhile it sends only keepalives
and those small probes, because racing the calls themselves would multiply the load on a cluster
that is merely slow. An overdue attempt is then superseded: its calls are sent again, but it stays
open while its connection is not needed, because it may still succeed first.
"""

import math
import random
from collections import Counter

from ._batch import Attempt, Lane
from ._clock import now
from ._http import Endpoint
from ._wire import Failure

MAX_SERVERS_PER_NAME = 9
HEAD_START = 0.8  # how long a member that has never responded is tried alone
MAX_RETRY_INTERVAL_FACTOR = 4  # how much longer than usual the client waits for a slow service
MIN_BACKOFF = 0.02
MAX_BACKOFF = 1.0
# A refusal costs an overloaded service about as much as a keepalive, so the pause that it asks for
# is doubled for each further one, up to this many times.
MAX_OVERLOAD_DOUBLINGS = 2
# After this many refusals, the client tries another member, which may have CPU to spare.
REFUSALS_PER_MEMBER = 3
# An address may be that of a load balancer, so a search can use at least this many connections.
MIN_PROBES = 3

# The application may have seeded the global random generator.
RANDOM = random.SystemRandom()


class Members:
    """What a dispatcher knows about the members. attempts is its list of those in progress."""

    def __init__(self, endpoints: list[Endpoint], ttl: float, attempts: list[Attempt]) -> None:
        self._attempts = attempts
        self.fastest = math.inf  # the shortest response time so far, not counting any dial
        self.errors: dict[Endpoint, str] = {}  # the latest of each, since an attempt has succeeded
        # The order and the first server are random, so that a fleet spreads over the members.
        self.names = endpoints.copy()
        RANDOM.shuffle(self.names)
        first = int(RANDOM.uniform(0, 1 << 16))
        # A frozen member accepts connections, so each server of a name needs its own endpoint. The
        # value is how many endpoints of the same name come before it.
        self._ring = {name.at(first + i): i for i in range(MAX_SERVERS_PER_NAME) for name in self.names}
        self.current = self.endpoints[0]
        self._ttl = ttl
        self.min_retry_interval = min(max(ttl / 8, 0.25), 2)
        self._latency: float | None = None  # of recent responses
        self.open_at = 0.0  # an overloaded service has asked for no new sessions until then
        self.refusals = 0
        self._rejections: Counter[Endpoint] = Counter()
        self.ever_rejected = False
        self.ever_accepted = False  # even by a member without a leader

        # The search for a member that works
        self.searching = False
        self._probe_next = self.current
        self.probe_at = 0.0
        self._failed_probes = 0
        self._head_start = 0.0

    @property
    def endpoints(self) -> list[Endpoint]:
        """One endpoint for each server in the latest lookups, and at least one for each name."""
        counts = {name.host: len(name.host.servers()) or 1 for name in self.names}
        return [endpoint for endpoint, i in self._ring.items() if i < counts[endpoint.host]]

    def after(self, endpoint: Endpoint) -> Endpoint:
        """Return the next endpoint in the ring."""
        endpoints = self.endpoints
        if endpoint not in endpoints:  # its name has lost servers
            return endpoints[0]
        return endpoints[(endpoints.index(endpoint) + 1) % len(endpoints)]

    def problem(self, error: str) -> str:
        """Say why a call has no response, given its last error, if any. Any thread may call this.

        The text adds what is wrong with each address, because the call may have tried only one.
        """
        texts = [error] if error else []
        for endpoint in sorted(self.endpoints, key=lambda endpoint: endpoint.address):
            problem = self._problem_at(endpoint)
            text = f"{endpoint.address}: {problem}"
            if problem and text not in texts and not error.endswith(f" at {text}"):
                texts.append(text)
        current = self.current
        return "; ".join(texts) or f"{current.address}: {current.describe_silence()}"

    def _problem_at(self, endpoint: Endpoint) -> str:
        """Return what is wrong with an endpoint, or "" if nothing is known."""
        attempts = [a for a in self._attempts.copy() if a.endpoint is endpoint]
        problems = [a.connection.tcp.dns_problem() for a in attempts]
        problems.append(self.errors.get(endpoint, ""))
        if not endpoint.first_hop.addresses:
            problems.append(endpoint.first_hop.problem())
        if any(self.is_overdue(a) for a in attempts):
            problems.append(endpoint.describe_silence())
        return next(filter(None, problems), "")

    def retry_interval(self, attempt: Attempt) -> float:
        """Return how long an attempt may take before the dispatcher looks for another member."""
        if self._latency is None:
            return min(self.min_retry_interval, HEAD_START)
        limit = MAX_RETRY_INTERVAL_FACTOR * self.min_retry_interval
        if attempt.lane is Lane.KEEPALIVES:
            limit = min(limit, max(self._ttl / 4, self.min_retry_interval))
        return min(max(self.min_retry_interval * (1 + attempt.retries), 2 * self._latency), limit)

    def overdue_at(self, attempt: Attempt) -> float:
        return math.inf if attempt.parked else attempt.sent + self.retry_interval(attempt)

    def is_overdue(self, attempt: Attempt) -> bool:
        return now() >= self.overdue_at(attempt)

    def backoff(self, failures: int) -> float:
        return float(min(MIN_BACKOFF * 2 ** min(failures, 10), MAX_BACKOFF, self.min_retry_interval))

    def back_off_overload(self, attempt: Attempt, failure: Failure) -> None:
        """Delay new sessions, as an overloaded member has asked. A batch counts as one refusal."""
        if attempt.refused:
            return
        attempt.refused = True
        factor = 2 ** min(self.refusals, MAX_OVERLOAD_DOUBLINGS)
        self.open_at = now() + failure.retry_after * factor * attempt.jitter
        self.refusals += 1
        if self.refusals % REFUSALS_PER_MEMBER == 0:
            self.current = self.after(attempt.endpoint)

    def search(self, first: Endpoint, head_start: float) -> None:
        """Start a search. Its first probe runs alone for up to head_start seconds."""
        if self.searching:
            return
        self.searching = True
        self._probe_next = first
        self.probe_at = 0
        self._failed_probes = 0
        self._head_start = min(head_start, self.min_retry_interval)

    def next_probe(self) -> Endpoint | None:
        """Return the endpoint to probe now, if any, and set the time of the following probe."""
        pending = Counter(a.endpoint for a in self._attempts if a.lane is Lane.PROBES)
        for _ in self.endpoints:
            endpoint = self._probe_next
            self._probe_next = self.after(endpoint)
            if pending[endpoint] < MIN_PROBES / len(self.endpoints):
                self.probe_at = now() + self._head_start * RANDOM.uniform(0.75, 1)
                # A second silent member suggests that the whole cluster is slow.
                self._head_start = min(2 * self._head_start, 2 * self.min_retry_interval)
                return endpoint
        return None

    def abandon_search(self) -> None:
        if self.searching:  # the callers have given up, and the next may be as impatient
            self.current = self._probe_next
        self.searching = False

    def succeeded(self, attempt: Attempt) -> bool:
        """Learn that a member works, and report whether that has ended a search."""
        self.ever_accepted = True
        self.errors.clear()
        self._rejections.clear()
        self.fastest = min(self.fastest, now() - attempt.connection.posted)
        self._latency = max(now() - attempt.sent, (self._latency or 0) / 2)
        relevant = attempt.lane is Lane.PROBES or attempt.endpoint is self.current
        if not self.searching or not relevant:
            return False
        self.searching = False
        self.current = attempt.endpoint
        return True

    def failed(self, attempt: Attempt, failure: Failure) -> None:
        """Handle an attempt in which no request has succeeded."""
        if attempt.lane is Lane.PROBES:
            pause = max(self.backoff(self._failed_probes) / 2, failure.retry_after) * attempt.jitter
            self.probe_at = now() + pause
            self._failed_probes += 1
        elif failure.reason != "TRANSIENT" and not failure.retry_after and not attempt.superseded:
            # A member that responds has probably lost its leader, and will soon know the next one.
            stay = not attempt.connection.closed and attempt.retries == 0
            self.search(attempt.endpoint if stay else self.after(attempt.endpoint), HEAD_START)

    def rejected(self, endpoint: Endpoint) -> bool:
        """Count a rejection of the credentials, and report whether to give up."""
        self.ever_rejected = True
        # Give up only once most members have rejected the client twice. The first rejection reloads
        # the credentials, and a single member may be misconfigured.
        self._rejections[endpoint] += 1
        rejected_twice = sum(count > 1 for count in self._rejections.values())
        if rejected_twice <= len(self.endpoints) / 2:
            return False
        self._rejections.clear()
        return True
