"""Compares generated reads of an indexed view with DuckDB: on two servers, in both dialects, with literals and with parameters.

python -m tests.sql.engines.views.comparison.index_reads [--queries 3000] [--first SEED]
"""

import argparse
import random
import re
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import duckdb
import psycopg

from odradek.client.blocking import Producer
from odradek.testing import Kafka
from tests.sql.engines.views.comparison.cases import Change, Source
from tests.support.sql_server import BROKER_SETTINGS, sql_server

TYPES = {
    "k": "STRING",
    "id": "INT",
    "n": "BIGINT",
    "s": "STRING",
    "d": "DECIMAL(8, 2)",
    "f": "DOUBLE",
    "b": "BOOLEAN",
    "dt": "DATE",
    "ts": "TIMESTAMP",
}
TEXTS = ["", "a", "a b", "a%", "ab", "abc", "b", "B", "é", "\uffff", "😀", "it's"]
DAYS = [date(1969, 12, 31), date(1970, 1, 1), date(2024, 2, 29), date(2024, 3, 1)]
TIMES = [datetime(1969, 12, 31, 23, 59, 59, 999_000), datetime(1970, 1, 1), datetime(2024, 2, 29), datetime(2024, 2, 29, 12, 0, 0, 1_000)]
DECIMALS = list(map(Decimal, ["-999999.99", "-2.56", "-0.01", "0.00", "1.00", "2.55", "2.56"]))
VALUES = {
    "k": TEXTS,
    "id": [-(2**31), -129, -1, 0, 1, 2, 3, 127, 128, 256, 2**31 - 1],
    "n": [-(2**63) + 1, -3, -2, 0, 2, 3, 255, 2**53, 2**53 + 1, 2**63 - 1],
    "s": TEXTS,
    "d": DECIMALS,
    "f": [-1e300, -2.5, -0.0, 0.0, 0.1, 1.0, 2.5, 1e300],
    "b": [False, True],
    "dt": DAYS,
    "ts": TIMES,
}
# Constants that have another type than their column, or that it cannot hold.
NUMBERS = [0, 1, 3, 2**40, Decimal("2.5"), Decimal("-2.5"), Decimal("2.555"), Decimal("-0.001"), Decimal("1.0"), 2.5, -2.0, 2.0**53]
OTHERS = {"dt": TIMES, "ts": DAYS, **dict.fromkeys(("id", "n", "d", "f"), NUMBERS)}
INDEXES = [["n"], ["s", "ts"], ["d", "f"], ["f"], ["b", "dt", "s"], ["dt"], ["ts", "id"]]


class Conditions:
    """Generates a condition with placeholders, and collects their values."""

    def __init__(self, rng):
        self.values, self._rng = [], rng

    def _constant(self, name):
        self.values.append(self._rng.choice(self._rng.choice([VALUES[name], VALUES[name], OTHERS.get(name, VALUES[name])])))
        return "%s"

    def on(self, name):
        rng, operator = self._rng, self._rng.choice(["=", "=", "=", "<", "<=", ">", ">=", "<>"])
        match rng.randrange(12):
            case 0:
                return f"{name} BETWEEN {self._constant(name)} AND {self._constant(name)}"
            case 1:
                return f"{name} IN ({', '.join(self._constant(name) for _ in range(3))}{rng.choice(['', ', NULL'])})"
            case 2:
                return f"{name} IS {rng.choice(['', 'NOT '])}NULL"
            case 3:
                return f"({self.on(name)} {rng.choice(['AND', 'OR'])} {self.on(rng.choice([name, name, 'n']))})"
            case 4 if TYPES[name] == "STRING":
                self.values.append(rng.choice(TEXTS) + rng.choice(["%", "_", "%c", ""]))
                return f"{name} LIKE %s"
            case 4 if name == "b":
                return rng.choice(["b", "NOT b"])
            case 5:
                return f"{self._constant(name)} {operator} {name}"
        return f"{name} {operator} {self._constant(name)}"


def literal(value):
    if isinstance(value, date):
        return f"TIMESTAMP '{value.isoformat(timespec='milliseconds')}'" if isinstance(value, datetime) else f"DATE '{value}'"
    if isinstance(value, float):
        return f"CAST('{value!r}' AS DOUBLE PRECISION)"
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else str(value)


