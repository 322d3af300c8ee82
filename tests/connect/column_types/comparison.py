"""Captures a table with a column of every type from PostgreSQL and MariaDB, and runs the same queries there and on the PostgreSQL port.

    python -m tests.connect.column_types.comparison [--seed N] [--queries N] [--views N] [--types PATTERN] [--databases NAME ...]

A query must give the source's rows or an error. One that the source rejects is skipped.
"""

import argparse
import math
import random
import re
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress
from decimal import Decimal, InvalidOperation
from itertools import count
from typing import NamedTuple

import psycopg
import pymysql

from odradek.client import blocking
from tests.connect.column_types import samples
from tests.connect.copies.statement.services import running
from tests.connect.differential.servers import wait
from tests.sql.serving.reads.small_tables import scanning_in_duckdb

ROW_COUNT = 24
# {t} is the table, {c} the column, and {a} and {b} are constants. Most return ids, because equal values can have different text.
QUERIES = {
    "print": "SELECT id, {c} FROM {t}",
    "print nested": "WITH q AS (SELECT * FROM {t}) SELECT id, CASE WHEN id > 1 THEN {c} END AS v FROM q",
    "lookup": "SELECT {c} FROM {t} WHERE id = 2",
    "=": "SELECT id FROM {t} WHERE {c} = {a}",
    "<": "SELECT id FROM {t} WHERE {c} < {a}",
    "IN": "SELECT id FROM {t} WHERE {c} NOT IN ({a}, {b})",
    "BETWEEN": "SELECT id FROM {t} WHERE {c} BETWEEN {a} AND {b}",
    "LIKE": "SELECT id FROM {t} WHERE {c} LIKE 'a%'",
    "CASE": "SELECT id, CASE {c} WHEN {a} THEN 1 WHEN {b} THEN 2 END AS v FROM {t}",
    "NULLIF": "SELECT id FROM {t} WHERE nullif({c}, {a}) IS NULL",
    "CASE ELSE": "SELECT id FROM (SELECT id, CASE WHEN g = 0 THEN {c} ELSE {a} END AS v FROM {t}) q WHERE v = {b}",
    "constant IN": "SELECT id FROM {t} x WHERE {a} IN (SELECT {c} FROM {t} y WHERE y.g = x.g AND y.id < 9)",
    "ORDER BY": "SELECT id FROM {t} WHERE {c} IS NOT NULL ORDER BY {c} DESC, id LIMIT 20",
    "ORDER BY alias": "SELECT id FROM (SELECT id, {c} AS v FROM {t} WHERE {c} IS NOT NULL ORDER BY v, 1 LIMIT 5) q",
    "GROUP BY": "SELECT min(id) AS a, count(*) AS n FROM {t} GROUP BY {c}",
    "GROUP BY shown": "SELECT x.id, q.n FROM (SELECT {c}, count(*) AS n FROM {t} GROUP BY 1) q JOIN {t} x ON x.{c} = q.{c}",
    "DISTINCT": "SELECT count(*) AS n FROM (SELECT DISTINCT {c} FROM {t}) q",
    "COUNT DISTINCT": "SELECT count(DISTINCT {c}) AS n FROM {t}",
    "MAX": "SELECT id FROM {t} WHERE {c} = (SELECT max({c}) FROM {t})",
    "MIN": "SELECT x.id FROM {t} x JOIN (SELECT g, min({c}) AS m FROM {t} GROUP BY g) q ON x.{c} <= q.m AND x.g = q.g",
    "GREATEST": "SELECT id FROM {t} WHERE {c} IS NOT NULL AND greatest({c}, {a}) = {c}",
    "join": "SELECT x.id AS a, y.id AS b FROM {t} x JOIN {t} y ON x.{c} = y.{c}",
    "join <": "SELECT x.id, count(*) AS n FROM {t} x JOIN {t} y ON x.{c} < y.{c} GROUP BY x.id",
    "USING": "SELECT x.id, count({c}) AS n FROM {t} x JOIN {t} y USING ({c}) GROUP BY x.id",
    "IN subquery": "SELECT id FROM {t} WHERE {c} IN (SELECT {c} FROM {t} WHERE g = 1)",
    "correlated": "SELECT id FROM {t} x WHERE EXISTS (SELECT 1 FROM {t} y WHERE y.g = x.g AND y.{c} > x.{c})",
    "COALESCE": "SELECT id FROM (SELECT id, coalesce({c}, {a}) AS v FROM {t}) q WHERE v >= {b}",
    "window": "SELECT id, rank() OVER (ORDER BY {c}) AS r, count(*) OVER (PARTITION BY {c}) AS n FROM {t} WHERE {c} IS NOT NULL",
    "LAG": "SELECT id FROM (SELECT id, {c}, lag({c}) OVER (ORDER BY id) AS p FROM {t}) q WHERE p < {c}",
    "UNION": "SELECT count(*) AS n FROM (SELECT {c} FROM {t} WHERE g = 0 UNION SELECT {c} FROM {t}) q",
    "UNION ORDER BY": "SELECT id FROM (SELECT id, {c} FROM {t} WHERE {c} IS NOT NULL UNION ALL SELECT 0, {c} FROM {t} WHERE false"
    " ORDER BY 2, 1 LIMIT 7) q",
    "CASE ORDER BY": "SELECT id FROM {t} WHERE {c} IS NOT NULL ORDER BY CASE WHEN id >= 0 THEN {c} END, id LIMIT 20",
    "LAG ORDER BY": "SELECT id FROM (SELECT id, lag({c}) OVER (ORDER BY id) AS p FROM {t}) q WHERE p IS NOT NULL ORDER BY p, id LIMIT 20",
    "INTERSECT": "SELECT count(*) AS n FROM (SELECT {c} FROM {t} WHERE g = 0 INTERSECT SELECT {c} FROM {t} WHERE g = 1) q",
}
POSTGRES_QUERIES = {
    "cast": "SELECT id, {c}::text AS v FROM {t}",
    "concat": "SELECT id, concat({c}, '.') AS v FROM {t}",
    "||": "SELECT id, {c} || {a} AS v FROM {t}",
    "length": "SELECT id, length({c}) AS v FROM {t} ORDER BY 2, 1 LIMIT 20",
    "arithmetic": "SELECT id, {c} + {c} AS a, {c} * 3 AS b, {c}::numeric AS n FROM {t} WHERE {c} < 5000",
    "to_jsonb": "SELECT id, to_jsonb({c}) AS v FROM {t}",
    "COLLATE": 'SELECT id FROM {t} ORDER BY {c} COLLATE "C", id LIMIT 20',
    "ANY": "SELECT id FROM {t} WHERE {c} = ANY (SELECT unnest(l) FROM (SELECT array_agg({c}) AS l FROM {t} WHERE g = 1) q)",
    "array": "SELECT id FROM {t} WHERE {a} = ANY (ARRAY[{c}]) OR (ARRAY[{c}, {c}])[2] > {b}",
    "element": "SELECT id FROM {t} ORDER BY {c}[1], id LIMIT 20",
    "unnest": "SELECT min(id) AS a, count(*) AS n FROM {t}, unnest({c}) WITH ORDINALITY AS u (v, i) GROUP BY v",
    "@>": "SELECT id FROM {t} WHERE {c} @> {a}",
    "LAG default": "SELECT id FROM (SELECT id, lag({c}, 9, {a}) OVER (ORDER BY id) AS p FROM {t}) q WHERE p = {b}",
}
# These depend on the collation of a column, or on that of the database.
LOCALE_QUERIES = {
    "derived order": "SELECT id FROM {t} ORDER BY {c}::text, id LIMIT 20",
    "derived max": "WITH q AS (SELECT id, concat({c}, '.') AS v FROM {t}) SELECT id FROM q WHERE v = (SELECT max(v) FROM q)",
    "derived C": """SELECT id FROM (SELECT id, {c}::text COLLATE "C" AS v FROM {t}) q ORDER BY upper(v), id LIMIT 20""",
    "->>": "SELECT id FROM {t} WHERE {c} ->> 'w' < 'b'",
    "CASE order": "SELECT id FROM {t} ORDER BY CASE WHEN {c} IS NULL THEN 'B' ELSE 'a' END, id LIMIT 20",
    "upper": "SELECT id, upper({c}::text), lower({c}::text) FROM {t}",
    "initcap": "SELECT id, initcap({c}::text) FROM {t}",
    "ILIKE": "SELECT id, {c}::text ILIKE '%É%' AS a, {c}::text ILIKE ANY (ARRAY['%i%', 'я']) AS b FROM {t}",
    "~*": "SELECT id FROM {t} WHERE {c}::text ~* 'é|i'",
    "class": r"SELECT id, regexp_replace({c}::text, '\w', '.', 'g') FROM {t}",
}
# By database, and for the types that match.
OWN_QUERIES = {
    ("postgres", "money|oid"): {"amount": "SELECT g, sum({c}::numeric) FROM {t} GROUP BY g", "bigint": "SELECT {c}::bigint FROM {t}"},
    ("postgres", "numeric"): {"sum": "SELECT g, sum({c}), avg({c}) FROM {t} GROUP BY g"},
    ("postgres", "hstore"): {"keys": "SELECT id, {c} -> 'a' AS a, {c} ? 'c' AS c, {c}::jsonb AS j FROM {t}"},
    ("mysql", "bit"): {"condition": "SELECT id FROM {t} WHERE {c}", "number": "SELECT id FROM {t} WHERE {c} = 1 OR NOT {c} AND g = 1"},
}
LOCALE_TYPES = r'^(text( COLLATE "(C|en-x-icu)")?|char\(4\)|citext|jsonb|mood|inet|integer)$'
EVENT_FORMS = r"^(numeric|money|oid|timetz|bit\(1\)|varbit|hstore|point|box|citext|mood|real)$"


