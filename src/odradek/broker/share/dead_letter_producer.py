"""Produces the dead letter records of one share partition idempotently.

A write that times out may still be appended. If offsets 5 and 6 were then written in a new batch, the DLQ would have them twice. The
producer therefore keeps the unconfirmed batch and sends the same bytes again, which the leader recognizes by producer id and sequence.
The batch is kept only in memory, so a new leader of the source partition can still repeat its records.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, final

from odradek.base.error_codes import NO_ERROR, error_entry
from odradek.base.errors import OdradekError, ProtocolViolation, RequestRefused
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch

if TYPE_CHECKING:
    from odradek.base.identifiers import Uuid
    from odradek.broker.share.in_flight import Run
    from odradek.broker.share.parts import ShareParts
    from odradek.metadata.topics import TopicImage
    from odradek.records.record import Record

ALL_IN_SYNC: Final = -1
TIMEOUT_MS: Final = 10_000
# The producer takes a new id at this sequence number, long before it would wrap.
SEQUENCE_MAX: Final = 1 << 30


class DeadLetterFailure(OdradekError):
    """The records are not known to be in the dead letter queue. The message says why."""


class DeadLetterBatch(NamedTuple):
    """The encoded DLQ records of the source offsets in `runs`. `not_copied` has the reason for each one that lacks its key and value."""

    topic_id: Uuid
    partition: int
    data: bytes
    record_count: int
    runs: list[Run]
    not_copied: list[bytes]


@final
class DeadLetterProducer:
    """Has at most one unconfirmed batch."""

    __slots__ = ("_destination", "_parts", "_producer_id", "_sequence", "_unconfirmed")

    def __init__(self, parts: ShareParts) -> None:
        self._parts = parts
        # The topic id and partition that `_producer_id` and `_sequence` are valid for.
        self._destination: tuple[Uuid, int] | None = None
        self._producer_id = 0
        self._sequence = 0
        self._unconfirmed: DeadLetterBatch | None = None

    def batch_to_retry(self, topic: TopicImage, waiting: Sequence[Run]) -> DeadLetterBatch | None:
        """Return the unconfirmed batch, unless the DLQ has been replaced or its records no longer wait."""
        batch = self._unconfirmed
        if batch is None:
            return None
        offsets = {offset for run in batch.runs for offset in range(run.first_offset, run.last_offset + 1)}
        is_waiting = all(any(run.first_offset <= offset <= run.last_offset for run in waiting) for offset in offsets)
        if batch.topic_id == topic.id and is_waiting:
            return batch
        self._reset()
        return None

    async def new_batch(
        self, topic: TopicImage, partition: int, records: list[Record], runs: list[Run], not_copied: list[bytes]
    ) -> DeadLetterBatch:
        """Encode the next batch. Raises DeadLetterFailure if there is no producer id."""
        if self._destination != (topic.id, partition) or self._sequence >= SEQUENCE_MAX:
            try:
                self._producer_id = await self._parts.producer_ids.next_id()
            except RequestRefused as error:
                raise DeadLetterFailure(f"the controller has not allocated a producer id: {error}") from error
            self._destination = (topic.id, partition)
            self._sequence = 0
        data = encode_batch(records, producer_id=self._producer_id, producer_epoch=0, base_sequence=self._sequence)
        return DeadLetterBatch(topic.id, partition, data, len(records), runs, not_copied)

    async def send(self, topic: TopicImage, batch: DeadLetterBatch) -> None:
        """Produce with acks=all. Raises DeadLetterFailure unless the batch is acknowledged."""
        name = f"{topic.name}-{batch.partition}"
        leader = topic.partitions[batch.partition].leader
        if leader == NO_LEADER:
            raise DeadLetterFailure(f"{name} has no leader")
        data = TopicProduceData(topic.name, topic.id, [PartitionProduceData(batch.partition, batch.data)])
        request = ProduceRequest(None, ALL_IN_SYNC, TIMEOUT_MS, [data])
        self._unconfirmed = batch
        try:
            response = await self._parts.node.channels.brokers.request(
                leader, ProduceRequest, lambda _: request, ProduceResponse, TIMEOUT_MS / 1_000 + 1
            )
        except (OSError, ProtocolViolation) as error:
            raise DeadLetterFailure(f"the write to broker {leader} failed: {str(error) or type(error).__name__}") from error
        code = response.responses[0].partition_responses[0].error_code
        if code != NO_ERROR:
            entry = error_entry(code)
            if not entry.retriable:
                # The same bytes would fail again, for example after max.message.bytes was lowered.
                self._reset()
            raise DeadLetterFailure(f"the write to {name} failed with {entry.code.name}")
        self._unconfirmed = None
        self._sequence += batch.record_count

    def _reset(self) -> None:
        """Abandon the unconfirmed batch. The next one needs a new producer id, or the leader could take it for a duplicate."""
        self._unconfirmed = None
        self._destination = None