def generated_query(rng):
    conditions, columns = Conditions(rng), rng.choice([["k", "id"], *INDEXES])
    names = columns[: rng.randint(1, len(columns))] + rng.sample(list(TYPES), rng.random() < 0.2)
    rng.shuffle(names)
    where = " AND ".join(map(conditions.on, names))
    forms = ["SELECT k, id FROM v WHERE {}", "SELECT COUNT(*) FROM v x WHERE {}", "SELECT k, id FROM v WHERE {} ORDER BY id, k LIMIT 3"]
    return rng.choices(forms, (8, 1, 1))[0].format(where), conditions.values


def differences(seed, query_count, counts):
    """The rows change before each third of the queries. The last third follows the loss of a server."""
    rng, source, found = random.Random(seed), Source("t", "TABLE", TYPES, 2, 1), []
    with tempfile.TemporaryDirectory() as directory, Kafka(BROKER_SETTINGS) as kafka, ExitStack() as stack, ExitStack() as second:
        kafka.create_topic("t")
        second.enter_context(sql_server(kafka.bootstrap, Path(directory, "b")))
        server = stack.enter_context(sql_server(kafka.bootstrap, Path(directory, "a"), postgres_port=0))
        address = f"host=127.0.0.1 port={server.postgres_port} user=test"
        clients = [stack.enter_context(psycopg.connect(address, dbname=name, autocommit=True)) for name in ("odradek", "standard")]
        oracle = stack.enter_context(duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}))
        oracle.execute(f"PRAGMA disable_optimizer; CREATE TABLE v ({', '.join(map(' '.join, TYPES.items()))})")
        clients[0].execute(f"{source.declaration}; CREATE MATERIALIZED VIEW v WITH (PARTITIONS = 3) AS SELECT * FROM t")
        for part in range(3):
            if part == 2:
                second.close()
            _change_rows(rng, source, kafka.bootstrap, oracle)
            clients[0].execute(";".join(["REFRESH MATERIALIZED VIEW v", *(f"CREATE INDEX ON v ({', '.join(one)})" for one in INDEXES)]))
            for _ in range(query_count // 3):
                found += _compare(rng, rng.choice(clients), oracle, counts)
    return found


def _change_rows(rng, source, bootstrap, oracle):
    with Producer(bootstrap) as producer:
        for _ in range(120):
            key = rng.choice(VALUES["k"]), rng.choice(VALUES["id"])
            values = None if rng.random() < 0.15 else tuple(rng.choice([None, *VALUES[name]]) for name in list(TYPES)[2:])
            key_bytes, value_bytes = source.encode(Change("t", 0, 0, key, values))
            producer.send("t", value_bytes, key=key_bytes)
            oracle.execute("DELETE FROM v WHERE k = ? AND id = ?", key)
            if values:
                oracle.execute(f"INSERT INTO v VALUES ({', '.join('?' * len(TYPES))})", key + values)


def _oracle_text(template, values):
    """DuckDB gives the three operands of BETWEEN one type, which can round a BIGINT. PostgreSQL makes two separate comparisons."""
    expanded = re.sub(r"(\w+) BETWEEN %s AND %s", r"(\1 >= %s AND \1 <= %s)", template)
    return expanded % tuple(map(literal, values))


def _compare(rng, client, oracle, counts):
    template, values = generated_query(rng)
    text = template % tuple(map(literal, values))
    expected, arguments = Counter(oracle.execute(_oracle_text(template, values)).fetchall()), rng.choice([(text,), (template, values)])
    counts.update({"queries": 1, "empty results": not expected})
    try:
        rows = Counter(client.execute(*arguments))
    except psycopg.Error as error:
        if client.info.dbname != "standard" and "(BOOLEAN) with " in str(error) and "_THAN" in str(error):
            counts["rejected because ksqlDB does not order booleans"] += 1
            return []
        return [f"{client.info.dbname}: {arguments}: {error}"]
    return (
        []
        if rows == expected
        else [f"{client.info.dbname}: {arguments}: missing {expected - rows!s:.200}, unexpected {rows - expected!s:.200}"]
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--queries", type=int, default=3_000)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the seed")
    options, counts = parser.parse_args(), Counter()
    found = differences(options.first, options.queries, counts)
    print(*sorted(found, key=len)[:20], f"seed {options.first}: {len(found)} differences; {dict(counts)}", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
