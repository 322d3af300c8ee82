"""A reader task: decodes one partition of a source topic in batches. It has no stores."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final, final

from odradek.sql.errors import FormatError
from odradek.sql.planner.environment import is_true
from odradek.sql.planner.processing_log import ProcessingFailure, causes_of
from odradek.sql.views.encoding import Change, key_getter, pack
from odradek.sql.views.exchange import Exchange, View
from odradek.sql.views.plan import ReadStep
from odradek.sql.views.problems import UNREADABLE, Problems
from odradek.sql.views.source_starts import start_headers
from odradek.streams.processors.node import NodeContext
from odradek.streams.records import RawRecord

_BATCH_ROWS: Final = 8_192
_BATCH_BYTES: Final = 1 << 20


class Reader:
    """Reads a stream."""

    def __init__(self, view: View, step: ReadStep, node: NodeContext) -> None:
        self._view, self._step, self._context = view, step, node.context
        self._exchange = Exchange(view, node, is_reader=True)
        self._problems = Problems(node.context, view.log, step.id)
        indexes = {column.name: index for index, column in enumerate(step.source.columns)}
        self._read_row = step.source.open_rows(view.env.formats, [indexes[column.name] for column in step.columns])
        self._changes: list[Change] = []
        self._row_count = self._size_bytes = 0

    def process(self, records: Sequence[RawRecord]) -> None:
        if records and self._step.source.key is None and (headers := start_headers(records[0], self._context.offset_metadata)):
            self._exchange.send(0, self._view.plan.steps[-1], 0, [], headers)
        self._read(records)
        self._row_count += len(records)
        self._size_bytes += sum(map(len, filter(None, map(attrgetter("value"), records))))
        if self._row_count >= _BATCH_ROWS or self._size_bytes >= _BATCH_BYTES:
            self.flush()

    def flush(self) -> None:
        if self._row_count:
            self._row_count = self._size_bytes = 0
            self._send()

    def _read(self, records: Iterable[RawRecord]) -> None:
        read_row, changes = self._read_row, self._changes
        for record in records:
            try:
                if (row := read_row(record)) is not None:
                    changes.append((row, 1))
            except FormatError as error:
                self._skip(record, error)

    def _send(self) -> None:
        self._exchange.emit(self._step, self._changes)
        self._changes = []

    def _skip(self, record: RawRecord, error: FormatError) -> None:
        message = f"Failed to read offset {record.offset} of {record.topic}-{record.partition}: {error.message}"
        self._problems.report(UNREADABLE, ProcessingFailure("deserialization", message, causes_of(error), record.topic, record.value))
        if is_true(self._view.env.settings.get("ksql.fail.on.deserialization.error")):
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
        read_row, key_of, versions = self._read_row, self._key_of, self._versions
        for record in records:
            try:
                row = read_row(record)
                if record.key is None:
                    raise FormatError("a table's record needs a key")
                if row is None:
                    versions[pack(key_of(self._read_key(record.key, record.headers)))] = record.timestamp_ms, record.partition, b""
                else:
                    versions[pack(key_of(row))] = record.timestamp_ms, record.partition, pack(row)
            except FormatError as error:
                self._skip(record, error)

    def _send(self) -> None:
        self._view.counts[self._step.id] += len(self._versions)
        self._exchange.distribute(self._table, 0, list(self._versions.items()), self._versions)
        self._versions = {}
