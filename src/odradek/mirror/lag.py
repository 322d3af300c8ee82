"""Computes a flow's replication lag and problems from data in the clusters, so the mirror need not be running.

Without the source, the progress in the target still has the lag that the mirror saw last.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.base.streams_topics import is_repartition_topic
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import ClientError, ConnectionLost, NoBrokersAvailable
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.mirror.copy_checks import Condition, CopyEnds, StoredCopies, copies_under_other_names, first_foreign_offset
from odradek.mirror.core.copy_state import CopyState
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.origin import Origin
from odradek.mirror.reading import topic_id_of
from odradek.mirror.screening import Screening
from odradek.mirror.topic_keeping import REPLACES_TIMESTAMPS, TIMESTAMP_TYPE
from odradek.mirror.topic_selection import select_topics
from odradek.mirror.topic_tail import TIMEOUT_S, first_record

# An unreachable source must not delay a command for long.
SOURCE_TIMEOUT_MS: Final = "10000"


@final
@dataclass(slots=True)
class TopicLag:
    """A topic's replication lag. `lag_ms` is the age of the oldest record that is not copied yet, if there is one and its age is known."""

    topic: str
    copy: str
    partition_count: int
    lag: int = 0
    lag_ms: int | None = None
    problems: list[str] = field(default_factory=list)
    # Whether a service in the target uses the topic, so that it is not copied.
    is_service_state: bool = False


@final
@dataclass(slots=True)
class StoredLag:
    """A topic's lag when the mirror last stored its progress. `lag` is None if MirrorMaker 2 or an earlier release stored it."""

    topic: str
    copy: str
    partition_count: int = 0
    lag: int | None = 0
    stored_ms: int = 0
    problems: list[str] = field(default_factory=list)


def is_outage(error: ClientError) -> bool:
    """Whether a cluster did not respond. One that denies a request is not lost."""
    return isinstance(error, NoBrokersAvailable | ConnectionLost | TimeoutError)


def impatient_source(flow: Flow) -> Admin:
    return Admin(settings={"default.api.timeout.ms": SOURCE_TIMEOUT_MS} | flow.source.admin())


async def source_outage(flow: Flow) -> str | None:
    """Why the source is unreachable, or None. Raises ClientError if it rejects the request."""
    try:
        async with impatient_source(flow) as source:
            await source.describe_topics([])
    except ClientError as error:
        if not is_outage(error):
            raise
        return str(error)
    return None


async def topic_lags(flow: Flow, now_ms: int) -> list[TopicLag]:
    """Return the lag of every topic that the flow selects.

    Raises:
        ClientError: a request to one of the clusters failed.
    """
    async with Admin(settings=flow.source.admin()) as source, Admin(settings=flow.target.admin()) as target:
        described = (await source.describe_topics(None)).topics
        selection = await select_topics(flow, described, target)
        topics = {name: topic for name, topic in described.items() if name in selection.copied}
        source_ids = {name: topic_id_of(topic) for name, topic in topics.items()}
        partitions = [TopicPartition(name, index) for name, topic in topics.items() for index in topic.partitions]
        starts = (await source.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=TIMEOUT_S)).all()
        # The mirror copies only committed records, and a read past the last stable offset would wait for the open transaction.
        ends = await PartitionReader(source.requester, TIMEOUT_S).ends(list(await source.log_end_offsets(partitions)))
        copies = await StoredCopies.read(flow, source, target, partitions)
        screening = Screening(flow, source, target, copies.progress, is_copying=False)
        await screening.refresh(source_ids, copies.ids)
        origins = screening.origins.by_partition
        lags = {name: TopicLag(name, flow.naming.in_target(name), len(topics[name].partitions)) for name in sorted(topics)}
        held = await screening.services.obstacles_by_name(topics)
        next_offsets = await _next_offsets(source, copies, source_ids, list(ends))
        for partition, end in ends.items():
            uncopied = range(max(next_offsets.get(partition, 0), starts[partition]), end)
            await _add_lag(lags[partition.topic], source, screening, partition, uncopied, now_ms)
            expected = (next_offsets[partition] or copies.progress[partition].empty_to) if partition in next_offsets else None
            if problem := _gap_problem(flow, partition, expected, starts[partition], origins.get(partition)):
                lags[partition.topic].problems.append(problem)
        for name, problems in (await _copy_problems(flow, target, copies, origins)).items():
            lags[name].problems += problems
    for name, lag in lags.items():
        if name in held:
            lag.problems, lag.is_service_state = [held[name]], True
        elif name not in copies.ids and not lag.problems and copies.progress:
            lag.problems.append("it has no copy yet; if the target rejects the topic, the mirror logs the reason")
    for name, reason in sorted(selection.uncertain.items()):
        lags[name] = TopicLag(name, flow.naming.in_target(name), len(described[name].partitions), problems=[reason])
    return list(lags.values())


