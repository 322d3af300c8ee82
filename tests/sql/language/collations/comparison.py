"""Compares text in many collations with PostgreSQL and with MariaDB or MySQL, on generated strings of many scripts.

    python -m tests.sql.language.collations.comparison [--seed N] [--texts N] [--rows N] [--queries N] [--all]

First it checks the keys of `--texts` strings for each collation against the database's comparisons. Then it follows a table of `--rows`
rows, and runs the same queries there and here, ad hoc and as views. Every result must be equal: an error counts as a difference.
Finally it runs `--queries` generated queries of computed text on MySQL, in connections of both default collations. A result must equal
both of MySQL's, unless the query fails.
"""

import argparse
import os
import random
import re
import subprocess
import sys
import tempfile
import unicodedata
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from itertools import count, cycle, islice, pairwise
from pathlib import Path
from unittest import mock

import psycopg

from odradek.changes.source_types import SourceType
from odradek.connect.cdc.mysql import collations as mysql_collations
from odradek.connect.cdc.postgres import collations as postgres_collations
from odradek.sql.language.collations.known import remember
from odradek.sql.language.functions.source.behaviors import behavior_of
from odradek.sql.sqlstates import NOT_SUPPORTED
from tests.connect.copies.statement.services import database_server, running
from tests.connect.differential.servers import wait
from tests.sql.language.collations import computed_text
from tests.sql.serving.reads.small_tables import scanning_in_duckdb

LOCALE_SOURCES = Path("/usr/share/i18n/locales")
SCRIPTS = [
    (0x20, 0x7F), (0x41, 0x7B), (0xA0, 0x180), (0x180, 0x370), (0x370, 0x400), (0x400, 0x530), (0x530, 0x600), (0x600, 0x700),
    (0x900, 0x980), (0x980, 0xE00), (0xE00, 0xF00), (0xF00, 0x1100), (0x1100, 0x1380), (0x1E00, 0x2000), (0x2000, 0x2C00),
    (0x3000, 0x3100), (0x4E00, 0xA000), (0xAC00, 0xD7A4), (0xF900, 0x10000), (0x1D400, 0x1D800), (0x1F300, 0x1FB00), (0x20000, 0x2A6E0),
]  # fmt: skip
COMMON = [" ", " -_.,'/", "0123456789", "aAeE", "cChHlLsSß", "aáåäÅ", "\t\u2019\u0301\u0308\u200d", "%\uff05\uff3f\\"]

# By column. The first has the default collation of its database.
POSTGRES = {
    "en_US.UTF-8": "text",
    "en-x-icu": 'text COLLATE "en-x-icu"',
    "sv_SE.UTF-8": "text COLLATE swedish",
    "und-u-ks-level2-x-icu": "text COLLATE caseless",
}
MORE_POSTGRES = {
    "cs_CZ.UTF-8": "text COLLATE czech",
    "fr_CA.UTF-8": "text COLLATE canadian",
    "de-u-co-phonebk-x-icu": "text COLLATE phonebook",
    "en-u-kn-x-icu": "text COLLATE numbers",
}
POSTGRES_COLLATIONS = {
    "swedish": "locale = 'sv_SE.UTF-8'",
    "caseless": "provider = icu, locale = 'und-u-ks-level2', deterministic = false",
    "czech": "locale = 'cs_CZ.UTF-8'",
    "canadian": "locale = 'fr_CA.UTF-8'",
    "phonebook": "provider = icu, locale = 'de-u-co-phonebk'",
    "numbers": "provider = icu, locale = 'en-u-kn'",
}
MARIADB = ["utf8mb4_uca1400_ai_ci", "utf8mb4_unicode_ci"]
MORE_MARIADB = ["utf8mb4_uca1400_as_cs", "utf8mb4_unicode_520_nopad_ci", "utf8mb4_uca1400_czech_ai_ci", "utf8mb3_unicode_ci"]
MYSQL = ["utf8mb4_0900_ai_ci", "utf8mb4_unicode_ci"]
MORE_MYSQL = ["utf8mb4_0900_as_cs", "utf8mb4_0900_as_ci", "utf8mb4_unicode_520_ci", "utf8mb4_hu_0900_ai_ci", "latin1_general_ci"]

