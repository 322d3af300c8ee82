"""Compares reused plans and column copies with ordinary reads, byte for byte, after each event in a generated history of some views.

python -m tests.sql.engines.columnar.read_comparison HISTORIES [FIRST_SEED]
"""

import random
import struct
import sys
import tempfile
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg
import pytest

from odradek import client
from odradek.base.error_codes import ErrorCode
from odradek.sql.engines.columnar import column_copy
from odradek.sql.results import Rows
from odradek.sql.serving.postgres.wire import column_rows
from odradek.sql.serving.postgres.wire.messages import message, sized, string
from odradek.sql.serving.reads.tables import Tables
from odradek.streams.query import store_follower
from odradek.testing import Kafka
from tests.sql.serving.postgres.test_postgres_protocol import SYNC, connected, execute, until
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

EVENTS = ("write", "abort", "rebalance", "replace_view", "change_index", "change_setting", "use_transaction", "break_row", "shrink_space")
TEXTS = ("", "a", "it's", "é😀", "7", "x = 1", "a\\b", "$1", "-- c")
IDS = (*range(-3, 60), 2**31 - 1, 40_000)
DAYS = ("2026-03-29", "1969-12-31", "0001-01-01")


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


COLUMNS = {
    "g text": list(map(quoted, TEXTS)),
    "n bigint": (0, 1, -1, 7, 2**40, 2**63 - 1),
    "d date": list(map(quoted, DAYS)),
    "f float8": ("0.1", "'-0'", "1e300"),
    "m numeric(8, 2)": ("0", "1.5", "-999999.99"),
    "b boolean": ("true", "false"),
    "z timestamptz": ("'2026-03-29 01:30:00.000001+00'", "'1900-01-01'"),
    "l int[]": ("'{}'", "'{1,NULL}'"),
    "y bytea": ("''", "'ab'"),
}
# A table of a persistent query. Its store also has the group that HAVING removes.
SUMS = """
    CREATE STREAM s (g STRING KEY, n INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=2);
    CREATE TABLE sums AS SELECT g, SUM(n) AS n FROM s GROUP BY g HAVING SUM(n) > 0;
    INSERT INTO s VALUES ('7', 0), ('a', 1), ('é😀', 2)
"""
# Each {} is a value of the kind that follows the statement.
LOOKUPS = (
    ("SELECT * FROM v WHERE id = {}", "i"),
    ("/* page */ select z, g AS name FROM public.v AS x WHERE x.id={} LIMIT 1;", "i"),
    ("SELECT id FROM v WHERE id = {}::bigint", "i"),
    ("SELECT * FROM sums WHERE g = {}", "t"),
    ("SELECT id, n FROM v WHERE g = {}", "t"),
    ("SELECT * FROM totals WHERE d = {} AND g = {}", "dt"),
    ("SELECT * FROM totals WHERE g = {} AND d = '2026-03-29'", "t"),
    ("SELECT c FROM totals WHERE g = {}::varchar LIMIT 2", "t"),
    ("SELECT id FROM v WHERE id = {} AND n = {}", "ii"),
    ("SELECT id FROM v WHERE id = 1 -- AND id = {}", "i"),
    ("SELECT n = {} AS same FROM v WHERE id = {}", "ii"),
)
CONDITIONS = (
    *("n = 7", "n <> 1", "n >= 2147483648", "n < 0.5", "n BETWEEN 0 AND 7", "n IN (1, 7)", "n NOT IN (1, NULL)", "n = NULL", "id % 3 = 1"),
    *("g = 'it''s'", "g <> ''", "g > 'a'", "g LIKE '%a%'", "b", "b = false", "m > 1", "f = 0", "l IS NULL", "z IS NOT NULL", "id > 5"),
    *("d = '2026-03-29'", "n NOT BETWEEN 1 AND 7"),
)
SCANS = (
    "SELECT * FROM v WHERE {}",
    "SELECT * FROM v WHERE {} LIMIT 9",
    "SELECT g, id, ROWTIME FROM v WHERE {}",
    "SELECT upper(g) AS u, m + 1 AS k FROM v WHERE {}",
    "SELECT * FROM v WHERE {} ORDER BY id",
    "SELECT b, COUNT(*), SUM(m), MAX(z) FROM v WHERE {} GROUP BY b ORDER BY b",
)


