"""What a log keeps on the local disk when its segments are copied to a remote store, and where it begins then (KIP-405)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.errors import MovedToRemote, OffsetOutOfRange
from odradek.storage.log.retention import Reason, drop_old_segments, make_way
from tests.storage.building import START_MS, Shelf, idempotent, read_values

LONG_AFTER_MS = START_MS + 99_000


def tiered_shelf(*, copied_up_to: int = -1, **settings: int | bool) -> Shelf:
    """Five segments of two batches, a second apart and all replicated, of which those up to offset `copied_up_to` are in the store."""
    shelf = Shelf(LogConfiguration(segment_bytes=400, remote_storage_enable=True, **settings))  # type: ignore[arg-type]  # numbers and flags
    for index in range(10):
        shelf.append(bytes(100), timestamp=START_MS + 1000 * index, leader_epoch=index // 3)
    shelf.log.high_watermark = 10
    shelf.log.highest_remote_offset = copied_up_to
    assert shelf.log.segments.base_offsets == [0, 2, 4, 6, 8]
    return shelf


def retain(shelf: Shelf, now_ms: int = LONG_AFTER_MS) -> Reason | None:
    """What the housekeeping does with a log; why segments went, None if none did."""
    work = make_way(shelf.log, now_ms)
    if work is not None:
        work.run()
    dropped = drop_old_segments(shelf.log, now_ms, 1000)
    return dropped.reason if dropped.segments else None


def test_only_copied_segments_go_and_the_log_start_stays() -> None:
    shelf = tiered_shelf(copied_up_to=6, local_retention_ms=0)

    assert retain(shelf) is Reason.LOCAL_TIME

    log = shelf.log
    assert log.segments.base_offsets == [6, 8], "offset 7 is not copied"
    assert (log.log_start_offset, log.local_log_start_offset) == (0, 6)


def test_local_size_counts_what_is_on_the_disk() -> None:
    shelf = tiered_shelf(copied_up_to=9, retention_bytes=1 << 30, local_retention_bytes=500)

    assert retain(shelf, START_MS) is Reason.LOCAL_SIZE

    assert shelf.log.local_log_start_offset == 6


@pytest.mark.parametrize(("retention_ms", "local_log_start_offset"), [(-1, 0), (5000, 4)])
def test_local_retention_is_that_of_the_whole_log_unless_it_is_set(retention_ms: int, local_log_start_offset: int) -> None:
    shelf = tiered_shelf(copied_up_to=9, retention_ms=retention_ms)

    retain(shelf, START_MS + 8001)

    assert (shelf.log.log_start_offset, shelf.log.local_log_start_offset) == (0, local_log_start_offset)


def test_last_segment_is_rolled_when_it_is_old_so_that_it_is_copied() -> None:
    shelf = tiered_shelf(copied_up_to=7, local_retention_ms=0)

    retain(shelf)
    assert shelf.log.segments.base_offsets == [8, 10]

    shelf.log.highest_remote_offset = 9
    retain(shelf)
    assert shelf.log.segments.base_offsets == [10]
    assert (shelf.log.log_start_offset, shelf.log.local_log_start_offset, shelf.log.log_end_offset) == (0, 10, 10)


def test_deleted_records_need_no_copy() -> None:
    shelf = tiered_shelf()
    shelf.log.delete_records_before(5)

    assert retain(shelf, START_MS) is Reason.LOG_START

    assert (shelf.log.log_start_offset, shelf.log.local_log_start_offset) == (5, 5)
    assert shelf.log.segments.base_offsets == [4, 6, 8]


def test_records_are_deleted_where_only_the_store_has_them() -> None:
    shelf = tiered_shelf(copied_up_to=9, local_retention_ms=0)
    retain(shelf, START_MS + 8000)
    before = shelf.log.local_log_start_offset

    assert shelf.log.delete_records_before(3)

    assert (shelf.log.log_start_offset, shelf.log.local_log_start_offset) == (3, before)
    earliest = shelf.log.leader_epochs.earliest
    assert earliest is not None
    assert (earliest.epoch, earliest.start_offset) == (1, 3)


def test_while_copying_is_disabled_the_total_retention_moves_the_log_start() -> None:
    """As in Kafka: what is not copied any more is deleted here, and what is in the store before it, too."""
    shelf = tiered_shelf(copied_up_to=3, remote_log_copy_disable=True, retention_ms=5000, local_retention_ms=0)

    assert retain(shelf, START_MS + 12_001) is Reason.TIME

    assert shelf.log.log_start_offset == shelf.log.local_log_start_offset == 8


def test_read_below_the_local_log_start_says_where_the_records_are() -> None:
    shelf = tiered_shelf(copied_up_to=3, local_retention_ms=0)
    retain(shelf)

    with pytest.raises(MovedToRemote):
        shelf.log.read(3, 1000)
    assert [offset for offset, _ in read_values(shelf.log, 4)] == [4, 5, 6, 7, 8, 9]
    shelf.log.delete_records_before(2)
    with pytest.raises(OffsetOutOfRange):
        shelf.log.read(1, 1000)


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize("has_checkpoint", [True, False])
def test_log_start_and_leader_epochs_outlive_the_local_segments(is_clean: bool, has_checkpoint: bool) -> None:
    """Without a checkpoint the log starts at 0 until it is reconciled with the store: epochs alone may have been rebuilt."""
    shelf = tiered_shelf(copied_up_to=7, local_retention_ms=0)
    shelf.log.delete_records_before(1)
    retain(shelf)
    shelf.log.flush()
    entries, recovery_point = shelf.log.leader_epochs.entries, shelf.log.recovery_point
    if is_clean:
        shelf.log.close()

    log = shelf.open(was_clean=is_clean, recovery_point=recovery_point, log_start_offset=1 if has_checkpoint else 0)

    assert (log.log_start_offset, log.local_log_start_offset, log.log_end_offset) == (1 if has_checkpoint else 0, 8, 10)
    assert log.leader_epochs.entries == entries
    assert log.hole_offset is None


def test_checkpoint_names_the_log_start_of_every_tiered_log() -> None:
    """A log that begins with its first segment would otherwise begin at 0 after a restart, where nothing is."""
    assert not tiered_shelf().log.is_log_start_in_names


def test_log_begins_with_its_first_segment_again_without_remote_storage() -> None:
    shelf = tiered_shelf(copied_up_to=7, local_retention_ms=0)
    retain(shelf)
    shelf.log.close()
    shelf.configuration = replace(shelf.configuration, remote_storage_enable=False)

    log = shelf.open(was_clean=True)

    assert log.log_start_offset == log.local_log_start_offset == 8


@pytest.mark.parametrize("is_clean", [True, False])
def test_producers_outlive_the_local_segments(is_clean: bool) -> None:
    shelf = Shelf(LogConfiguration(segment_bytes=200, remote_storage_enable=True, local_retention_ms=0))
    for sequence in range(6):
        shelf.append_batch(idempotent(sequence))
    shelf.log.high_watermark = 6
    shelf.log.highest_remote_offset = 5
    retain(shelf)
    retain(shelf)
    assert shelf.log.segments.base_offsets == [6]
    shelf.log.flush()
    recovery_point = shelf.log.recovery_point
    if is_clean:
        shelf.log.close()

    log = shelf.open(was_clean=is_clean, recovery_point=recovery_point)

    assert log.append(idempotent(5), 1, START_MS).is_duplicate
    assert shelf.append_batch(idempotent(6)) == 6
