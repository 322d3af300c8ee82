"""Generates a persistent query, its input records, and the batch query whose result its table must equal."""

import random
from typing import NamedTuple

from odradek.client import partition_of_key
from odradek.sql.testing.engine import MemoryEngine

PARTITIONS = 3
VALUE_FORMATS = ("JSON", "AVRO", "PROTOBUF", "DELIMITED", "JSON_SR")
KINDS = {"S": "STREAM", "R": "STREAM", "T": "TABLE", "U": "TABLE"}
RECORDS = 12
START_MS = 1_600_000_000_000
# The records with these times pass every filter and join, and close the windows of all others.
LAST_TIMES = (START_MS + 1_000_000, START_MS + 2_000_000)
# Records are up to two seconds out of order.
GRACE = "GRACE PERIOD 3 SECONDS"


class Case(NamedTuple):
    """`records` have a topic, a key, a value and a timestamp. The first `preloaded` ones must be processed before the others."""

    engine: MemoryEngine
    formats: str
    streaming: str
    batch: str
    records: list
    preloaded: int


def sources(rng, names, has_watermarks):
    """Return the streaming FROM clause, the batch one, and the time of a row."""
    if len(names) == 1:
        return f"{names} a", f"{names} a", "a.ts"
    on = f"ON a.{rng.choice('kg')} = b.{rng.choice('kg') if names == 'SR' else 'k'}"
    kinds = ["INNER", "LEFT", *["RIGHT", "FULL"] * (names == "SR" or (names == "TU" and "a.k" in on))]
    kind = "INNER" if names == "SR" and not has_watermarks else rng.choice(kinds)
    join = f"{names[0]} a {kind} JOIN {names[1]} b"
    if names != "SR":
        return f"{join} {on}", f"{join} {on}", "a.ts"
    before, after = rng.choice([(4, 4), (60, 60), (1, 6), (5, 0)])
    within = f"{before} SECONDS" if before == after else f"({before} SECONDS, {after} SECONDS)"
    grace = GRACE if kind != "INNER" or rng.random() < 0.7 else ""
    batch = f"{join} {on} AND b.ts - a.ts BETWEEN {-1000 * before} AND {1000 * after}"
    return f"{join} WITHIN {within} {grace} {on}", batch, "greatest(a.ts, b.ts)"


def window(rng, keys):
    """Return a WINDOW clause, the batch query that adds each row's window `w`, and the bounds of a group."""
    size, advance = rng.choice([(5, 5), (1, 1), (6, 2), (7, 3), (2, None), (4, None)])
    if advance is None:
        over = f"OVER (PARTITION BY {keys} ORDER BY ts)"
        rows = f"SELECT *, count(*) FILTER (gap > {1000 * size}) {over} w FROM (SELECT *, ts - lag(ts) {over} gap FROM selected)"
        return f"WINDOW SESSION ({size} SECONDS, {GRACE})", rows, "min(ts), max(ts), "
    kind = f"TUMBLING (SIZE {size}" if size == advance else f"HOPPING (SIZE {size} SECONDS, ADVANCE BY {advance}"
    rows = f"SELECT *, unnest(range(ts - ts % {1000 * advance}, ts - {1000 * size}, {-1000 * advance})) w FROM selected"
    return f"WINDOW {kind} SECONDS, {GRACE})", rows, f"w, w + {1000 * size}, "


def queries(rng, names, has_watermarks):
    """Return the streaming and the batch query."""
    source, batch_source, time = sources(rng, names, has_watermarks)

    def pick(*forms):
        return rng.choice(forms).replace("@", rng.choice("ab"[: len(names)]))

    where = pick("TRUE", "TRUE", "@.n > 0", "(@.g IS NULL OR @.n = 1)", "(@.g <> 'x' OR a.n IS NULL)")
    if names[0] == "T" and "RIGHT" not in source and "FULL" not in source and rng.random() < 0.3:
        text = f"SELECT a.k AS k0, {pick('@.g')} AS v0, {pick('@.n + 1')} AS v1, {pick('AS_VALUE(@.k)')} AS v2 FROM {source} WHERE {where}"
        return text, text.replace("AS_VALUE", "")
    forms = ("@.k", "@.g", "@.n % 2", "COALESCE(@.g, '')", "STRUCT(G := @.g, N := @.n)")
    keys = sorted({pick(*forms) for _ in range(rng.choice([1, 1, 2]))})
    key_names, key_items = ", ".join(f"k{n}" for n in range(len(keys))), ", ".join(f"{one} AS k{n}" for n, one in enumerate(keys))
    counted, summed = (
        pick("COUNT(@.k)", "COUNT(@.g)", "COUNT(DISTINCT @.g)"),
        pick("SUM(COALESCE(@.n, 0))", *["MAX(@.g)"] * (names[0] == "S")),
    )
    calls = f"COUNT(*) AS v0, {counted} AS v1, {summed} AS v2"
    is_windowed = names[0] == "S" and rng.random() < 0.7
    clause, rows, bounds = window(rng, key_names) if is_windowed else ("", "SELECT *, 0 w FROM selected", "")
    emit = "FINAL" if is_windowed and has_watermarks and rng.random() < 0.5 else "CHANGES"
    # As in ksqlDB, a NULL key forms no group, and a group whose rows were all deleted stays unless HAVING removes it.
    having, present = f"HAVING COUNT(*) > {rng.choice([0, 0, 1])}", "".join(f" AND {key} IS NOT NULL" for key in keys)
    selected = f"SELECT {key_items}, {time} ts, {', '.join('ab'[: len(names)])} FROM {batch_source} WHERE {where}{present}"
    return (
        f"SELECT {key_items}, {calls} FROM {source} {clause} WHERE {where} GROUP BY {', '.join(keys)} {having} EMIT {emit}",
        f"WITH selected AS ({selected.replace('STRUCT', 'struct_pack')}) SELECT {key_names}, {bounds}{calls} FROM ({rows}) "
        f"GROUP BY {key_names}, w {having}" + f" AND max(ts) < {LAST_TIMES[-1]}" * (emit == "FINAL"),
    )


