"""The node components that share partition leaders use, and the rules of each share group.

mypyc compiles this module.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, final

from odradek.broker.share.rules import DeliveryRules
from odradek.config.group import table as group_setting
from odradek.config.resource_type import ResourceType
from odradek.metadata.feature_levels import SHARE_DLQ_SUPPORT

if TYPE_CHECKING:
    from odradek.broker.access.permissions import Access
    from odradek.broker.cluster_view.client_endpoints import ClientEndpoints
    from odradek.broker.coordinators.parts import CoordinatorParts
    from odradek.broker.fetch.cold_reads import ColdReads
    from odradek.broker.fetch.remote_fetch import RemoteFetches
    from odradek.broker.fetch.remote_times import RemoteTimes
    from odradek.broker.quorum.controller_channel import ControllerDoor
    from odradek.broker.quorum.producer_ids import ProducerIdSource
    from odradek.broker.share_state.persister import StatePersister
    from odradek.config.settings import Settings

RULES_CACHED_MAX: Final = 1_000
COUNTED_GROUPS_MAX: Final = 1_000


@final
class ShareCounts:
    """Counters for the metrics. `acknowledged` counts records by acknowledgement type. The other counters are by group id."""

    def __init__(self) -> None:
        self.acknowledged: Counter[int] = Counter()
        self.expired_locks = 0
        self.skipped: Counter[str] = Counter()
        self.dead_letters: Counter[str] = Counter()
        self.dead_letter_writes: Counter[str] = Counter()
        self.failed_dead_letter_writes: Counter[str] = Counter()
        self._counted_groups: set[str] = set()

    def count_skipped(self, group_id: str, count: int) -> None:
        """Count offsets that were deleted before the group had finished them."""
        self.skipped[self.label_of(group_id)] += count

    def label_of(self, group_id: str) -> str:
        """Return the group id under which to count. Beyond `COUNTED_GROUPS_MAX`, further groups share the empty one."""
        if len(self._counted_groups) < COUNTED_GROUPS_MAX:
            self._counted_groups.add(group_id)
        return group_id if group_id in self._counted_groups else ""


@final
class ShareParts:
    """`access` is None without an authorizer. The two remote readers are None without tiered storage."""

    def __init__(
        self,
        *,
        node: CoordinatorParts,
        persister: StatePersister,
        controller: ControllerDoor,
        producer_ids: ProducerIdSource,
        endpoints: ClientEndpoints,
        access: Access | None,
        cold_reads: ColdReads,
        remote_fetches: RemoteFetches | None,
        remote_times: RemoteTimes | None,
    ) -> None:
        self.node = node
        self.persister = persister
        self.controller = controller
        self.producer_ids = producer_ids
        self.endpoints = endpoints
        self.access = access
        self.cold_reads = cold_reads
        self.remote_fetches = remote_fetches
        self.remote_times = remote_times
        self.counts = ShareCounts()
        self._rules_by_group: dict[str, DeliveryRules] = {}
        self._cached_for: tuple[object, object] = (None, None)

    def rules_of(self, group_id: str) -> DeliveryRules:
        """Return the group's current rules."""
        configs, broker = self.node.metadata.image.configs, self.node.configuration.current
        cache = self._rules_by_group
        if configs is not self._cached_for[0] or broker is not self._cached_for[1] or len(cache) > RULES_CACHED_MAX:
            self._cached_for = (configs, broker)
            cache.clear()
        rules = cache.get(group_id)
        if rules is None:
            rules = cache[group_id] = _rules(group_setting.effective_group_values(configs.of(ResourceType.GROUP, group_id), broker))
        return rules

    def broker_without_dlq_support(self) -> int | None:
        """Return the id of a registered broker that runs Apache Kafka or an older release, if there is one."""
        brokers = self.node.metadata.image.cluster.brokers.values()
        return next((broker.node_id for broker in brokers if SHARE_DLQ_SUPPORT not in broker.supported_features), None)


def _rules(values: Settings) -> DeliveryRules:
    is_automatic = not values.is_given(group_setting.ERRORS_DEADLETTERQUEUE_TOPIC_NAME)
    copies_by_default = is_automatic and not values.is_given(group_setting.ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE)
    return DeliveryRules(
        lock_duration_ms=values[group_setting.SHARE_RECORD_LOCK_DURATION_MS],
        delivery_count_limit=values[group_setting.SHARE_DELIVERY_COUNT_LIMIT],
        record_locks_max=values[group_setting.SHARE_PARTITION_MAX_RECORD_LOCKS],
        is_renew_enabled=values[group_setting.SHARE_RENEW_ACKNOWLEDGE_ENABLE],
        is_read_committed=values[group_setting.SHARE_ISOLATION_LEVEL] == "read_committed",
        offset_reset=values[group_setting.SHARE_AUTO_OFFSET_RESET],
        backoff_ms=values[group_setting.SHARE_REDELIVERY_BACKOFF_MS],
        backoff_max_ms=values[group_setting.SHARE_REDELIVERY_BACKOFF_MAX_MS],
        dead_letter_topic=None if is_automatic else values[group_setting.ERRORS_DEADLETTERQUEUE_TOPIC_NAME],
        copies_dead_letters=copies_by_default or values[group_setting.ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE],
    )