class Database(NamedTuple):
    """`types` is a regular expression. One that `is_declared` has a connector and a CREATE TABLE instead of CREATE SOURCE."""

    kind: str
    options: str
    types: str = ""
    is_declared: bool = False


DATABASES = {
    "postgres": Database("postgres", "LOCALE 'C.utf8'"),
    "mysql": Database("mysql", "CHARACTER SET utf8mb4"),
    "ascii": Database("postgres", "LOCALE 'C'", LOCALE_TYPES),
    "icu": Database("postgres", "LOCALE 'C.utf8' LOCALE_PROVIDER icu ICU_LOCALE 'en-US'", LOCALE_TYPES),
    "declared": Database("postgres", "LOCALE 'C.utf8'", EVENT_FORMS, is_declared=True),
}
# The other queries test the rules for source types, which leave a column without a source type alone.
BASIC = {"print", "lookup", "=", "<", "ORDER BY", "GROUP BY", "DISTINCT", "MAX", "join", "COALESCE", "cast"}
PLAIN = r"bool|[a-z]*int(eger)?(?<!point)($| )|positive|double|numeric\(|decimal|bytea|date$|datetime|time(?!tz)|year|jsonb?$"


class Case(NamedTuple):
    database: str
    type: str
    name: str
    query: str


class Outcome(NamedTuple):
    """`verdict` is equal, rejected, different, skipped, or warned: only the trailing zeros differ, of which CREATE TABLE has warned."""

    case: Case
    verdict: str
    detail: str = ""


