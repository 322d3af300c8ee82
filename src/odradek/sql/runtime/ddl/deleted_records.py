"""Decides whether a view's replacement would ignore the records that a topic has deleted. The running view knows their times."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import final

from odradek.sql.engines.streaming.environment import ViewHealth, ViewPosition
from odradek.sql.engines.views.event_time.idleness import TimeNames
from odradek.sql.engines.views.plan import AggregateStep, ClockStep, ReadStep, ViewPlan
from odradek.sql.engines.views.problems import NEWEST_WINDOW
from odradek.sql.engines.views.read_times import DeletedTimes, deleted_times, noted_columns
from odradek.sql.engines.views.time_limits import (
    TimeLimit,
    drops_null_times,
    is_past_clock,
    is_past_retention,
    is_past_watermark,
    limits_by_path,
)
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.registry import Functions
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.streams.runtime.positions.offset_metadata import RESET, SKIPPED


@final
@dataclass(frozen=True)
class DeletedRecords:
    """`functions` has the settings of the replacement. `health_of` takes the id of a running view's query."""

    health_of: Callable[[str], ViewHealth]
    functions: Functions

    def are_ignored(self, replacement: ViewPlan, running: PersistentQuery, step: ReadStep, deleted_offsets: int) -> bool:
        """`step` is that of the running view. `deleted_offsets` is the sum of its topic's start offsets."""
        plan, topic = view_plan_of(running), step.source.topic
        reads = [read for read in read_steps(replacement) if read.source.topic == topic]
        paths = [limits for read in reads for limits in limits_by_path(replacement, read, self.functions)]
        has_same_times = all(read.source.definition.timestamp == step.source.definition.timestamp for read in reads)
        if not (plan.notes_times and has_same_times and all(paths)):
            return False
        health = self.health_of(running.id)
        positions = [position for partition, position in health.positions.items() if partition.topic == topic]
        if any(map(_has_missed_records, positions)) or sum(position.start for position in positions) < deleted_offsets:
            return False
        own_functions = self.functions.with_settings(running.settings, plan.view.function_revision)
        partitions = [(position.start, position.values) for position in positions]
        indexes = noted_columns(plan.view, step, own_functions)
        times = {(step.columns[index].name, step.columns[index].type): deleted_times(step, index, partitions) for index in indexes}

        watermark_ms = _watermark_ms(replacement, step, positions)

        def drops_all(limit: TimeLimit) -> bool:
            deleted = times.get((limit.column.name, limit.column.type))
            return deleted is not None and self._drops(limit, deleted, running, step, health, watermark_ms)

        return all(any(map(drops_all, limits)) for limits in paths)

    def _drops(
        self,
        limit: TimeLimit,
        deleted: DeletedTimes,
        running: PersistentQuery,
        step: ReadStep,
        health: ViewHealth,
        watermark_ms: int | None,
    ) -> bool:
        if deleted.has_null and not drops_null_times(limit):
            return False
        if deleted.latest is None:
            return True
        if isinstance(limit.step, ClockStep):
            return is_past_clock(limit, deleted.latest, health.time_ms, self.functions)
        if not isinstance(limit.step, AggregateStep):
            return watermark_ms is not None and is_past_watermark(limit, deleted.latest, min(watermark_ms, health.time_ms), self.functions)
        # In another time zone, the same conditions could select other records.
        if Dialect.of(running.settings) != self.functions.dialect:
            return False
        for own in (own for limits in limits_by_path(view_plan_of(running).view, step, self.functions) for own in limits):
            name = NEWEST_WINDOW + own.step.id
            windows = [position.values[name] for position in health.positions.values() if name in position.values]
            is_comparable = isinstance(own.step, AggregateStep) and own.column.name == limit.column.name and bool(windows)
            if is_comparable and is_past_retention(limit, deleted.latest, own, max(windows), health.time_ms, self.functions):
                return True
        return False


def _watermark_ms(replacement: ViewPlan, step: ReadStep, positions: Sequence[ViewPosition]) -> int | None:
    """The watermark that the replacement will reach, if the running view's `step` reads its only stream with one."""
    timed = [read.source for read in read_steps(replacement) if read.time is not None]
    if step.time is None or [source.topic for source in timed] != [step.source.topic]:
        return None
    watermark, names = timed[0].definition.watermark, TimeNames.of(step)
    if watermark is None or watermark != step.source.definition.watermark:
        return None
    return min(names.partition_ms(position.values) for position in positions) - watermark.lateness_ms


def _has_missed_records(position: ViewPosition) -> bool:
    """The times of those are unknown."""
    is_before_start = position.committed is not None and position.committed < position.start
    return is_before_start or any(position.values.get(name) for name in (SKIPPED, RESET))
