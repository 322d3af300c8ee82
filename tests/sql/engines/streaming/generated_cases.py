"""Generates a persistent query, its input records, and the batch query whose result its table must equal."""

import io
import json
import random
import re
from typing import NamedTuple

import fastavro

from odradek.client import partition_of_key
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema
from odradek.sql.testing.engine import MemoryEngine

PARTITIONS = 3
VALUE_FORMATS = ("JSON", "AVRO", "PROTOBUF", "DELIMITED", "JSON_SR")
KINDS = {"S": "STREAM", "R": "STREAM", "T": "TABLE", "U": "TABLE"}
NUMBERS = ([0, 1, -3, None], [0, 1, -3, None, 900_000_000, 2**31 - 1, -(2**31)])
# One seed in this many has a key with more distinct values than a record can hold, or tables that exceed the default cache.
LARGE_EVERY = 25
# The schemas of a source that has evolved. Old records have another name for `g`, and may lack `n`.
LATEST_FIELDS = [{"name": "g", "type": ["null", "string"], "aliases": ["label"]}, {"name": "n", "type": ["int", "null"], "default": 1}]
OLD_FIELDS = [{"name": "label", "type": ["null", "string"]}, {"name": "n", "type": ["null", "int"]}]
START_MS = 1_600_000_000_000
# The records with these times pass every filter and join, and close the windows of all others.
LAST_TIMES = (START_MS + 1_000_000, START_MS + 2_000_000)
# Records are up to two seconds out of order.
GRACE = "GRACE PERIOD 3 SECONDS"


class Case(NamedTuple):
    """`records` have a topic, a key, a value and a timestamp. The first `preloaded` ones must be processed before the others.

    `replacement` is a query with wider columns that takes over at the restart, if any.
    """

    engine: MemoryEngine
    formats: str
    streaming: str
    batch: str
    records: list
    preloaded: int
    replacement: str | None = None
    is_large: bool = False


def sources(rng, names):
    """Return the streaming FROM clause, the batch one, and the time of a row."""
    if len(names) == 1:
        return f"{names} a", f"{names} a", "a.ts"
    on = f"ON a.{rng.choice('kg')} = b.{rng.choice('kg') if names == 'SR' else 'k'}"
    kinds = ["INNER", "LEFT", *["RIGHT", "FULL"] * (names == "SR" or (names == "TU" and "a.k" in on))]
    kind = rng.choice(kinds)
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


def queries(rng, names):
    """Return the streaming and the batch query. `{x}` marks an INT that may overflow in the expression `[...]` around it."""
    source, batch_source, time = sources(rng, names)

    def pick(*forms):
        return rng.choice(forms).replace("@", rng.choice("ab"[: len(names)]))

    where = pick("TRUE", "TRUE", "@.n > 0", "(@.g IS NULL OR @.n = 1)", "(@.g <> 'x' OR a.n IS NULL)")
    if names[0] == "T" and "RIGHT" not in source and "FULL" not in source and rng.random() < 0.3:
        text = (
            f"SELECT a.k AS k0, {pick('@.g')} AS v0, {pick('[{@.n} + 1]')} AS v1, {pick('AS_VALUE(@.k)')} AS v2 FROM {source} WHERE {where}"
        )
        return text, text.replace("AS_VALUE", "")
    forms = ("@.k", "@.g", "@.n % 2", "COALESCE(@.g, '')", "STRUCT(G := @.g, N := @.n)")
    keys = sorted({pick(*forms) for _ in range(rng.choice([1, 1, 2]))})
    key_names, key_items = ", ".join(f"k{n}" for n in range(len(keys))), ", ".join(f"{one} AS k{n}" for n, one in enumerate(keys))
    counted, summed = (
        pick("COUNT(@.k)", "COUNT(@.g)", "COUNT(DISTINCT @.g)"),
        pick("[SUM({COALESCE(@.n, 0)})]", "[SUM({COALESCE(@.n, 0)} * 3)]", *["MAX(@.g)", "[MAX({@.n} * 2)]"] * (names[0] == "S")),
    )
    statistic = pick("STDDEV_SAMP(@.n)", "VAR_POP(@.n)", "AVG(@.n)", "SUM(ABS(COALESCE(@.n, 0) * 1e-1))")
    calls = f"COUNT(*) AS v0, {counted} AS v1, {summed} AS v2, {statistic} AS v3"
    is_windowed = names[0] == "S" and rng.random() < 0.7
    clause, rows, bounds = window(rng, key_names) if is_windowed else ("", "SELECT *, 0 w FROM selected", "")
    emit = "FINAL" if is_windowed and rng.random() < 0.5 else "CHANGES"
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


def narrow(query):
    return re.sub(r"[][{}]", "", query)


def wide(query):
    return narrow(query.replace("{", "CAST(").replace("}", " AS BIGINT)"))


def null_on_overflow(query):
    return wide(query.replace("[", "TRY_CAST(").replace("]", " AS INT)"))


def evolved_writer(engine, name, rng):
    """Register three versions of a source's schema, and return a function that writes a row with any version that can hold it."""
    versions = [{"type": "record", "name": "Row", "fields": fields} for fields in (OLD_FIELDS, OLD_FIELDS[:1], LATEST_FIELDS)]
    ids = [engine.registry.register(f"{name}-value", Schema(json.dumps(one), SchemaType.AVRO)) for one in versions]

    def write(row):
        version, data = rng.choice([0, 2, *[1] * (row[1] == 1)]), io.BytesIO()
        fastavro.schemaless_writer(data, versions[version], {"g": row[0], "label": row[0], "n": row[1]})
        return ids[version].to_bytes(5) + data.getvalue()

    return write