def quoted(text):
    if isinstance(text, samples.Sql):
        return text
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


def text_rows(connection, query):
    result = connection.execute(query).pgresult
    values = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
    return [tuple(None if value is None else value.decode() for value in row) for row in values]


def as_in_mysql(value):
    """The two protocols write bytes, fractions of seconds and zones differently."""
    if value is None:
        return None
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    if re.fullmatch(r"[-\d ]+:\d\d:\d\d(\.\d+)?(\+00)?", value):
        value = value.removesuffix("+00")
        return value.rstrip("0").rstrip(".") if "." in value else value
    with suppress(InvalidOperation):
        return f"{Decimal(value):f}" if "e" in value.lower() else value
    return value


def without_trailing_zeros(query):
    """The same query of a numeric column as Debezium publishes it."""
    column = re.search(r"\bc\d+\b", query)[0]
    return f"WITH declared AS (SELECT id, g, trim_scale({column}) AS {column} FROM declared) SELECT * FROM ({query}) AS q"


def without_oracle_bug(case):
    """MariaDB 10.11 sorts an expression in latin1_bin without padding, unlike its comparisons and its order of the column itself."""
    if case.type.endswith("latin1_bin"):
        return re.sub(r"ORDER BY CASE WHEN id >= 0 THEN (\w+) END", r"ORDER BY \1", case.query)
    return case.query


def templates(database_kind, kind):
    found = QUERIES | POSTGRES_QUERIES if database_kind == "postgres" else dict(QUERIES)
    if re.match(PLAIN, kind):
        found = {name: found[name] for name in found if name in BASIC}
    if database_kind == "postgres" and (re.search(LOCALE_TYPES, kind) or "COLLATE" in kind):
        found |= LOCALE_QUERIES
    for (owner, pattern), queries in OWN_QUERIES.items():
        if owner == database_kind and re.match(pattern, kind):
            found |= queries
    return found


