"""Compares the standard dialect with a real PostgreSQL: values as text, column names and types.

    python -m tests.sql.standard.comparison [--expressions N] [--queries N] [--seed N] [--dialect ksqldb] [--refusals]

Each expression runs on 12 rows, one by one, so an error in one row hides no other. Those that bind then run together in DuckDB and in a
view. No broker is involved: `test_sessions.py` covers the way from a topic to a client.
"""

import argparse
import math
import random
import re
import sys
from collections import Counter, defaultdict
from contextlib import contextmanager, suppress
from types import SimpleNamespace

import psycopg

from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.engines.views.sources import declared
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS, Formats
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.functions.standard.infinite_dates import TEXT_BY_DAYS
from odradek.sql.language.functions.standard.ordering import member_key
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import DOUBLE, INTEGER, STRING, ArrayType, has_spellings, is_standard_only
from tests.sql.engines.views.circuits import RunningView
from tests.sql.standard.float_rounding import FLOAT_AGGREGATE, differ_by_rounding
from tests.sql.standard.generator import COLUMNS, Generator, quoted
from tests.support.shared_postgres import shared_postgres

ZONES = ("UTC", "Europe/Berlin", "America/St_Johns")
ROW_COUNT, BATCH_SIZE = 12, 50
# Of window functions. Whether a query has another error can depend on which rows its plan evaluates.
_INVALID_ARGUMENTS = ("22014", "22016")
FAILED = "(error)"
_FORMAT = FormatSpec("JSON", {QUOTES_DOCUMENTS: "true"})
# docs/reference/sql-standard.md lists int2 and varchar, which the engine reports as the wider type.
_TYPE_NAMES = {"int2": "integer", "int4": "integer", "int8": "bigint", "float8": "double precision", "bool": "boolean", "varchar": "text"}


@contextmanager
def postgres():
    """Yield a connection to a database that sorts as C does, and that knows the case of all letters."""
    with shared_postgres() as server:
        address = {"host": "127.0.0.1", "port": server.port, "user": server.user, "autocommit": True, "prepare_threshold": None}
        with psycopg.connect(dbname="postgres", **address) as connection:
            connection.execute("CREATE DATABASE oracle TEMPLATE template0 LC_CTYPE 'C.UTF-8'")
        with psycopg.connect(
            dbname="oracle", options="-c temp_file_limit=1MB -c work_mem=1MB -c jit=off -c log_min_messages=panic", **address
        ) as connection:
            yield connection


