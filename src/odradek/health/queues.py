"""The line of the work queues: the open records in the DLQs of workers and share groups, and the jobs that retention has deleted.

Only one group writes to an automatic DLQ, so its open jobs are counted from offsets, without reading a record. Groups can share any other
DLQ, so its records must be read. That can take longer than a check, and finds only warnings, so an unfinished search fails no check.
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
from odradek.client.connection.core.cluster import Cluster, TopicDescription
from odradek.client.consumer.core.skipped_records import REPORTED_MS
from odradek.client.dead_letters.core.letter import Owner, OwnerKind
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.errors import BrokerError
from odradek.health.readings import Readings
from odradek.health.verdict import Level, Line, Problem
from odradek.toolkit.dead_letters.discovery import likely_topics
from odradek.toolkit.dead_letters.resolution import read_queue


async def check_queues(readings: Readings, line: Line) -> None:
    if await readings.is_read_only():
        line.set(Level.ABSENT, "no coordinators until this cluster is promoted")
        return
    _, cluster = await readings.metadata()
    summaries = [await _check_share_groups(readings, cluster, line), await _check_other_dlqs(readings, cluster, line)]
    if any(summaries):
        line.summary = ", ".join(filter(None, summaries))
    else:
        line.set(Level.ABSENT, "none")


async def _check_share_groups(readings: Readings, cluster: Cluster, line: Line) -> str | None:
    """Add the problems to the line, and return a summary if there is a share group or an automatic DLQ."""
    admin = readings.admin
    groups = await admin.list_groups() if readings.sample is None else [group.listing for group in readings.sample.groups.values()]
    share_ids = [group.group_id for group in groups if group.type == SHARE]
    dlqs = [cluster.topics[name] for name in sorted(filter(is_share_dlq, cluster.topics))]
    if not share_ids and not dlqs:
        return None
    counts, gap_problems = await asyncio.gather(
        _open_counts(admin, dlqs, [group.group_id for group in groups], readings.timeout_s),
        _gap_problems(admin, share_ids, readings.now_ms),
    )
    line.problems += gap_problems
    for name, count in counts.items():
        if count:
            line.problems.append(_dlq_problem(name, counted(count, "open job")))
    return f"{counted(len(share_ids), 'share group')}, {counted(sum(counts.values()), 'open job')} in automatic DLQs"


async def _check_other_dlqs(readings: Readings, cluster: Cluster, line: Line) -> str | None:
    """Add the problems to the line, and return a summary if a group has such a DLQ or the search is unfinished."""
    if all(map(is_share_dlq, likely_topics(cluster.topics))):
        return None
    is_complete = await readings.optional(_search(readings))
    queues = [queue for queue in readings.queue_finder.found if not is_share_dlq(queue.topic)]
    for queue in queues:
        if queue.waiting:
            amount = _dead_letters(queue.waiting, is_partial=queue.is_partial)
            line.problems.append(_dlq_problem(queue.topic, f"{amount} of the group {queue.group_id}"))
    total = sum(queue.waiting for queue in queues)
    is_partial = not is_complete or any(queue.is_partial for queue in queues)
    if is_partial and not total:
        return "the search for dead letters did not finish"
    if not queues:
        return None
    return f"{_dead_letters(total, is_partial=is_partial)} in {counted(len({queue.topic for queue in queues}), 'DLQ')}"


async def _search(readings: Readings) -> bool:
    return await readings.queue_finder.search(readings.admin, await readings.group_sample())


def _dead_letters(count: int, *, is_partial: bool) -> str:
    text = counted(count, "dead letter")
    return f"at least {text}" if is_partial else text


def _dlq_problem(topic: str, contents: str) -> Problem:
    detail = "Fix the cause, and then retry or discard them."
    return Problem(Level.WARNING, f"The DLQ {topic} has {contents}", detail, show_command(topic))


def show_command(dlq_topic: str) -> tuple[str, ...]:
    """The command of every problem that reports the open records of this DLQ."""
    return ("dlq", "show", dlq_topic)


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
