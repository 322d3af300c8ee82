"""What a cleaning leaves of a log, case by case (`LogCleanerTest.java`)."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest

from odradek.base.errors import CorruptRecords
from odradek.records.batch import BatchHeader, decode_records, iterate_batches
from odradek.records.compression import Codec
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.storage.cleaner.cleaning import CleanerMemory
from odradek.storage.log.log import Log
from tests.storage.building import START_MS, Shelf
from tests.storage.cleaner.hand_cleaning import COMPACTED, clean, compacted_shelf, keyed, make_cleanable, pairs_of, records_of


def headers_of(log: Log) -> list[BatchHeader]:
    found: list[BatchHeader] = []
    position = log.log_start_offset
    while (piece := log.read(position, 1 << 20)).size:
        found += [item.header for item in iterate_batches(piece.read())]
        position = piece.next_offset
    return found


def marker(kind: ControlType, producer_id: int = 1, epoch: int = 0) -> bytes:
    return encode_end_marker(kind, coordinator_epoch=2, producer_id=producer_id, producer_epoch=epoch, timestamp=START_MS)


def expire_producers(shelf: Shelf) -> None:
    """Let no batch stay for its producer's sake."""
    shelf.log.producers.entries.clear()


@pytest.mark.parametrize("codec", list(Codec))
def test_last_value_of_each_key_stays_at_its_offset(codec: Codec) -> None:
    shelf = compacted_shelf()
    for number in range(8):
        shelf.append_batch(keyed(("a", f"{number}"), (f"b{number % 3}", "x" * 40), ("c", None if number < 7 else "end"), codec=codec))
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    assert pairs_of(records_of(shelf.log)) == [
        (16, "b2", "x" * 40),
        (19, "b0", "x" * 40),
        (21, "a", "7"),
        (22, "b1", "x" * 40),
        (23, "c", "end"),
    ]
    assert shelf.log.log_end_offset == 24
    assert shelf.log.first_dirty_offset == 24


def test_batch_keeps_offsets_epoch_times_and_sequence_when_records_leave_it() -> None:
    shelf = compacted_shelf()
    sent = keyed(("a", "1"), ("b", "1"), ("a", "2"), ("c", "1"), producer_id=5, producer_epoch=3, base_sequence=10)
    shelf.append_batch(sent, leader_epoch=4)
    shelf.append_batch(keyed(("c", "2")), leader_epoch=4)
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    header = headers_of(shelf.log)[0]
    assert (header.base_offset, header.last_offset(), header.partition_leader_epoch, header.record_count) == (0, 3, 4, 2)
    assert (header.producer_id, header.producer_epoch, header.base_sequence, header.last_sequence()) == (5, 3, 10, 13)
    assert [(record.offset, record.timestamp) for record in records_of(shelf.log)][:2] == [(1, START_MS + 1), (2, START_MS + 2)]
    assert header.max_timestamp == START_MS + 2


def test_record_without_key_goes() -> None:
    shelf = Shelf(replace(COMPACTED, is_compacted=False))
    shelf.append_batch(keyed((None, "nobody's"), ("a", "1")))
    shelf.log.configuration = COMPACTED
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    assert pairs_of(records_of(shelf.log)) == [(1, "a", "1")]


def test_tombstone_stays_until_its_horizon_which_its_first_cleaning_sets() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1"), ("b", "1")))
    shelf.append_batch(keyed(("a", None)))
    shelf.append_batch(keyed(("end", "1")))
    make_cleanable(shelf.log)
    clean(shelf.log, shelf.clock.now_ms())
    marked = headers_of(shelf.log)[1]

    assert marked.has_delete_horizon()
    assert marked.base_timestamp == shelf.clock.now_ms() + COMPACTED.delete_retention_ms
    assert [(record.offset, record.value, record.timestamp) for record in records_of(shelf.log)][1] == (2, None, START_MS)

    shelf.clock.advance(COMPACTED.delete_retention_ms - 1)
    clean(shelf.log, shelf.clock.now_ms())
    assert (2, "a", None) in pairs_of(records_of(shelf.log))

    shelf.clock.advance(1)
    shelf.append_batch(keyed(("later", "1")))
    make_cleanable(shelf.log)
    clean(shelf.log, shelf.clock.now_ms())
    assert [key for _, key, _ in pairs_of(records_of(shelf.log))] == ["b", "end", "later"]