class Client:
    """With `is_ordinary`, each request starts with Flush, so that it has no shape."""

    def __init__(self, stack, port, database, *, is_ordinary):
        startup = message(b"", struct.pack("!I", 3 << 16) + b"user\0ada\0database\0" + string(database) + b"\0")
        self._socket, self._reader = stack.enter_context(connected(port, startup))
        self._prefix = message(b"H") if is_ordinary else b""
        until(self._reader)

    def send(self, request):
        self._socket.sendall(self._prefix + request)
        return until(self._reader)


def query(text):
    return message(b"Q", string(text))


def parse(name, text, oids=()):
    return message(b"P", string(name) + string(text) + struct.pack(f"!H{len(oids)}I", len(oids), *oids))


def run(name, values=(), *, are_binary=False, is_result_binary=False, describes=True, count=0):
    body = b"\0" + string(name) + struct.pack("!HHH", 1, are_binary, len(values)) + sized(values) + struct.pack("!HH", 1, is_result_binary)
    return message(b"B", body) + message(b"D", b"P\0") * describes + execute(count) + SYNC


@contextmanager
def without_columns():
    async def no_copy(*_):
        return None

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Tables, "columns", no_copy)
        patch.setattr(Rows, "accept_tables", lambda _: None)
        yield


class History:
    """Each of EVENTS is a method."""

    def __init__(self, stack, directory, rng):
        self.rng, self.directory, self.counts, self.ids = rng, directory, Counter(), set()
        self.kafka = stack.enter_context(Kafka(BROKER_SETTINGS))
        self.server = stack.enter_context(sql_server(self.kafka.bootstrap, directory / "first", postgres_port=0))
        port = self.server.postgres_port
        self.sql = stack.enter_context(psycopg.connect(host="127.0.0.1", port=port, user="ada", dbname="standard", autocommit=True))
        self.pairs = [[Client(stack, port, name, is_ordinary=flag) for flag in (False, True)] for name in ("standard", "odradek")]
        self.sql.execute(f"CREATE TABLE t (id int PRIMARY KEY, {', '.join(COLUMNS)}, divisor int)")
        self.sql.execute(f"CREATE MATERIALIZED VIEW v WITH (PARTITIONS = {rng.choice((1, 3))}) AS {self.definition('')}")
        self.sql.execute("CREATE MATERIALIZED VIEW totals AS SELECT g, d, COUNT(*) AS c FROM t GROUP BY g, d")
        self.sql.execute("CREATE INDEX by_g ON v (g)")
        self.pairs[1][1].send(query(SUMS))
        wait_until(lambda: [kind for kind, _ in self.pairs[1][1].send(query("SELECT * FROM sums"))].count(b"D") == 2)
        self.lookups = [self.new_lookup(self.pairs[0], *LOOKUPS[0])]
        self.write()

    def definition(self, extra):
        """A negative divisor deletes the row, and zero is a fault."""
        return f"SELECT {extra} *, 1 / divisor AS quotient FROM t WHERE divisor >= 0"

    def both(self, pair, request):
        """A warning can appear or end between the two requests. Rows cannot change."""
        for _ in range(3):
            found = pair[0].send(request)
            with without_columns():
                expected = pair[1].send(request)
            if found == expected or b"N" not in dict(found + expected):
                break
        assert found == expected, (request, found, expected)
        self.counts["errors" if b"E" in dict(found) else "results"] += 1

    def literal(self, kind):
        rng = self.rng
        if rng.random() < 0.1:
            return rng.choice(("2147483648", "-2147483648", "007", "1.0", "'7'", "7", "NULL", "'2026-02-30'", "9" * 19, "'a' 'b'"))
        return str(rng.choice(IDS)) if kind == "i" else quoted(rng.choice(TEXTS if kind == "t" else DAYS))

    def parameter(self, kind, oid, is_binary):
        rng = self.rng
        if rng.random() < 0.1:
            return rng.choice((None, b"", b" 7", b"1_0", b"+7", b"\xff", b"\0\0\0\7", b"2147483648", (2**32 + 7).to_bytes(8)))
        if kind == "i" and is_binary:
            return rng.randrange(-3, 60).to_bytes({21: 2, 20: 8}.get(oid, 4), signed=True)
        if kind == "d" and is_binary:
            return rng.choice((9_584, -10_958)).to_bytes(4, signed=True)
        return str(rng.choice({"i": IDS, "t": TEXTS, "d": DAYS}[kind])).encode()

    def new_lookup(self, pair, text, kinds):
        """Return a function that sends the statement in one of the protocol's forms, with new values each time."""
        rng = self.rng
        form, name = rng.choice(("query", "literals", "unnamed", "named")), f"s{rng.getrandbits(40)}"
        oids = [rng.choice({"i": (0, 21, 23, 20), "t": (0, 25, 1043), "d": (0, 1082)}[kind]) for kind in kinds]
        options = {option: rng.random() < 0.5 for option in ("are_binary", "is_result_binary", "describes")}
        options["count"] = rng.choice((0, 0, 1, 50))
        parameterized = text.format("$1", "$2")
        if form == "named":
            self.both(pair, parse(name, parameterized, oids) + message(b"D", b"S" + string(name)) * rng.randrange(2) + SYNC)

        def send():
            values = [self.parameter(kind, oid, options["are_binary"]) for kind, oid in zip(kinds, oids, strict=True)]
            with_literals = text.format(*map(self.literal, kinds))
            requests = {
                "query": query(with_literals),
                "literals": parse("", with_literals) + run("", **options),
                "unnamed": parse("", parameterized, oids) + run("", values, **options),
                "named": run(name, values, **options),
            }
            self.both(pair, requests[form])
            if rng.random() < 0.15:
                # The request must leave the same unnamed statement and portal.
                self.both(pair, rng.choice((run("", values * (form == "unnamed"), **options), execute() + SYNC)))

        return send

    def condition(self):
        first, second = self.rng.sample(CONDITIONS, 2)
        return self.rng.choice((first, f"NOT ({first})", f"{first} OR {second}", f"NOT ({first} AND {second})"))

    def compare(self):
        """Most lookups also ran before the last event, so they have plans."""
        rng = self.rng
        self.lookups[1:] = [*self.lookups[1:][-2:], self.new_lookup(rng.choice(self.pairs), *rng.choice(LOOKUPS))]
        for send in self.lookups:
            for _ in range(6):
                send()
        for text in ("SELECT * FROM v", *rng.sample(SCANS, 2)):
            self.both(rng.choice(self.pairs), parse("", text.format(self.condition())) + run("", is_result_binary=rng.random() < 0.5))
        space = self.server.engine.services.copies
        self.counts.update(f"copies in {medium}" for medium, size_bytes in space.used.items() if size_bytes)

    def refresh(self):
        self.sql.execute("REFRESH MATERIALIZED VIEW v; REFRESH MATERIALIZED VIEW totals")

    def write(self):
        rng, rows = self.rng, []
        for key in rng.sample(IDS, rng.choice((3, 40)) if self.ids else 50):
            divisor = rng.choice((1, 1, -1))
            self.ids = self.ids | {key} if divisor > 0 else self.ids - {key}
            rows.append(f"({key}, {', '.join(str(rng.choice((*values, 'NULL'))) for values in COLUMNS.values())}, {divisor})")
        self.sql.execute(f"INSERT INTO t VALUES {', '.join(rows)}")
        self.refresh()
        assert sorted(key for (key,) in self.sql.execute("SELECT id FROM v")) == sorted(self.ids)

    def abort(self):
        """The views' next transaction fails after they have changed their stores."""
        commit, failures = client.Producer.commit_transaction, [client.CommitFailed(ErrorCode.ILLEGAL_GENERATION, "injected")]

        async def fail_once(producer):
            if failures:
                raise failures.pop()
            await commit(producer)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(client.Producer, "commit_transaction", fail_once)
            self.sql.execute("INSERT INTO t (id, divisor) VALUES (1, 1)")
            self.ids.add(1)
            wait_until(lambda: not failures)
        self.write()

    def rebalance(self):
        with sql_server(self.kafka.bootstrap, self.directory / "second") as second:
            runners = second.engine.queries.runners
            wait_until(lambda: all(runner.running and runner.running.instance.loop_workers() for runner in list(runners.values())))
            self.write()
            self.compare()
        self.write()

    def replace_view(self):
        self.sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW v AS {self.definition(f'0 AS added_{self.rng.getrandbits(30)},')}")
        self.write()

    def change_index(self):
        self.sql.execute("DROP INDEX by_g")
        self.compare()
        self.sql.execute("CREATE INDEX by_g ON v (g)")

    def change_setting(self):
        for setting in ("TIME ZONE 'Europe/Berlin'", "search_path = other"):
            self.both(self.pairs[0], query(f"SET {setting}"))
            self.compare()
        self.both(self.pairs[0], query("RESET ALL"))

    def use_transaction(self):
        for text in ("", "INSERT INTO t (id) VALUES (1)", "DROP MATERIALIZED VIEW v", "SELECT 1 / 0", "SET LOCAL TIME ZONE 'Asia/Tokyo'"):
            self.both(self.pairs[0], query(f"BEGIN; {text}"))
            for _ in range(4):
                self.lookups[0]()
            self.both(self.pairs[0], query("ROLLBACK"))

    def break_row(self):
        self.sql.execute("INSERT INTO t (id, divisor) VALUES (99, 0)")
        wait_until(lambda: b"E" in dict(self.pairs[0][1].send(query("SELECT * FROM v"))))
        assert b"E" in dict(self.pairs[0][0].send(query("SELECT * FROM v WHERE id = 1")))
        self.refresh()
        self.compare()
        self.sql.execute("INSERT INTO t (id, divisor) VALUES (99, -1)")
        self.refresh()

    def shrink_space(self):
        """The view is ten times as large as the memory, and then also as the disk space."""
        space = self.server.engine.services.copies
        limits = space.limits
        for disk_bytes in (1 << 20, 300):
            space.limits = {"memory": 300, "disk": disk_bytes}
            self.write()
            self.compare()
        space.limits = limits
        space.clear()


def compare_history(seed):
    """Return how often each kind of outcome has occurred."""
    rng = random.Random(seed)
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch, ExitStack() as stack:
        patch.setattr(column_copy, "CHUNK_ROWS", 16)
        patch.setattr(store_follower, "PAGE_ENTRIES", 7)
        patch.setattr(column_rows, "_ROWS_MIN", 2)
        history = History(stack, Path(directory), rng)
        history.compare()
        for event in rng.sample(EVENTS, len(EVENTS)):
            getattr(history, event)()
            history.compare()
        history.counts["reused plans"] = history.server.engine.client_queries.at_hand_count
        return history.counts


if __name__ == "__main__":
    first = int(sys.argv[2]) if len(sys.argv) > 2 else random.getrandbits(31)
    for seed in range(first, first + int(sys.argv[1])):
        print(f"seed {seed}:", end=" ", flush=True)
        print(dict(compare_history(seed)))
