"""The steps that act on the rows of a result once the watermark has closed them: EMIT ON WINDOW CLOSE, and RETENTION."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import final

from odradek.sql.engines.views.encoding import Change, consolidator, key_getter, pack, row_decoder, unpack
from odradek.sql.engines.views.event_time.closers import Closer
from odradek.sql.engines.views.event_time.steps import FinalStep, RetentionStep, expiry_of
from odradek.sql.engines.views.event_time.time_index import EARLIEST, TimeIndex
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, cost_of
from odradek.sql.engines.views.operators.result import ONLY_ROW, row_digest
from odradek.sql.engines.views.plan import Closing
from odradek.sql.engines.views.publisher import Publisher
from odradek.sql.language.types.sql_types import STRING, Row
from odradek.streams.errors import FatalError


class _ClosingRows(Operator, Closer):
    """Stores the weight of each row by its time."""

    def __init__(self, step: FinalStep | RetentionStep, resources: Resources) -> None:
        super().__init__(step)
        rows, (closing,) = step.inputs[0], step.closings
        assert closing is not None, "the planner has chosen a time with a lag"
        self._step = step
        self._closing: Closing = closing
        self._column = rows.columns.index(step.time)
        self._consolidate, self._decode = consolidator(rows.types), row_decoder(rows.types)
        self._rows = TimeIndex(resources.section(0))
        self._now_ms: Callable[[], int] = resources.now_ms

    def _store(self, changes: list[Change]) -> None:
        """A time is NULL only until another task's change arrives, or after an error."""
        key_of, column = self._rows.key, self._column
        self._rows.section.add_weights({key_of(row[column], pack(row)): weight for row, weight in changes if row[column] is not None})

    def _expiry_bound(self, time_ms: int) -> int:
        """The wall clock limits the watermark, as it limits any other retention."""
        return expiry_of(self._step).bound(min(time_ms, self._now_ms()))


@final
class Retaining(_ClosingRows):
    def accept(self, side: int, items: list[Change]) -> None:
        changes = self._consolidate(items)
        self._store(changes)
        self.output += changes

    def close(self, time_ms: int) -> int:
        expired = self._rows.take(self._expiry_bound(time_ms), PAGE_ROWS)
        self.output += [(self._decode(data), -unpack(weight)) for _, data, weight in expired]
        return sum(cost_of(data) for _, data, _ in expired)


@final
class FinalResult(_ClosingRows):
    """Publishes each row once, in the order of the time. The digest in a row's id includes that time, so ids need no state."""

    def __init__(self, step: FinalStep, resources: Resources, publisher: Publisher) -> None:
        super().__init__(step, resources)
        rows = step.inputs[0]
        self._publisher, self._is_unique, self._retention = publisher, step.is_unique, step.retention
        self._key_of, self._width = key_getter(rows.keys), rows.key_width
        self._decode_key = row_decoder(rows.types[: self._width] if step.is_unique and self._width else [STRING])
        # With a retention, the keys of the published rows.
        self._published = TimeIndex(resources.section(1))
        self._closed_before = EARLIEST

    def accept(self, side: int, items: list[Change]) -> None:
        changes, column = self._consolidate(items), self._column
        if any(row[column] is not None and row[column] < self._closed_before for row, _ in changes):
            raise FatalError("a final row would change, as after a reset of the view's offsets; drop the view and create it again")
        self._store(changes)

    def close(self, time_ms: int) -> int:
        self._closed_before = self._closing.bound(time_ms)
        return self._publish_closed() or self._delete_expired(time_ms)

    def _publish_closed(self) -> int:
        page = self._rows.take(self._closed_before, PAGE_ROWS)
        keys: list[Row] = []
        rows: list[Row | None] = []
        postponed: Counter[bytes] = Counter()
        for time, data, weight in page:
            row, copies = self._decode(data), unpack(weight)
            count = min(copies, PAGE_ROWS - len(keys))
            if count < copies:
                postponed[self._rows.key(time, data)] = copies - count
            if self._is_unique:
                new_keys, values = [self._key_of(row) or ONLY_ROW] * count, row[self._width : -1]
            else:
                digest = row_digest(data).hex()
                new_keys, values = [(f"{digest}-{number}",) for number in range(copies - count, copies)], row[:-1]
            keys += new_keys
            rows += [values] * count
            if self._retention is not None:
                self._published.section.writes.update({self._published.key(time, pack(key)): b"1" for key in new_keys})
        self._rows.section.writes.update({entry: pack(copies) for entry, copies in postponed.items()})
        self._publisher.publish_all(keys, rows)
        return sum(cost_of(data) for _, data, _ in page)

    def _delete_expired(self, time_ms: int) -> int:
        """A row that is held is only in the store, so nothing expires until the topic has it."""
        if self._retention is None or not self._publisher.held.is_clear:
            return 0
        expired = self._published.take(self._expiry_bound(time_ms), PAGE_ROWS)
        self._publisher.expire([self._decode_key(data) for _, data, _ in expired])
        return len(expired)
