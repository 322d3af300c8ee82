"""Plans a case's statements as a server does, for the modes that run without one."""

import re

from odradek.sql.engines.streaming.environment import Environment, TopicInfo
from odradek.sql.engines.views.problems import total_counts, warnings_of
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.rows.source_rows import record_reader, source_columns
from odradek.sql.language.syntax.parser import parse_statement, parse_type
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.server.settings import VIEW_SETTINGS, SqlSettings

DEFAULTS = SqlSettings(VIEW_SETTINGS | {"auto.offset.reset": "earliest", "ksql.dialect": "ksqldb"})
# The forms that the generator draws and docs/reference/views.md lists as rejected: a pattern of the query, and a part of the error.
DOCUMENTED_REJECTIONS = {r"\bFULL (OUTER )?JOIN\b": "a comparison of NOW() with both sides of this join"}
# A view that combines the windows of another view with a retention. `test_expiry.py` checks which those are.
EXPIRY_REJECTION = "deletes old rows, which would change the rows of this view"


class Planned:
    """Each view is either in `plans` or, with its error, in `rejected`. `topics` has the partition counts of sources and views."""

    def __init__(self, case, has_state=False):
        self.topics = {name: source.partitions for name, source in case.sources.items()}
        self.plans, self.rejected, self._case, self._catalog = {}, {}, case, Catalog()
        self._environment = Environment(
            Formats(None),
            case.functions,
            self._topic,
            DEFAULTS.planning | dict(case.settings),
            infer_stream=self._inferred,
            has_views_without_plans=has_state,
        )
        for source in case.sources.values():
            if source.kind != "TOPIC":
                self._execute(source.declaration)
        for view in case.views:
            try:
                plan = self.plans[view.name] = self._execute(view.statement).start.plan
                self.topics[plan.sink.topic] = plan.partitions
            except Exception as error:
                self.rejected[view.name] = error

    @property
    def catalog(self):
        return self._catalog

    def _execute(self, text):
        command = plan_command(
            parse_statement(text, dialect=Dialect.of(self._case.settings)), text, self._catalog, self._environment, len(self.plans)
        )
        self._catalog = command.catalog
        return command

    def _topic(self, name):
        return TopicInfo(self.topics[name], 1) if name in self.topics else None

    def _inferred(self, name):
        if (source := self._case.sources.get(name.lower())) is None:
            return None
        values = [Column(column.upper(), parse_type("BIGINT" if kind == "INT" else kind)) for column, kind in source.columns.items()]
        headers = Column("ROWHEADERS", parse_type("ARRAY<STRUCT<KEY STRING, VALUE BYTES>>"), "headers")
        return Source(source.name, "STREAM", Schema((*values, headers)), source.name, FormatSpec("NONE"), FormatSpec("JSON"))

    def application(self, name, settings=None):
        return self.build(name, settings).app

    def build(self, name, settings=None):
        return self.plans[name].build(name, DEFAULTS.streams | (settings or {}), self._environment, log=lambda _: None)

    def rows(self, name, records, offset_metadata):
        """The rows that remain when the view's topic is compacted."""
        check_warnings(warnings_of(total_counts(offset_metadata)))
        sink = self.plans[name].sink
        read, indexes = record_reader(sink, self._environment.formats), list(map(source_columns(sink).index, sink.visible_columns))
        rows = map(read, {(one.partition, one.key): one for one in records}.values())
        return [tuple(row[index] for index in indexes) for row in rows if row is not None]


def without_documented_rejections(case, counts):
    """Remove and count the views that are rejected as documented, and those that read them."""
    removed = set()
    for pattern, message in DOCUMENTED_REJECTIONS.items():
        names = [view.name for view in case.views if re.search(pattern, view.text)]
        removed |= {name for name, error in Planned(case.only(names)).rejected.items() if name in names and message in str(error)}
    if any("RETENTION" in view.statement for view in case.views):
        removed |= {name for name, error in Planned(case).rejected.items() if EXPIRY_REJECTION in str(error)}
    for view in case.views:
        if view.name in removed or any(map(view.reads, removed)):
            counts["documented rejections" if view.name in removed else "readers of rejected views"] += 1
            removed.add(view.name)
    return case._replace(views=[view for view in case.views if view.name not in removed])


def check_warnings(warnings):
    """No expression fails on a case's final rows, and all records are readable. A query may sort numbers that it has cast to text."""
    unexpected = [text for text in warnings if "retention" not in text.lower() and "was ordered alphabetically" not in text]
    assert not unexpected, f"warnings: {unexpected}"