def test_aborted_records_go_at_once_and_their_marker_after_its_horizon() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "kept")))
    shelf.append_batch(keyed(("a", "aborted"), producer_id=1, producer_epoch=0, base_sequence=0, is_transactional=True))
    shelf.append_batch(marker(ControlType.ABORT))
    shelf.append_batch(keyed(("z", "1")))
    make_cleanable(shelf.log)
    expire_producers(shelf)

    clean(shelf.log, shelf.clock.now_ms())
    assert pairs_of(records_of(shelf.log)) == [(0, "a", "kept"), (3, "z", "1")]
    assert [header.base_offset for header in headers_of(shelf.log)] == [0, 2, 3]
    assert len(shelf.log.aborted_transactions(0, 100)) == 1

    clean(shelf.log, shelf.clock.now_ms())
    assert headers_of(shelf.log)[1].has_delete_horizon()
    assert shelf.log.aborted_transactions(0, 100) == []

    shelf.clock.advance(COMPACTED.delete_retention_ms)
    clean(shelf.log, shelf.clock.now_ms())
    assert [header.base_offset for header in headers_of(shelf.log)] == [0, 3]


def test_committed_marker_stays_while_records_of_its_transaction_do() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1"), producer_id=1, producer_epoch=0, base_sequence=0, is_transactional=True))
    shelf.append_batch(marker(ControlType.COMMIT))
    shelf.append_batch(keyed(("z", "1")))
    make_cleanable(shelf.log)
    expire_producers(shelf)
    for _ in range(3):
        clean(shelf.log, shelf.clock.now_ms())
        shelf.clock.advance(COMPACTED.delete_retention_ms)
    assert [header.base_offset for header in headers_of(shelf.log)] == [0, 1, 2]
    assert not headers_of(shelf.log)[1].has_delete_horizon()

    shelf.append_batch(keyed(("a", "2")))
    make_cleanable(shelf.log)
    clean(shelf.log, shelf.clock.now_ms())
    clean(shelf.log, shelf.clock.now_ms())
    assert headers_of(shelf.log)[0].has_delete_horizon()

    shelf.clock.advance(COMPACTED.delete_retention_ms)
    clean(shelf.log, shelf.clock.now_ms())
    assert [header.base_offset for header in headers_of(shelf.log)] == [2, 3]


def test_later_transaction_of_an_aborted_producer_is_not_taken_for_aborted() -> None:
    """The first pass may begin behind the end of a transaction that the second one still meets."""
    shelf = compacted_shelf()
    transactional = partial(keyed, producer_id=1, producer_epoch=0, is_transactional=True)
    shelf.append_batch(transactional(("a", "aborted"), base_sequence=0))
    shelf.append_batch(marker(ControlType.ABORT))
    make_cleanable(shelf.log)
    clean(shelf.log, shelf.clock.now_ms())
    shelf.append_batch(transactional(("a", "committed"), base_sequence=1))
    shelf.append_batch(marker(ControlType.COMMIT))
    shelf.append_batch(keyed(("a", "last")))
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    assert [value for _, _, value in pairs_of(records_of(shelf.log))] == ["last"]


def test_last_batch_of_a_producer_stays_empty_and_its_repetition_is_known_after_a_crash() -> None:
    shelf = compacted_shelf()
    sent = keyed(("a", "1"), ("a", "2"), producer_id=9, producer_epoch=0, base_sequence=0)
    shelf.append_batch(sent)
    shelf.append_batch(keyed(("a", "3")))
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    empty = headers_of(shelf.log)[0]
    assert (empty.record_count, empty.last_offset(), empty.last_sequence(), empty.base_timestamp) == (0, 1, 1, -1)
    recovered = shelf.open(recovery_point=shelf.log.recovery_point)
    repeated = recovered.append(sent, 1, shelf.clock.now_ms())
    assert (repeated.is_duplicate, repeated.base_offset) == (True, 0)


def test_last_batch_of_a_round_stays_empty_so_that_the_end_is_known() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1")))
    shelf.append_batch(keyed((None, "nobody's")))
    shelf.append_batch(keyed((None, "nobody's")))
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    assert [(header.record_count, header.next_offset()) for header in headers_of(shelf.log)] == [(1, 1), (0, 3)]


