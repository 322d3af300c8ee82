"""Compares generated queries over captured columns with PostgreSQL, in databases of several locales.

    python -m tests.sql.language.database_types.comparison [--queries N] [--seed N] [--locales NAME ...] [--refusals]

A query must give PostgreSQL's rows or an error. No broker is involved: `tests/connect/column_types` covers the way from the database.
"""

import argparse
import random
import re
import sys
import threading
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple

import psycopg

from odradek.changes.source_types import (
    declared_collation,
    parse_source_type,
    sorts_by_code_point,
    with_database_collation,
    with_descriptions,
)
from odradek.connect.cdc.postgres.collations import examine_collation
from odradek.sql.language.collations.known import remember
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DOUBLE, INTEGER, NUMERIC, STRING
from tests.sql.language.database_types.generator import COLUMNS, SETUP, Generator, quoted
from tests.sql.standard.regression.engine import EngineQuery
from tests.support.database_server import DatabaseServer

# By the name that the connector gives the collation of a database: its options.
LOCALES = {"C.utf8": "LOCALE 'C.utf8'", "C": "LOCALE 'C'", "en-US-x-icu": "LOCALE 'C.utf8' LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"}
ROW_COUNT = 12
_SQL_TYPES = {"real": DOUBLE, "float8": DOUBLE, "numeric": NUMERIC, "int": INTEGER}
# PostgreSQL raises this for a constant before it reads a row. Whether other errors occur depends on its plan.
_INVALID_INPUT = "22P02"


class Outcome(NamedTuple):
    """`verdict` is equal, rejected, different, or skipped if the query is invalid."""

    verdict: str
    detail: str = ""
    sqlstate: str | None = None


def captured_column(name, locale):
    column = COLUMNS[name]
    source_type = column.published.format(collate="" if sorts_by_code_point(locale) else f" collate {locale}", locale=locale)
    if "COLLATE" in column.declared:
        kind = parse_source_type(source_type)
        source_type = str(kind._replace(collation=declared_collation(kind.collation, locale)))
    if source_type in ("", "text"):
        source_type = None
    return followed_column(name, _SQL_TYPES.get(column.declared, STRING), source_type, locale)


def followed_column(name, sql_type, source_type, locale):
    published = with_database_collation(source_type, "" if locale == "C.utf8" else locale)
    return Column(name.upper(), sql_type, source_type=published, has_all_labels=True)


class Database:
    """A database with the table `t`. It is also the engine's source of that table."""

    dialect = Dialect(is_standard=True)

    def __init__(self, connection, locale, generator, collation_ids):
        """It adds the collations that it describes to `collation_ids`."""
        self._connection = connection
        definitions = ", ".join(f"{name} {column.declared}" for name, column in COLUMNS.items())
        values = ", ".join(f"({number}, {number % 3}, {', '.join(map(quoted, generator.row()))})" for number in range(ROW_COUNT))
        connection.execute(f"{SETUP}; CREATE TABLE t (id int, g int, {definitions}); INSERT INTO t VALUES {values}")
        columns = [followed_column(name, INTEGER, None, locale) for name in ("id", "g")]
        columns += [captured_column(name, locale) for name in COLUMNS]
        for name in {locale, "sv-x-icu"} - {"C", "C.utf8", *collation_ids}:
            description = examine_collation(name, lambda statement, *values: connection.execute(statement, values).fetchall())
            collation_ids[name] = remember(description)
        columns = [replace(column, source_type=with_descriptions(column.source_type, collation_ids)) for column in columns]
        parsers = [text_forms.parser(column.type, self.dialect.zone) for column in columns]
        rows = [
            tuple(None if text is None else parse(text) for parse, text in zip(parsers, row, strict=True))
            for row in self._rows("SELECT * FROM t")
        ]
        self._table = SimpleNamespace(name="t", columns=columns, rows=rows, unusable=set())

    def table(self, reference):
        return self._table

    def _rows(self, query):
        result = self._connection.execute(query).pgresult
        values = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
        return [tuple(None if value is None else value.decode() for value in row) for row in values]

    def compare(self, query, *, as_view=False):
        try:
            expected = self._rows(query)
        except psycopg.Error as error:
            if error.sqlstate != _INVALID_INPUT:
                return Outcome("skipped", str(error))
            expected = None
        engine = EngineQuery(query, self, time_s_max=threading.TIMEOUT_MAX)
        engine.tables["T"] = self._table
        answer = engine.as_view() if as_view else engine.ad_hoc()
        if answer.sqlstate is not None:
            return Outcome("equal" if expected is None else "rejected", answer.message, answer.sqlstate)
        if expected is None:
            return Outcome("different", "PostgreSQL rejects a constant")
        found, expected = ([tuple(map(_as_double, row)) for row in rows] for rows in (answer.rows, expected))
        if as_view or not re.search(r"LIMIT \d+$", query):
            found, expected = sorted(found, key=repr), sorted(expected, key=repr)
        pairs = [pair for pair in zip(found, expected, strict=False) if pair[0] != pair[1]]
        if pairs or len(found) != len(expected):
            return Outcome("different", f"{len(found)} rows for {len(expected)}; ours and PostgreSQL's: {pairs[:2]}")
        return Outcome("equal")


def _as_double(text):
    """A real is reported as a double, which prints the same number with an exponent only from 1e+15 on."""
    is_short_real = text is not None and re.fullmatch(r"-?\d(\.\d{1,8})?e\+(0[6-9]|1[0-4])", text)
    return repr(float(text)).removesuffix(".0") if is_short_real else text


@contextmanager
def databases(generator, locales=tuple(LOCALES)):
    with DatabaseServer("postgresql") as server:
        address = {"host": "127.0.0.1", "port": server.port, "user": server.user, "autocommit": True, "prepare_threshold": None}
        connections, collation_ids = {}, {}
        try:
            with psycopg.connect(dbname="postgres", **address) as connection:
                for number, locale in enumerate(locales):
                    connection.execute(f"CREATE DATABASE db{number} TEMPLATE template0 {LOCALES[locale]}")
                    connections[locale] = psycopg.connect(dbname=f"db{number}", options="-c jit=off -c log_min_messages=panic", **address)
            yield {locale: Database(connection, locale, generator, collation_ids) for locale, connection in connections.items()}
        finally:
            for connection in connections.values():
                connection.close()


def outcomes(by_locale, generator, count):
    """Yield the locale, the executor, the query and the outcome of valid queries. Every third one runs as a view."""
    number = 0
    while number < count:
        locale, query, as_view = generator.rng.choice(list(by_locale)), generator.query(), number % 3 == 2
        outcome = by_locale[locale].compare(query, as_view=as_view)
        if outcome.verdict != "skipped":
            number += 1
            yield locale, "view" if as_view else "ad hoc", query, outcome


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--queries", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31))
    parser.add_argument("--locales", nargs="+", choices=LOCALES, default=list(LOCALES))
    parser.add_argument("--refusals", action="store_true", help="also print the rejected queries")
    options = parser.parse_args()
    print("seed", options.seed, flush=True)
    generator, totals = Generator(random.Random(options.seed)), Counter()
    with databases(generator, options.locales) as by_locale:
        for locale, executor, query, outcome in outcomes(by_locale, generator, options.queries):
            totals[outcome.verdict] += 1
            if outcome.verdict == "different" or (options.refusals and outcome.verdict == "rejected"):
                print(outcome.verdict, locale, executor, query, outcome.detail, sep=" | ", flush=True)
    print(dict(sorted(totals.items())))
    return bool(totals["different"])


if __name__ == "__main__":
    sys.exit(main())