# The text columns of the table `names`, and the collations that a connection has by default.
NAME_COLUMNS = {"general": "utf8mb4_general_ci", "unicode": "utf8mb4_unicode_ci", "swedish": "latin1_swedish_ci", "exact": "utf8mb4_bin"}
CONNECTION_COLLATIONS = ["utf8mb4_general_ci", "utf8mb4_0900_ai_ci" if os.environ.get("ODRADEK_MYSQLD") else "utf8mb4_uca1400_nopad_ai_ci"]
FAULTS = ("different", "failed")

# {t} is the table, {c} the column, and {a} and {b} are constants. They return ids, because equal values can have different text.
QUERIES = {
    "ORDER BY": "SELECT id FROM {t} ORDER BY {c}, id LIMIT 9000",
    "LIMIT": "SELECT id FROM {t} WHERE {c} >= {a} ORDER BY {c} DESC, id LIMIT 7",
    "=": "SELECT id FROM {t} WHERE {c} = {a} OR {c} IN ({b}, 'a')",
    "BETWEEN": "SELECT id FROM {t} WHERE {c} BETWEEN 'a' AND {b}",
    "MIN and MAX": "SELECT x.id FROM {t} x JOIN (SELECT g, min({c}) AS low, max({c}) AS high FROM {t} GROUP BY g) q ON x.g = q.g"
    " WHERE x.{c} = q.low OR x.{c} = q.high",
    "window": "SELECT id, rank() OVER (PARTITION BY g ORDER BY {c}) AS r, count(*) OVER (PARTITION BY {c}) AS n FROM {t}",
    "GROUP BY": "SELECT min(id) AS a, count(*) AS n FROM {t} GROUP BY {c}",
    "DISTINCT": "SELECT count(*) AS n FROM (SELECT DISTINCT {c} FROM {t}) q",
    "join": "SELECT x.id AS a, y.id AS b FROM {t} x JOIN {t} y ON x.{c} = y.{c}",
    "computed": "SELECT id FROM {t} ORDER BY concat(right({c}, 1), '-', {c}), id LIMIT 50",
    "GREATEST": "SELECT id FROM {t} WHERE greatest({c}, {a}) = {c}",
    "LIKE": "SELECT id FROM {t} WHERE {c} LIKE '%a%' OR {c} LIKE '_\uff05%' OR {c} LIKE '%!_%' ESCAPE '!' OR {c} LIKE {a}",
}


def generated_texts(generator, size, encoding="utf-8"):
    """Families of similar strings, so that accents, case, punctuation and padding decide many comparisons."""
    texts = []
    while len(texts) < size:
        alphabet = [chr(generator.randrange(*script)) for script in generator.choices(SCRIPTS, k=2) for _ in range(2)]
        alphabet += generator.choices("".join(generator.choices(COMMON, k=2)), k=4)
        stem = "".join(generator.choices(alphabet, k=generator.randint(0, 4)))
        for _ in range(3):
            text = stem + "".join(generator.choices(alphabet, k=generator.randint(0, 3)))
            texts += [text, generator.choice([text.upper(), text.lower(), text + " ", unicodedata.normalize("NFKD", text)[:20]])]
    return [text.encode(encoding, "ignore").decode(encoding) for text in texts[:size]]


def mysql_texts(generator, size, collation):
    texts = generated_texts(generator, size, "cp1252" if collation.startswith("latin1") else "utf-8")
    if collation.startswith("utf8mb3"):
        return ["".join(character for character in text if character <= "\uffff") for text in texts]
    return texts


def chosen_collations(*, with_all):
    mysql, more = (MYSQL, MORE_MYSQL) if os.environ.get("ODRADEK_MYSQLD") else (MARIADB, MORE_MARIADB)
    return (POSTGRES | MORE_POSTGRES, mysql + more) if with_all else (POSTGRES, mysql)


@contextmanager
def compiled_locales(names):
    """The servers that start within the block find these locales."""
    with tempfile.TemporaryDirectory() as folder, mock.patch.dict(os.environ, LOCPATH=folder):
        Path(folder).chmod(0o755)
        for name in names:
            if not name.endswith("-x-icu"):
                subprocess.run(["localedef", f"--inputfile={name.partition('.')[0]}", "--charmap=UTF-8", f"{folder}/{name}"], check=True)
        yield


