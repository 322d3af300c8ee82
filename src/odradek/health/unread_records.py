"""The problem of consumer groups whose unread records were deleted, by retention or by a truncation."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.name_lists import counted
from odradek.health.group_names import group_label, query_id, restart_advice
from odradek.health.sample import GroupSample, Sample
from odradek.health.verdict import Level, Problem

# Further groups are only counted.
GROUPS_NAMED_MAX: Final = 5
_START_OR_DELETE: Final = "Start its consumers, which continue at the first remaining record, or delete the group if it is no longer used."


def deleted_record_problems(sample: Sample) -> Iterator[Problem]:
    """The largest loss first."""
    losses = {name: count for name, group in sample.groups.items() if (count := _deleted_count(group, sample.time_ms))}
    names = sorted(losses, key=lambda name: -losses[name])
    for name in names[:GROUPS_NAMED_MAX]:
        group = sample.groups[name]
        label = group_label(name) if query_id(name) else f"group {name}"
        if group.deleted_count and group.members == 0:
            remedy = restart_advice(name) or _START_OR_DELETE
        else:
            remedy = "Its consumers continue at the first remaining record. Raise the topic's retention, or add members."
        title = f"The {label} has missed up to {counted(losses[name], 'deleted record')}"
        yield Problem(Level.WARNING, title, remedy, ("group", "describe", name))
    if other_count := len(names[GROUPS_NAMED_MAX:]):
        title = f"Unread records of {counted(other_count, 'other group')} were deleted"
        yield Problem(Level.WARNING, title, "Start their consumers, or raise the topics' retention.", ("group", "list"))


def _deleted_count(group: GroupSample, now_ms: int) -> int:
    return group.deleted_count + sum(skipped.count for skipped in group.skipped if skipped.is_recent(now_ms))
