"""A reader task: decodes one partition of a source topic in batches. It has no stores.

A few records become rows. A backlog becomes columns wherever that gives the same result; see `columns`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from operator import attrgetter
from typing import TYPE_CHECKING, Final, final

from odradek.changes.key_changes import new_key_of
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.streaming.environment import is_true
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RecordPosition, causes_of, unreadable_label
from odradek.sql.engines.unread_spans import SpanWriter
from odradek.sql.engines.views.doubts import EventDoubts
from odradek.sql.engines.views.encoding import Change, key_getter, pack, pack_all
from odradek.sql.engines.views.exchange import Exchange, View
from odradek.sql.engines.views.key_change import KeyChanged
from odradek.sql.engines.views.operators.change_table import VERSIONS_KEY
from odradek.sql.engines.views.operators.table import successor
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.engines.views.problems import AMBIGUOUS_KEY, UNREADABLE, Problems, key_digest
from odradek.sql.engines.views.read_times import ReadTimes
from odradek.sql.engines.views.relevance import Relevance
from odradek.sql.engines.views.source_starts import start_headers
from odradek.sql.errors import FormatError, SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.key_ambiguity import UNCHECKED
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.sql.language.rows.source_rows import source_columns
from odradek.sql.language.types.sql_types import Row
from odradek.sql.libraries import has_column_libraries
from odradek.streams.processors.node import NodeContext
from odradek.streams.records import RawRecord

if TYPE_CHECKING:
    from odradek.sql.engines.adhoc.sources import ColumnBatch
    from odradek.sql.engines.views.columns.decoding import SourceDecoder
    from odradek.sql.engines.views.columns.routes import ColumnRoute

# For fewer records, columns cost more than they save.
COLUMN_RECORDS_MIN: Final = 512
_BATCH_ROWS: Final = 8_192
_BATCH_BYTES: Final = 1 << 20
# The clock of a compute task is at most this far behind that of a reader task.
_CLOCK_LAG_MS: Final = 60_000


class Reader:
    """Reads a stream."""

    def __init__(self, view: View, step: ReadStep, node: NodeContext) -> None:
        self._view, self._step, self._context = view, step, node.context
        self._exchange = Exchange(view, node, is_reader=True)
        self._node, self._pacer = node, node.environment.pacer
        self._problems = Problems(node.context, view.log, step.id)
        definition = step.source.definition
        self._ambiguity_of = view.env.formats.key_ambiguity(definition.key_format, definition.schema.keys, step.source.topic)
        self._changes: list[Change] = []
        self._column_routes: list[ColumnRoute] = []
        self._row_count = self._size_bytes = 0
        self._spans: SpanWriter | None = None
        if (subject := step.source.skip_subject) is not None:
            self._spans = SpanWriter(view.skips, node.context.offset_metadata, str(step.number), subject, node.context.partition)
        self._spanned_keys = self._keys_in_spans()
        self._times = ReadTimes(view.plan, step, view.env.functions, node.context.offset_metadata)

    @cached_property
    def _relevance(self) -> Relevance:
        return Relevance(self._view.plan, self._step, self._view.env.formats, self._view.env.functions)

    @cached_property
    def _read_row(self) -> Callable[[RawRecord], Row | None]:
        indexes = {column.name: index for index, column in enumerate(self._step.source.columns)}
        return self._step.source.open_rows(self._view.env.formats, [indexes[column.name] for column in self._step.columns])

    @cached_property
    def _column_decoder(self) -> SourceDecoder | None:
        if self._step.source.captured is not None or not has_column_libraries():
            return None
        from odradek.sql.engines.views.columns.decoding import open_decoder

        return open_decoder(self._step, self._view.env.formats)

    def process(self, records: Sequence[RawRecord]) -> None:
        if records and self._step.source.key is None and (headers := start_headers(records[0], self._context.offset_metadata)):
            self._exchange.send(0, self._view.plan.steps[-1], 0, [], headers)
        self._count_ambiguous_keys(records)
        if len(records) < COLUMN_RECORDS_MIN or self._column_decoder is None:
            self._process_rows(records)
            return
        for run, batch in self._pacer.paced(self._column_decoder.runs(records)):
            if batch is None:
                self._process_rows(run)
                continue
            # A JSON reader validates an unused field only until it has seen it, so it has to see the usual fields.
            with suppress(FormatError):
                self._read_row(run[0])
            self._process_columns(run, batch)

    def flush(self) -> None:
        self._flush_rows()
        for route in self._column_routes:
            route.flush()

    def close(self) -> None:
        """Release what the reader shares with other readers."""
        for route in self._column_routes:
            route.discard()

    def _process_rows(self, records: Sequence[RawRecord]) -> None:
        # A block would create its records again for each pass.
        records, earlier_count = list(records), len(self._changes)
        self._read(self._pacer.paced(records))
        self._times.add_rows(records, self._changes[earlier_count:])
        self._note_read(records)

    def _process_columns(self, records: Sequence[RawRecord], batch: ColumnBatch) -> None:
        from odradek.sql.engines.views.columns.routes import ColumnRoute

        # The earlier rows go first, so that the processing log has the failed expressions in order.
        self._flush_rows()
        if not self._column_routes:
            self._column_routes = [ColumnRoute(self._view, route, self._node) for route in self._exchange.routes_from(self._step)]
        self._view.counts[self._step.id] += batch.row_count
        self._times.add_columns(records, batch)
        for route in self._column_routes:
            route.add(batch)
        self._exchange.announce_errors()

    def _note_read(self, records: Sequence[RawRecord]) -> None:
        self._row_count += len(records)
        self._size_bytes += sum(map(len, filter(None, map(attrgetter("value"), records))))
        if self._row_count >= _BATCH_ROWS or self._size_bytes >= _BATCH_BYTES:
            self._flush_rows()

    def _flush_rows(self) -> None:
        if self._row_count:
            self._row_count = self._size_bytes = 0
            self._send()
            # A skipped record has no change that would carry the doubt.
            self._exchange.announce_errors()

    def _read(self, records: Iterable[RawRecord]) -> None:
        read_row, changes = self._read_row, self._changes
        for record in records:
            try:
                if (row := read_row(record)) is not None:
                    changes.append((row, 1))
            except FormatError as error:
                self._skip(record, error)

    def _count_ambiguous_keys(self, records: Sequence[RawRecord]) -> None:
        if (ambiguity_of := self._ambiguity_of) is None:
            return
        for reason in filter(None, (ambiguity_of(record.key) for record in records if record.key)):
            if reason == UNCHECKED:
                # A count would outlast the outage, whereas the view resumes after an error.
                raise SqlError(reason)
            self._problems.count(AMBIGUOUS_KEY, 1)

    def _send(self) -> None:
        self._exchange.emit(self._step, self._changes)
        self._changes = []

    def _skip(self, record: RawRecord, error: FormatError) -> None:
        table_key = None if self._step.source.key is None else record.key
        if self._spans is None:
            self._problems.count(UNREADABLE, 1)
            if table_key is not None:
                self._problems.note_unreadable_key(table_key)
            self._log_failure(record, error)
            return
        now_ms, digest = self._context.now_ms(), "" if table_key is None else key_digest(table_key)
        # The key of a change event needs its envelope, so no condition can rule it out.
        expiry_ms = None if self._step.source.captured else self._relevance.expiry_ms(record, now_ms - _CLOCK_LAG_MS)
        is_fault = self._spans.add(record.offset, expiry_ms=expiry_ms, key=digest, clock_ms=now_ms - _CLOCK_LAG_MS)
        if digest and is_fault:
            self._spanned_keys = self._keys_in_spans()
        if is_fault and not self._step.source.is_declared:
            self._problems.note_unreadable_offset(record.offset)
        self._log_failure(record, error, is_fault=is_fault)

    def _keys_in_spans(self) -> set[str]:
        return set() if self._spans is None else {span.key for span in self._spans.spans() if span.key}

    def _on_readable_key(self, key: bytes) -> None:
        self._problems.on_readable_key(key)
        if self._spanned_keys and self._spans is not None and (digest := key_digest(key)) in self._spanned_keys:
            self._spanned_keys.remove(digest)
            self._spans.remove_key(digest)

    def _log_failure(self, record: RawRecord, error: FormatError, *, is_fault: bool = True, is_skipped: bool = True) -> None:
        message = f"Failed to read offset {record.offset} of {record.topic}-{record.partition}: {error.message}"
        position = RecordPosition(record.topic, record.partition, record.offset)
        failure = ProcessingFailure("deserialization", message, causes_of(error), record.topic, record.value)
        self._problems.log(
            failure._replace(record=position if is_skipped and self._spans is not None else None, label=unreadable_label(position, error))
        )
        if is_fault and is_true(self._view.env.settings.get("ksql.fail.on.deserialization.error")):
            self._context.record = record
            raise error


@final
class TableReader(Reader):
    """Sends the last version of each key in a batch to the table's step, which follows this one in the plan."""

    def __init__(self, view: View, step: ReadStep, node: NodeContext) -> None:
        super().__init__(view, step, node)
        assert step.source.open_keys is not None
        self._table = view.plan.steps[step.number]
        self._read_key, self._key_of = step.source.open_keys(view.env.formats), key_getter(self._table.inputs[0].keys)
        self._versions: dict[bytes, tuple[int, int, bytes]] = {}

    def _read(self, records: Iterable[RawRecord]) -> None:
        self._add_versions(records, self._read_packed)

    def _read_packed(self, record: RawRecord) -> tuple[bytes, bytes] | None:
        row = self._read_row(record)
        return None if row is None else (pack(self._key_of(row)), pack(row))

    def _process_columns(self, records: Sequence[RawRecord], batch: ColumnBatch) -> None:
        """The table's step stores packed rows, so the columns end here."""
        from odradek.sql.engines.views.columns.batches import rows_of

        records, rows = list(records), list(rows_of(batch))
        packed = zip(pack_all(list(map(self._key_of, rows))), pack_all(rows), strict=True)
        self._pacer.offer_pause()
        self._add_versions(records, lambda record: None if record.value is None else next(packed))
        self._note_read(records)

    def _add_versions(self, records: Iterable[RawRecord], read: Callable[[RawRecord], tuple[bytes, bytes] | None]) -> None:
        """`read` returns a record's packed key and row, or None for a deletion."""
        versions = self._versions
        for record in records:
            try:
                packed = read(record)
                record_key = record.key
                if record_key is None:
                    raise FormatError("a table's record needs a key")
                key, data = packed or (pack(self._key_of(self._read_key(record_key, record.headers))), b"")
                version = record.timestamp_ms, record.partition, data
                versions[key] = successor(versions[key], version) if key in versions else version
                self._on_readable_key(record_key)
            except FormatError as error:
                self._skip(record, error)

    def _send(self) -> None:
        self._view.counts[self._step.id] += len(self._versions)
        self._exchange.distribute(self._table, 0, list(self._versions.items()), self._versions)
        self._versions = {}


