"""Stores which dead letters are resolved, for every owner except the connectors of our Connect workers, which store that themselves.

The state is the committed offsets of the group `GROUP.dead-letters`, with metadata in the format of `Consumer.process`. So the command
and every console see the same state, and the DLQ topic itself never changes. If the resolved records are too scattered for a commit's
metadata, they are written to the compacted topic `TOPIC.resolved`, and the metadata has the offset of that record.

State that is lost or unreadable lists records as open again. It never hides an open one.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing, contextmanager, suppress
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.share_dlq_names import GROUP_SUFFIX, RESOLVED_ROLE, companion_name
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_calls import CommitOffsets, Committed, FetchOffsets
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.client.dead_letters.core.letter import Owner, OwnerKind
from odradek.client.dead_letters.core.offset_set import OffsetSet
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.errors import BrokerError
from odradek.client.processing.core.finished_offsets import FinishedOffsets, from_metadata, metadata_capacity, size_bound, to_metadata
from odradek.client.producer.producer import Producer
from odradek.toolkit.dead_letters.reading import read_pages, stored_ranges

COMMIT_TIMEOUT_S: Final = 30
# The default of the brokers' offset.metadata.max.bytes.
_METADATA_CHARACTERS_MAX: Final = 4_096
_OVERFLOW_MARKER: Final = "odradek.resolved:"
_OVERFLOW_POINTER: Final = re.compile(re.escape(_OVERFLOW_MARKER) + "([0-9]{1,18})")
_OVERFLOW_SETTINGS: Final = {"cleanup.policy": "compact", "segment.bytes": str(16 << 20)}
# Offsets normally expire after a week, but a DLQ keeps its records.
_RETENTION_MS: Final = 100 * 365 * 86_400_000

# Returns a producer that has not been started.
NewProducer = Callable[[], Producer]


def state_group(topic: str, owner: Owner) -> str:
    """The group whose offsets hold the state."""
    if not owner.name:
        return f"{topic}.{owner.kind}{GROUP_SUFFIX}"
    if owner.kind is OwnerKind.CONNECTOR:
        return f"connect-{owner.name}{GROUP_SUFFIX}"
    return owner.name + GROUP_SUFFIX


async def read_queue(admin: AdminClient, topic: TopicDescription, owner: Owner) -> Queue:
    """Raises ClientError."""
    queue = Queue(topic.name, owner)
    group_id = state_group(topic.name, owner)
    # The offsets of an automatic DLQ need no ACL of this group, but only if the request names the topic.
    call = FetchOffsets(partitions=[TopicPartition(topic.name, index) for index in topic.partitions])
    with _naming(group_id):
        commits = (await admin.requester.ask(call, [group_id], Deadline.after(COMMIT_TIMEOUT_S))).single()
    if not commits:
        return queue
    for partition, stored in (await stored_ranges(admin, topic)).items():
        commit = commits.get(partition)
        # State past the end describes records that a truncation or a restore has removed, and new ones get their offsets.
        if commit is None or commit.offset > stored.until:
            continue
        resolved = _from_commit(commit, stored.until)
        if pointer := _OVERFLOW_POINTER.fullmatch(commit.metadata):
            overflow = await _read_overflow(admin, topic, _overflow_key(topic, owner, partition.partition), int(pointer[1]))
            if overflow.end <= stored.until:
                resolved.update(overflow)
        queue.resolved[partition.partition] = resolved
    return queue


async def store_queue(admin: AdminClient, topic: TopicDescription, queue: Queue, new_producer: NewProducer) -> None:
    """Store the queue's state, together with what others have resolved since it was read. Raises ClientError."""
    if (await admin.describe_topics([topic.name])).topics[topic.name].topic_id != topic.topic_id:
        raise BrokerError(ErrorCode.UNKNOWN_TOPIC_ID, f"the topic {topic.name} was deleted while its dead letters were being resolved")
    current = await read_queue(admin, topic, queue.owner)
    commits = {}
    for partition, stored in (await stored_ranges(admin, topic)).items():
        index = partition.partition
        resolved = queue.resolved[index]
        resolved.add_range(0, stored.first)
        resolved.update(current.resolved[index])
        metadata = _to_metadata(resolved, topic.partitions[index].leader_epoch)
        if metadata is None:
            offset = await _write_overflow(admin, topic, _overflow_key(topic, queue.owner, index), resolved, new_producer)
            metadata = f"{_OVERFLOW_MARKER}{offset}"
        commits[partition] = OffsetAndMetadata(resolved.floor, metadata)
    group_id = state_group(topic.name, queue.owner)
    outcomes = await admin.requester.ask(CommitOffsets(commits, retention_ms=_RETENTION_MS), [group_id], Deadline.after(COMMIT_TIMEOUT_S))
    with _naming(group_id):
        for error in outcomes.single().values():
            if error is not None:
                raise error


