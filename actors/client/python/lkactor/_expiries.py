"""A limit for the loops that start over when a session or lease expires before it can be used."""

from dataclasses import dataclass

from . import errors

MAX_SLOW_ATTEMPTS = 3  # how many in a row may fail because the service responds too late


@dataclass
class Expiries:
    """Ends a loop whose sessions or leases keep expiring because the service is slow."""

    ttl: float
    slow: int = 0  # in a row

    def count(self, latency: float) -> None:
        """Count an expiry, and raise UnavailableError if latency has caused too many."""
        # A lease must last for the round trip that grants it, and for the one that extends it.
        self.slow = self.slow + 1 if latency > self.ttl / 3 else 0
        if self.slow == MAX_SLOW_ATTEMPTS:
            raise errors.UnavailableError(
                f"the lock service takes {latency:.3g} s to respond, so leases with a TTL of {self.ttl:g} s "
                "expire before they can be used; raise ttl"
            )
