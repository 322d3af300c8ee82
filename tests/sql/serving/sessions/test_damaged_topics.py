"""The random queries of `adhoc/test_against_duckdb.py`, on topics that have unreadable records and numbers that no double holds."""

import json
import random
import re
from collections import Counter
from decimal import Decimal

import duckdb

from odradek.client.blocking import Producer
from tests.sql.engines.adhoc.test_against_duckdb import QUERIES, SEED, TABLES, Generator
from tests.sql.serving.sessions.test_skipped_records import platform as platform
from tests.sql.serving.sessions.test_skipped_records import server as server

# As doubles, the last three would all equal an integer of the other columns.
NUMBERS = [None, Decimal("0.5"), Decimal("2.0"), Decimal("2.000000000000000001"), Decimal("1.999999999999999999")]
VALUES = ([None, 0, 1, 2, 3], [None, 1, 2, 3], NUMBERS, [None, "x", "xy", "z"])
# It gives each column its type, whatever the other rows are.
FIRST_ROW = (1, 2, NUMBERS[-1], "x")
NOT_JSON = [b'{"a": 1, "b', b"\xff\xfe", b"GET / 200"]
OTHER_TYPES = [b'{"a": "one", "b": "two", "d": "three", "s": "x"}', b'{"a": [1], "b": {}, "d": [], "s": "x"}']
UNREADABLE_MAX = 3
VIEW_COUNT = 3


def encoded(row):
    a, b, d, s = row
    return f'{{"a": {json.dumps(a)}, "b": {json.dumps(b)}, "d": {"null" if d is None else d}, "s": {json.dumps(s)}}}'.encode()


def load(platform, oracle, rng, name, *, is_declared, has_other_types):
    """Return the name to read, and give the oracle only the readable records."""
    topic, rows = platform.broker.create_topic(), [tuple(map(rng.choice, VALUES)) for _ in range(rng.randrange(5, 13))]
    records = [*map(encoded, rows), *rng.choices(NOT_JSON + OTHER_TYPES * has_other_types, k=rng.randint(1, UNREADABLE_MAX))]
    with Producer(platform.broker.bootstrap) as producer:
        for record in (encoded(FIRST_ROW), *rng.sample(records, len(records))):
            producer.send(topic, record)
    oracle.execute(f"CREATE TABLE {name} (a BIGINT, b BIGINT, d DECIMAL(38, 18), s VARCHAR)")
    oracle.executemany(f"INSERT INTO {name} VALUES (?, ?, ?, ?)", [FIRST_ROW, *rows])
    if not is_declared:
        return f'(SELECT a, b, d, s FROM "{topic}")'
    platform.sql.execute(f"CREATE STREAM {name} (a bigint, b bigint, d numeric, s text) WITH (KAFKA_TOPIC = '{topic}', FORMAT = 'JSON')")
    # A value of another type makes its record unreadable only for a query that uses the column.
    return f"(SELECT a, b, d, s FROM {name} WHERE coalesce(a, 0) >= 0)" if has_other_types else name


def test_result_is_an_error_until_it_is_that_of_the_readable_records(platform):
    rng = random.Random(SEED)
    oracle = duckdb.connect(config={"threads": 1, "default_null_order": "nulls_last_on_asc_first_on_desc"})
    sources = {name: load(platform, oracle, rng, name, is_declared=name != "T3", has_other_types=name == "T2") for name in TABLES}

    def on_topics(query):
        return re.sub(r"\bT\d\b", lambda name: sources[name[0]], query)

    def check(found, query):
        assert isinstance(found, list), f"seed {SEED}: {query}: {found}"
        assert Counter(found) == Counter(oracle.execute(query).fetchall()), f"seed {SEED}: {query}"

    queries = [Generator(rng).query(1) for _ in range(QUERIES)]
    views = {f"v{number}": Generator(rng).select(0) for number in range(VIEW_COUNT)}
    for name, query in views.items():
        platform.create_view(name, on_topics(query))

    for name in rng.sample(TABLES, len(TABLES)):
        # A query that needs no unreadable record may succeed, but never with other rows.
        for query in rng.sample(queries, len(queries) // 8):
            if "SKIP UNREADABLE RECORDS" not in (found := platform.read(on_topics(query))):
                check(found, query)
        everything = on_topics(f"SELECT a, b, d, s FROM {name} t")
        # Each error names the first record that remains.
        for _ in range(UNREADABLE_MAX):
            if isinstance(found := platform.read(everything), str):
                platform.accept(found)

    for query in queries:
        check(platform.read(on_topics(query)), query)
    for name, query in views.items():
        platform.sql.execute(f"REFRESH MATERIALIZED VIEW {name} TIMEOUT 90 SECONDS")
        check(platform.read(f"SELECT a, b, d, s FROM {name}"), query)
