"""Returns a share group's dead letters to its queue, at their original offsets (`protocol/share_requeue.py`).

An offset can have another record by now, after the topic was recreated or restored. Each original is therefore read and compared first.
A dead letter is resolved only after the share coordinator has stored its return.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import aclosing
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import ExplainedError
from odradek.base.identifiers import TopicPartition, Uuid, random_uuid, uuid_to_text
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.share_group_calls import FetchShareStarts
from odradek.client.connection.core.lookups import LeaderLookup
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.dead_letters.core.letter import DeadLetter
from odradek.client.dead_letters.core.queue import Queue
from odradek.client.errors import BrokerError, ConnectionLost
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.protocol.share_requeue import REQUEUE
from odradek.records.record import Record

TIMEOUT_S: Final = 30.0
# Originals that are further apart than this are read with separate fetches.
READ_DISTANCE_MAX: Final = 1_000
_FETCH_BYTES_MAX: Final = 256 << 10
_BACKOFF_S: Final = Backoff(0.1, 2.0)
_OPEN_EPOCH: Final = 0
_CLOSE_EPOCH: Final = -1
# The broker lacks the extension, or the offsets are no longer in the log.
_IMPOSSIBLE: Final = (ErrorCode.INVALID_REQUEST, ErrorCode.OFFSET_OUT_OF_RANGE)


@final
class Requeuer:
    """Needs Describe and Read on the group, and Read on the jobs' topics."""

    def __init__(self, admin: AdminClient, queue: Queue) -> None:
        self.requeued_count = 0
        self._admin = admin
        self._queue = queue
        self._group_id = queue.owner.name

    async def requeue(self, letters: Iterable[DeadLetter]) -> list[DeadLetter]:
        """Requeue the letters and resolve them in the queue. Return those whose original is gone. Raises ClientError and ExplainedError."""
        remaining: list[DeadLetter] = []
        by_partition: defaultdict[TopicPartition, defaultdict[int, list[DeadLetter]]] = defaultdict(lambda: defaultdict(list))
        for letter in letters:
            if letter.origin is None:
                remaining.append(letter)
            else:
                by_partition[TopicPartition(letter.origin.topic, letter.origin.partition)][letter.origin.offset].append(letter)
        topic_ids = await self._topic_ids(by_partition)
        for partition, by_offset in by_partition.items():
            offsets = await self._unchanged_offsets(partition, by_offset)
            if offsets and await self._send(partition, topic_ids[partition.topic], offsets):
                for offset in offsets:
                    for letter in by_offset.pop(offset):
                        self._queue.resolve(letter)
                        self.requeued_count += 1
            for others in by_offset.values():
                remaining += others
        return remaining

    async def _topic_ids(self, partitions: Collection[TopicPartition]) -> dict[str, Uuid]:
        """Check that the group reads the partitions, because headers can be forged."""
        call = FetchShareStarts(include_unstarted=True, require_all=True)
        known = (await self._admin.requester.ask(call, [self._group_id], Deadline.after(TIMEOUT_S))).single()
        for partition in partitions:
            if partition not in known:
                raise ExplainedError(f"the share group {self._group_id} does not read {partition}", help_line="start its worker")
        topics = (await self._admin.describe_topics(sorted({partition.topic for partition in partitions}))).topics
        return {name: topic.topic_id for name, topic in topics.items()}

    async def _unchanged_offsets(self, partition: TopicPartition, by_offset: dict[int, list[DeadLetter]]) -> list[int]:
        reader = PartitionReader(self._admin.requester, TIMEOUT_S, fetch_bytes_max=_FETCH_BYTES_MAX)
        end = (await reader.ends([partition]))[partition]
        offsets = []
        for wanted in _ranges(sorted(offset for offset in by_offset if offset < end), READ_DISTANCE_MAX):
            async with aclosing(reader.read(ReadingPlan({partition: wanted}))) as fetches:
                async for batches in fetches:
                    originals = (record for record in batches.records() if record.offset in by_offset)
                    offsets += [it.offset for it in originals if all(_is_copy(letter.record, it) for letter in by_offset[it.offset])]
        return offsets

    async def _send(self, partition: TopicPartition, topic_id: Uuid, offsets: Sequence[int]) -> bool:
        """Return False if the leader cannot requeue these offsets."""
        deadline = Deadline.after(TIMEOUT_S)
        attempt = 0
        while True:
            try:
                await self._send_once(partition, topic_id, offsets, deadline)
                return True
            except (BrokerError, ConnectionLost) as error:
                if isinstance(error, BrokerError) and error.code in _IMPOSSIBLE:
                    return False
                is_final = isinstance(error, BrokerError) and not error_entry(error.code).retriable
                if is_final or deadline.remaining_s() <= _BACKOFF_S.delay(attempt):
                    raise
            await asyncio.sleep(_BACKOFF_S.delay(attempt))
            attempt += 1

    async def _send_once(self, partition: TopicPartition, topic_id: Uuid, offsets: Sequence[int], deadline: Deadline) -> None:
        """Acknowledgements need a share session. This one acquires no record."""
        requester = self._admin.requester
        leader_id = await requester.find(LeaderLookup(), partition, deadline)
        connection = await requester.pool.to_node(leader_id, deadline.remaining_s())
        member_id = uuid_to_text(random_uuid(requester.pool.rng))
        opening = share_fetch.ShareFetchRequest(self._group_id, member_id, _OPEN_EPOCH, max_records=0)
        opened = await connection.request(opening, share_fetch.ShareFetchResponse, deadline.remaining_s())
        _check(opened.error_code, opened.error_message)
        batches = [share_acknowledge.AcknowledgementBatch(span.first, span.until - 1, [REQUEUE]) for span in _ranges(offsets, 1)]
        topic = share_acknowledge.AcknowledgeTopic(topic_id, [share_acknowledge.AcknowledgePartition(partition.partition, batches)])
        closing = share_acknowledge.ShareAcknowledgeRequest(self._group_id, member_id, _CLOSE_EPOCH, topics=[topic])
        response = await connection.request(closing, share_acknowledge.ShareAcknowledgeResponse, deadline.remaining_s())
        _check(response.error_code, response.error_message)
        result = response.responses[0].partitions[0]
        _check(result.error_code, result.error_message)


def _check(code: int, message: str | None) -> None:
    if code != ErrorCode.NONE:
        raise BrokerError(code, message)


def _is_copy(letter: Record, original: Record) -> bool:
    """A DLQ without copies has only the time of the failure."""
    if letter.key is None and letter.value is None:
        return original.timestamp <= letter.timestamp
    return (letter.key, letter.value) == (original.key, original.value)


def _ranges(offsets: Sequence[int], distance_max: int) -> Iterator[OffsetRange]:
    """Cover the ascending offsets. Two neighbours share a range if they are at most `distance_max` apart."""
    first_index = 0
    for index, offset in enumerate(offsets):
        if index + 1 == len(offsets) or offsets[index + 1] - offset > distance_max:
            yield OffsetRange(offsets[first_index], offset + 1)
            first_index = index + 1
