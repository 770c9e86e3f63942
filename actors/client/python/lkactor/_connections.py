"""Reusing the connections of a dispatcher, and limiting their number."""

import math
from collections.abc import Callable

from ._batch import Attempt, Lane
from ._clock import now
from ._http import Connection, Endpoint
from ._members import MIN_PROBES, Members

MAX_CONNECTIONS = 8  # plus one for each full batch of polls


class Connections:
    """The idle connections. Those in use belong to the attempts."""

    def __init__(self, members: Members, attempts: list[Attempt]) -> None:
        self._members = members
        self._attempts = attempts
        self._idle: list[Connection] = []  # the most promising is last

    def take(self, lane: Lane, endpoint: Endpoint, full: bool, evict: Callable[[Attempt], None]) -> Connection:
        """Return an idle connection, or else make room for a new one. evict must end an attempt."""
        # Whatever has silenced a connection may have silenced the idle ones too.
        silent = [a.sent for a in self._attempts if a.endpoint is endpoint and self._members.is_overdue(a)]
        since = max(silent, default=0) if lane in (Lane.PROBES, Lane.KEEPALIVES) else 0
        # Keepalives and releases should not have to dial, which takes time and a free descriptor.
        reserved = [connection for connection in self._idle if connection.endpoint is self._members.current][-1:]
        for connection in self._idle[::-1]:
            if lane is Lane.POLLS and connection in reserved:
                continue
            if connection.endpoint is endpoint and connection.used >= since:
                self._idle.remove(connection)
                if connection.tcp.is_usable():
                    return connection
                connection.close()

        limit = MAX_CONNECTIONS + full + sum(a.full and not a.superseded for a in self._attempts)
        while len(self._idle) + len(self._attempts) >= limit:
            spare = [connection for connection in self._idle if connection not in reserved]
            if spare:
                self._idle.remove(spare[0])
                spare[0].close()
            else:
                evict(min(self._attempts, key=self._eviction_order))
        return Connection(endpoint)

    def _eviction_order(self, attempt: Attempt) -> tuple[bool, bool, bool, float]:
        """Return a key that sorts first the attempt whose loss matters least."""
        awaited_keepalive = self._members.searching and attempt.lane is Lane.KEEPALIVES
        needed = awaited_keepalive or not attempt.superseded
        return attempt.writing, needed, attempt.lane is not Lane.POLLS, attempt.sent

    def close_idle(self, endpoint: Endpoint, unused_since: float = math.inf) -> None:
        for connection in self._idle.copy():
            if connection.endpoint is endpoint and connection.used < unused_since:
                self._idle.remove(connection)
                connection.close()

    def keep(self, attempt: Attempt) -> None:
        """Keep a connection even after an error response, because dialing adds to the load."""
        connection = attempt.connection
        if connection.closed:
            return
        if attempt.works or attempt.refused:
            connection.failing_since = math.inf
            self._idle.append(connection)
            return
        connection.failing_since = min(connection.failing_since, now())
        may_be_balanced = len(self._members.endpoints) < MIN_PROBES
        if may_be_balanced and now() - connection.failing_since > 2 * self._members.min_retry_interval:
            connection.close()  # a new connection may reach a better member
        else:
            self._idle.insert(0, connection)