def postgres_database(server, columns):
    """Return a connection to a new database with the table `words`."""
    server.run(["CREATE DATABASE texts TEMPLATE template0 LOCALE 'en_US.UTF-8'"])
    connection = server.connect("texts")
    for name, definition in POSTGRES_COLLATIONS.items():
        if any(kind.endswith(name) for kind in columns.values()):
            connection.execute(f"CREATE COLLATION {name} ({definition})")
    declared = ", ".join(f"c{index} {kind}" for index, kind in enumerate(columns.values()))
    connection.execute(f"CREATE TABLE words (id int PRIMARY KEY, g int, {declared})")
    return connection


def mysql_database(server, collations):
    with closing(server.connect()) as connection:
        connection.cursor().execute("CREATE DATABASE texts")
    connection = server.connect("texts")
    declared = ", ".join(f"c{index} varchar(40) COLLATE {name}" for index, name in enumerate(collations))
    connection.cursor().execute(f"CREATE TABLE words (id int PRIMARY KEY, g int, {declared})")
    return connection


def rows_of(connection, statement, parameters=None):
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        return list(cursor.fetchall()) if cursor.description else []


def postgres_mismatches(connection, name, declaration, texts):
    """The neighbours in our order that the database compares differently."""
    description = postgres_collations.examine_collation(name, lambda statement, *values: rows_of(connection, statement, values))
    type_name = "nondeterministic text" if declaration.endswith("caseless") else "text"
    key = behavior_of(SourceType(type_name, collation=f"{name}#{remember(description)}")).sort_key
    ordered = sorted(set(texts), key=key)
    collate = declaration.removeprefix("text")
    compared = f"SELECT a < b {collate}, a = b {collate} FROM unnest(%s::text[], %s::text[]) AS pairs (a, b)"
    results = rows_of(connection, compared, (ordered[:-1], ordered[1:]))
    return [(a, b) for (a, b), result in zip(pairwise(ordered), results, strict=True) if result != (key(a) < key(b), key(a) == key(b))]


def mysql_mismatches(connection, name, texts):
    is_mariadb = "MariaDB" in connection.get_server_info()
    description = mysql_collations.examine_collation(name, lambda statement: rows_of(connection, statement), is_mariadb=is_mariadb)
    behavior = behavior_of(SourceType("mysql text", collation=f"{name}#{remember(description)}"))
    key, like_key = behavior.sort_key, behavior.like_key
    pairs = list(pairwise(sorted(set(texts), key=key)))
    rows_of(connection, f"CREATE TEMPORARY TABLE pairs (n int PRIMARY KEY, a text, b text, pattern text) COLLATE {name}")
    rows = [(n, a, b, b.replace("!", "!!").replace("%", "!%").replace("_", "!_")) for n, (a, b) in enumerate(pairs)]
    connection.cursor().executemany("INSERT INTO pairs VALUES (%s, %s, %s, %s)", rows)
    results = rows_of(connection, "SELECT a < b, a = b, a LIKE pattern ESCAPE '!' FROM pairs ORDER BY n")
    rows_of(connection, "DROP TEMPORARY TABLE pairs")
    ours = [(key(a) < key(b), key(a) == key(b), like_key(a) == like_key(b)) for a, b in pairs]
    return [pair for pair, own, result in zip(pairs, ours, results, strict=True) if own != result]