def test_small_segments_become_one() -> None:
    shelf = compacted_shelf()
    for number in range(12):
        shelf.append_batch(keyed((f"{number % 2}", "x" * 100)))
    make_cleanable(shelf.log)
    before = len(shelf.log.segments)

    clean(shelf.log, shelf.clock.now_ms())
    clean(shelf.log, shelf.clock.now_ms())

    assert before > 4
    assert shelf.log.segments.base_offsets == [0, 12]
    assert [offset for offset, _, _ in pairs_of(records_of(shelf.log))] == [10, 11]


def test_more_keys_than_the_memory_takes_are_cleaned_in_several_rounds() -> None:
    shelf = compacted_shelf()
    memory = CleanerMemory(keys_bytes=24 * 8, load_factor=0.9, block_bytes=1 << 10)
    for number in range(60):
        shelf.append_batch(keyed((f"{number % 20}", f"{number}")))
    make_cleanable(shelf.log)

    ends = []
    while shelf.log.first_dirty_offset != 60:
        clean(shelf.log, shelf.clock.now_ms(), memory)
        ends.append(shelf.log.first_dirty_offset)

    assert len(ends) > 5
    assert pairs_of(records_of(shelf.log)) == [(number, f"{number % 20}", f"{number}") for number in range(40, 60)]


def test_append_time_is_what_readers_still_see() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1"), ("b", "1"), ("c", None), timestamp=5))
    shelf.append_batch(keyed(("b", "2")))
    make_cleanable(shelf.log)
    clean(shelf.log, shelf.clock.now_ms())

    assert [record.timestamp for record in records_of(shelf.log)] == [5, 7, START_MS]


def test_damaged_batch_ends_the_cleaning_and_leaves_nothing_behind() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1"), ("a", "2")))
    make_cleanable(shelf.log)
    path = f"{shelf.path}/{0:020d}.log"
    content = bytearray(shelf.filesystem.read_bytes(path))
    content[-1] ^= 1
    shelf.filesystem.write_bytes(path, bytes(content), sync=False)

    with pytest.raises(CorruptRecords):
        clean(shelf.log, shelf.clock.now_ms())

    assert not [name for name in shelf.names() if name.endswith((".cleaned", ".swap"))]


def test_reader_of_an_old_segment_reads_on() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1"), ("a", "2")))
    make_cleanable(shelf.log)
    under_way = shelf.log.read(0, 1 << 20)

    clean(shelf.log, shelf.clock.now_ms())
    shelf.log.location.deletions.remove_due(1 << 40)

    data = under_way.read()
    assert [record.value for record in decode_records(data)] == [b"1", b"2"]


def test_nothing_above_the_last_stable_offset_is_cleaned() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "1")))
    shelf.log.roll()
    shelf.append_batch(keyed(("a", "open"), producer_id=1, producer_epoch=0, base_sequence=0, is_transactional=True))
    shelf.log.roll()
    shelf.append_batch(keyed(("a", "2")))
    make_cleanable(shelf.log)

    clean(shelf.log, shelf.clock.now_ms())

    assert shelf.log.first_dirty_offset == 1
    assert len(records_of(shelf.log)) == 3


def test_index_repair_does_not_reopen_a_transaction_whose_marker_was_removed() -> None:
    shelf = compacted_shelf()
    shelf.append_batch(keyed(("a", "aborted"), producer_id=1, producer_epoch=0, base_sequence=0, is_transactional=True))
    shelf.append_batch(keyed(("b", "x" * 200)))
    # The producer snapshot at this offset has the open transaction.
    second = shelf.log.roll().base_offset
    shelf.append_batch(marker(ControlType.ABORT))
    shelf.append_batch(keyed(("c", "x" * 200)))
    make_cleanable(shelf.log)
    expire_producers(shelf)
    for _ in range(3):
        clean(shelf.log, shelf.clock.now_ms())
        shelf.clock.advance(COMPACTED.delete_retention_ms)
    assert [header.base_offset for header in headers_of(shelf.log)] == [1, 3]
    shelf.filesystem.unlink(f"{shelf.path}/{second:020}.index")

    log = shelf.open(recovery_point=4)
    log.high_watermark = 4

    assert log.last_stable_offset == 4
