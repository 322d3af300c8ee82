"""Splits a batch that the leader rejected as too large (`ProducerBatch.split`, KIP-126)."""

from __future__ import annotations

from collections.abc import Callable

from odradek.client.producer.core.batch_intake import SEQUENCES
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.records.batch import decode_records
from odradek.records.builder import NO_SEQUENCE
from odradek.records.compression import Codec


def halves(batch: PendingBatch, timestamp_of: Callable[[int], int] | None = None) -> tuple[PendingBatch, PendingBatch]:
    """Return two batches with the records and sequence numbers of `batch`, which is done when both are. `timestamp_of` maps timestamps."""
    assert batch.record_count > 1, "a record cannot be split"
    records = decode_records(bytes(batch.encode(Codec.NONE, None)))
    middle = len(records) // 2
    first, second = PendingBatch(batch.partition, batch.created_ms), PendingBatch(batch.partition, batch.created_ms)
    for part, own in ((first, records[:middle]), (second, records[middle:])):
        for record in own:
            timestamp_ms = record.timestamp if timestamp_of is None else timestamp_of(record.timestamp)
            part.append(record.key, record.value, timestamp_ms, record.headers)
        # A batch with attempts accepts no more records.
        part.attempts = batch.attempts
        part.position = batch.position + own[0].offset
        part.is_transactional = batch.is_transactional
        part.producer_id, part.producer_epoch = batch.producer_id, batch.producer_epoch
        if batch.base_sequence != NO_SEQUENCE:
            # Sequence numbers wrap around.
            part.base_sequence = (batch.base_sequence + own[0].offset) % SEQUENCES
    batch.replace(first, second)
    return first, second
