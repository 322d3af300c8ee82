"""Compares the final table of generated persistent queries with DuckDB's batch result over the same records.

Each query runs the production tasks on three partitions, which restart once from their changelogs.

python -m tests.sql.planner.batch_comparison [COUNT [FIRST_SEED]]
"""

import logging
import random
import sys
from collections import defaultdict, deque

import duckdb

from odradek.client.producer.core.partitioner import partition_of_key
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams.processors.task import Task
from odradek.streams.testing.driver import TopicRecord

PARTITIONS = 3
VALUE_FORMATS = ("JSON", "AVRO", "PROTOBUF", "DELIMITED", "JSON_SR")
KINDS = {"S": "STREAM", "R": "STREAM", "T": "TABLE", "U": "TABLE"}
WITHIN = " WITHIN 1 HOUR"


class Tasks:
    def __init__(self, driver):
        self.topology, self.environment = driver.topology, driver.task.environment
        self.environment.partition_count = lambda topic: PARTITIONS
        self.logs = defaultdict(list)
        self.restart()

    def restart(self):
        self.readers = {}
        for part in self.topology.sub_topologies():
            for partition in range(PARTITIONS):
                task = Task(self.topology, part, partition, self.environment)
                for store, changelog in part.changelogs.items():
                    task.restore(store, self.logs[changelog, partition])
                task.start()
                self.readers |= {(topic, partition): task for topic in part.source_topics}

    def send(self, topic, key, value, timestamp):
        waiting = deque([(topic, None, key, value, timestamp, ())])
        while waiting:
            topic, chosen, key, value, timestamp, headers, *_ = waiting.popleft()
            partition = partition_of_key(key or b"", PARTITIONS) if chosen is None else chosen
            log = self.logs[topic, partition]
            log.append(TopicRecord(topic, partition, len(log), timestamp, key, value, tuple(headers)))
            if task := self.readers.get((topic, partition)):
                task.process(topic, log[-1:])
                task.flush()
                waiting += task.take_output()


def generated_query(rng):
    """Return the streaming query, the batch query and the sources."""
    names = rng.choice(["S", "T", "ST", "TU", "SR"])
    source, aliases = f"{names[0]} a", "ab"[: len(names)]
    if len(names) == 2:
        kind = "INNER" if names == "SR" else rng.choice(["INNER", "LEFT"])
        source += (
            f" {kind} JOIN {names[1]} b{WITHIN * (names == 'SR')} ON a.{rng.choice('kg')} = b.{rng.choice('kg') if names == 'SR' else 'k'}"
        )

    def pick(*forms):
        return rng.choice(forms).replace("@", rng.choice(aliases))

    where = pick("TRUE", "TRUE", "@.n > 0", "@.g IS NULL", "(@.g <> 'x' OR a.n IS NULL)")
    if names[0] == "T" and rng.random() < 0.3:
        text = f"SELECT a.k AS k0, {pick('@.g')} AS v0, {pick('@.n + 1')} AS v1, {pick('AS_VALUE(@.k)')} AS v2 FROM {source} WHERE {where}"
        return text, text.replace("AS_VALUE", ""), names
    forms = ("@.k", "@.g", "@.n % 2", "COALESCE(@.g, '')", "STRUCT(G := @.g, N := @.n)")
    keys = sorted({pick(*forms) for _ in range(rng.choice([1, 1, 2]))})
    calls = [
        "COUNT(*)",
        pick("COUNT(@.k)", "COUNT(@.g)", "COUNT(DISTINCT @.g)"),
        pick("SUM(COALESCE(@.n, 0))", *["MAX(@.g)"] * (names[0] == "S")),
    ]
    items = ", ".join([*(f"{one} AS k{n}" for n, one in enumerate(keys)), *(f"{one} AS v{n}" for n, one in enumerate(calls))])
    # As in ksqlDB, a NULL key forms no group, and a group whose rows were all deleted stays unless HAVING removes it.
    text = f"SELECT {items} FROM {source} WHERE {where}{{}} GROUP BY {', '.join(keys)} HAVING COUNT(*) > {rng.randrange(2)}"
    batch = text.format("".join(f" AND {key} IS NOT NULL" for key in keys))
    return text.format(""), batch.replace(WITHIN, "").replace("STRUCT", "struct_pack"), names