class ChangeTableReader(Reader):
    """Like `TableReader`, for a Debezium table. After each batch, it sends the table versions that it has seen to all tasks."""

    def __init__(self, view: View, step: ReadStep, node: NodeContext, source: Source) -> None:
        super().__init__(view, step, node)
        names, self._table = [one.name for one in step.columns], view.plan.steps[step.number]
        self._source = source
        self._rows = ChangeRows(source, view.env.formats, names, partial(self._log_failure, is_skipped=False))
        self._pick = picker(list(map([one.name for one in source_columns(source)].index, names)))
        self._key_of = key_getter(self._table.inputs[0].keys)
        self._versions: dict[bytes, tuple[int, int, bytes, int, str]] = {}
        formats = source.key_format.name, source.value_format.name
        self._decoder = view.decoding.open(source.topic, node.context.partition, formats, self._rows.decode)
        self._doubts = EventDoubts(source, names, node.context.offset_metadata, doubts_repairs=view.plan.transactions is None)
        self._has_doubt = False

    def close(self) -> None:
        self._decoder.close()

    def _read(self, records: Iterable[RawRecord]) -> None:
        read, pick, key_of, versions = self._rows.read, self._pick, self._key_of, self._versions
        for record in records:
            try:
                key, row, (timestamp_ms, position, partition, _), tag = read(record, self._decoder.decode(record))
            except FormatError as error:
                self._skip(record, error)
                continue
            if row is None:
                self._check_key(record, key)
            self._check_event(record, tag)
            self._on_readable_key(record.key or b"")
            data = b"" if row is None else pack(pick(row))
            versions[pack(key if isinstance(key, bytes) else key_of(key))] = timestamp_ms, partition, data, position, tag

    def _check_event(self, record: RawRecord, tag: str) -> None:
        """One doubt precedes the whole batch."""
        if self._doubts.is_doubtful(record, tag, self._rows.events.versions) and not self._has_doubt:
            self._has_doubt = True
            self._exchange.doubt()

    def _flush_rows(self) -> None:
        super()._flush_rows()
        self._has_doubt = False

    def _check_key(self, delete: RawRecord, key: Row | bytes) -> None:
        """A key in bytes is not the declared one, so its delete removes no row."""
        new_key = new_key_of(delete.headers)
        if new_key and not isinstance(key, bytes) and delete.timestamp_ms >= self._view.key_uses_ms.get(delete.topic, -1):
            raise KeyChanged(self._source, new_key, delete.timestamp_ms)

    def _send(self) -> None:
        self._view.counts[self._step.id] += len(self._versions)
        self._exchange.distribute(self._table, 0, list(self._versions.items()), self._versions)
        seen = self._rows.events.take_versions()
        seen.limit()
        self._exchange.broadcast(self._table, 0, [(VERSIONS_KEY, seen.text)])
        self._versions = {}


def open_reader(view: View, step: ReadStep, node: NodeContext) -> Reader:
    if step.source.captured is not None:
        return ChangeTableReader(view, step, node, step.source.captured)
    return Reader(view, step, node) if step.source.key is None else TableReader(view, step, node)
