"""The sources that follow a whole database, and the definitions of their tables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

import msgspec

from odradek.base.sql_labels import unfolded
from odradek.changes.catalog import CatalogCollation, TableIdentity, catalog_topic
from odradek.changes.channels import barrier_topic, default_transaction_topic
from odradek.changes.database_url import DatabaseUrl
from odradek.changes.source_config import WHOLE_DATABASE, SourceScope, followed_schemas, source_config
from odradek.sql.language.syntax.cursor import stored_name


class ColumnDefinition(msgspec.Struct, frozen=True, array_like=True):
    """`name` is the database's, and `field` that of the events. `type` is a SQL type. `problem` is why the events lack it."""

    name: str
    field: str
    type: str
    is_key: bool = False
    problem: str = ""


class IndexDefinition(msgspec.Struct, frozen=True, array_like=True):
    """An index of the database, with the event fields of its leading plain columns."""

    name: str
    fields: tuple[str, ...]


class TableDefinition(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a command stores about a table. `version` identifies the connector's description. With a `problem`, it has no columns."""

    schema: str
    table: str
    topic: str
    version: str
    columns: tuple[ColumnDefinition, ...] = ()
    source_types: dict[str, str] = {}
    # By field; see `odradek.changes.missing_values`.
    missing_values: dict[str, str] = {}
    # The schemas and names of the tables that inherit from it.
    children: tuple[tuple[str, str], ...] = ()
    problem: str | None = None
    # `version` depends on neither, and a server of an earlier release ignores them.
    indexes: tuple[IndexDefinition, ...] = ()
    identity: TableIdentity | None = None

    @property
    def collection(self) -> str:
        """Its name in the connector's settings, status and transaction metadata."""
        return f"{self.schema}.{self.table}"


class SourceChange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A command that a server writes without a statement. `removed` has collections. `is_final` completes DROP SOURCE."""

    source: str
    changed: tuple[TableDefinition, ...] = ()
    removed: tuple[str, ...] = ()
    is_final: bool = False
    collations: tuple[CatalogCollation, ...] = ()
    # These are added to those of the source.
    qualifiers: dict[str, str] = {}
    # After a label was renamed: the new texts of constants, by plain view, and by the id of each view's query that reads the enum.
    # None stands for a query whose constants could not be found.
    relabeled_views: dict[str, dict[str, str] | None] = {}
    relabeled_queries: dict[str, dict[str, str] | None] = {}


@dataclass(frozen=True)
class DatabaseSource:
    """`id` is unique among all clusters, because they may share the database. `statement` has no password."""

    name: str
    id: str
    url: DatabaseUrl
    # The schema and the name of each table in FOR TABLES, or None for all.
    selection: tuple[tuple[str, str], ...] | None
    topic_prefix: str
    staleness_limit_ms: int
    partitions: int
    replicas: int | None
    statement: str
    # By collection. A table that could not be declared has its reason in `problems`.
    tables: Mapping[str, TableDefinition] = field(default_factory=dict)
    problems: Mapping[str, str] = field(default_factory=dict)
    # The topics of its current and former tables.
    table_topics: frozenset[str] = frozenset()
    # Set while DROP SOURCE deletes its connector and topics.
    is_dropping: bool = False
    scope: SourceScope = WHOLE_DATABASE
    # PUBLISH_DEFAULTS. None leaves an existing connector as it is.
    publishes_defaults: bool | None = None
    # By the name of a collation, the id of its description in `odradek.sql.language.collations.known`.
    collation_ids: Mapping[str, str] = field(default_factory=dict)
    # The SQL name of each schema whose usual one was taken.
    qualifiers: Mapping[str, str] = field(default_factory=dict)

    @property
    def connector(self) -> str:
        return f"{self.topic_prefix}-source-{self.id}"

    @property
    def catalog_topic(self) -> str:
        return catalog_topic(self.topic_prefix)

    @property
    def transaction_topic(self) -> str:
        return default_transaction_topic(self.topic_prefix)

    @property
    def topics(self) -> list[str]:
        return [*sorted(self.table_topics), self.transaction_topic, barrier_topic(self.topic_prefix), self.catalog_topic]

    @property
    def slot(self) -> str | None:
        """The name of PostgreSQL's replication slot and publication."""
        return self.connector_config(None).get("slot.name")

    def connector_config(self, password: str | None, key_password: str | None = None) -> dict[str, str]:
        url, replicas = self.url._replace(password=password, key_password=key_password), self.replicas or -1
        config = source_config(
            url, self.topic_prefix, self.id, self.selection, partitions=self.partitions, replicas=replicas, scope=self.scope
        )
        return {"name": self.connector, **config}

    def selects(self, schema: str, table: str) -> bool:
        if self.selection is not None:
            return (schema, table) in self.selection
        schemas = followed_schemas(self.url, self.scope)
        return not schemas or schema in schemas

    @cached_property
    def schemas(self) -> set[str]:
        """The database's schemas that have a SQL name."""
        return {self.url.default_schema, *self.qualifiers, *(table.schema for table in self.tables.values())}

    def qualifier(self, schema: str) -> str:
        """`shop` for the default schema, and `shop_sales` for another, because tools expect a table's name to have two parts."""
        if schema == self.url.default_schema:
            return self.name.lower()
        return self.qualifiers.get(schema) or f"{self.name.lower()}_{schema.replace('.', '_')}"

    def stored_schema(self, schema: str) -> str:
        return stored_name(self.qualifier(schema))

    @cached_property
    def stored_schemas(self) -> set[str]:
        return {self.stored_schema(schema) for schema in self.schemas}

    def table_name(self, schema: str, table: str) -> str:
        return f"{self.stored_schema(schema)}.{stored_name(table)}"

    @cached_property
    def case_twins(self) -> Mapping[str, list[TableDefinition]]:
        """By collection, the other tables of its schema whose names differ from its name only in case."""
        groups: dict[tuple[str, str], list[TableDefinition]] = {}
        for table in self.tables.values():
            groups.setdefault((table.schema, table.table.upper()), []).append(table)
        twins = {}
        for group in groups.values():
            for table in group:
                twins[table.collection] = [other for other in group if other is not table]
        return twins

    def may_have_table(self, name: str) -> bool:
        return "." in name and name.upper().startswith((f"{self.name}.", f"{self.name}_"))

    @cached_property
    def tables_by_schema(self) -> Mapping[str, set[str]]:
        """See `by_schema`. Every statement of a session with a search path needs it."""
        return {unfolded(self.name): set()} | self.by_schema((table.schema, table.table) for table in self.tables.values())

    def by_schema(self, relations: Iterable[tuple[str, str]]) -> dict[str, set[str]]:
        """Group the stored names of the database's relations by the SQL name of their schema."""
        found: dict[str, set[str]] = {}
        for schema, name in relations:
            qualifier, _, stored = self.table_name(schema, name).partition(".")
            found.setdefault(unfolded(qualifier), set()).add(stored)
        return found