def declare(engine, name, key_format, value_format):
    engine.run(
        f"CREATE {KINDS[name]} {name} (k STRING {'PRIMARY' * (KINDS[name] == 'TABLE')} KEY, g STRING, n INT) "
        f"WITH (KAFKA_TOPIC = '{name}', KEY_FORMAT = '{key_format}', VALUE_FORMAT = '{value_format}', PARTITIONS = {PARTITIONS})"
    )


def generate(seed):
    return (large_case if seed % LARGE_EVERY == 0 else small_case)(random.Random(seed), MemoryEngine())


def small_case(rng, engine):
    names, numbers = rng.choice(["S", "S", "T", "ST", "TU", "TU", "SR", "SR"]), rng.choice(NUMBERS)
    streaming, batch = queries(rng, names)
    scheduled, tables, formats, evolved = [], [], [], {}
    for name in names:
        key_format, value_format = rng.choice(["KAFKA", *VALUE_FORMATS]), rng.choice(VALUE_FORMATS)
        if value_format == "AVRO" and rng.random() < 0.6:
            evolved[name] = evolved_writer(engine, name, rng)
        formats.append(f"{name}: {key_format}/{value_format}" + " evolved" * (name in evolved))
        declare(engine, name, key_format, value_format)
    last = [(time, key) for key in closing_keys(engine) for time in LAST_TIMES]
    count = 12 if names == "SR" else rng.choice([12, 40, 150])
    more_keys = [f"k{number}" for number in range(rng.choice([0, count // 3]))]
    for name in names:
        source, rows, is_table = engine.catalog.sources[name], {}, KINDS[name] == "TABLE"
        key_format, value_format = source.key_format.name, source.value_format.name
        write_key = engine.formats.writer(source.key_format, source.schema.keys, name, True)
        write_value = evolved.get(name) or engine.formats.writer(source.value_format, source.schema.values, name, False)
        times, deletions = sorted(START_MS + 1000 * rng.randrange(20) for _ in range(count)), rng.choice([0.15, 0.45])
        for number, (due, last_key) in enumerate([*((one, None) for one in times), *last]):
            key = rng.choice(storable(["x", "y", "ü,z", "", *more_keys], key_format) + [None] * (not is_table))
            value = tuple(rng.choice(storable(one, value_format)) for one in (["x", "ü,z", "w", "", None, *more_keys], numbers))
            value, time = None if rng.random() < deletions else value, due - rng.choice([0, 0, 1, 2000])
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
    # An overflow stops an EMIT FINAL query, which then has no table to compare.
    # A repair reaches only retained windows, and a plain join of tables is created again instead.
    is_repairable = "WINDOW" not in streaming and (names != "TU" or "GROUP BY" in streaming)
    width = "wide" if "FINAL" in streaming else rng.choice(["narrow", "wide", *["repaired"] * is_repairable])
    batch = f"WITH {', '.join(tables)} FROM ({(null_on_overflow if width == 'narrow' else wide)(batch)})"
    first, replacement = (wide if width == "wide" else narrow)(streaming), wide(streaming) if width == "repaired" else None
    return Case(engine, ", ".join(formats), first, batch, records, preloaded, replacement)


def large_case(rng, engine):
    """Row `i` has the key `i` unless all rows share one, a long text that repeats after `period` rows, and `n` = 1."""
    names = rng.choice(["S", "T", "TU"])
    count, length, period = (900, 12_000, 900) if names == "TU" else (1_500, 1_500, rng.randrange(1_000, 1_500))
    lifetime = rng.randrange(10, 200)
    is_kept = "i % 7 = 0" if names == "TU" else "i % 7 > 0" if names == "T" else "TRUE"
    records = []
    for i in range(count + lifetime):
        value = json.dumps({"g": str(i % period).ljust(length), "n": 1}).encode()
        if i < count:
            key = b"hot" if names == "S" else b"%d" % i
            records += [(name, key, value if name == names[-1] else b'{"n":1}', START_MS + i) for name in names]
        if names != "S" and (old := i - lifetime) >= 0 and (old % 7 == 0) != (names == "TU"):
            records.append(("T", b"%d" % old, None, START_MS + i))
    for name in names:
        declare(engine, name, "KAFKA", "JSON")
    if names == "TU":
        streaming, batch = "SELECT a.k, a.n + LEN(b.g) AS v FROM T a JOIN U b ON a.k = b.k", "SELECT k, n + length(g) FROM selected"
    else:
        clause, rows, bounds = window(rng, "n") if names == "S" and rng.random() < 0.7 else ("", "SELECT *, 0 w FROM selected", "")
        streaming = f"SELECT n, COUNT(DISTINCT g) AS v FROM {names} {clause} GROUP BY n"
        batch = f"SELECT n, {bounds}COUNT(DISTINCT g) FROM ({rows}) GROUP BY n, w"
    columns = f"i::TEXT k, rpad((i % {period})::TEXT, {length}, ' ') g, 1 n, {START_MS} + i ts"
    batch = f"WITH selected AS (SELECT {columns} FROM range({count}) t(i) WHERE {is_kept}) {batch}"
    return Case(engine, "large", streaming, batch, records, 0, is_large=True)
