"""A declared stream or table. A table is read from its state stores, or else from its topic, keeping the latest row of each key."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple, TypeAlias, final

import pyarrow as pa

from odradek.client import Header
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.sql.engines.adhoc.cached_scan import CachedScan
from odradek.sql.engines.adhoc.conditions import Bounds, Span
from odradek.sql.engines.adhoc.loop_bridge import LoopBridge
from odradek.sql.engines.adhoc.omissions import Omissions
from odradek.sql.engines.adhoc.run import Batch, Run, in_batches, picker, size_of_all
from odradek.sql.engines.adhoc.skipped_records import SkippedRecord
from odradek.sql.engines.adhoc.sources import ColumnBatch, Scan
from odradek.sql.engines.adhoc.stream_columns import stream_decoding
from odradek.sql.engines.adhoc.topics import Ranges, Topics, location
from odradek.sql.engines.adhoc.unreadable_records import UnreadableRecords
from odradek.sql.engines.columnar.space import CopySpace
from odradek.sql.engines.columnar.table_layout import ALL_KEYS, TableLayout
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.engines.views.event_time.late_records import ViewLateness, late_check
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog import model
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.functions.values import hashable
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.sql.language.rows.partial_rows import partial_reader
from odradek.sql.language.rows.source_rows import key_reader, query_columns, record_reader, source_columns, warning_reader
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.followed.versions import TableState
from odradek.sql.serving.reads.lookups.index_reads import IndexRead
from odradek.sql.serving.reads.view_rows import indexed_rows, scanned_ranges

# The memory of one entry in a dictionary.
_ENTRY_BYTES: Final = 64
# Each pass over the appended records is shorter than the previous one, but a busy topic always has new records.
CATCH_UPS_MAX: Final = 3
_TABLE_HINT: Final = "A materialized view, or a table that CREATE TABLE AS or CREATE SOURCE TABLE made, is read from its state instead."

# The timestamp of a record, and its row or None for a tombstone.
_Version: TypeAlias = tuple[int, Row | None]
# Returns the rows of a database source's table or view in the statement's version, or None if they have to be read from its topic.
FollowedTable: TypeAlias = Callable[[model.Source], Coroutine[Any, Any, TableState | None]]


class StateScan(NamedTuple):
    """`open` runs on the event loop. It returns rows of keys, window bounds, values and ROWTIME, or None if no store has the table."""

    open: Callable[[], AsyncIterator[Batch | pa.RecordBatch] | None] = lambda: None
    index_read: IndexRead | None = None
    # Whether the statement's version has the rows instead.
    is_versioned: bool = False


def _table_key(read_key: Callable[[bytes | None, Sequence[Header]], Row], record: ConsumerRecord) -> Row:
    if record.key is None:
        raise FormatError("a table's record needs a key")
    return read_key(record.key, record.headers)


@final
class DeclaredSource:
    is_declared = True
    hidden = model.PSEUDO_NAMES

    def __init__(
        self,
        source: model.Source,
        scan_state: Callable[[Bounds], StateScan],
        topics: Topics,
        formats: Formats,
        bridge: LoopBridge,
        run: Run,
        copies: CopySpace,
        followed: FollowedTable | None = None,
    ) -> None:
        self._followed = followed
        self._copies = copies
        self.columns = query_columns(source)
        self.is_table = source.kind == "TABLE"
        self.primary_key = source.schema.keys if source.needs_every_key and source.view is None else ()
        self.upstream = source.upstream
        self.can_skip = source.skip_subject is not None
        self.definition = self._source = source
        self._scan_state = scan_state
        self._topics = topics
        self._formats = formats
        self._bridge = bridge
        self._run = run

    def scan(self, used: Sequence[int], bounds: Bounds) -> Scan:
        source, wanted = self._source, bounds
        if source.kind == "TABLE":
            if (scan := self._from_state(used, bounds)) is not None:
                return scan
            if self._followed is not None and source.upstream is not None:
                return self._from_copy(used, bounds, self._followed)
            # A later record may replace one that lies within the bounds, even from another partition, so a table cannot skip any.
            bounds = Bounds()
        elif source.timestamp is not None:
            # ROWTIME is then a column, of which the broker's index knows nothing.
            bounds = Bounds(bounds.has_partition, bounds.offsets)
        ranges = self._topics.ranges(source.topic, bounds)
        label = f"scan {source.kind.lower()} {source.name} from topic {source.topic}: {self._topics.describe(source.topic, ranges)}"
        if source.value_format.is_debezium:
            return Scan(label, lambda: self._captured_rows(ranges, used))
        if source.kind == "TABLE":
            return Scan(label, lambda: self._latest_rows(ranges, used, wanted))
        skip = partial(self._skip, self._omissions(wanted))
        decoding = stream_decoding(source, [self.columns[index] for index in used], self._formats, skip, self._warn_of_key)
        return Scan(label, CachedScan(self._topics, ranges, bounds.timestamps, decoding, self._run).batches)

    def _from_state(self, used: Sequence[int], wanted: Bounds) -> Scan | None:
        # A store has the value and header columns in their declared order.
        schema, bounds = self._source.schema, () if self._source.window is None else model.WINDOW_COLUMNS
        stored = [*schema.keys, *bounds, *(column for column in schema.columns if column.part != "key"), model.ROWTIME]
        if any(self.columns[index] not in stored for index in used):
            return None
        scan, name = self._scan_state(wanted), self._source.name
        label = f"read the view {name} by {scan.index_read.label}" if scan.index_read else f"scan the state of table {name}"
        if scan.is_versioned and self._source.view is not None and self._followed is not None:
            return Scan(label, partial(self._from_circuit, used, scan.index_read, self._followed))

        async def opened() -> AsyncIterator[Batch | pa.RecordBatch] | None:
            return scan.open()

        batches = self._bridge.call(opened())
        if batches is None:
            return None
        positions = [stored.index(self.columns[index]) for index in used]
        pick = picker(positions)

        def produce() -> Iterator[Batch | ColumnBatch]:
            for batch in self._bridge.iterate(lambda: batches):
                self._run.check()
                if isinstance(batch, list):
                    yield list(map(pick, batch))
                else:
                    yield ColumnBatch(len(batch), [batch.column(position) for position in positions])

        return Scan(label, produce)

    def _from_circuit(self, used: Sequence[int], index: IndexRead | None, followed: FollowedTable) -> Iterator[Batch | ColumnBatch]:
        names = [self.columns[position].name for position in used]
        state = self._bridge.call(followed(self._source))
        assert state is not None, "only a table is read from its topic instead"
        state.check_columns(self._source, names)
        found = indexed_rows(state.snapshot, names, index)
        return state.snapshot.select(names, scanned_ranges(index)) if found is None else in_batches(found)

    def _from_copy(self, used: Sequence[int], bounds: Bounds, followed: FollowedTable) -> Scan:
        source, by_key = self._source, self._scan_state(bounds).index_read
        names = [self.columns[index].name for index in used]
        key_ranges = scanned_ranges(by_key)

        def produce() -> Iterator[ColumnBatch]:
            state = self._bridge.call(followed(source))
            if state is None:
                return self._captured_rows(self._topics.ranges(source.topic, Bounds()), used)
            state.check_columns(source, names)
            state.report(names, self._run)
            return state.snapshot.select(names, key_ranges)

        if by_key is not None:
            return Scan(f"read the table {source.name} by {by_key.label}", produce)
        return Scan(f"scan the copy of table {source.name}", produce)

    def _reader(self, used: Sequence[int]) -> Callable[[ConsumerRecord], Row | None]:
        read = warning_reader(self._source, self._formats, {self.columns[index].name for index in used}, self._warn_of_key)
        pick = picker([source_columns(self._source).index(self.columns[index]) for index in used])
        return lambda record: None if (row := read(record)) is None else pick(row)

    def _omissions(self, bounds: Bounds) -> Omissions | None:
        """Call this after `Topics.ranges`."""
        source = self._source
        if (decisions := source.skip_decisions(self._topics.short_id(source.topic))) is None:
            return None
        open_part = partial(partial_reader, source, self._formats)
        return Omissions(decisions, self._run, bounds, self.columns, open_part)

    def _skip(self, omissions: Omissions | None, record: ConsumerRecord, error: FormatError) -> None:
        assert omissions is not None, "every stream can skip records"
        if not omissions.allows(record):
            what = f"Records of {self._source.name} that cannot be read and were skipped"
            omissions.report(record, what, error.message, sqlstate=error.sqlstate)

    def skipped_records(self, bounds: Bounds, views: Sequence[ViewLateness] = ()) -> Iterator[list[SkippedRecord]]:
        """Yield the records that a query of all columns cannot read, and the late ones. Call this only if `can_skip` is set."""
        if self._source.watermark is not None or views:
            # Whether a record is late depends on the earlier ones.
            bounds = Bounds(bounds.has_partition)
        ranges = self._topics.ranges(self._source.topic, bounds)
        check, omissions, late_reason = self._record_check(), self._omissions(bounds), late_check(self._source, views)
        assert omissions is not None
        for records in self._topics.records(ranges, bounds.timestamps):
            found = []
            for record in records:
                try:
                    if (reason := late_reason(record, check(record))) is not None:
                        found.append(SkippedRecord(record, reason, is_accepted=True, cause="late"))
                except FormatError as error:
                    found.append(SkippedRecord(record, error.message, omissions.is_accepted(record)))
            yield found

    def _record_check(self) -> Callable[[ConsumerRecord], object]:
        """The function raises FormatError for an unreadable record."""
        source = self._source
        if source.value_format.is_debezium:
            return ChangeRows(source, self._formats, (), lambda record, error: None).read
        read, read_key = record_reader(source, self._formats), key_reader(source, self._formats)
        return (lambda record: (read(record), _table_key(read_key, record))) if source.kind == "TABLE" else read

    def _warn_of_key(self, record: ConsumerRecord, reason: str) -> None:
        self._run.check_fault(f"A key of {self._source.name} was read as a binary number: {location(record)}. {reason}")
        self._run.report(f"Keys of {self._source.name} that were read as binary numbers, which may be wrong", location(record), reason)

    def _table_records(self, ranges: Ranges) -> Iterator[list[ConsumerRecord]]:
        """Also read what was appended during the scan: compaction may have removed a key's record in favor of one past the end offset."""
        yield from self._topics.table_records(self._source) if self._source.needs_every_key else self._topics.records(ranges, Span())
        for appended in islice(self._topics.appended(self._source.topic), CATCH_UPS_MAX):
            yield from self._topics.records(appended, Span())

    def _latest_rows(self, ranges: Ranges, used: Sequence[int], bounds: Bounds) -> Iterator[Batch]:
        read, read_key = self._reader(used), key_reader(self._source, self._formats)
        purpose = f"Reading the table {self._source.name}"
        # A tombstone must be kept only if it may delete a row in another partition.
        keeps_tombstones = self._topics.partition_count(self._source.topic) > 1
        by_partition: defaultdict[int, dict[Any, _Version]] = defaultdict(dict)
        unreadable = UnreadableRecords(self._source.name, self._run, self._omissions(bounds))
        reserved_bytes = 0
        for records in self._table_records(ranges):
            count = sum(map(len, by_partition.values()))
            written: list[tuple[Any, _Version]] = []
            for record in records:
                try:
                    row = read(record)
                    key = hashable(list(_table_key(read_key, record)))
                except FormatError as error:
                    unreadable.add(record, error.message, error.sqlstate)
                    continue
                unreadable.replace(record)
                if row is None and not keeps_tombstones:
                    by_partition[record.partition].pop(key, None)
                else:
                    # A late record keeps the timestamp of the row that it replaces, so that it revives no row of another partition.
                    earlier = by_partition[record.partition].get(key)
                    timestamp_ms = record.timestamp_ms if earlier is None else max(earlier[0], record.timestamp_ms)
                    version = by_partition[record.partition][key] = (timestamp_ms, row)
                    written.append((key, version))
            new_count = max(0, sum(map(len, by_partition.values())) - count)
            size_bytes = new_count * (size_of_all(written) // max(1, len(written)) + _ENTRY_BYTES)
            reserved_bytes += size_bytes
            self._run.reserve(size_bytes, purpose, _TABLE_HINT)
        unreadable.finish()
        yield from in_batches(self._merged(by_partition))
        self._run.reserve(-reserved_bytes, purpose, _TABLE_HINT)

    def _captured_rows(self, ranges: Ranges, used: Sequence[int]) -> Iterator[ColumnBatch]:
        """Like `_latest_rows`, for a Debezium table. Its copy belongs to this scan."""
        source, names = self._source, [self.columns[index].name for index in used]
        partition_count = self._topics.partition_count(source.topic)
        starts = {partition.partition: offsets.first for partition, offsets in ranges.items()}
        empty = TableSnapshot(TableLayout(source, names), [], Progress(offsets=starts, record_ends=starts))
        writer = TableWriter(empty, self._copies.store, self._formats, partition_count)
        unreadable = UnreadableRecords(source.name, self._run, self._omissions(Bounds()))
        for records in self._table_records(ranges):
            writer.apply(records, unreadable)
        rows = writer.commit()
        unreadable.finish()
        rows.report(names, {partition.partition: offsets.until for partition, offsets in ranges.items()}, self._formats, self._run)
        return rows.select(names, ALL_KEYS)

    def _merged(self, by_partition: dict[int, dict[Any, _Version]]) -> Batch:
        """Empty `by_partition` into one row per key. Offsets do not order the records of different partitions, so timestamps do."""
        latest: dict[Any, _Version] = {}
        for partition in sorted(by_partition):
            self._run.check()
            for key, version in by_partition.pop(partition).items():
                if (other := latest.get(key)) is not None:
                    what = f"Keys of {self._source.name} that also appear in another partition"
                    self._run.report(what, f"{key!r} in partition {partition}", "The record with the latest timestamp was used.")
                if other is None or version[0] >= other[0]:
                    latest[key] = version
        return [row for _, row in latest.values() if row is not None]
