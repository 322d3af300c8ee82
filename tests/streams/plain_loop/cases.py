"""Generates topologies and their input.

A value is a sorted list of record ids, so every result shows which input records it contains. Times are whole seconds, so that records
often fall on the boundaries of windows and grace periods. Records with negative ids come last and far apart, and close all windows.
"""

import asyncio
import random
from dataclasses import dataclass
from typing import NamedTuple

from odradek.client import partition_of_key
from odradek.streams import Materialized, hopping, session, sliding, until_window_closes

SECOND = 1_000
CLOSING_GAP = 2_000 * SECOND
CLOSING_COUNT = 6
TOPICS = ("left", "right")
OUTPUT = "results"


class Event(NamedTuple):
    topic: str
    key: str
    ids: list[int]
    time: int


@dataclass
class Case:
    """`steps` are pairs of a kind and its options. The last one is a window or a join."""

    partition_count: int
    steps: list[tuple[str, dict]]
    events: list[Event]


def parts(case):
    """What `generate` can omit: any step but the last, and any record but the closing ones."""
    steps = [("step", number) for number in range(len(case.steps) - 1)]
    return steps + [("record", event.ids[0]) for event in case.events if event.ids[0] >= 0]


def generate(seed, start, omitted=frozenset()):
    rng = random.Random(seed)
    disorder = rng.choice((0, 0, 3, 20))
    steps, timed_count = [], rng.choice((1, 1, 2, 2, 3))
    for number in range(timed_count):
        grace = (disorder + rng.choice((0, 0, 5))) * SECOND
        steps += [_stateless(rng) for _ in range(rng.randrange(3))]
        if rng.random() < 0.15:
            steps.append(("merge", {"keys": rng.choice((0, 3))}))
        is_join = rng.random() < 0.3
        steps.append(_join(rng, grace) if is_join else _window(rng, grace, is_last=number == timed_count - 1))
    partition_count, events = rng.randint(1, 8), _events(rng, start, disorder)
    steps = [step for number, step in enumerate(steps) if ("step", number) not in omitted]
    # Without a repartition topic, time does not pass between partitions, so each needs its own closing records.
    keys = sorted({partition_of_key(event.key.encode(), partition_count): event.key for event in events}.values())
    keys = keys[:1] if any(kind in ("rekey", "repartition") or "size" in options for kind, options in steps[:-1]) else keys
    end = max(event.time for event in events)
    for number in range(1, CLOSING_COUNT + 1):
        events += [Event(topic, key, [-number], end + number * CLOSING_GAP) for key in keys for topic in TOPICS]
    return Case(partition_count, steps, [event for event in events if ("record", event.ids[0]) not in omitted])


def _stateless(rng):
    kind = rng.choice(("rekey", "rekey", "rekey", "filter", "repartition", "async", "batches"))
    return kind, {"keys": rng.choice((1, 3, 7))} if kind == "rekey" else {}


def _join(rng, grace):
    before, after = (rng.choice((0, 4, 25)) * SECOND for _ in range(2))
    how = rng.choice(("join", "left_join", "outer_join"))
    return "join", {"how": how, "before": before, "after": after, "grace": grace, "keys": rng.choice((0, 0, 7))}


def _window(rng, grace, *, is_last):
    kind, size = rng.choice(("tumbling", "tumbling", "hopping", "sliding", "session")), rng.choice((6, 20, 60)) * SECOND
    emit = rng.choice(("close", "suppress", "update") if is_last else ("close", "suppress"))
    advance = size // 2 if kind == "hopping" else size
    return kind, {"size": size, "advance": advance, "grace": grace, "emit": emit, "in_memory": rng.random() < 0.5}


def _events(rng, start, disorder):
    events, time, key_count = [], start, rng.choice((2, 7, 20))
    for number in range(rng.randint(40, 140)):
        time += rng.choice((0, 1, 2, 3, 10, 10, 90 if rng.random() < 0.3 else 5)) * SECOND
        delay = rng.choice((0, disorder, rng.randint(0, disorder))) * SECOND
        events.append(Event(TOPICS[rng.random() < 0.35], f"k{rng.randrange(key_count)}", [number], time - delay))
    return events


def new_key(key, ids, count):
    return key if ids[0] < 0 else f"k{ids[0] * 31 % 101 % count}"


def is_kept(ids):
    return ids[0] < 0 or ids[0] % 4 > 0


def combined(first, second):
    return sorted([*(first or ()), *(second or ())])


async def _delayed(ids):
    await asyncio.sleep(ids[0] % 3 / 1_000)
    return ids


def build(app, case):
    """Each output record is a result's identity and its ids. The identity of a window is its key, start and end."""
    stream = app.stream(TOPICS[0], value=list)

    def rekeyed(source, count):
        return source.select_key(lambda key, ids: new_key(key, ids, count)) if count else source

    for number, (kind, options) in enumerate(case.steps):
        if kind == "rekey":
            stream = rekeyed(stream, options["keys"])
        elif kind == "filter":
            stream = stream.filter(is_kept)
        elif kind == "repartition":
            stream = stream.repartition()
        elif kind == "async":
            stream = stream.map_values_async(_delayed)
        elif kind == "batches":
            stream = stream.map_batches(lambda values: values)
        elif kind == "merge":
            stream = stream.merge(rekeyed(app.stream(TOPICS[1], value=list), options["keys"]))
        elif kind == "join":
            limits = {name: options[name] for name in ("before", "after", "grace")}
            stream = getattr(stream, options["how"])(rekeyed(app.stream(TOPICS[1], value=list), options["keys"]), combined, **limits)
        elif number < len(case.steps) - 1:
            stream = _aggregated(stream, kind, options).select_key(lambda window, ids: window.key)
        else:
            stream = _aggregated(stream, kind, options).select_key(lambda window, ids: f"{window.key} {window.start} {window.end}")
    stream.to(OUTPUT, key=str, value=list)


def _aggregated(stream, kind, options):
    size, grace, emit = options["size"], options["grace"], options["emit"]
    by_size = {"sliding": sliding, "session": session}.get(kind)
    windows = by_size(size, grace=grace) if by_size else hopping(size, options["advance"], grace=grace)
    grouped = stream.group_by_key().windowed_by(windows, emit="close" if emit == "close" else "update")
    table = grouped.aggregate(list, combined, Materialized(in_memory=options["in_memory"]), merger=combined if kind == "session" else None)
    return (table.suppress(until_window_closes()) if emit == "suppress" else table).to_stream()