class Comparison:
    def __init__(self, connection, seed, *, is_standard=True):
        self.connection, self.is_standard = connection, is_standard
        self.generator = Generator(connection, random.Random(seed))
        self.counts, self.differences, self.refusals = defaultdict(Counter), [], Counter()
        self.seen = set()

    def run(self, expressions, queries):
        """Counts only what is new, and valid in PostgreSQL."""
        for number in range(rounds := math.ceil(expressions / BATCH_SIZE)):
            self._fill(ZONES[number % len(ZONES)])
            batch, goal = {}, len(self.seen) + BATCH_SIZE
            while len(self.seen) < goal:
                self._expression(*self.generator.expression(), batch)
            if self.is_standard:
                self._together(batch, "expressions in DuckDB", self._ad_hoc)
                self._together(batch, "expressions in a view", self._view)
            for _ in range(math.ceil(queries / rounds)):
                self._query(self.generator.query())

    def run_one(self, text):
        self._fill(ZONES[1])
        if text.startswith("SELECT"):
            self._query(text)
        else:
            self._expression("given", text, {})

    def _fill(self, zone):
        self.dialect = Dialect(self.is_standard, zone)
        self.functions, rows = Functions(self.dialect.settings), self.generator.rows(ROW_COUNT)
        definition = "t (id int, " + ", ".join(f"{name} {kind}" for name, kind in COLUMNS.items()) + ")"
        values = ", ".join(f"({number}, {', '.join(map(quoted, row))})" for number, row in enumerate(rows))
        self.connection.execute(f"SET TIME ZONE '{zone}'; DROP TABLE IF EXISTS t; CREATE TABLE {definition}; INSERT INTO t VALUES {values}")
        self.columns = [Column(one.name, one.type) for one in parse_statement(f"CREATE STREAM {definition}", dialect=Dialect(True)).columns]
        parsers = [text_forms.parser(one.type, self.dialect.zone) for one in self.columns[1:]]
        self.rows = [
            (n, *(None if one is None else parse(one) for parse, one in zip(parsers, row, strict=True))) for n, row in enumerate(rows)
        ]

    def _expected(self, query):
        """Return the names and types and then the rows, or else the error."""
        try:
            result = self.connection.execute(f"SELECT * FROM ({query}) AS q LIMIT 2000").pgresult
        except psycopg.Error as error:
            return None, error
        indexes = range(result.nfields)
        types = [re.sub(r"\w+", lambda one: _TYPE_NAMES.get(one[0], one[0]), self.generator.type_names[result.ftype(n)]) for n in indexes]
        self.last_type = self.generator.type_names[result.ftype(0)]
        rows = [
            tuple(None if (one := result.get_value(row, n)) is None else one.decode() for n in indexes) for row in range(result.ntuples)
        ]
        return [(result.fname(n).decode(), types[n]) for n in indexes], rows

    def _text(self, value, sql_type):
        if sql_type.base == "DATE" and value in TEXT_BY_DAYS:
            # As the PostgreSQL port prints it.
            return TEXT_BY_DAYS[value]
        return None if value is None else text_forms.formatter(sql_type, self.dialect.zone)(value)

    def _note(self, group, outcome, text="", detail=""):
        self.counts[group][outcome] += 1
        if outcome == "differs":
            self.differences.append(f"{group}, {self.dialect.zone_name}: {text}\n    {str(detail)[:400]}")
        elif outcome != "equal":
            self.refusals[f"{group}: {re.sub(r'(?s)Error computing.*?[)]: ', '', str(detail).splitlines()[0])[:90]}"] += 1

    def _expression(self, origin, text, batch):
        if text in self.seen or not (self.is_standard or self._has_released_columns(text)):
            return
        header, expected = self._expected(f"SELECT {text} FROM t ORDER BY id")
        if header is None:
            if (expected.sqlstate or "42").startswith("42"):
                return
            answers = [self._expected(f"SELECT {text} FROM t WHERE id = {number}") for number in range(ROW_COUNT)]
            header, expected = next((one for one, _ in answers if one), None), [rows[0] if one else (FAILED,) for one, rows in answers]
        self.seen.add(text)
        expected = [value for (value,) in expected]
        try:
            own_header, found, reason = self._evaluated(text)
        except SqlError as error:
            self._note(origin, "refused" if header else "equal", text, error)
            return
        if wrong := [(n, one, other) for n, (one, other) in enumerate(zip(found, expected, strict=True)) if one not in (other, FAILED)]:
            inputs = [
                self._text(value, one.type)
                for one, value in zip(self.columns, self.rows[wrong[0][0]], strict=True)
                if one.standard_name in text
            ]
            self._note(origin, "differs", text, f"ours and PostgreSQL's: {wrong[0][1:]} for {inputs}")
        elif self.is_standard and header not in (None, own_header):
            self._note(origin, "differs", text, (own_header, header))
        else:
            self._note(origin, "equal" if found == expected else "refused for some rows", text, reason)
            if re.search(r'"age"\([^,]*\)', text):
                # It depends on the clock, which is fixed in a test's view.
                return
            batch[text] = [None if one == FAILED else one for one in found]
            if FAILED not in found and len(text) < 100 and not (self.last_type == "int4" and any(len(one or "") > 5 for one in found)):
                # A large count would make PostgreSQL's `repeat` allocate up to a gigabyte.
                self.generator.parts[self.last_type].append(text)

    def _has_released_columns(self, text):
        return not any(one.standard_name in text and is_standard_only(one.type) for one in self.columns)

    def _evaluated(self, text):
        (item,) = parse_statement(f"SELECT {text}", dialect=self.dialect).query.items
        slots = {one.name: (index, one.type) for index, one in enumerate(self.columns)}
        scope = Scope(lambda node: slots.get(node.name) if isinstance(node, ColumnRef) else None, self.functions, standard=True)
        sql_type, evaluate = type_of(item.expression, scope) or STRING, compile_value(item.expression, scope)
        found, reason = [], None
        for row in self.rows:
            try:
                found.append(self._text(evaluate(row), sql_type))
            except (SqlError, OverflowError) as error:
                found.append(FAILED)
                reason = error
        return [(item.label, text_forms.type_name(sql_type))], found, reason

    def _together(self, batch, group, run):
        query = f"SELECT id, {', '.join(f'{text} AS c{number}' for number, text in enumerate(batch))} FROM t"
        try:
            columns, rows = run(query, tolerates_errors=True)
        except SqlError as error:
            if len(batch) == 1:
                self._note(group, "refused", query, error)
            for half in range(2 if len(batch) > 1 else 0):
                self._together(dict(list(batch.items())[half::2]), group, run)
            return
        for index, (text, expected) in enumerate(batch.items(), 1):
            try:
                found = [self._text(row[index], columns[index].type) for row in sorted(rows)]
            except OverflowError as error:
                found = error
            self._note(group, "equal" if found == expected else "differs", text, (found, expected))

    def _ad_hoc(self, query, *, tolerates_errors=False):
        def scan(used, bounds):
            return Scan("t", lambda: iter([[tuple(row[index] for index in used) for row in self.rows]]))

        source = SimpleNamespace(columns=self.columns, hidden=frozenset(), is_declared=self.generator.rng.random() < 0.5, scan=scan)
        program = Program(self.functions, Run())
        if tolerates_errors:
            program.on_expression_error = lambda *_: None
        translated = translate_query(parse_statement(query, dialect=self.dialect).query, lambda name: source, program)
        types = [one.type for one in translated.columns]
        return translated.columns, [
            row for table in Execution(translated, program, 1 << 28, user="test").tables() for row in rows_of(table, types)
        ]

    def _view(self, query, *, tolerates_errors=False):
        schema = Schema((Column("ID", INTEGER, "key"), *self.columns[1:]))
        source = declared(Source("T", "TABLE", schema, "t", FormatSpec("JSON", unwrap=True), _FORMAT))
        view, write = (
            RunningView(query, 1, functions=self.functions, sources=lambda name: source),
            Formats().writer(_FORMAT, schema.values, "t", False),
        )
        # A query's rows are first in other places, so that the view must also retract them.
        for rows in [self.rows[::-1]] * (not tolerates_errors) + [self.rows]:
            for key, row in enumerate(rows):
                view.send("t", key, write(row[1:]), partition=0)
            found = view.rows()
        if not tolerates_errors and (failures := [one for one in view.failures if not one.is_warning]):
            raise SqlError(failures[0].message)
        return view.plan.columns, found

    def _query(self, query):
        header, expected = self._expected(query)
        if header is None:
            if expected.sqlstate in _INVALID_ARGUMENTS:
                with suppress(SqlError):
                    self._note("queries", "differs", query, (self._ad_hoc(query)[1], expected))
            return
        if len(expected) == 2000:
            return
        for group, run in (("queries", self._ad_hoc), ("views", self._view)):
            try:
                columns, rows = run(query)
            except SqlError as error:
                self._note(group, "refused", query, error)
                continue
            found, wanted = [tuple(self._text(value, one.type) for value, one in zip(row, columns, strict=True)) for row in rows], expected
            if group == "views" or not re.search(r"ORDER BY .*, id( LIMIT 5)?$", query):
                found, wanted = sorted(found, key=repr), sorted(expected, key=repr)
            own_header = [(one.standard_name, text_forms.type_name(one.type)) for one in columns]
            if own_header != header or len(found) != len(wanted):
                self._note(group, "differs", query, (own_header, header, len(found), len(wanted)))
                continue
            wrong = [
                pair
                for pair in zip(found, wanted, strict=True)
                if not all(self._same(query, *one) for one in zip(columns, *pair, strict=True))
            ]
            self._note(group, "differs" if wrong else "equal", query, wrong)

    def _same(self, query, column, one, other):
        """PostgreSQL's own result depends on the order of the rows in a float aggregate, and in the choice among equal values."""
        if one == other or None in (one, other):
            return one == other
        if column.type == DOUBLE and FLOAT_AGGREGATE.search(query):
            return differ_by_rounding(self.connection, query, float(one), float(other))
        if isinstance(column.type, ArrayType) and "WITHIN" in query:
            parse, item_column = text_forms.parser(column.type, self.dialect.zone), Column(column.name, column.type.item)
            ours, theirs = ([self._text(item, item_column.type) for item in parse(text)] for text in (one, other))
            return len(ours) == len(theirs) and all(self._same(query, item_column, *pair) for pair in zip(ours, theirs, strict=True))
        if has_spellings(column.type) and re.search(r'"(min|max)"|WITHIN', query):
            key, parse = member_key(column.type), text_forms.parser(column.type, self.dialect.zone)
            return key(parse(one)) == key(parse(other))
        return False


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--expressions", type=int, default=20_000)
    parser.add_argument("--queries", type=int, default=1_200)
    parser.add_argument("--seed", type=int, default=random.randrange(2**31))
    parser.add_argument("--dialect", choices=("standard", "ksqldb"), default="standard")
    parser.add_argument("--refusals", action="store_true")
    options = parser.parse_args()
    print("seed", options.seed, flush=True)
    with postgres() as connection:
        comparison = Comparison(connection, options.seed, is_standard=options.dialect == "standard")
        try:
            comparison.run(options.expressions, options.queries * comparison.is_standard)
        finally:
            print(*comparison.differences, sep="\n")
            print(*(f"{count} {reason}" for reason, count in comparison.refusals.most_common() if options.refusals), sep="\n")
            print(*(f"{group}: {dict(counts)}" for group, counts in sorted(comparison.counts.items())), sep="\n")
    sys.exit(bool(comparison.differences))


if __name__ == "__main__":
    main()
