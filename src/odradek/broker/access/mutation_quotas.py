"""Limits the rate at which a client creates and deletes partitions (`controller_mutation_rate`, KIP-599). The controller tracks it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.config.broker.network_settings import CONTROLLER_QUOTA_WINDOW_NUM, CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS
from odradek.config.settings import Settings
from odradek.metadata.client_quotas import NO_CLIENT_QUOTAS
from odradek.security.quota_keys import CONTROLLER_MUTATION_RATE
from odradek.security.quotas import MS_PER_S, Limit, LimitTable, MutationBucket

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

# The most buckets that are tracked. Beyond that, the least recently used one is evicted.
BUCKETS_MAX: Final = 10_000


@final
class Permits:
    """The token bucket of one client."""

    __slots__ = ("_bucket", "_clock", "_rate")

    def __init__(self, bucket: MutationBucket, rate: float, clock: Clock) -> None:
        self._bucket = bucket
        self._rate = rate
        self._clock = clock

    def take(self, count: int) -> None:
        """Consume a permit for each partition that is created or deleted. A negative count returns unused permits."""
        self._bucket.take(count, self._rate, self._clock.monotonic_ms())

    @property
    def wait_ms(self) -> int:
        """The time until the client has permits again."""
        return self._bucket.wait_ms(self._rate, self._clock.monotonic_ms())


@final
class MutationQuotas:
    """The token buckets of all clients."""

    __slots__ = ("_buckets", "_clock", "_quotas", "_table", "_window_ms", "_windows_max", "is_active")

    def __init__(self, settings: Settings, clock: Clock) -> None:
        self._clock = clock
        self._windows_max = settings[CONTROLLER_QUOTA_WINDOW_NUM]
        self._window_ms = settings[CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS] * MS_PER_S
        self._quotas = NO_CLIENT_QUOTAS
        self._table = LimitTable((), CONTROLLER_MUTATION_RATE)
        self._buckets: dict[tuple[str, str], MutationBucket] = {}
        # Whether any client has a mutation quota.
        self.is_active = False

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply the current quotas."""
        if image.client_quotas is not self._quotas:
            self._quotas = image.client_quotas
            self._table = LimitTable(self._quotas.quotas.items(), CONTROLLER_MUTATION_RATE)
            self.is_active = bool(self._table)

    def of(self, context: RequestContext) -> Permits | None:
        """Return the permits of the request's sender, or None if it has no quota."""
        limit: Limit | None = self._table.of(context.identity.name, context.client_id or "")
        if limit is None:
            return None
        key = (limit.user, limit.client_id)
        bucket = self._buckets.pop(key, None) or MutationBucket(windows_max=self._windows_max, window_ms=self._window_ms)
        if len(self._buckets) >= BUCKETS_MAX:
            del self._buckets[next(iter(self._buckets))]
        self._buckets[key] = bucket
        return Permits(bucket, limit.value, self._clock)