class Comparison:
    """Each database has the table `words`, with a column for each collation. A source of the database's name follows it."""

    def __init__(self, services, stack, seed, row_count, *, with_all):
        self.services, self.random, self._numbers = services, random.Random(seed), count()
        postgres, mysql = chosen_collations(with_all=with_all)
        self.collations = {"postgres": list(postgres), "mysql": mysql}
        self.connections = {
            "postgres": stack.enter_context(postgres_database(services.databases["postgres"], postgres)),
            "mysql": stack.enter_context(closing(mysql_database(services.databases["mysql"], mysql))),
        }
        self.sql = stack.enter_context(services.connect())
        self.sql.prepare_threshold = None
        self.sql.execute("SET ksql.query.read.your.writes = true")
        self._row_count, self._texts = row_count, {}
        self._generator = computed_text.Generator(self.random, [f"in_{name}" for name in NAME_COLUMNS])
        self._write_names()
        for database, server in services.databases.items():
            self.write(database, range(row_count))
            self.sql.execute(f"CREATE SOURCE {database}_db FROM '{database}://{server.user}@127.0.0.1:{server.port}/texts'")
        for database in services.databases:
            wait(lambda database=database: self._is_followed(database), f"the snapshot of {database}", 120)

    def _write_names(self):
        declared = ", ".join(f"in_{name} varchar(40) COLLATE {collation}" for name, collation in NAME_COLUMNS.items())
        rows = self._generator.rows()
        with self.connections["mysql"].cursor() as cursor:
            cursor.execute(f"CREATE TABLE names (id int PRIMARY KEY, g int, day date, {declared})")
            cursor.executemany(f"INSERT INTO names VALUES ({', '.join(['%s'] * len(rows[0]))})", rows)

    def _is_followed(self, database):
        with suppress(psycopg.Error):
            return rows_of(self.sql, f"SELECT count(*) FROM {database}_db.words") == [(self._row_count,)]

    def write(self, database, ids):
        """Give these rows new texts."""
        columns = [mysql_texts(self.random, len(ids), name) for name in self.collations[database]]
        self._texts[database] = columns
        rows = [(row_id, row_id % 3, *texts) for row_id, *texts in zip(ids, *columns, strict=True)]
        with self.connections[database].cursor() as cursor:
            cursor.execute(f"DELETE FROM words WHERE id IN ({', '.join(map(str, ids))})")
            cursor.executemany(f"INSERT INTO words VALUES ({', '.join(['%s'] * len(rows[0]))})", rows)

    def queries(self, database, collation):
        """By name, with {t} for the table."""
        index = self.collations[database].index(collation)
        # The two databases read a backslash differently.
        texts = [text.replace("'", "''") for text in self._texts[database][index] if "\\" not in text]
        constants = {name: f"'{self.random.choice(texts)}'" for name in "ab"}
        found = {name: query.format(t="<table>", c=f"c{index}", **constants) for name, query in QUERIES.items()}
        if "-ks-" in collation:
            # Only PostgreSQL 18 has LIKE in a nondeterministic collation.
            del found["LIKE"]
        return found

    def _difference(self, database, query, own_query):
        expected = rows_of(self.connections[database], query.replace("<table>", "words"))
        try:
            found = rows_of(self.sql, own_query.replace("<table>", f"{database}_db.words"))
        except psycopg.Error as error:
            return str(error)
        if query != own_query or "LIMIT" not in query:
            found, expected = sorted(found), sorted(expected)
        return None if found == expected else f"{query!a}: ours has {sorted(set(found) - set(expected))[:5]} of {len(found)} rows"

    def ad_hoc_differences(self, database, collation):
        queries = self.queries(database, collation)
        found = {name: self._difference(database, query, query) for name, query in queries.items()}
        with scanning_in_duckdb(self.sql):
            found |= {f"{name} in DuckDB": self._difference(database, query, query) for name, query in queries.items()}
        return {name: difference for name, difference in found.items() if difference}

    def view_differences(self, database, collation, names=tuple(QUERIES)):
        """After their creation, a third of the rows are replaced, so the views must find their stored keys again."""
        queries = {name: query for name, query in self.queries(database, collation).items() if name in names}
        views = {name: f"view_{next(self._numbers)}" for name in queries}
        for name, query in queries.items():
            self.sql.execute(f"CREATE MATERIALIZED VIEW {views[name]} AS {query.replace('<table>', f'{database}_db.words')}")
        for view in views.values():
            self.sql.execute(f"REFRESH MATERIALIZED VIEW {view}")
        self.write(database, self.random.sample(range(self._row_count), self._row_count // 3))
        found = {name: self._difference(database, query, f"SELECT * FROM {views[name]}") for name, query in queries.items()}
        for view in views.values():
            self.sql.execute(f"DROP MATERIALIZED VIEW {view}")
        return {name: difference for name, difference in found.items() if difference}

    def computed_outcomes(self, query_count):
        """Yield the executor, the query, and its verdict with the details. It skips the queries that MySQL rejects."""
        executors = islice(cycle(["ad hoc", "DuckDB"] * 7 + ["view"]), query_count)
        for executor in executors:
            expected = None
            while expected is None:
                query = self._generator.query()
                expected = self._mysql_results(query)
            yield executor, query, *self._verdict(executor, query, expected)

    def _mysql_results(self, query):
        connection, results = self.connections["mysql"], []
        try:
            for collation in CONNECTION_COLLATIONS:
                rows_of(connection, f"SET NAMES utf8mb4 COLLATE {collation}")
                results.append(rows_of(connection, query.replace("<table>", "names").replace("<text>", "CHAR(40)")))
        except connection.Error:
            return None
        finally:
            rows_of(connection, "SET NAMES utf8mb4")
        return results

    def _verdict(self, executor, query, expected):
        try:
            found = self._run(executor, query.replace("<table>", "mysql_db.names").replace("<text>", "varchar(40)"))
        except psycopg.Error as error:
            return "rejected" if error.sqlstate == NOT_SUPPORTED or executor == "view" else "failed", str(error)
        if executor == "view" or not re.search(r"LIMIT \d+$", query):
            found, expected = sorted(found), list(map(sorted, expected))
        is_equal = all(rows == found for rows in expected)
        return ("equal", "") if is_equal else ("different", f"ours: {found[:9]}, MySQL's: {[rows[:9] for rows in expected]}")

    def _run(self, executor, query):
        if executor != "view":
            with scanning_in_duckdb(self.sql) if executor == "DuckDB" else nullcontext():
                return rows_of(self.sql, query)
        view = f"view_{next(self._numbers)}"
        self.sql.execute(f"CREATE MATERIALIZED VIEW {view} AS {query}")
        try:
            return rows_of(self.sql, f"SELECT * FROM {view}")
        finally:
            self.sql.execute(f"DROP MATERIALIZED VIEW {view}")


@contextmanager
def comparing(seed, row_count, *, with_all=False, log=None):
    locales = chosen_collations(with_all=with_all)[0]
    with compiled_locales(locales), running({"postgres", "mysql"}, log) as services, ExitStack() as stack:
        yield Comparison(services, stack, seed, row_count, with_all=with_all)


def compare_keys(generator, size, *, with_all):
    """Yield each collation with its mismatches."""
    postgres, mysql = chosen_collations(with_all=with_all)
    with compiled_locales(postgres), database_server("postgres") as server, postgres_database(server, postgres) as connection:
        for name, declaration in postgres.items():
            yield name, postgres_mismatches(connection, name, declaration, generated_texts(generator, size))
    with database_server("mysql") as server, closing(mysql_database(server, mysql)) as connection:
        for name in mysql:
            yield name, mysql_mismatches(connection, name, mysql_texts(generator, size, name))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31))
    parser.add_argument("--texts", type=int, default=20_000, help="the strings for each collation's keys, or 0")
    parser.add_argument("--rows", type=int, default=300, help="the rows for the queries, or 0")
    parser.add_argument("--queries", type=int, default=2_000, help="the generated queries of computed text")
    parser.add_argument("--refusals", action="store_true", help="also print those of them that fail")
    parser.add_argument("--all", action="store_true", help="also use the less common collations")
    parser.add_argument("--log", help="a file for the servers' output")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    has_differences = False
    if options.texts:
        for name, mismatches in compare_keys(random.Random(options.seed), options.texts, with_all=options.all):
            print(f"keys | {name} | {len(mismatches)} mismatches {mismatches[:4]!a}", flush=True)
            has_differences |= bool(mismatches)
    if options.rows or options.queries:
        with comparing(options.seed, options.rows or 1, with_all=options.all, log=options.log) as comparison:
            for database, names in comparison.collations.items() if options.rows else ():
                for name in names:
                    for executor, differences in (("ad hoc", comparison.ad_hoc_differences), ("views", comparison.view_differences)):
                        found = differences(database, name)
                        print(f"{executor} | {name} | {found or 'equal'}", flush=True)
                        has_differences |= bool(found)
            totals = Counter()
            for executor, query, verdict, details in comparison.computed_outcomes(options.queries):
                totals[verdict] += 1
                if verdict in FAULTS or (options.refusals and verdict != "equal"):
                    print(verdict, executor, query, details.replace("\n", " "), sep=" | ", flush=True)
            print(f"computed text | {dict(sorted(totals.items()))}")
            has_differences |= not totals.keys().isdisjoint(FAULTS)
    return has_differences


if __name__ == "__main__":
    sys.exit(main())
