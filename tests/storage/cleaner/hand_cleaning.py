"""A log that is cleaned by hand, in the steps and the order of `broker.logs.cleaner`, without threads."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from odradek.broker.logs.cleaner_process import CleaningElsewhere
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from odradek.storage.cleaner.cleanable import dirty_log
from odradek.storage.cleaner.cleaning import CleanerMemory, Cleaning, discard
from odradek.storage.cleaner.plan import CleaningPlan, plan_cleaning
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease, Work
from odradek.storage.log.replacement import begin_replacement
from tests.storage.building import START_MS, Shelf, small_segments

MEMORY = CleanerMemory(keys_bytes=1 << 20, load_factor=0.9, block_bytes=1 << 10)
# Everything that is not in the active segment may be cleaned at once.
COMPACTED = replace(small_segments(400, 60), is_compacted=True, is_deleted_by_retention=False, delete_retention_ms=1000)

Pair = tuple[str | None, str | None]
Beginning = Callable[[CleaningPlan, CleanerMemory], Cleaning | CleaningElsewhere]


def keyed(
    *pairs: Pair,
    timestamp: int = START_MS,
    codec: Codec = Codec.NONE,
    producer_id: int = -1,
    producer_epoch: int = -1,
    base_sequence: int = -1,
    is_transactional: bool = False,
) -> bytes:
    """A batch with a record for each (key, value), each a millisecond later than the one before."""
    records = [
        Record(0, timestamp + index, None if key is None else key.encode(), None if value is None else value.encode(), ())
        for index, (key, value) in enumerate(pairs)
    ]
    return encode_batch(
        records,
        compression=codec,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
        is_transactional=is_transactional,
    )


def make_cleanable(log: Log) -> None:
    """Close the active segment, and have all before it replicated."""
    log.roll()
    log.high_watermark = log.log_end_offset


def here(plan: CleaningPlan, memory: CleanerMemory) -> Cleaning:
    return Cleaning(plan, memory, lambda byte_count: None, secret=7)


def clean(log: Log, now_ms: int, memory: CleanerMemory = MEMORY, begin: Beginning = here) -> Cleaning | CleaningElsewhere | None:
    """Clean what can be cleaned now; None if the log was cut meanwhile."""
    return list(steps_of(log, now_ms, memory, begin))[-1]


def steps_of(
    log: Log, now_ms: int, memory: CleanerMemory = MEMORY, begin: Beginning = here
) -> Iterator[Cleaning | CleaningElsewhere | None]:
    """The steps of a cleaning; between two of them anything may happen to the log. The last one gives the cleaning that has succeeded."""
    with log.owner.request(Work.CLEANING) as lease:
        yield from _leased_steps(log, lease, now_ms, memory, begin)


def _leased_steps(
    log: Log, lease: Lease, now_ms: int, memory: CleanerMemory, begin: Beginning
) -> Iterator[Cleaning | CleaningElsewhere | None]:
    dirty = dirty_log(log, now_ms)
    log.flush(dirty.end_offset)
    plan = plan_cleaning(dirty, now_ms)
    cleaning = begin(plan, memory)
    cleaning.read_keys()
    yield None
    for group in cleaning.groups():
        if lease.is_revoked:
            return
        made = cleaning.clean(group)
        yield None
        sizes = {base_offset: plan.size_by_segment[base_offset] for base_offset in group}
        replacement = begin_replacement(log, lease, made, sizes)
        if replacement is None:
            discard(made)
            return
        yield None
        replacement.sync()
        yield None
        if not replacement.switch():
            return
        yield None
        replacement.retire()
        yield None
        replacement.name_batches()
        yield None
        replacement.sync()
        yield None
        replacement.end()
        yield None
    if lease.is_revoked:
        return
    log.first_dirty_offset = cleaning.end_offset
    yield cleaning


def records_of(log: Log) -> list[Record]:
    """Every record that a reader gets from the log start on, control records left out."""
    found: list[Record] = []
    position = log.log_start_offset
    while (piece := log.read(position, 1 << 20)).size:
        data = piece.read()
        for item in iterate_batches(data):
            if not item.header.is_control():
                found += [record for record in decode_records(data, item.position) if record.offset >= log.log_start_offset]
        position = piece.next_offset
    return found


def pairs_of(records: Sequence[Record]) -> list[tuple[int, str, str | None]]:
    """(offset, key, value) of each."""
    return [(record.offset, (record.key or b"").decode(), None if record.value is None else record.value.decode()) for record in records]


def compacted_shelf() -> Shelf:
    return Shelf(COMPACTED)