def storable(values, format_name):
    """Omit the values that a source's own format cannot hold."""
    return [one for one in values if (format_name, one) not in (("DELIMITED", ""), ("PROTOBUF", None))]


def difference(seed, oracle):
    rng, engine = random.Random(seed), MemoryEngine()
    streaming, batch, names = generated_query(rng)
    events, tables, formats = [], [], []
    for name in names:
        key_format, value_format, is_table = rng.choice(["KAFKA", *VALUE_FORMATS]), rng.choice(VALUE_FORMATS), KINDS[name] == "TABLE"
        formats.append(f"{name}: {key_format}/{value_format}")
        engine.run(
            f"CREATE {KINDS[name]} {name} (k STRING {'PRIMARY' * is_table} KEY, g STRING, n INT) "
            f"WITH (KAFKA_TOPIC = '{name}', KEY_FORMAT = '{key_format}', VALUE_FORMAT = '{value_format}', PARTITIONS = {PARTITIONS})"
        )
        source, rows, records = engine.catalog.sources[name], {}, deque()
        write_key = engine.formats.writer(source.key_format, source.schema.keys, name, True)
        write_value = engine.formats.writer(source.value_format, source.schema.values, name, False)
        for number in range(12):
            key = rng.choice(storable(["x", "y", "ü,z", ""], key_format) + [None] * (not is_table))
            value = tuple(rng.choice(storable(one, value_format)) for one in (["x", "ü,z", "w", "", None], [0, 1, -3, None]))
            is_deleted = rng.random() < 0.15
            rows[key if is_table else number] = None if is_deleted else (key, *value)
            records.append((name, None if key is None else write_key((key,)), None if is_deleted else write_value(value)))
        events += [records] * len(records)
        listed = "".join(f", {row!r}".replace("None", "NULL") for row in rows.values() if row)
        tables.append(f"{name}(k, g, n) AS (FROM (VALUES ('', '', 0){listed}) OFFSET 1)")
    # A stream joins the table as it is at that time, so the table must be complete first.
    events = events[::-1] if names == "ST" else rng.sample(events, len(events))
    try:
        found = final_table(engine, streaming, [records.popleft() for records in events], rng.randrange(len(events)))
    except Exception as error:
        found = repr(error)
    expected = sorted(oracle.execute(f"WITH {', '.join(tables)} {batch}").fetchall(), key=repr)
    return None if found == expected else f"seed {seed}, {', '.join(formats)}: {streaming}\n  {found}\n  instead of {expected}"


def final_table(engine, query, records, restart_at):
    engine.run(f"CREATE TABLE result WITH (FORMAT = 'JSON') AS {query}")
    tasks, sink = Tasks(next(iter(engine.queries.values())).driver), engine.catalog.sources["RESULT"]
    for timestamp, record in enumerate(records):
        if timestamp == restart_at:
            tasks.restart()
        tasks.send(*record, timestamp)
    read_key = engine.formats.reader(sink.key_format, sink.schema.keys, sink.topic, True)
    read_value = engine.formats.reader(sink.value_format, sink.schema.values, sink.topic, False)
    latest = {one.key: one.value for partition in range(PARTITIONS) for one in tasks.logs[sink.topic, partition]}
    return sorted((read_key(key) + read_value(value) for key, value in latest.items() if value is not None), key=repr)


def differences(seeds):
    with duckdb.connect(config={"threads": 1}) as oracle:
        return [found for seed in seeds if (found := difference(seed, oracle))]


def main(count=2000, first=None):
    logging.disable(logging.WARNING)
    first = random.randrange(1 << 32) if first is None else first
    found = differences(range(first, first + count))
    print(*sorted(found, key=len)[:10], f"seeds from {first}: {len(found)} of {count} queries differ", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
