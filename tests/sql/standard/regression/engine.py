"""Runs a query in the engine on copies of PostgreSQL's tables, without a broker."""

import threading
import time
from dataclasses import replace
from types import SimpleNamespace

from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.engines.views.sources import declared
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.syntax.parameters import with_fixed_clock
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import INTEGER
from odradek.sql.serving.postgres.connection import _sqlstate
from tests.sql.engines.views.circuits import OUTPUT, RunningView
from tests.sql.standard.regression.oracle import Answer

# Some queries end only because PostgreSQL evaluates them lazily.
QUERY_TIME_S_MAX = 10
_KEY = Column("(row)", INTEGER, "key")


class EngineQuery:
    """`tables` collects the tables that the query reads."""

    def __init__(self, text, oracle, time_s_max=QUERY_TIME_S_MAX):
        self._time_s_max = time_s_max
        self.tables = {}
        self._text, self._oracle, self._dialect = text, oracle, oracle.dialect
        self._functions = Functions(self._dialect.settings)

    def ad_hoc(self):
        return self._answer(self._run_ad_hoc)

    def as_view(self):
        return self._answer(self._run_view)

    def _answer(self, run):
        try:
            zone = self._dialect.zone
        except ValueError as error:
            return Answer(sqlstate="22023", message=str(error))
        try:
            columns, rows = run()
        except SqlError as error:
            return Answer(sqlstate=_sqlstate(error), message=error.message)
        formatters = [text_forms.formatter(column.type, zone) for column in columns]
        texts = [tuple(None if value is None else write(value) for write, value in zip(formatters, row, strict=True)) for row in rows]
        return Answer([(column.standard_name, text_forms.type_name(column.type)) for column in columns], texts)

    def _source(self, reference):
        table = self.tables[reference.name] = self._oracle.table(reference)

        def scan(used, bounds):
            if table.unusable.intersection(used):
                raise SqlError("The type of a column is not supported.")
            return Scan(table.name, lambda: iter([[tuple(row[index] for index in used) for row in table.rows]]))

        return SimpleNamespace(columns=table.columns, hidden=frozenset(), is_declared=True, scan=scan)

    def _run_ad_hoc(self):
        query = with_fixed_clock(parse_statement(self._text, dialect=self._dialect).query, time.time_ns() // 1000)
        program = Program(self._functions, Run())
        translated = translate_query(query, self._source, program)
        types = [column.type for column in translated.columns]
        timer = threading.Timer(self._time_s_max, program.run.cancel)
        timer.start()
        try:
            execution = Execution(translated, program, 1 << 28, user="regress")
            return translated.columns, [row for part in execution.tables() for row in rows_of(part, types)]
        finally:
            timer.cancel()

    def _view_source(self, reference):
        schema = Schema((_KEY, *self.tables[reference.name].columns))
        source = declared(Source(reference.name, "TABLE", schema, reference.name, FormatSpec("JSON", unwrap=True), OUTPUT))
        return replace(source, hidden=source.hidden | {_KEY.name})

    def _run_view(self):
        view = RunningView(self._text + "\n", 1, functions=self._functions, sources=self._view_source)
        for topic, table in self.tables.items():
            write = Formats().writer(OUTPUT, tuple(table.columns), topic, False)
            for key, row in enumerate(table.rows):
                view.send(topic, key, write(row), partition=0)
        rows = view.rows()
        if failures := [failure for failure in view.failures if not failure.is_warning]:
            raise SqlError(failures[0].message)
        return view.plan.columns, rows