@contextmanager
def _naming(group_id: str) -> Iterator[None]:
    """A broker's error does not name the group, and a user would take it for the worker's."""
    try:
        yield
    except BrokerError as error:
        raise BrokerError(error.code, f"the group {group_id}, which stores the resolved dead letters: {error.message}") from error


def _from_commit(commit: Committed, end_offset: int) -> OffsetSet:
    resolved = OffsetSet(commit.offset)
    finished = from_metadata(commit.metadata, commit.offset)
    if finished is not None and finished.end <= end_offset:
        position = finished.start
        for gap in (*sorted(finished.unfinished), finished.end):
            resolved.add_range(position, gap)
            position = gap + 1
    return resolved


def _to_metadata(resolved: OffsetSet, leader_epoch: int) -> str | None:
    """Return None if the state does not fit."""
    capacity = metadata_capacity(_METADATA_CHARACTERS_MAX)
    if size_bound(resolved.gap_count, resolved.end - resolved.floor) > capacity:
        return None
    return to_metadata(FinishedOffsets(resolved.floor, resolved.end, frozenset(resolved.gaps()), leader_epoch), capacity)


def _overflow_key(topic: TopicDescription, owner: Owner, partition: int) -> bytes:
    key: Mapping[str, object] = {"owner": str(owner), "topic_id": str(topic.topic_id), "partition": partition}
    return json.dumps(key).encode()


async def _read_overflow(admin: AdminClient, topic: TopicDescription, key: bytes, offset: int) -> OffsetSet:
    """Compaction may have replaced the record at `offset` with a later one, which has at least the same offsets."""
    name = companion_name(topic.name, RESOLVED_ROLE)
    overflow_topic = (await admin.describe_topics([name])).topics[name]
    if overflow_topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return OffsetSet()
    if overflow_topic.error_code != ErrorCode.NONE:
        raise BrokerError(overflow_topic.error_code, f"the topic {name}, which lists resolved dead letters, cannot be read")
    partition = TopicPartition(name, 0)
    stored = (await stored_ranges(admin, overflow_topic))[partition]
    async with aclosing(read_pages(admin, {partition: OffsetRange(max(offset, stored.first), stored.until)})) as pages:
        async for page in pages:
            for record in (letter.record for letter in page.letters if letter.record.key == key):
                with suppress(ValueError):
                    return OffsetSet.parse((record.value or b"").decode())
    return OffsetSet()


async def _write_overflow(admin: AdminClient, topic: TopicDescription, key: bytes, resolved: OffsetSet, new_producer: NewProducer) -> int:
    name = companion_name(topic.name, RESOLVED_ROLE)
    try:
        if not (await admin.describe_topics([name])).topics[name].partitions:
            (await admin.create_topics({name: NewTopic(partition_count=1, settings=_OVERFLOW_SETTINGS)})).single()
        async with new_producer() as producer:
            written = await producer.send(name, resolved.packed().encode(), key=key, partition=0)
    except BrokerError as error:
        problem = f"the resolved dead letters are too scattered for a commit, and cannot be written to the topic {name}: {error.message}"
        raise BrokerError(error.code, problem) from error
    assert written.offset is not None, "the producer waits for acknowledgements"
    return written.offset
