"""Decides from a seed what happens between the weeks. This module is pure.

The first week runs on the last release. Events that restart a process, or that raise its memory once, come in the first part of a run.
The *steady* weeks after it restart nothing, so that leaks accumulate. Three restarts, of which the last ends the run, give the start times.
"""

from collections import defaultdict
from typing import NamedTuple

RESTARTING_SHARE = 0.4
# A shorter run is too short for a verdict on growth, so it has one event of each kind and no steady weeks.
FULL_WEEKS_MIN = 16
SWITCHED_OFF = ("sql", "connect", "application", "worker")
KILLED = ("registry", "connect", "sql", "console", "rest", "backup", "application", "worker")


class Schedule(NamedTuple):
    """`events` has the events after each week, as a method of `Events` with its arguments. The weeks count from 1."""

    events: dict[int, list[tuple[str, ...]]]
    steady_count: int


def plan(rng, week_count, nodes):
    outages = [("switch_off", name) for name in SWITCHED_OFF]
    kills = [("kill", name) for name in (*nodes, *KILLED)]
    events = defaultdict(list, {1: [("upgrade",)]})
    if week_count < FULL_WEEKS_MIN:
        chosen = [rng.choice(outages), rng.choice(kills), ("fill_disk",), ("backfill",), ("step_clock",), ("age_certificate",)]
        _spread(rng, events, chosen, range(1, week_count))
        return Schedule(dict(events), 0)
    last_restart = round(week_count * RESTARTING_SHARE)
    # The upgrade's own start is not measured, because it may migrate data.
    events[2].append(("restart",))
    restarting = [*outages, *kills, ("kill_everything",), ("fill_disk",), ("backfill",), ("step_clock",), ("migrate_table",)]
    _spread(rng, events, restarting, range(2, last_restart))
    events[last_restart].append(("restart",))
    _spread(rng, events, [("step_clock",), ("step_clock",), ("age_certificate",)], range(last_restart + 1, week_count - 1))
    events[week_count].append(("restart",))
    return Schedule(dict(events), week_count - last_restart)


def _spread(rng, events, chosen, weeks):
    weeks = rng.sample(weeks, len(weeks))
    for index, event in enumerate(rng.sample(chosen, len(chosen))):
        events[weeks[index % len(weeks)]].append(event)