def _gap_problem(flow: Flow, partition: TopicPartition, next_offset: int | None, log_start: int, origin: Origin | None) -> str:
    """Why the partition is stopped, if the source has deleted its next records."""
    if flow.skips_deleted_records or next_offset is None or is_repartition_topic(partition.topic):
        return ""
    first = next_offset if origin is None else origin.next_new(next_offset)
    if first >= log_start:
        return ""
    return (
        f"partition {partition.partition} is stopped, because offsets {first} to {log_start - 1} were deleted before they were copied; "
        "set skip.deleted.records=true, or delete the copy"
    )


async def stored_lags(flow: Flow) -> list[StoredLag]:
    """Return the last known lag of every topic that has a progress. Raises ClientError if a request to the target fails."""
    async with Admin(settings=flow.target.admin()) as target:
        copies = await StoredCopies.read(flow, None, target, None)
        # Whether the source has the target's other records is known only to the source.
        problems = await _copy_problems(flow, target, copies, None)
    lags: dict[str, StoredLag] = {}
    for partition in sorted(copies.conditions):
        topic, progress = partition.topic, copies.progress[partition]
        lag = lags.setdefault(topic, StoredLag(topic, flow.naming.in_target(topic), problems=problems.get(topic, [])))
        lag.partition_count += 1
        lag.stored_ms = max(lag.stored_ms, progress.stored_ms or 0)
        is_known = copies.conditions[partition] is Condition.INTACT
        lag.lag = lag.lag + progress.lag if is_known and lag.lag is not None and progress.lag is not None else None
    return list(lags.values())


async def _next_offsets(
    source: AdminClient, copies: StoredCopies, source_ids: Mapping[str, str | None], partitions: Sequence[TopicPartition]
) -> dict[TopicPartition, int]:
    """Where a mirror would resume, for the partitions whose progress still applies."""
    positions = {}
    for partition in partitions:
        progress, condition = copies.progress.get(partition), copies.conditions.get(partition)
        if progress is None or condition is Condition.DELETED or not progress.applies_to(source_ids[partition.topic]):
            continue
        positions[partition] = progress.position
        if condition is Condition.TRUNCATED:
            kept_until = copies.offsets[partition].translated_back(copies.ends[partition].high_watermark)
            positions[partition] = progress.position.at(kept_until or 0)
    checked = await check_positions(source.requester, positions, TIMEOUT_S)
    return {partition: (found.resume if isinstance(found, LogDiverged) else found).offset for partition, found in checked.items()}