class Comparison:
    """Each database has one table, and both have the same name."""

    def __init__(self, services, stack, seed, pattern, names):
        self.services, self.random, self._numbers = services, random.Random(seed), count()
        self.types, self.connections, self.warnings = {}, {}, []
        self.sql = stack.enter_context(services.connect())
        self.sql.prepare_threshold = None
        self.sql.add_notice_handler(lambda notice: self.warnings.append(notice.message_primary))
        for name in names:
            database = DATABASES[name]
            listed = samples.POSTGRES if database.kind == "postgres" else samples.MARIADB
            self.types[name] = {kind: pool for kind, pool in listed.items() if re.search(pattern, kind) and re.search(database.types, kind)}
            self.connections[name] = stack.enter_context(closing(self._new_database(name)))
            self._create(name)
            self._capture(name)
        for name in names:
            self._follow(name)

    def _new_database(self, name):
        database = DATABASES[name]
        server = self.services.databases[database.kind]
        with closing(server.connect()) as connection:
            template = "TEMPLATE template0" if database.kind == "postgres" else ""
            connection.cursor().execute(f"CREATE DATABASE {name}_db {database.options} {template}")
        connection = server.connect(f"{name}_db")
        if database.kind == "postgres":
            connection.execute(samples.POSTGRES_SETUP)
        else:
            connection.decoders = {}
            connection.cursor().execute("SET sql_mode = 'STRICT_ALL_TABLES,NO_BACKSLASH_ESCAPES', time_zone = '+00:00'")
        return connection

    def _create(self, database):
        columns = ", ".join(f"c{index} {kind}" for index, kind in enumerate(self.types[database]))
        self.source_rows(database, f"CREATE TABLE {database} (id int PRIMARY KEY, g int{', ' * bool(columns)}{columns})")
        self._insert(database, range(ROW_COUNT // 2))

    def _insert(self, database, ids):
        for row_id in ids:
            values = [self.random.choice([*pool, *pool, None]) for pool in self.types[database].values()]
            self.source_rows(database, f"INSERT INTO {database} VALUES ({', '.join([str(row_id), str(row_id % 3), *map(quoted, values)])})")

    def _capture(self, name):
        database = DATABASES[name]
        server = self.services.databases[database.kind]
        if not database.is_declared:
            self.sql.execute(f"CREATE SOURCE {name}_db FROM '{database.kind}://{server.user}@127.0.0.1:{server.port}/{name}_db'")
            return
        converters = dict.fromkeys(("key.converter", "value.converter"), "io.confluent.connect.avro.AvroConverter")
        config = server.connector(f"{name}_db", "types") | converters | {"topic.repair": "true"}
        self.services.worker.request("PUT", f"/connectors/{name}/config", config)

    def _declare(self, name):
        topic = self.services.databases[DATABASES[name].kind].topic(f"{name}_db", name)

        def is_described():
            return any(partition.topic == topic for partition in admin.committed_offsets([f"{name}_db.source-tables"]).single())

        def is_declared():
            with suppress(psycopg.Error):
                return self.sql.execute(f"CREATE TABLE {name} WITH (KAFKA_TOPIC='{topic}', FORMAT='AVRO', ENVELOPE='DEBEZIUM')")

        with blocking.Admin(self.services.bootstrap) as admin:
            wait(is_described, f"the description of {topic}", 90)
        wait(is_declared, f"the schema of {topic}", 90)

    def _follow(self, name):
        """Half of the rows come from the snapshot, and half from the log."""

        def has_rows(expected):
            with suppress(psycopg.Error):
                return text_rows(self.sql, self.own_query(name, f"SELECT count(*) FROM {name}")) == [(str(expected),)]

        if DATABASES[name].is_declared:
            self._declare(name)
        wait(lambda: has_rows(ROW_COUNT // 2), f"the snapshot of {name}", 90)
        self._insert(name, range(ROW_COUNT // 2, ROW_COUNT))
        wait(lambda: has_rows(ROW_COUNT), f"the changes of {name}", 90)

    def own_query(self, database, query):
        """The query with the source's name in front of the table."""
        if DATABASES[database].is_declared:
            return query
        return re.sub(rf"(FROM|JOIN) {database}\b", rf"\1 {database}_db.{database}", query)

    def source_rows(self, database, query):
        if DATABASES[database].kind == "postgres":
            return text_rows(self.connections[database], query)
        with self.connections[database].cursor() as cursor:
            cursor.execute(query)
            return [tuple(map(as_in_mysql, row)) for row in cursor.fetchall()]

    def cases(self):
        for database, types in self.types.items():
            for index, (kind, pool) in enumerate(types.items()):
                for name, template in templates(DATABASES[database].kind, kind).items():
                    constants = {part: quoted(self.random.choice(pool)) for part in "ab"}
                    if database == "mysql" and re.match("(tiny|small|medium|big)?int|decimal|float|double|year", kind):
                        constants = {part: text.strip("'") for part, text in constants.items()}
                    yield Case(database, kind, name, template.format(t=database, c=f"c{index}", **constants))

    def _rows(self, case, as_view):
        query = self.own_query(case.database, case.query)
        if not as_view:
            return text_rows(self.sql, query)
        name = f"view_{next(self._numbers)}"
        self.sql.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        try:
            self.sql.execute(f"REFRESH MATERIALIZED VIEW {name}")
            return text_rows(self.sql, f"SELECT * FROM {name}")
        finally:
            self.sql.execute(f"DROP MATERIALIZED VIEW {name}")

    def run(self, case, *, as_view=False):
        """The table is small, so an ad hoc query runs a second time to reach DuckDB."""
        outcome = self._run(case, as_view)
        if as_view or outcome != Outcome(case, "equal"):
            return outcome
        with scanning_in_duckdb(self.sql):
            return self._run(case, as_view)

    def _run(self, case, as_view):
        try:
            expected = self.source_rows(case.database, without_oracle_bug(case))
        except psycopg.Error, pymysql.MySQLError:
            return Outcome(case, "skipped")
        try:
            found = self._rows(case, as_view)
        except psycopg.Error as error:
            is_crash = isinstance(error, psycopg.InternalError) or self.sql.broken
            return Outcome(case, "different" if is_crash else "rejected", str(error).splitlines()[0])
        if case.database == "mysql":
            found = [tuple(map(as_in_mysql, row)) for row in found]
        if as_view or not re.search(r"LIMIT \d+$", case.query):
            found, expected = sorted(found, key=repr), sorted(expected, key=repr)
        if found == expected:
            return Outcome(case, "equal")
        was_warned = (case.database, case.type) == ("declared", "numeric") and any("trailing zeros" in text for text in self.warnings)
        if was_warned and Counter(found) == Counter(self.source_rows("declared", without_trailing_zeros(case.query))):
            return Outcome(case, "warned")
        differing = [(ours, theirs) for ours, theirs in zip(found, expected, strict=False) if ours != theirs]
        return Outcome(case, "different", f"{len(found)} rows for {len(expected)}; ours and the source's: {differing[:2]}")


@contextmanager
def comparing(seed, pattern="", log=None, names=tuple(DATABASES)):
    with running({DATABASES[name].kind for name in names}, log) as services, ExitStack() as stack:
        yield Comparison(services, stack, seed, pattern, names)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31))
    parser.add_argument("--queries", type=int, help="how many ad hoc queries to run (default: all)")
    parser.add_argument("--views", type=int, default=200, help="how many of those that were equal also run as views")
    parser.add_argument("--types", default="", help="a regular expression for the types to compare")
    parser.add_argument("--databases", nargs="+", choices=DATABASES, default=list(DATABASES))
    parser.add_argument("--seconds", type=float, default=math.inf, help="a time limit for the queries. The views get a quarter more")
    parser.add_argument("--log", help="a file for the servers' output")
    parser.add_argument("--verbose", action="store_true", help="also print the rejected queries")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    totals = Counter()
    with comparing(options.seed, options.types, options.log, options.databases) as comparison:
        cases = list(comparison.cases())
        cases = comparison.random.sample(cases, options.queries or len(cases))
        for executor, limit_s in (("ad hoc", options.seconds), ("view", options.seconds / 4)):
            equal, deadline_s = [], time.monotonic() + limit_s
            for number, case in enumerate(cases, 1):
                if time.monotonic() > deadline_s:
                    break
                if number % 250 == 0:
                    print(f"{executor}: {number} of {len(cases)}", flush=True)
                outcome = comparison.run(case, as_view=executor == "view")
                totals[case.database, executor, outcome.verdict] += 1
                if outcome.verdict == "equal":
                    equal.append(case)
                elif outcome.verdict == "different" or (options.verbose and outcome.verdict != "skipped"):
                    print(f"{outcome.verdict} | {executor} | {' | '.join(case)} | {outcome.detail}", flush=True)
            cases = comparison.random.sample(equal, min(options.views, len(equal)))
    for key, total in sorted(totals.items()):
        print(*key, total, sep="\t")
    return any(verdict == "different" for *_, verdict in totals)


if __name__ == "__main__":
    sys.exit(main())
