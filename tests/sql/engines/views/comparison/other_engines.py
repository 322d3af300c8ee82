"""Runs a case's queries as ad hoc queries, and as views of a source. Both read the decoded rows from memory."""

from pathlib import Path
from tempfile import TemporaryDirectory

from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import record_reader, source_columns
from odradek.sql.language.syntax.parameters import with_fixed_clock
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT
from odradek.streams.testing.driver import TopicRecord
from tests.sql.engines.maintenance.memory_tables import MaintainedView, MemoryTable, planned
from tests.sql.engines.views.comparison.clocks import END_MS
from tests.sql.engines.views.comparison.planning import Planned


def ad_hoc_rows(case, counts):
    functions, tables = case.functions.with_settings(case.settings), _tables(case)

    def rows(view):
        program = Program(functions, Run())
        query = with_fixed_clock(parse_statement(view.statement, dialect=functions.dialect).query, END_MS * 1_000)
        translated = translate_query(query, lambda reference: tables[reference.name], program)
        types = [column.type for column in translated.columns]
        return [row for part in Execution(translated, program, 0).tables() for row in rows_of(part, types)]

    return _results(case, rows)


def maintained_rows(case, counts):
    """Each view starts from a third of the changes, and advances twice. A stream becomes a table."""
    functions = case.functions.with_settings(case.settings)
    steps = [_tables(case._replace(changes=case.changes[: len(case.changes) * third // 3])) for third in (1, 2, 3)]
    first, *later = ({name: table.keyed() for name, table in tables.items()} for tables in steps)

    def rows(view):
        plan = planned(view.statement, {name: table.schema for name, table in first.items()}, functions)
        with TemporaryDirectory() as directory:
            maintained = MaintainedView(plan, functions, Path(directory), Limits())
            try:
                maintained.recompute(first, END_MS - 3_600_000)
                for tables in later:
                    maintained.advance(tables, END_MS)
                return maintained.rows()
            finally:
                maintained.maintainer.close()

    return _results(case, rows)


def _results(case, rows):
    results = {}
    for view in case.views:
        try:
            results[view.name] = rows(view)
        except Exception as error:
            results[view.name] = error
    return results


def _tables(case):
    catalog = Planned(case._replace(views=[])).catalog
    return {name.upper(): _Table(case, source, catalog.source(name.upper())) for name, source in case.sources.items()}


class _Table:
    hidden = frozenset(["ROWTIME", "ROWPARTITION", "ROWOFFSET"])
    is_declared = True

    def __init__(self, case, source, definition):
        self.columns, self.is_table, self._schema = source_columns(definition), source.kind == "TABLE", definition.schema
        read = record_reader(definition, Formats())
        changes = [change for change in case.final_changes() if change.source == source.name]
        self._rows = [read(TopicRecord(source.name, 0, 0, change.time_ms, *source.encode(change), ())) for change in changes]

    def scan(self, used, bounds):
        return Scan("scan", lambda: iter([[tuple(row[index] for index in used) for row in self._rows]]))

    def keyed(self):
        """The rows of a stream get their numbers as keys."""
        names = [column.name for column in self.columns]
        indexes = [*(names.index(column.name) for column in self._schema.columns), names.index("ROWTIME")]
        rows = [tuple(row[index] for index in indexes) for row in self._rows]
        if self.is_table:
            return MemoryTable(self._schema, rows)
        schema = Schema((Column("NUMBER", BIGINT, "key"), *self._schema.columns))
        return MemoryTable(schema, [(number, *row) for number, row in enumerate(rows)])
