"""Deletes the committed offsets of deleted topics, and offsets whose retention has expired.

Both tasks run in chunks and yield between them, because a shard may hold a million offsets. Until its chunk runs, an offset of a deleted
topic is distinguished from those of a recreated topic by its topic id (`OffsetRequests.fetch`). Transactional offsets have no topic id and
are deleted immediately. So are pending transactional offsets, so that a late marker cannot commit them for a new topic with the same name.

Without `offsets.retention.minutes`, offsets do not expire, because a group that returns without them skips or repeats records. Abandoned
groups would then fill the shard, so a shard that is nearly full evicts the empty groups that have been idle longest.

A coordinator that missed a deletion while loading or down detects it after loading. Apache Kafka keeps such offsets until they expire.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Final, final

from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.coordinator.deadlines import Deadlines
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.group.offsets.store import OffsetStore
from odradek.coordinator.group.records import offset_tombstone
from odradek.coordinator.group.settings import GroupSettings
from odradek.coordinator.record import CoordinatorRecord
from odradek.coordinator.shard import Moment, Outcome
from odradek.metadata.image import MetadataImage

# Limits per chunk. Each corresponds to about ten milliseconds.
TOMBSTONES_PER_PART_MAX: Final = 500
OFFSETS_PER_PART_MAX: Final = 10_000
# The delay between chunks.
PAUSE_MS: Final = 1
# Eviction keeps this share of `groups_max` free for new groups.
FREE_GROUPS_RATIO: Final = 0.1
# Apache Kafka's default retention. A group that Kafka would keep is never evicted.
EVICTED_IDLE_MS_MIN: Final = 7 * 86_400_000
_NEVER_MS: Final = 1 << 62

Action = Callable[[Moment], Outcome]
# The tombstones of one step, and the number of offsets scanned. If they fill a chunk, they are replayed before the next step.
Step = tuple[list[CoordinatorRecord], int]


@final
class OffsetCleaning:
    """Cleans up the offsets of a shard. `image` returns the shard's latest metadata image."""

    __slots__ = ("_deadlines", "_forget_group", "_groups", "_image", "_offsets", "_settings", "_to_look_at")

    def __init__(
        self,
        groups: Groups,
        offsets: OffsetStore,
        deadlines: Deadlines[Action],
        settings: Callable[[], GroupSettings],
        image: Callable[[], MetadataImage],
        forget_group: Callable[[Group], list[CoordinatorRecord]],
    ) -> None:
        """`forget_group` returns the tombstones for an empty group without offsets."""
        self._groups = groups
        self._offsets = offsets
        self._deadlines = deadlines
        self._settings = settings
        self._image = image
        self._forget_group = forget_group
        # (group id, topic) pairs to scan for offsets of deleted topics. None stands for all topics of the group.
        self._to_look_at: deque[tuple[str, str | None]] = deque()

    def begin(self, now: Moment) -> None:
        """Start cleaning after the shard has loaded."""
        self._to_look_at.extend((group_id, None) for group_id in self._offsets.groups())
        self._look_at_topics(now)
        self._schedule_expiry(now)

    def _go_on(self, subject: str, steps: Iterator[Step], then: Callable[[Moment], None], now: Moment) -> Outcome:
        """Run one chunk of `steps` and schedule the next. Call `then` after the last."""
        outcome = Outcome(is_atomic=False)
        offsets_count = 0
        for records, count in steps:
            outcome.records += records
            offsets_count += count
            if len(outcome.records) >= TOMBSTONES_PER_PART_MAX or offsets_count >= OFFSETS_PER_PART_MAX:
                self._deadlines.set(subject, now.monotonic_ms + PAUSE_MS, lambda late: self._go_on(subject, steps, then, late))
                return outcome
        then(now)
        return outcome

    # Deleted topics

    def on_topics_deleted(self, deleted: Mapping[str, Uuid], now: Moment) -> list[CoordinatorRecord]:
        """Return the tombstones that are needed immediately, and schedule the rest. `deleted` maps topic names to ids."""
        if not deleted:
            return []
        at_once = {pending: None for pending in self._offsets.pending_offsets() if pending[1] in deleted}
        for group_id in self._offsets.groups():
            by_topic = self._offsets.of_group(group_id)
            for topic in by_topic.keys() & deleted.keys():
                self._to_look_at.append((group_id, topic))
                for index, committed in by_topic[topic].items():
                    if committed.topic_id == ZERO_UUID:
                        at_once[group_id, topic, index] = None
        self._look_at_topics(now)
        return [offset_tombstone(group_id, topic, index) for group_id, topic, index in at_once]

    def _look_at_topics(self, now: Moment) -> None:
        if self._to_look_at and "topics" not in self._deadlines:
            steps = self._offsets_of_deleted_topics()
            self._deadlines.set("topics", now.monotonic_ms, lambda late: self._go_on("topics", steps, self._look_at_topics, late))

    def _offsets_of_deleted_topics(self) -> Iterator[Step]:
        while self._to_look_at:
            group_id, only = self._to_look_at.popleft()
            by_topic = self._offsets.of_group(group_id)
            for topic in list(by_topic) if only is None else [only]:
                is_complete = False
                while not is_complete:
                    by_partition = by_topic.get(topic, {})
                    gone = self._gone(group_id, topic, by_partition)
                    is_complete = len(gone) <= TOMBSTONES_PER_PART_MAX
                    yield [offset_tombstone(group_id, topic, index) for index in gone[:TOMBSTONES_PER_PART_MAX]], len(by_partition) + 1

    def _gone(self, group_id: str, topic: str, by_partition: Mapping[int, CommittedOffset]) -> list[int]:
        """Return the partitions whose offsets belong to a deleted topic.

        Partitions with a pending transactional offset for the recreated topic are skipped, because a tombstone would delete it too.
        """
        found = self._image().topics.by_name.get(topic)
        return [
            index
            for index, committed in by_partition.items()
            if (found is None or not committed.is_of_topic(found.id)) and not self._offsets.is_pending(group_id, topic, index)
        ]

    # Retention

    def _schedule_expiry(self, now: Moment) -> None:
        self._deadlines.set("expiry", now.monotonic_ms + self._settings().offsets_retention_check_interval_ms, self._expire)

    def _expire(self, now: Moment) -> Outcome:
        """Delete expired offsets, and empty groups that have no offsets left."""
        return self._go_on("expiry", self._expired_offsets(now.wall_ms), self._schedule_expiry, now)

    def _expired_offsets(self, now_ms: int) -> Iterator[Step]:
        retention_ms = self._settings().offsets_retention_ms
        for group_id in list(self._groups.ids):
            yield from self._expire_group(group_id, now_ms, _NEVER_MS if retention_ms is None else retention_ms)
        if retention_ms is None:
            yield from self._evict_idle_groups(now_ms)

    def _evict_idle_groups(self, now_ms: int) -> Iterator[Step]:
        groups_max = self._settings().groups_max
        kept_count = int(groups_max * (1 - FREE_GROUPS_RATIO))
        if len(self._groups) <= kept_count:
            return
        # The expiry of this pass is replayed first, so that its groups do not count.
        yield [], OFFSETS_PER_PART_MAX
        idle_groups: list[tuple[int, str]] = []
        for group_id in list(self._groups.ids):
            idle_since_ms = self._idle_since_ms(group_id)
            if idle_since_ms is not None and now_ms - idle_since_ms >= EVICTED_IDLE_MS_MIN:
                idle_groups.append((idle_since_ms, group_id))
            yield [], sum(map(len, self._offsets.of_group(group_id).values())) + 1
        excess_count = max(0, len(self._groups) - kept_count)
        for idle_since_ms, group_id in sorted(idle_groups)[:excess_count]:
            # The group can have returned between two chunks.
            if self._idle_since_ms(group_id) == idle_since_ms:
                yield from self._expire_group(group_id, now_ms, EVICTED_IDLE_MS_MIN)

    def _idle_since_ms(self, group_id: str) -> int | None:
        """Return when an empty group last had a member or committed an offset. None if it is in use or has no offsets."""
        group = self._groups.get(group_id)
        if group is None or not group.is_empty or self._offsets.has_pending(group_id):
            return None
        times_ms = [
            max(committed.commit_timestamp_ms, group.expiry_base_ms(committed) or 0)
            for by_partition in self._offsets.of_group(group_id).values()
            for committed in by_partition.values()
        ]
        return max(times_ms, default=None)

    def _expire_group(self, group_id: str, now_ms: int, retention_ms: int) -> Iterator[Step]:
        is_complete = False
        while not is_complete:
            group = self._groups.get(group_id)
            # Share groups never expire, because their offsets are stored by the share coordinator.
            if group is None or group.type_name == "share":
                break
            expired, offsets_count = self._expired_of(group, now_ms, retention_ms)
            is_complete = len(expired) <= TOMBSTONES_PER_PART_MAX
            records = [offset_tombstone(group_id, topic, index) for topic, index in expired[:TOMBSTONES_PER_PART_MAX]]
            if len(expired) == offsets_count and is_complete and group.is_empty and not self._offsets.has_pending(group_id):
                records += self._forget_group(group)
            yield records, offsets_count + 1

    def _expired_of(self, group: Group, now_ms: int, retention_ms: int) -> tuple[list[tuple[str, int]], int]:
        """Return the group's partitions with expired offsets, and its total number of offsets."""
        group_id = group.group_id
        expired: list[tuple[str, int]] = []
        offsets_count = 0
        for topic, by_partition in self._offsets.of_group(group_id).items():
            offsets_count += len(by_partition)
            if group.is_subscribed_to(topic):
                continue
            for index, committed in by_partition.items():
                base_ms = group.expiry_base_ms(committed)
                if base_ms is None or not committed.is_expired(base_ms, now_ms, retention_ms):
                    continue
                if not self._offsets.is_pending(group_id, topic, index):
                    expired.append((topic, index))
        return expired, offsets_count
