"""Generates sources and their changes. Values come from small sets, so that joins match and groups have several rows."""

import math
import zlib
from datetime import datetime
from decimal import Decimal

from odradek.client import partition_of_key
from tests.sql.engines.views.comparison.cases import Change, Source

# Around the changes of daylight saving time in Berlin, New York and Lord Howe, and before 1970.
TIMES = (
    *("2021-03-27 22:59:59.999", "2021-03-28 00:59:59.999", "2021-03-28 01:00:00", "2021-03-28 22:00:00", "2021-10-31 00:30:00"),
    *("2021-10-31 01:30:00", "2021-10-31 22:30:00", "2021-11-07 05:30:00", "2021-11-07 06:30:00", "2021-04-03 15:10:00"),
    "1969-12-31 23:59:59.999",
)
# Each column's kind of expression, its type and its values. Sums of `d` are exact in any order, so they can be compared and grouped.
# `w` and `x` have the limits of their types, and take part in no arithmetic, where DuckDB would fail or round.
COLUMNS = {
    "a": ("integer", "INT", (0, 1, 2, 3, -1)),
    "b": ("integer", "BIGINT", (0, 1, 1, 2, 2, 3, 2**31, -5_000_000_000)),
    "s": ("text", "STRING", ("x", "x", "xy", "", "X", "x\0", "null", "é'\"", "\uffff", "😀", "x" * 300)),
    "d": ("double", "DOUBLE", (0.0, -0.0, 1.0, 2.0, 0.5, -1.25, 1024.0)),
    "m": ("decimal", "DECIMAL(10, 2)", tuple(map(Decimal, ("0", "1", "1.00", "2.0", "0.5", "-0.01", "-10.10", "99999999.99")))),
    "t": ("time", "TIMESTAMP", tuple(map(datetime.fromisoformat, TIMES))),
    "f": ("boolean", "BOOLEAN", (True, False)),
    "w": ("wide", "BIGINT", (0, -1, 2**53, 2**53 + 1, 2**63 - 1, -(2**63))),
    "x": ("real", "DOUBLE", (0.0, -0.0, 0.1, -5e-324, 1.7976931348623157e308, math.inf, -math.inf, math.nan)),
    "l": ("array", "ARRAY<INT>", ([], [1], [1, 1], [2, 1], [None, 3])),
}
# Values of `d` that a later change always replaces. They would leave an error in a running sum.
SPIKES = (1e300, -1e17, 0.1, math.inf, math.nan)
SPIKE_INDEX = list(COLUMNS).index("d")
KEYS = {"id": ("integer", "BIGINT"), "k": ("text", "STRING")}
# Each source's kind, key columns and value columns.
SHAPES = {
    "items": ("TABLE", ["id"], list(COLUMNS)),
    "pairs": ("TABLE", ["id", "k"], list(COLUMNS)),
    "captured": ("DEBEZIUM", ["id"], list(COLUMNS)),
    "events": ("STREAM", [], list(COLUMNS)),
    "plain": ("TOPIC", [], ["a", "b", "s"]),
}
KINDS = {name: {one: (KEYS | COLUMNS)[one][0] for one in keys + values} for name, (_, keys, values) in SHAPES.items()}
# A view infers the columns of a topic from the records that exist when it is created. This is the first one.
SAMPLE = Change("plain", 0, 1_600_000_000_000, (), (1, 1, "x"))
PARTITIONERS = (
    lambda key, count, rng: partition_of_key(key, count),
    lambda key, count, rng: zlib.crc32(key) % count,
    lambda key, count, rng: count - 1,
    lambda key, count, rng: rng.randrange(count),
)


def generate_history(rng):
    """Return the sources by name, and their interleaved changes."""
    sources = {
        name: Source(name, kind, {one: (KEYS | COLUMNS)[one][1] for one in keys + values}, len(keys), rng.choice((1, 1, 2, 2, 3, 4)))
        for name, (kind, keys, values) in SHAPES.items()
    }
    domains = {name: rng.sample(values, min(len(values), rng.randint(3, 7))) for name, (_, _, values) in COLUMNS.items()}
    return sources, [SAMPLE, *interleaved(rng, [list(_changes(rng, source, domains)) for source in sources.values()])]


def interleaved(rng, sequences):
    turns = [iterator for one in sequences for iterator in [iter(one)] * len(one)]
    rng.shuffle(turns)
    return list(map(next, turns))


def has_spike(values):
    return values is not None and len(values) > SPIKE_INDEX and values[SPIKE_INDEX] in SPIKES


def placed(rng, source, rows):
    """Give pairs of a key and values their partitions and times. A key that changes partitions needs ascending times to have a last row."""
    partitioner = rng.choice(PARTITIONERS) if source.key_count else PARTITIONERS[-1]
    is_ordered = source.key_count and partitioner is PARTITIONERS[-1]
    for number, (key, values) in enumerate(rows):
        time_ms = SAMPLE.time_ms + (250 * number if is_ordered else 500 * rng.randrange(40) - rng.randrange(2))
        yield Change(source.name, partitioner(repr(key).encode(), source.partitions, rng), time_ms, key, values)


def _changes(rng, source, domains):
    null_chance, names = rng.choice((0, 0.1, 0.1, 0.3)), list(source.columns)[source.key_count :]

    def row(old=None):
        """An update keeps most values."""
        new = [None if rng.random() < null_chance else rng.choice(domains[name]) for name in names]
        return tuple(rng.choice((one, one, other)) for one, other in zip(old or new, new, strict=True))

    if rng.random() < 0.03:
        return []
    if not source.key_count:
        return placed(rng, source, [((), one) for one in rng.choices([row() for _ in range(16)], k=rng.randint(6, 18))])
    keys = [(one,) for one in range(-1, 13)] if source.key_count == 1 else [(one, k) for one in range(4) for k in ("x", "", "xy", "😀")]
    rows, latest = [], {}
    for key in rng.choices(keys, k=rng.randint(15, 60)):
        latest[key] = None if rng.random() < 0.2 else row(latest.get(key))
        if latest[key] and rng.random() < 0.1:
            latest[key] = (*latest[key][:SPIKE_INDEX], rng.choice(SPIKES), *latest[key][SPIKE_INDEX + 1 :])
        rows.append((key, latest[key]))
    if rng.random() < 0.04:
        return placed(rng, source, rows + [(key, None) for key in latest])
    return placed(rng, source, rows + [(key, rng.choice((None, row()))) for key, values in latest.items() if has_spike(values)])
