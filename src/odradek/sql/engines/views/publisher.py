"""Writes the changes of a view's result to its topic, and to the store that SELECT reads."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import repeat
from typing import Final, final

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, causes_of
from odradek.sql.engines.views.encoding import are_plain, pack, pack_all
from odradek.sql.engines.views.exchange import View
from odradek.sql.engines.views.held_output import HeldOutput
from odradek.sql.engines.views.problems import UNWRITABLE, Problems
from odradek.sql.engines.views.record_limits import OmittedRows, OversizedRows
from odradek.sql.engines.views.state import TaskSection, ViewState
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.types.sql_types import Row
from odradek.streams.processors.node import NodeContext

ROWS: Final = "rows"
# The rows that are encoded between two offers to pause.
_PAGE_ROWS: Final = 512


@final
class Publisher:
    def __init__(self, view: View, sink: Source, topic: str, node: NodeContext, state: ViewState) -> None:
        plan, formats = view.plan, view.env.formats
        self._view, self._topic, self._context, self._store = view, topic, node.context, node.store(ROWS)
        self._step_id = plan.steps[-1].id
        self._pacer = node.environment.pacer
        self._problems = Problems(node.context, view.log, self._step_id)
        self._oversized = OversizedRows(state.section(0, TaskSection.OVERSIZED_ROWS), self._problems, view.limits.result)
        self._unwritable = OmittedRows(state.section(0, TaskSection.UNWRITABLE_ROWS), self._problems, UNWRITABLE)
        self._write_key = formats.writer(sink.key_format, sink.schema.keys, sink.topic, True)
        # The value repeats the key columns, so that a consumer needs the key only to identify the row.
        self._write_value = formats.writer(sink.value_format, plan.columns, sink.topic, False)
        self._selected = picker([(*plan.schema.keys, *plan.schema.values).index(column) for column in plan.columns])
        self._has_plain_keys = are_plain(column.type for column in sink.schema.keys)
        self.held = HeldOutput(view, node, state, topic, self._store.get, self._write_stored)

    def publish_all(self, keys: Sequence[Row], rows: Sequence[Row | None]) -> None:
        """Each key has its value columns in `rows`, or None for a deletion."""
        for start in range(0, len(keys), _PAGE_ROWS):
            self._pacer.offer_pause()
            page = keys[start : start + _PAGE_ROWS], rows[start : start + _PAGE_ROWS]
            if not self._publish_page(*page):
                for key, values in zip(*page, strict=True):
                    self._publish_row(key, values)

    def expire(self, keys: Sequence[Row]) -> None:
        """Delete final rows from the store. Their topic is append-only, so it gets no tombstones."""
        for key in keys:
            self._unwritable.update(key, is_omitted=False)
            self._oversized.omits(key, 0)
            self._store.write(key, None, self._context.timestamp)

    def _publish_page(self, keys: Sequence[Row], rows: Sequence[Row | None]) -> bool:
        """Return False, without any effect, if a row may be held or omitted, or may have been."""
        if not self.held.is_clear or self._oversized.may_have_keys or self._unwritable.may_have_keys:
            return False
        write_value, selected = self._write_value, self._selected
        try:
            record_keys = list(map(self._write_key, keys))
            record_values = [
                None if values is None else write_value(selected(key + values)) for key, values in zip(keys, rows, strict=True)
            ]
        except FormatError:
            return False
        packed_keys = pack_all(keys)
        packed_rows = [None if values is None else data for values, data in zip(rows, pack_all(rows), strict=True)]
        size_bound = _longest(record_keys, packed_keys) + _longest(record_values, packed_rows)
        if size_bound > self._view.limits.result or None in record_keys:
            return False
        timestamp = self._context.timestamp
        self._view.counts[self._step_id] += len(keys)
        self.held.note_unsent(keys)
        store_keys = packed_keys if self._has_plain_keys else list(map(self._store.encode_key, keys))
        self._store.write_serialized(store_keys, packed_rows, timestamp)
        self._context.output += zip(
            repeat(self._topic), repeat(None), record_keys, record_values, repeat(timestamp), repeat(()), repeat(None)
        )
        return True

    def _publish_row(self, key: Row, values: Row | None) -> None:
        """A row that cannot be written becomes a deletion, so that no outdated row remains."""
        if self._pacer.is_due:
            self._pacer.pause()
        self._view.counts[self._step_id] += 1
        key_bytes = value_bytes = None
        is_unwritable = False
        try:
            key_bytes = self._write_key(key)
            value_bytes = None if values is None else self._write_value(self._selected(key + values))
        except FormatError as error:
            # If the key of a deletion cannot be written, the topic never had its row.
            is_unwritable = values is not None
            self._problems.log(ProcessingFailure("serialization", error.message, causes_of(error)))
        self._unwritable.update(key, is_omitted=is_unwritable)
        # The topic and the store's changelog have different formats.
        key_size = max(len(key_bytes or b""), len(pack(key)))
        row_size = 0 if values is None else key_size + max(len(value_bytes or b""), len(pack(values)))
        is_oversized = self._oversized.omits(key, row_size)
        if is_oversized:
            values = value_bytes = None
        if is_oversized or is_unwritable:
            self.held.on_omitted_row()
        if key_size > self._view.limits.result:
            return
        is_held = self.held.holds(key)
        self._store.write(key, values, self._context.timestamp)
        if key_bytes is not None and not is_held:
            self._append(key_bytes, value_bytes)

    def _write_stored(self, key: Row) -> int:
        """Write the row that the store has for a key to the topic, and return the record's size."""
        if self._pacer.is_due:
            self._pacer.pause()
        values, key_bytes, value_bytes = self._store.get(key), None, None
        # `publish` has already counted and logged such a row.
        with suppress(FormatError):
            key_bytes = self._write_key(key)
            value_bytes = None if values is None else self._write_value(self._selected(key + values))
        if key_bytes is None:
            return 0
        self._append(key_bytes, value_bytes)
        return len(key_bytes) + len(value_bytes or b"")

    def _append(self, key_bytes: bytes, value_bytes: bytes | None) -> None:
        self._context.output.append((self._topic, None, key_bytes, value_bytes, self._context.timestamp, (), None))


def _longest(*columns: Sequence[bytes | None]) -> int:
    return max(max(map(len, filter(None, column)), default=0) for column in columns)