async def _add_lag(
    lag: TopicLag, source: AdminClient, screening: Screening, partition: TopicPartition, uncopied: range, now_ms: int
) -> None:
    origin = screening.origins.by_partition.get(partition)
    ranges = [uncopied] if origin is None else list(origin.new_ranges(uncopied))
    # Ranges that have only transaction markers and aborted records do not count as lag.
    first = await first_record(source, partition, ranges)
    if first is None:
        return
    lag.lag += sum(len(offsets) for offsets in ranges if offsets.stop > first.offset)
    # A record from the future, as after the clock was set back, has an unknown age.
    if first.timestamp <= now_ms + CLOCK_DIFFERENCE_MS_MAX:
        lag.lag_ms = max(lag.lag_ms or 0, now_ms - first.timestamp)
    if conflict := await screening.first_conflict(partition, [first], asyncio.get_running_loop().time()):
        lag.problems.append(f"partition {partition.partition} is blocked at offset {first.offset}: {conflict.reason}")


async def _copy_problems(
    flow: Flow, target: AdminClient, copies: StoredCopies, origins: Mapping[TopicPartition, Origin] | None
) -> dict[str, list[str]]:
    problems: defaultdict[str, list[str]] = defaultdict(list)
    for topic, reason in (await _missing_copies(flow, target, copies)).items():
        problems[topic].append(reason)
    for partition, ends in sorted(copies.ends.items()):
        if copies.conditions.get(partition) is Condition.TRUNCATED:
            problems[partition.topic].append(f"{flow.copy_of(partition)} has lost its last records; a running mirror copies them again")
        elif problem := await _other_writer(flow, target, copies, partition, ends, origins):
            problems[partition.topic].append(problem)
    names = {flow.naming.in_target(topic): topic for topic in copies.ids}
    settings = (await target.topic_settings(list(names), [TIMESTAMP_TYPE])).done if names else {}
    for name, found in settings.items():
        if TIMESTAMP_TYPE in found and found[TIMESTAMP_TYPE].value == "LogAppendTime":
            problems[names[name]].append(REPLACES_TIMESTAMPS)
    return problems


async def _missing_copies(flow: Flow, target: AdminClient, copies: StoredCopies) -> dict[str, str]:
    """Why a topic's progress does not describe the copy that the flow names."""
    missing = {each: copies.progress[each] for each, condition in copies.conditions.items() if condition is Condition.DELETED}
    names = await copies_under_other_names(flow, target, missing)
    problems = {}
    for (topic, _), progress in sorted(missing.items()):
        if topic in names:
            problems[topic] = (
                f"the mirror last ran with another replication policy, and its copy is {names[topic]}, not {flow.naming.in_target(topic)}; "
                "pass the same file or --set options as to `odradek mirror run`"
            )
        else:
            doubt = "" if progress.copy and progress.copy.topic_id else ", unless the mirror ran with another replication policy"
            problems[topic] = f"its copy was deleted{doubt}; a running mirror copies it again from the start"
    return problems


async def _other_writer(
    flow: Flow,
    target: AdminClient,
    copies: StoredCopies,
    partition: TopicPartition,
    ends: CopyEnds,
    origins: Mapping[TopicPartition, Origin] | None,
) -> str | None:
    copy, progress = flow.copy_of(partition), copies.progress.get(partition)
    origin = None if origins is None else origins.get(partition)
    state = CopyState(None) if progress is None or copies.conditions[partition] is Condition.DELETED else progress.copy
    if state is None:
        return None
    if origin is None:
        offset = state.shared_from
        if offset is None and origins is not None:
            offset = await first_foreign_offset(target, copy, state, None, range(ends.stable))
        if offset is not None:
            return f"{copy} has records of another writer, from offset {offset}"
        lost = await first_record(target, copy, state.other_ranges(range(min(state.checked_to, ends.stable))))
        return None if lost is None else f"{copy} has records that its source has lost, from offset {lost.offset}"
    offset = await first_foreign_offset(target, copy, state, origin, range(ends.stable))
    if offset is None:
        return None
    ranges = [
        other
        for other in state.other_ranges(range(offset, ends.stable))
        if other != range(state.end, state.end + 1) or other.start == offset
    ]
    offsets = ", ".join(f"{other.start} to {other.stop - 1}" for other in ranges)
    return f"{copy} has records in {flow.target.alias} that never reached {flow.source.alias}, at offsets {offsets}"
