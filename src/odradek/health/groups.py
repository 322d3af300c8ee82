"""The line of the groups: how many lag, and which of them are not catching up.

A lag alone is no problem: a group that reads 100,000 records a second and commits every five seconds always has one. A lag of
`LAG_MIN` records is a warning if the group has no members, or if it grows from sample to sample. Only repeated checks can see the latter.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.name_lists import counted
from odradek.health.group_names import group_label, query_id, restart_advice
from odradek.health.history import History
from odradek.health.readings import Readings
from odradek.health.sample import Sample
from odradek.health.unread_records import deleted_record_problems
from odradek.health.verdict import Level, Line, Problem

LAG_MIN: Final = 1_000
# A lag counts as growing if it has risen in this many consecutive points, and by `LAG_MIN`.
GROWING_POINTS: Final = 12


async def check_groups(readings: Readings, line: Line) -> None:
    if await readings.is_read_only():
        line.set(Level.ABSENT, "no coordinators until this cluster is promoted")
        return
    sample = await readings.group_sample()
    if readings.sample is None:
        readings.history.add(sample)
    if not sample.are_groups_known:
        line.set(Level.UNKNOWN, "the groups could not be read")
        return
    if not sample.groups:
        line.set(Level.ABSENT, "none")
        return
    lags = _large_lags(sample)
    line.summary = f"{counted(len(sample.groups), 'group')}, {len(lags):,} lagging"
    if lags:
        name, lag = lags[0]
        line.summary += f", by up to {lag:,} records ({group_label(name)})"
    if unknown_count := sum(not group.is_lag_known for group in sample.groups.values()):
        line.set(Level.UNKNOWN, f"{line.summary}, {unknown_count:,} with an unknown lag")
    line.problems += lag_problems(sample, readings.history)


def lag_problems(sample: Sample, history: History) -> Iterator[Problem]:
    """Deleted records first, and then the largest lag."""
    yield from deleted_record_problems(sample)
    points = list(history.points)[-GROWING_POINTS:]
    for name, lag in _large_lags(sample):
        label = group_label(name) if query_id(name) else f"group {name}"
        command = ("group", "describe", name)
        lags = [point.lag_by_group.get(name, 0) for point in points]
        if sample.groups[name].members == 0:
            remedy = restart_advice(name) or "Start its consumers, or delete it if it is no longer used."
            detail = f"It is {lag:,} records behind. {remedy}"
            yield Problem(Level.WARNING, f"The lagging {label} has no members", detail, command)
        elif len(lags) == GROWING_POINTS and lags[-1] - lags[0] >= LAG_MIN and lags == sorted(set(lags)):
            detail = f"It is {lag:,} records behind. Check that its members run, or add members."
            yield Problem(Level.WARNING, f"The lag of {label} is growing", detail, command)


def _large_lags(sample: Sample) -> list[tuple[str, int]]:
    lags = [(name, lag) for name, group in sample.groups.items() if (lag := group.lag or 0) >= LAG_MIN]
    return sorted(lags, key=lambda entry: -entry[1])
