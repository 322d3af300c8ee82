"""Reads one partition of a stream with a watermark. It drops the late records, and sends its watermark after its changes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final, final

from odradek.sql.engines.streaming.processing_log import ProcessingFailure, RecordPosition
from odradek.sql.engines.views.event_time import late_records
from odradek.sql.engines.views.event_time.idleness import TimeNames
from odradek.sql.engines.views.event_time.lateness import NO_TIME, PartitionTime, in_ms, storable_ms
from odradek.sql.engines.views.event_time.progress import TIME_INPUT
from odradek.sql.engines.views.exchange import View
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.engines.views.reader import Reader
from odradek.sql.errors import FormatError
from odradek.streams.processors.node import NodeContext
from odradek.streams.records import RawRecord

if TYPE_CHECKING:
    from odradek.sql.engines.adhoc.sources import ColumnBatch

_TICK_MS: Final = 1_000


@final
class TimedReader(Reader):
    def __init__(self, view: View, step: ReadStep, node: NodeContext) -> None:
        super().__init__(view, step, node)
        watermark, values = step.source.definition.watermark, node.context.offset_metadata
        assert watermark is not None
        assert step.time is not None
        self._index, self._type = step.columns.index(step.time), step.time.type
        self._names = names = TimeNames.of(step)
        self._is_stream = step.source.definition.view is None
        self._time = PartitionTime(
            watermark.lateness_ms, self._is_stream, values.get(names.newest, NO_TIME), values.get(names.jump, NO_TIME)
        )
        self._adopted_ms = values.get(names.adopted)
        self._partition_count = values.get(names.partition_count, step.source.partition_count)
        self._sent = names.partition_ms(values), self._partition_count
        node.wall_clock_punctuations.add(node.context.now_ms() + _TICK_MS, _TICK_MS, node.name, self._tick)

    @property
    def is_waiting(self) -> bool:
        """An added partition needs its start time."""
        return self._adopted_ms is None and self._context.partition >= self._step.source.partition_count

    def _tick(self, now_ms: int) -> None:
        """The worker then calls `flush`."""
        granted_ms = self._view.times.adopted_ms.get((self._step.number, self._context.partition))
        if granted_ms is not None and (self.is_waiting or granted_ms > self._names.partition_ms(self._context.offset_metadata)):
            self._adopted_ms = granted_ms

    def flush(self) -> None:
        super().flush()
        names, values, partition = self._names, self._context.offset_metadata, self._context.partition
        count = self._view.times.partition_counts.get(self._step.source.topic, self._partition_count)
        if partition == 0 and count != self._partition_count:
            self._partition_count = values[names.partition_count] = count
            values[names.growth] = self._sent[0]
        for name, time_ms in ((names.newest, self._time.newest_ms), (names.jump, self._time.jump_ms)):
            if time_ms == NO_TIME:
                values.pop(name, None)
            else:
                values[name] = storable_ms(time_ms)
        if self._adopted_ms is not None:
            values[names.adopted] = self._adopted_ms
        partition_ms = names.partition_ms(values)
        if self._sent != (partition_ms, self._partition_count):
            self._sent = partition_ms, self._partition_count
            report = self._step.number, partition, max(partition_ms - self._time.lateness_ms, NO_TIME), self._partition_count
            self._exchange.broadcast(self._view.plan.steps[-1], TIME_INPUT, [report])

    def _read(self, records: Iterable[RawRecord]) -> None:
        read_row, rows, origins = self._read_row, [], []
        for record in records:
            try:
                if (row := read_row(record)) is not None:
                    rows.append(row)
                    origins.append(record)
            except FormatError as error:
                self._skip(record, error)
        index = self._index
        late = self._drop_late([row[index] for row in rows], origins)
        self._changes += [(row, 1) for position, row in enumerate(rows) if position not in late]

    def _process_columns(self, records: Sequence[RawRecord], batch: ColumnBatch) -> None:
        import numpy as np

        from odradek.sql.engines.views.columns.batches import rows_at

        origins = records if len(records) == batch.row_count else [record for record in records if record.value is not None]
        if late := self._drop_late(batch.arrays[self._index].to_pylist(), origins):
            batch = rows_at(batch, np.delete(np.arange(batch.row_count), list(late)))
        super()._process_columns(records, batch)

    def _drop_late(self, times: list[int | None], records: Sequence[RawRecord]) -> set[int]:
        """Report the late records, and return their indexes."""
        times_ms, values = in_ms(times, self._type), self._context.offset_metadata
        if (
            self._names.first not in values
            and (first_ms := next((time_ms for time_ms in times_ms if time_ms is not None), None)) is not None
        ):
            values[self._names.first] = storable_ms(first_ms)
        late = set(self._time.late_indexes(times_ms, records))
        by_adoption = []
        if self._adopted_ms is not None:
            floor_ms = self._adopted_ms - self._time.lateness_ms
            by_adoption = [
                index for index, time_ms in enumerate(times_ms) if time_ms is not None and time_ms < floor_ms and index not in late
            ]
            if by_adoption:
                span = late_records.LateSpan(records[by_adoption[0]].offset, records[by_adoption[-1]].offset, floor_ms)
                late_records.add_span(values, self._step.number, span)
        late.update(by_adoption)
        late_records.count_late(values, self._step.source.definition, count=len(late), adopted_count=len(by_adoption))
        for index in sorted(late):
            self._log_late(records[index])
        return late

    def _log_late(self, record: RawRecord) -> None:
        message = f"Dropped the late record at offset {record.offset} of {record.topic}-{record.partition}"
        position = RecordPosition(record.topic, record.partition, record.offset)
        self._problems.log(ProcessingFailure("record", message, is_warning=True, record=position, label=message))
