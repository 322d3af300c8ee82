"""What of a log may be copied, and what belongs to it."""

from __future__ import annotations

import random

import pytest

from odradek.base.identifiers import Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.storage.producers.snapshot import decode_snapshot
from odradek.storage.tiered.copying import candidates, describe, open_sources
from odradek.storage.tiered.store import IndexType
from tests.storage.building import START_MS, Shelf, batch, idempotent
from tests.storage.tiered.segments import LEADER, TOPIC_ID


def shelf_of(*batches: bytes) -> Shelf:
    """A log with a segment for each batch, and an empty one behind them; everything is committed."""
    shelf = Shelf(LogConfiguration(remote_storage_enable=True))
    shelf.log.assign_topic_id(TOPIC_ID)
    for epoch, appended in enumerate(batches):
        shelf.log.append(appended, epoch, START_MS)
        shelf.log.roll()
    shelf.log.advance_high_watermark(shelf.log.log_end_offset)
    return shelf


def offsets(shelf: Shelf, now_ms: int = START_MS) -> list[tuple[int, int]]:
    return [(found.segment.base_offset, found.end_offset) for found in candidates(shelf.log, now_ms)]


def test_closed_segments_behind_what_is_copied_can_be_copied() -> None:
    shelf = shelf_of(batch("a", "b"), batch("c"), batch("d"))
    shelf.log.append(batch("active"), 3, START_MS)

    assert offsets(shelf) == [(0, 2), (2, 3), (3, 4)]

    shelf.log.highest_remote_offset = 1

    assert offsets(shelf) == [(2, 3), (3, 4)]


@pytest.mark.parametrize(
    ("settings", "age_ms", "copied_count"),
    [
        ({"remote_copy_lag_ms": 5_000}, 4_999, 0),
        ({"remote_copy_lag_ms": 5_000}, 6_000, 2),
        ({"remote_copy_lag_ms": 5_000}, -1, 3),
        ({"remote_copy_lag_ms": -1, "local_retention_ms": 5_000}, 5_000, 1),
        ({"remote_copy_lag_ms": -1, "retention_ms": -1}, 1 << 40, 0),
        ({"remote_copy_lag_ms": 5_000, "remote_copy_lag_bytes": 0}, 2_000, 3),
        ({"remote_copy_lag_ms": 5_000, "remote_copy_lag_bytes": len(batch("a"))}, 2_000, 2),
        ({"remote_copy_lag_ms": 5_000, "local_retention_bytes": len(batch("a")) + 1}, 2_000, 1),
    ],
)
def test_segment_is_copied_when_it_reaches_either_lag(settings, age_ms, copied_count) -> None:
    shelf = shelf_of(*(batch("a", timestamp=START_MS + 1_000 * index) for index in range(3)))
    shelf.log.configuration = LogConfiguration(remote_storage_enable=True, **settings)

    assert len(offsets(shelf, START_MS + age_ms)) == copied_count


def test_segment_that_was_copied_in_part_is_copied_whole() -> None:
    """Another leader's segments ended elsewhere."""
    shelf = shelf_of(batch("a", "b"), batch("c"))
    shelf.log.highest_remote_offset = 0

    assert offsets(shelf) == [(0, 2), (2, 3)]


def test_nothing_is_copied_that_is_not_committed() -> None:
    shelf = Shelf()
    shelf.log.append(batch("a"), 0, START_MS)
    shelf.log.roll()

    assert offsets(shelf) == []


def test_nothing_is_copied_from_the_first_open_transaction_on() -> None:
    shelf = shelf_of(batch("a"), idempotent(0, is_transactional=True), batch("b"))

    assert offsets(shelf) == [(0, 1)]


def test_copy_has_batches_indexes_producers_and_epochs() -> None:
    abort = encode_end_marker(ControlType.ABORT, producer_id=7, producer_epoch=0, coordinator_epoch=0, timestamp=START_MS)
    shelf = shelf_of(batch("a", "b"), idempotent(0, 2, is_transactional=True) + abort, batch("c"))
    candidate = candidates(shelf.log, START_MS)[1]

    segment = describe(shelf.log, candidate, broker_id=LEADER, now_ms=5, rng=random.Random(1))
    files = open_sources(shelf.log, candidate).read()

    assert (segment.start_offset, segment.end_offset, segment.leader_epochs) == (2, 4, {1: 2})
    assert (segment.topic_id, segment.max_timestamp_ms, segment.is_transaction_index_empty) == (TOPIC_ID, START_MS, False)
    data = files.log.pread(segment.size, 0)
    assert [record.offset for position, _ in iterate_batches(data) for record in decode_records(data, position)] == [2, 3, 4]
    assert files.indexes[IndexType.LEADER_EPOCH] == b"0\n2\n0 0\n1 2\n"
    assert [producer.producer_id for producer in decode_snapshot(files.indexes[IndexType.PRODUCER_SNAPSHOT])] == [7]
    assert files.indexes.keys() == set(IndexType)
    assert len(files.indexes[IndexType.TRANSACTION]) > 0


def test_segment_without_aborted_transactions_has_no_transaction_index() -> None:
    shelf = shelf_of(batch("a"))
    candidate = candidates(shelf.log, START_MS)[0]

    assert describe(shelf.log, candidate, broker_id=LEADER, now_ms=5, rng=random.Random(1)).is_transaction_index_empty
    assert IndexType.TRANSACTION not in open_sources(shelf.log, candidate).read().indexes


def test_ids_of_copies_differ() -> None:
    shelf = shelf_of(batch("a"))
    rng = random.Random(1)

    ids = {describe(shelf.log, candidates(shelf.log, START_MS)[0], broker_id=LEADER, now_ms=5, rng=rng).segment_id for _ in range(3)}

    assert len(ids) == 3
    assert all(isinstance(segment_id, bytes) for segment_id in ids)
    assert Uuid(bytes(16)) not in ids
