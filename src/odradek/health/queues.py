"""The line of the work queues: the open jobs in the automatic DLQs of share groups, and the jobs that retention has deleted.

Only one group writes to such a DLQ, so its open jobs are counted from offsets, without reading a record.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.base.name_lists import counted
from odradek.base.share_dlq_names import GROUP_SUFFIX, group_part, group_part_of, is_share_dlq
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import SHARE
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.skipped_records import REPORTED_MS
from odradek.client.dead_letters.core.letter import Owner, OwnerKind
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.errors import BrokerError
from odradek.health.readings import Readings
from odradek.health.verdict import Level, Line, Problem
from odradek.toolkit.dead_letters.resolution import read_queue


async def check_queues(readings: Readings, line: Line) -> None:
    if await readings.is_read_only():
        line.set(Level.ABSENT, "no coordinators until this cluster is promoted")
        return
    admin = readings.admin
    _, cluster = await readings.metadata()
    groups = await admin.list_groups() if readings.sample is None else [group.listing for group in readings.sample.groups.values()]
    share_ids = [group.group_id for group in groups if group.type == SHARE]
    dlqs = [cluster.topics[name] for name in sorted(filter(is_share_dlq, cluster.topics))]
    if not share_ids and not dlqs:
        line.set(Level.ABSENT, "none")
        return
    counts, gap_problems = await asyncio.gather(
        _open_counts(admin, dlqs, [group.group_id for group in groups], readings.timeout_s),
        _gap_problems(admin, share_ids, readings.now_ms),
    )
    line.summary = f"{counted(len(share_ids), 'share group')}, {counted(sum(counts.values()), 'open job')} in automatic DLQs"
    line.problems += gap_problems
    for name, count in counts.items():
        if count:
            detail = "Fix the cause, and then retry or discard them."
            line.problems.append(Problem(Level.WARNING, f"The DLQ {name} has {counted(count, 'open job')}", detail, ("dlq", "show", name)))


async def _open_counts(
    admin: AdminClient, dlqs: Collection[TopicDescription], group_ids: Collection[str], timeout_s: float
) -> Mapping[str, int]:
    partitions = [TopicPartition(topic.name, index) for topic in dlqs for index in topic.partitions]
    if not partitions:
        return {}
    # A user who may list a group or its state may read that state. A request for any other group would be audited.
    owners = [name.removesuffix(GROUP_SUFFIX) for name in group_ids]
    owner_by_part = {group_part(name): Owner(OwnerKind.SHARE_GROUP, name) for name in owners}
    readings = [_readable_queue(admin, topic, owner) for topic in dlqs if (owner := owner_by_part.get(group_part_of(topic.name)))]
    queues = {queue.topic: queue for queue in await asyncio.gather(*readings) if queue is not None}
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=timeout_s)).all()
    ends = (await admin.offsets_at(partitions, LATEST_TIMESTAMP, timeout_s=timeout_s)).all()
    counts = dict.fromkeys((topic.name for topic in dlqs), 0)
    for partition in partitions:
        counts[partition.topic] += _open_count(queues.get(partition.topic), partition.partition, starts[partition], ends[partition])
    return counts


async def _readable_queue(admin: AdminClient, topic: TopicDescription, owner: Owner) -> Queue | None:
    try:
        return await read_queue(admin, topic, owner)
    except BrokerError as error:
        if error.code != ErrorCode.GROUP_AUTHORIZATION_FAILED:
            raise
        return None


def _open_count(queue: Queue | None, index: int, start: int, end: int) -> int:
    if queue is None:
        return end - start
    resolved = queue.resolved[index]
    resolved.add_range(0, start)
    return resolved.gap_count + max(end - resolved.end, 0)


async def _gap_problems(admin: AdminClient, share_ids: Collection[str], now_ms: int) -> list[Problem]:
    if not share_ids:
        return []
    problems = []
    for group_id, starts in sorted((await admin.share_groups.starts(share_ids)).done.items()):
        recent = [start.gaps for start in starts.values() if start.gaps is not None and now_ms - start.gaps.last_ms < REPORTED_MS]
        if skipped_count := sum(gaps.skipped_count for gaps in recent):
            title = f"Jobs of the share group {group_id} were deleted before it had finished them"
            detail = f"The group skips {counted(skipped_count, 'offset')}. Add workers, or raise the topic's retention."
            problems.append(Problem(Level.WARNING, title, detail, ("group", "describe", group_id)))
    return problems
