"""The settings of one share group that the leader of a share partition applies. mypyc compiles this module."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.base.backoff import Backoff


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryRules:
    """The defaults are Kafka's. An empty `dead_letter_topic` and a `backoff_ms` of 0 turn those features off.

    A `dead_letter_topic` of None selects the group's automatic DLQs, one for each source topic.
    """

    lock_duration_ms: int = 30_000
    delivery_count_limit: int = 5
    record_locks_max: int = 2_000
    is_renew_enabled: bool = True
    is_read_committed: bool = False
    offset_reset: str = "latest"
    backoff_ms: int = 0
    backoff_max_ms: int = 60_000
    dead_letter_topic: str | None = ""
    copies_dead_letters: bool = False

    @property
    def has_dead_letter_queue(self) -> bool:
        return self.dead_letter_topic != ""

    def backoff_after(self, delivery_count: int) -> int:
        """Return the delay in milliseconds between a record's failed delivery number `delivery_count` and its next one."""
        return Backoff(self.backoff_ms, self.backoff_max_ms).delay(delivery_count - 1)
