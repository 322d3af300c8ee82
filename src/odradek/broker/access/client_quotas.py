"""Client quotas on this node: the limits from the metadata log, and each client's recent usage (KIP-546).

Most nodes have no quotas, and then nothing is measured. `on_change` is called when measuring starts or stops.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.config.broker.network_settings import QUOTA_WINDOW_NUM, QUOTA_WINDOW_SIZE_SECONDS
from odradek.config.settings import Settings
from odradek.metadata.client_quotas import NO_CLIENT_QUOTAS
from odradek.security.client_identity import ClientIdentity
from odradek.security.quota_keys import CONSUMER_BYTE_RATE, CONTROLLER_MUTATION_RATE, PRODUCER_BYTE_RATE, REQUEST_PERCENTAGE
from odradek.security.quotas import MS_PER_S, AddressRates, ClientRate, LimitTable

if TYPE_CHECKING:
    from odradek.broker.access.cluster_connections import ClusterConnections
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

# The most rates that are tracked. Beyond that, the least recently used one is evicted.
RATES_MAX: Final = 10_000
# The largest `max_bytes` of a fetch request, which applies if there is no quota.
BYTES_MAX: Final = 2**31 - 1
_KEYS: Final = (PRODUCER_BYTE_RATE, CONSUMER_BYTE_RATE, REQUEST_PERCENTAGE)


@final
class ClientQuotas:
    """Records client usage and computes throttle times."""

    __slots__ = (
        "_clock",
        "_cluster_connections",
        "_is_active",
        "_on_addresses",
        "_on_change",
        "_quotas",
        "_rates",
        "_tables",
        "_window_ms",
        "_windows_max",
    )

    def __init__(
        self,
        settings: Settings,
        clock: Clock,
        cluster_connections: ClusterConnections,
        on_change: Callable[[bool], None],
        on_addresses: Callable[[AddressRates], None],
    ) -> None:
        """`on_change` receives whether any client quota exists. `on_addresses` receives the per-IP connection quotas."""
        self._clock = clock
        self._cluster_connections = cluster_connections
        self._on_change = on_change
        self._on_addresses = on_addresses
        self._windows_max = settings[QUOTA_WINDOW_NUM]
        self._window_ms = settings[QUOTA_WINDOW_SIZE_SECONDS] * MS_PER_S
        self._quotas = NO_CLIENT_QUOTAS
        self._tables = {key: LimitTable((), key) for key in _KEYS}
        # Keyed by quota type, user and client id, in least recently used order.
        self._rates: dict[tuple[str, str, str], ClientRate] = {}
        self._is_active = False

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply the current quotas, and keep the recorded usage."""
        if image.client_quotas is self._quotas:
            return
        self._quotas = image.client_quotas
        self._tables = {key: LimitTable(self._quotas.quotas.items(), key) for key in _KEYS}
        self._on_addresses(AddressRates(self._quotas.quotas.items()))
        is_active = any(self._tables.values()) or bool(LimitTable(self._quotas.quotas.items(), CONTROLLER_MUTATION_RATE))
        if is_active != self._is_active:
            self._is_active = is_active
            self._on_change(is_active)

    def is_exempt(self, connection_id: int, identity: ClientIdentity) -> bool:
        """Whether a connection belongs to a node or a standby cluster, whose requests are neither counted nor throttled."""
        return self._cluster_connections.is_exempt(connection_id, identity)

    def record(self, key: str, identity: ClientIdentity, client_id: str | None, amount: float) -> int:
        """Record `amount` of usage, and return the throttle time in milliseconds."""
        limit = self._tables[key].of(identity.name, client_id or "")
        if limit is None:
            return 0
        now_ms = self._clock.monotonic_ms()
        rate_key = (key, limit.user, limit.client_id)
        rate = self._rates.pop(rate_key, None) or ClientRate(windows_max=self._windows_max, window_ms=self._window_ms)
        if len(self._rates) >= RATES_MAX:
            del self._rates[next(iter(self._rates))]
        self._rates[rate_key] = rate
        rate.record(amount, now_ms)
        wait_ms = rate.wait_ms(limit.value, now_ms)
        # The throttle time for the request quota is capped at one window.
        return min(wait_ms, self._window_ms) if key == REQUEST_PERCENTAGE else wait_ms

    def take_back(self, key: str, identity: ClientIdentity, client_id: str | None, amount: float) -> bool:
        """Undo the last recorded amount. If it is the client's only recent usage, keep it and return False."""
        limit = self._tables[key].of(identity.name, client_id or "")
        rate = None if limit is None else self._rates.get((key, limit.user, limit.client_id))
        return rate is not None and rate.take_back(amount)

    def fetch_bytes_max(self, identity: ClientIdentity, client_id: str | None) -> int:
        """Return the largest fetch response for a consumer. A larger one would throttle it for longer than its request timeout."""
        limit = self._tables[CONSUMER_BYTE_RATE].of(identity.name, client_id or "")
        if limit is None:
            return BYTES_MAX
        rate = ClientRate(windows_max=self._windows_max, window_ms=self._window_ms)
        return min(int(rate.most_at_once(limit.value)), BYTES_MAX)
