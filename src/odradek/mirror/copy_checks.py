"""Compares a flow's stored progress with what its copies hold now. The running mirror, `status` and `failover` share these checks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, final

from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.origin import Origin
from odradek.mirror.core.progress import Progress
from odradek.mirror.reading import ProgressTail, copied_offsets_of, has_run, topic_id_of
from odradek.mirror.topic_tail import TIMEOUT_S, first_record


class Condition(Enum):
    """How a copy relates to the stored progress."""

    INTACT = "intact"
    DELETED = "deleted"
    TRUNCATED = "truncated"


class CopyEnds(NamedTuple):
    """The high watermark and the last stable offset of a copy."""

    high_watermark: int
    stable: int


async def copy_ids_of(flow: Flow, target: AdminClient, topics: Collection[str]) -> dict[str, str | None]:
    """The ids of the copies that exist, by source topic. Raises ClientError."""
    names = {flow.naming.in_target(topic): topic for topic in topics}
    described = (await target.describe_topics(names)).topics if names else {}
    return {names[name]: topic_id_of(topic) for name, topic in described.items() if topic.partitions}


async def copy_ends_of(flow: Flow, target: AdminClient, partitions: Collection[TopicPartition]) -> dict[TopicPartition, CopyEnds]:
    """By source partition, without copies that do not exist or have no leader. Raises ClientError."""
    copies = {flow.copy_of(partition): partition for partition in partitions}
    ends = await target.log_end_offsets(copies)
    if not ends:
        return {}
    call = ListOffsets(LATEST_TIMESTAMP, isolation_level=IsolationLevel.READ_COMMITTED)
    stable = (await target.requester.ask(call, list(ends), Deadline.after(TIMEOUT_S))).done
    return {copies[copy]: CopyEnds(ends[copy], min(offset, ends[copy])) for copy, offset in stable.items()}


async def condition_of(
    flow: Flow,
    source: AdminClient | None,
    target: AdminClient,
    partition: TopicPartition,
    *,
    progress: Progress,
    offsets: CopiedOffsets,
    copy_ids: Mapping[str, str | None],
    ends: CopyEnds | None,
) -> Condition:
    """`source` is None if it is unreachable. Raises ClientError."""
    if progress.copy is None and not progress.is_mapped_by(offsets):
        return Condition.INTACT
    if partition.topic not in copy_ids or not progress.applies_to_copy(copy_ids[partition.topic]):
        return Condition.DELETED
    if ends is None:
        return Condition.INTACT
    if progress.copy is not None:
        return Condition.TRUNCATED if ends.high_watermark < progress.copy.end else Condition.INTACT
    is_intact = await has_last_copy(source, partition, target, flow.copy_of(partition), offsets)
    return Condition.INTACT if is_intact else Condition.DELETED


async def copies_under_other_names(flow: Flow, target: AdminClient, missing: Mapping[TopicPartition, Progress]) -> dict[str, str]:
    """Find the copies that only seem deleted, because another replication policy named them. By source topic. Raises ClientError."""
    topics = {progress.copy.topic_id: each.topic for each, progress in missing.items() if progress.copy and progress.copy.topic_id}
    described = (await target.describe_topics(None)).topics if topics else {}
    names = {topics[copy_id]: name for name, topic in described.items() if (copy_id := topic_id_of(topic)) and copy_id in topics}
    # A broker with stale metadata may still report a deleted copy.
    return {topic: name for topic, name in names.items() if name != flow.naming.in_target(topic)}


async def has_last_copy(
    source: AdminClient | None, original: TopicPartition, target: AdminClient, copy: TopicPartition, offsets: CopiedOffsets
) -> bool:
    """Identify a copy whose progress has no topic id by its last mapped record. A record that has expired proves nothing."""
    last = offsets.runs[-1]
    if (await target.log_end_offsets([copy])).get(copy, 0) < offsets.copy_end:
        return False
    source_end = offsets.source_end
    if source is None or not last.length or (await source.log_end_offsets([original])).get(original, 0) < source_end:
        return True
    wanted = await first_record(source, original, [range(source_end - 1, source_end)])
    found = await first_record(target, copy, [range(offsets.copy_end - 1, offsets.copy_end)])
    if wanted is None or found is None or (wanted.key, wanted.value) == (found.key, found.value):
        return True
    # A restored source has other records too, and then the copy is not at fault.
    first = offsets.runs[0] if offsets.runs[0].length else offsets.runs[min(1, len(offsets.runs) - 1)]
    wanted = await first_record(source, original, [range(first.source, first.source + 1)])
    found = await first_record(target, copy, [range(first.copy, first.copy + 1)])
    return wanted is None or found is None or (wanted.key, wanted.value) == (found.key, found.value)


async def first_foreign_offset(
    target: AdminClient, copy: TopicPartition, state: CopyState, origin: Origin | None, unchecked: range
) -> int | None:
    """The first record in `unchecked` that another writer has written, and that the source does not have. Raises ClientError."""
    first = max(unchecked.start, state.checked_to if origin is None else origin.copied_until)
    # The offset after the flow's last record has its marker.
    ranges = [
        other for other in state.other_ranges(range(first, unchecked.stop)) if not state.end or other != range(state.end, state.end + 1)
    ]
    record = await first_record(target, copy, ranges)
    return None if record is None else record.offset


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StoredCopies:
    """A flow's stored state and the condition of its copies, for commands. Everything is by source topic or partition."""

    progress: Mapping[TopicPartition, Progress]
    offsets: Mapping[TopicPartition, CopiedOffsets]
    ids: Mapping[str, str | None]
    ends: Mapping[TopicPartition, CopyEnds]
    # Only partitions that have a progress.
    conditions: Mapping[TopicPartition, Condition]

    @staticmethod
    async def read(
        flow: Flow, source: AdminClient | None, target: AdminClient, partitions: Collection[TopicPartition] | None
    ) -> StoredCopies:
        """Without `partitions`, check all that have a progress. Raises ClientError."""
        stored = ProgressTail(target, flow.source.alias)
        # The progress is read before the ends, so that a running mirror cannot make a copy look truncated.
        await stored.tail.catch_up()
        progress = dict(stored.progress)
        offsets = defaultdict(CopiedOffsets, await copied_offsets_of(flow) if await has_run(flow) else {})
        if partitions is None:
            partitions = [partition for partition in progress if flow.selects(partition.topic)]
        ids = await copy_ids_of(flow, target, {partition.topic for partition in partitions})
        ends = await copy_ends_of(flow, target, partitions)
        # What it has copied in between must not look like the records of another writer.
        await stored.tail.catch_up()
        for each, end in ends.items():
            if (known := stored.progress.get(each, Progress(0)).copy) is not None and known != progress.get(each, Progress(0)).copy:
                checked = progress.get(each, Progress(0)).copy or CopyState(None)
                ends[each] = end._replace(stable=min(end.stable, checked.end))
        conditions = {
            each: await condition_of(
                flow, source, target, each, progress=progress[each], offsets=offsets[each], copy_ids=ids, ends=ends.get(each)
            )
            for each in partitions
            if each in progress
        }
        return StoredCopies(progress=progress, offsets=offsets, ids=ids, ends=ends, conditions=conditions)
