"""Bounds each compaction by the progress of the partition's other replicas, and reports the replicas that hold it back.

`storage.cleaner.removal_bounds` has the rule. The replicas are queried before every compaction, so no bound is stored. Their reports count
only if all are from one partition epoch, and the leader is queried first: whatever a follower copies after its own report is then at least
as clean as the leader's report.

A standby cluster holds back what it has not copied, until its lease ends (`metadata.standby_offsets`).

A consumer group holds back the tombstones that it has not read (`broker.groups.positions`).

A replica that cannot report its progress, such as one on Apache Kafka, holds nothing back while it is in the ISR.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from typing import Final, Protocol, final

from odradek.base.clock import Clock
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.broker.logs.cleaner_progress import Progress, query_progress
from odradek.broker.logs.peer_queries import KEYS_PER_REQUEST_MAX, NoReport
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.config.topic.log_configuration import LONG_MAX
from odradek.metadata.standby_presence import has_standby_state
from odradek.protocol.node_problems import Problem
from odradek.storage.cleaner.cleanable import clean_offset_of
from odradek.storage.cleaner.removal_bounds import KEEP_ALL, UNBOUNDED, UNKNOWN_GROUPS_OFFSET, RemovalBounds, removal_bounds
from odradek.storage.log.log import Log

log = logging.getLogger(__name__)

NAMED_TOPICS_MAX: Final = 5
# How often the groups are queried for a log that keeps tombstones for them.
GROUP_CHECK_MS: Final = 3_600_000
# Such a log is compacted this often even if no group has moved, because its tombstones reach the limit of their wait.
GROUP_COMPACTION_MS: Final = 86_400_000

# By broker id.
_Reports = dict[int, Progress | NoReport]


class Readers(Protocol):
    """The consumer groups of a broker's partitions."""

    def waits_for_groups(self, partition: Partition) -> bool: ...

    async def lowest_offset(self, partition: Partition) -> int: ...


class Release(NamedTuple):
    """`was_blocked` means that the bounds of the log's last compaction allowed no removal at all."""

    log: Log
    was_blocked: bool


@dataclass(slots=True)
class _LogState:
    # The end of the last compaction that was started.
    read_offset: int = 0
    # See `removal_bounds`. None until the replicas have been queried.
    superseding_offset: int | None = None
    # The bounds of the last compaction, and the number of expired tombstones and markers that it kept because of them.
    bounds: RemovalBounds = KEEP_ALL
    withheld_count: int = 0
    # The replicas that hold those back and will not catch up in the normal course of compaction.
    stalled_replicas: list[int] = field(default_factory=list)
    # The ISR when those were noted.
    isr: Sequence[int] = ()
    # Whether the last compaction kept expired tombstones for a group, when it ended, and when the groups were last queried.
    is_awaited: bool = False
    cleaned_ms: int = 0
    groups_checked_ms: int = 0


