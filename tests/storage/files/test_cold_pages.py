"""Reading a log without waiting for the disk: what is missing is named, and what comes in the end is what a patient reader gets."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

from odradek.records.control import ControlType
from odradek.storage.errors import NotInMemory
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.files.page_cache import ColdPages
from tests.storage.building import Shelf, random_batches, read_values, small_segments
from tests.storage.test_transactions import marker, transactional
from tests.support.paged_disk import PagedDisk

# One for the offset index, the transaction index and the batches of a segment each, and again where the next segment has to be looked at.
MISSES_MAX = 6

Outcome = TypeVar("Outcome")


def without_waiting(disk: PagedDisk, attempt: Callable[[], Outcome]) -> Outcome:
    """Try again and again, as a fetch does, with only the pages in memory that were missing before."""
    for _ in range(MISSES_MAX):
        disk.waits.clear()
        try:
            outcome = attempt()
        except NotInMemory as missing:
            assert disk.waits == []
            missing.pages.bring_in()
        else:
            assert disk.waits == []
            return outcome
    raise AssertionError(f"still missing after {MISSES_MAX} times")


def test_impatient_reader_gets_what_a_patient_one_gets_and_never_waits() -> None:
    rng = random.Random(5)
    disk = PagedDisk()
    shelf = Shelf(small_segments(20_000, 300), disk)
    for producer_id, data in enumerate(random_batches(rng, 250)):
        shelf.append_batch(data)
        if producer_id % 50 == 0:
            shelf.append_batch(transactional(0, producer_id))
            shelf.append_batch(marker(ControlType.ABORT, producer_id))
    log = shelf.reopen_cleanly()
    end = log.log_end_offset
    assert len(log.segments) > 2

    for _ in range(60):
        offset, bytes_max, upper = rng.randrange(end), rng.choice([1, 500, 5000, 50_000]), rng.randrange(1, end + 1)
        patient = log.read(offset, bytes_max, upper_bound=upper)
        aborted = log.aborted_transactions(offset, patient.next_offset)
        if rng.random() < 0.5:
            # Nothing is known of any position.
            log = shelf.reopen_cleanly()
        disk.forget()

        found = without_waiting(disk, partial(log.read, offset, bytes_max, upper_bound=upper, never_waits=True))
        aborted_found = without_waiting(disk, partial(log.aborted_transactions, offset, found.next_offset, never_waits=True))

        assert (found.position, found.size, found.read()) == (patient.position, patient.size, patient.read())
        assert aborted_found == aborted


def test_slices_in_turn_need_no_read_behind_their_end() -> None:
    disk = PagedDisk()
    shelf = Shelf(filesystem=disk)
    for number in range(40):
        shelf.append(bytes([number]) * 1000)
    size = shelf.log.segments.first.size // 40
    expected = read_values(shelf.log)

    assert read_values(shelf.log, bytes_max=10 * size) == expected
    disk.forget()
    shelf.log.read(10, 10 * size)

    assert max(position for _, _, position in disk.waits) < 20 * size


def test_pages_of_a_real_file_are_brought_in_to_its_end(tmp_path: Path) -> None:
    file = RealFileSystem().open(str(tmp_path / "pages"), create=True)
    file.append(bytes(300_000))

    ColdPages(file, 100, 1 << 20).bring_in()

    assert file.pread_cached(1, 299_999) == b"\0"
