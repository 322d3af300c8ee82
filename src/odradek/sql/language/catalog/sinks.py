"""The sinks of CREATE SINK. Each keeps a copy of a materialized view, a followed table or a whole source in another system."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from odradek.sql.language.syntax import expressions
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.queries import SourceRef
from odradek.sql.language.syntax.statements import CreateSink
from odradek.sql.language.types.sql_types import STRING


class TargetTables(msgspec.Struct, frozen=True, omit_defaults=True):
    """What Connect's check has found out about a target that a source could follow. `tables` has schemas and names."""

    identity: str = ""
    tables: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, kw_only=True)
class Sink:
    """`id` is unique among all clusters, because they may share the target. Neither `url` nor `options` has a secret."""

    name: str
    id: str
    kind: Literal["view", "table", "source"]
    # The name of the view, the table or the source.
    relation: str
    url: str
    options: Mapping[str, str]
    # The source of a table or of a whole source, and the SCHEMA.TABLE of a table.
    database: str | None = None
    collection: str | None = None
    # The id by which it follows a rename of its table, if the database has one.
    table_id: str | None = None
    # The name that its view had when it was created. The copy keeps that name.
    first_relation: str
    target: TargetTables = field(default_factory=TargetTables)
    # Why it is no longer maintained: another user has dropped its relation.
    problem: str | None = None

    @property
    def connector(self) -> str:
        name = f"{self.name.lower()}-sink-{self.id}"
        prefix = self.options.get("CONNECTOR_PREFIX")
        return name if prefix is None else f"{prefix.removesuffix('-')}-{name}"

    @property
    def table_name(self) -> str | None:
        """The name of the copy, or the prefix of a whole source's copies. Without one, the URL or the relation names the copy."""
        return self.options.get("TABLE_NAME") or self.options.get("TABLE_PREFIX")

    @property
    def definition(self) -> CreateSink:
        """It has the current name of the relation."""
        reference = SourceRef(self.relation)
        if self.kind == "table":
            schema, _, name = self.relation.partition(".")
            reference = SourceRef(name, schema=schema)
        properties = {name: expressions.Literal(text, STRING) for name, text in self.options.items()}
        return CreateSink(self.name, reference, self.url, properties, is_source=self.kind == "source")

    @property
    def statement(self) -> str:
        return format_statement(self.definition)