@final
class CleanerPeers:
    """What the cleaner of one broker knows about the other replicas of its logs."""

    def __init__(
        self, node_id: int, partitions: PartitionRegistry, metadata: MetadataPublisher, brokers: BrokerPeers, readers: Readers, clock: Clock
    ) -> None:
        self._readers = readers
        self._clock = clock
        self._node_id = node_id
        self._partitions = partitions
        self._metadata = metadata
        self._brokers = brokers
        self._states: dict[Log, _LogState] = {}
        self._is_denied = False

    def progress_of(self, topic_id: bytes, index: int, can_compact: Callable[[Log], bool]) -> Progress | None:
        """This broker's report for one partition."""
        partition = self._partitions.by_id(topic_id, index)
        if partition is None or partition.registration is None:
            return None
        held = partition.log
        return Progress(partition.registration.partition_epoch, clean_offset_of(held), self._read_offset(held), can_compact(held))

    async def begin_cleaning(self, held: Log, end_offset: int) -> RemovalBounds:
        """Return the bounds for a compaction up to `end_offset` that starts now."""
        state = self._states.setdefault(held, _LogState())
        partition = self._partition_of(held)
        if partition is None:
            state.bounds = KEEP_ALL
            return KEEP_ALL
        groups_offset = await self._readers.lowest_offset(partition)
        reports = (await self._query([partition]))[partition]
        state.bounds = replace(self._assess(partition, state, reports), groups_offset=groups_offset)
        state.superseding_offset = self._furthest_offset(partition, reports)
        state.read_offset = end_offset
        return state.bounds

    def end_cleaning(self, held: Log, withheld_count: int, awaited_count: int) -> None:
        state = self._states.setdefault(held, _LogState())
        state.is_awaited = awaited_count > 0
        state.cleaned_ms = state.groups_checked_ms = self._clock.monotonic_ms()
        if withheld_count and state.stalled_replicas and not state.withheld_count:
            extra = {"partition": str(held.topic_partition), "replicas": ",".join(map(str, state.stalled_replicas))}
            log.warning("expired tombstones and transaction markers are kept for other replicas", extra=extra)
        state.withheld_count = withheld_count

    async def released_logs(self, logs: Sequence[Log]) -> list[Release]:
        """Return the logs of which a compaction could now remove more than the last one did. `logs` are all compacted logs."""
        self._states = {held: self._states.get(held) or _LogState() for held in logs}
        watched = {}
        for held, state in self._states.items():
            is_reopened = state.superseding_offset is None and held.first_dirty_offset is not None
            if (state.withheld_count or is_reopened) and (partition := self._partition_of(held)) is not None:
                watched[partition] = state
        released = []
        partitions = list(watched)
        for start in range(0, len(partitions), KEYS_PER_REQUEST_MAX):
            for partition, reports in (await self._query(partitions[start : start + KEYS_PER_REQUEST_MAX])).items():
                state = watched[partition]
                bounds = self._assess(partition, state, reports)
                if state.withheld_count and bounds.exceeds(state.bounds):
                    released.append(Release(partition.log, was_blocked=not state.bounds.exceeds(KEEP_ALL)))
        for held, state in list(self._states.items()):
            if state.is_awaited and (release := await self._release_by_groups(held, state)) is not None:
                state.is_awaited = False
                released.append(release)
        return released

    async def _release_by_groups(self, held: Log, state: _LogState) -> Release | None:
        partition = self._partition_of(held)
        if partition is None:
            return None
        now_ms = self._clock.monotonic_ms()
        if not self._readers.waits_for_groups(partition) or now_ms - state.cleaned_ms >= GROUP_COMPACTION_MS:
            return Release(held, was_blocked=False)
        # A coordinator is usually back within seconds, as after every start.
        was_blocked = state.bounds.groups_offset == UNKNOWN_GROUPS_OFFSET
        if not was_blocked and now_ms - state.groups_checked_ms < GROUP_CHECK_MS:
            return None
        state.groups_checked_ms = now_ms
        has_advanced = await self._readers.lowest_offset(partition) > state.bounds.groups_offset
        return Release(held, was_blocked) if has_advanced else None

    def withheld(self) -> dict[int, dict[str, int]]:
        """The number of expired tombstones and markers that are kept for each stalled replica, by broker id and topic."""
        found: dict[int, dict[str, int]] = {}
        for held, state in self._states.items():
            for replica in self._still_stalled(held, state) if state.withheld_count else ():
                counts = found.setdefault(replica, {})
                topic = held.topic_partition.topic
                counts[topic] = counts.get(topic, 0) + state.withheld_count
        return found

    def problems(self, is_visible: Callable[[str], bool]) -> Iterator[Problem]:
        """The problems name only the topics that their reader may describe."""
        broker = f"broker {self._node_id}"
        for replica, counts in sorted(self.withheld().items()):
            kept = f"{sum(counts.values()):,} expired tombstones and transaction markers"
            yield Problem(
                f"{broker} keeps {kept} until broker {replica} has compacted {_topics_text(counts, is_visible)}",
                f"they take disk space, and deleted keys are not erased. {self._remedy(replica)}, "
                f"or move its replicas to a spare broker with `odradek broker drain {replica}`",
                is_early_warning=True,
            )
        if self._is_denied:
            yield Problem(
                f"{broker} may not query how far other brokers have compacted, so a new replica can miss tombstones",
                "grant the brokers' principal DescribeConfigs on the cluster",
                is_early_warning=True,
            )

    def _still_stalled(self, held: Log, state: _LogState) -> list[int]:
        """The replicas are queried once per backoff. One may have joined the ISR since, as after every start, or have been removed."""
        partition = self._partition_of(held)
        if partition is None or partition.registration is None:
            return []
        joined = set(partition.registration.isr).difference(state.isr)
        return [replica for replica in state.stalled_replicas if replica in partition.registration.replicas and replica not in joined]

    def _remedy(self, replica: int) -> str:
        broker = self._metadata.image.cluster.brokers.get(replica)
        if broker is None or broker.is_fenced:
            return f"Start broker {replica} and check its log cleaner"
        return f"Check that broker {replica} catches up and that its log cleaner runs"

    def _assess(self, partition: Partition, state: _LogState, reports: _Reports) -> RemovalBounds:
        """Return the bounds that the reports allow, and note the stalled replicas."""
        registration, held = partition.registration, partition.log
        assert registration is not None
        if state.superseding_offset is None:
            state.superseding_offset = self._furthest_offset(partition, reports)
        state.stalled_replicas, state.isr = [], registration.isr
        clean_offsets = {}
        for replica in self._peers_of(partition):
            report = reports.get(replica, NoReport.UNAVAILABLE)
            is_working = replica in registration.isr and report is not NoReport.UNAVAILABLE
            if isinstance(report, NoReport):
                clean_offsets[replica] = LONG_MAX if is_working else 0
            else:
                clean_offsets[replica] = report.clean_offset if report.partition_epoch == registration.partition_epoch else 0
                is_working = is_working and report.can_compact
            if not is_working:
                state.stalled_replicas.append(replica)
        bounds = removal_bounds(clean_offset_of(held), clean_offsets, state.superseding_offset) if clean_offsets else UNBOUNDED
        return self._for_standbys(partition, bounds)

    def _for_standbys(self, partition: Partition, bounds: RemovalBounds) -> RemovalBounds:
        image = self._metadata.image
        if not has_standby_state(image):
            return bounds
        from odradek.metadata.standby_offsets import copied_by_standbys

        copied_offset = copied_by_standbys(image, partition.topic_id, partition.index)
        return bounds if copied_offset is None else bounds.below(copied_offset)

    def _furthest_offset(self, partition: Partition, reports: _Reports) -> int:
        """How far any cleaner has read whose output this log may hold."""
        held = partition.log
        offsets = [self._read_offset(held)]
        offsets += [report.read_offset for report in reports.values() if isinstance(report, Progress)]
        if held.first_dirty_offset is None:
            # The log may be a copy of a replica that no longer exists.
            offsets.append(held.high_watermark)
        return max(offsets)

    def _read_offset(self, held: Log) -> int:
        state = self._states.get(held)
        started_offset = 0 if state is None else min(state.read_offset, held.log_end_offset)
        return max(started_offset, clean_offset_of(held))

    async def _query(self, partitions: Sequence[Partition]) -> dict[Partition, _Reports]:
        reports: dict[Partition, _Reports] = {partition: {} for partition in partitions}
        leaders: dict[int, list[Partition]] = {}
        followers: dict[int, list[Partition]] = {}
        for partition in partitions:
            for replica in self._peers_of(partition):
                group = leaders if replica == partition.leader_id else followers
                group.setdefault(replica, []).append(partition)

        async def query_broker(broker_id: int, hosted: list[Partition]) -> None:
            broker = self._metadata.image.cluster.brokers.get(broker_id)
            if broker is None or broker.is_fenced:
                return
            results = await query_progress(self._brokers, broker_id, hosted)
            self._is_denied = NoReport.DENIED in results
            for partition, result in zip(hosted, results, strict=True):
                reports[partition][broker_id] = result

        for group in (leaders, followers):
            await asyncio.gather(*(query_broker(broker_id, hosted) for broker_id, hosted in group.items()))
        return reports

    def _partition_of(self, held: Log) -> Partition | None:
        partition = self._partitions.get(held.topic_partition.topic, held.topic_partition.partition)
        is_served = partition is not None and partition.log is held and partition.registration is not None
        return partition if is_served else None

    def _peers_of(self, partition: Partition) -> list[int]:
        replicas = () if partition.registration is None else partition.registration.replicas
        return [replica for replica in replicas if replica != self._node_id]


def _topics_text(counts: Mapping[str, int], is_visible: Callable[[str], bool]) -> str:
    """The topics with the highest counts by name, and the number of the others."""
    ranked = sorted(counts, key=lambda topic: (-counts[topic], topic))
    named = [topic for topic in ranked if is_visible(topic)][:NAMED_TOPICS_MAX]
    others_count = len(counts) - len(named)
    if not named:
        return f"{others_count} of its topics"
    return ", ".join(named) + (f" and {others_count} more" if others_count else "")