def storable(values, format_name):
    """Omit the values that a source's own format cannot hold."""
    return [one for one in values if (format_name, one) not in (("DELIMITED", ""), ("PROTOBUF", None))]


def closing_keys(engine):
    """Return a key for each partition of each source, because a query without a repartition has a separate time in each."""
    keys = set()
    for source in engine.catalog.sources.values():
        write = engine.formats.writer(source.key_format, source.schema.keys, source.topic, True)
        keys.update({partition_of_key(write((f"end{n}",)), PARTITIONS): f"end{n}" for n in range(20)}.values())
    return sorted(keys)


def generate(seed, *, has_watermarks):
    """Without watermarks, an idle partition closes no window, so EMIT FINAL and outer joins of streams are not generated."""
    rng, engine = random.Random(seed), MemoryEngine()
    names = rng.choice(["S", "S", "T", "ST", "TU", "SR", "SR"])
    streaming, batch = queries(rng, names, has_watermarks)
    scheduled, tables, formats = [], [], []
    for name in names:
        key_format, value_format, is_table = rng.choice(["KAFKA", *VALUE_FORMATS]), rng.choice(VALUE_FORMATS), KINDS[name] == "TABLE"
        formats.append(f"{name}: {key_format}/{value_format}")
        engine.run(
            f"CREATE {KINDS[name]} {name} (k STRING {'PRIMARY' * is_table} KEY, g STRING, n INT) "
            f"WITH (KAFKA_TOPIC = '{name}', KEY_FORMAT = '{key_format}', VALUE_FORMAT = '{value_format}', PARTITIONS = {PARTITIONS})"
        )
    last = [(time, key) for key in (closing_keys(engine) if has_watermarks else ["end"]) for time in LAST_TIMES]
    for name in names:
        source, rows, is_table = engine.catalog.sources[name], {}, KINDS[name] == "TABLE"
        key_format, value_format = source.key_format.name, source.value_format.name
        write_key = engine.formats.writer(source.key_format, source.schema.keys, name, True)
        write_value = engine.formats.writer(source.value_format, source.schema.values, name, False)
        times = sorted(START_MS + 1000 * rng.randrange(20) for _ in range(RECORDS))
        for number, (due, last_key) in enumerate([*((one, None) for one in times), *last]):
            key = rng.choice(storable(["x", "y", "ü,z", ""], key_format) + [None] * (not is_table))
            value = tuple(rng.choice(storable(one, value_format)) for one in (["x", "ü,z", "w", "", None], [0, 1, -3, None]))
            value, time = None if rng.random() < 0.15 else value, due - rng.choice([0, 0, 1, 2000])
            if last_key:
                key, value, time = last_key, (last_key, 1), due
            # A stream joins the table as it is at that time, so the table must be complete first.
            if names == "ST" and is_table:
                due = time = START_MS - 60_000
            rows[key if is_table else number] = value and (key, *value, time)
            scheduled.append((due, (name, None if key is None else write_key((key,)), value and write_value(value), time)))
        listed = ", ".join(repr(row).replace("None", "NULL") for row in rows.values() if row)
        tables.append(f"{name}(k, g, n, ts) AS (VALUES {listed})")
    records = [record for _, record in sorted(scheduled, key=lambda one: one[0])]
    preloaded = len(records) // 2 if names == "ST" else 0
    return Case(engine, ", ".join(formats), streaming, f"WITH {', '.join(tables)} FROM ({batch})", records, preloaded)
