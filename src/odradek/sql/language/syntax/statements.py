"""The syntax tree of statements."""

from __future__ import annotations

import typing
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from odradek.changes.database_url import DatabaseUrl
from odradek.changes.source_config import WHOLE_DATABASE, SourceScope
from odradek.sql.language.syntax.expressions import Expression, Literal, Node
from odradek.sql.language.syntax.queries import Duration, Query, SourceRef
from odradek.sql.language.syntax.watermarks import WatermarkClause
from odradek.sql.language.types.sql_types import SqlType

SourceKind: TypeAlias = typing.Literal["STREAM", "TABLE"]
# A WITH clause. Names are in upper case, except the quoted names of a connector's properties.
Properties: TypeAlias = Mapping[str, Literal]


@dataclass(frozen=True)
class Statement(Node):
    """`text` is the statement with its semicolon, after variable substitution."""

    text: str = field(default="", compare=False, repr=False, kw_only=True)


@dataclass(frozen=True)
class ColumnDefinition(Node):
    name: str
    type: SqlType
    constraint: typing.Literal["KEY", "PRIMARY KEY", "HEADERS", "HEADER"] | None = None
    header_key: str | None = None
    label: str | None = field(default=None, compare=False, kw_only=True)
    # The type that was written, if `type` is a wider one. It is the text of a `SourceType`, such as `varchar(5)`.
    narrow_type: str | None = field(default=None, compare=False, kw_only=True)
    is_required: bool = field(default=False, kw_only=True)


@dataclass(frozen=True)
class QueryStatement(Statement):
    query: Query


@dataclass(frozen=True)
class CreateSource(Statement):
    """`CREATE [OR REPLACE] [SOURCE] STREAM|TABLE [IF NOT EXISTS] name [(columns)] [WITH (...)]`."""

    kind: SourceKind
    name: str
    columns: tuple[ColumnDefinition, ...]
    properties: Properties
    or_replace: bool = False
    if_not_exists: bool = False
    is_source: bool = False
    # Whether its key is written as `PRIMARY KEY (names)`.
    has_key_constraint: bool = field(default=False, compare=False, kw_only=True)
    watermark: WatermarkClause | None = field(default=None, kw_only=True)


@dataclass(frozen=True)
class CreateDatabaseSource(Statement):
    """`CREATE SOURCE name FROM 'url'`. `tables` has sorted schemas and names, or is None for all.

    Only `text`, `password` and `key_password` can have a password. A reference to a secret is the property PASSWORD or SSL_PASSWORD.
    """

    name: str
    url: DatabaseUrl
    tables: tuple[tuple[str, str], ...] | None
    properties: Properties
    or_replace: bool = False
    if_not_exists: bool = False
    password: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    key_password: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    scope: SourceScope = field(default=WHOLE_DATABASE, kw_only=True)
    # Whether it has `EXCLUDE COLUMNS ()`. Without the clause, a source keeps its exclusions.
    clears_exclusions: bool = field(default=False, compare=False, kw_only=True)


@dataclass(frozen=True)
class DropDatabaseSource(Statement):
    """With `force`, an unreachable database keeps its replication slot."""

    name: str
    if_exists: bool = False
    cascade: bool = False
    force: bool = False


@dataclass(frozen=True)
class CreateSink(Statement):
    """`CREATE SINK name FROM [SOURCE] relation INTO 'url'`. Unless it is a stored statement, `url` and `properties` can have secrets."""

    name: str
    relation: SourceRef
    url: str = field(repr=False)
    properties: Properties = field(repr=False)
    or_replace: bool = False
    if_not_exists: bool = False
    is_source: bool = False


@dataclass(frozen=True)
class DropSink(Statement):
    """With `force`, the sink is dropped even if Connect does not delete its connector."""

    name: str
    if_exists: bool = False
    force: bool = False


@dataclass(frozen=True)
class ControlSink(Statement):
    action: typing.Literal["PAUSE", "RESUME"]
    name: str


@dataclass(frozen=True)
class CreateAsSelect(Statement):
    kind: SourceKind
    name: str
    query: Query
    properties: Properties
    or_replace: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True)
class CreateView(Statement):
    """`CREATE MATERIALIZED VIEW`."""

    name: str
    query: Query
    properties: Properties
    or_replace: bool = False
    if_not_exists: bool = False
    # EMIT ON WINDOW CLOSE, which `query` does not have.
    is_final: bool = False


@dataclass(frozen=True)
class CreatePlainView(Statement):
    """`CREATE VIEW`."""

    name: str
    query: Query
    or_replace: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True)
class RenameView(Statement):
    """`noun` is view or materialized view. As in PostgreSQL, table stands for both."""

    noun: str
    name: str
    new_name: str
    if_exists: bool = False


@dataclass(frozen=True)
class TransferOwner(Statement):
    """`ALTER noun name OWNER TO owner`. `noun` is stream, table, view, materialized view, type, query, source or sink."""

    noun: str
    name: str
    owner: str
    if_exists: bool = False


@dataclass(frozen=True)
class ReassignOwned(Statement):
    previous_owners: tuple[str, ...]
    owner: str


@dataclass(frozen=True)
class CreateRole(Statement):
    name: str
    members: tuple[str, ...] = ()


@dataclass(frozen=True)
class DropRole(Statement):
    names: tuple[str, ...]
    if_exists: bool = False


@dataclass(frozen=True)
class ChangeMembers(Statement):
    """`GRANT roles TO members`, or REVOKE."""

    is_grant: bool
    roles: tuple[str, ...]
    members: tuple[str, ...]


@dataclass(frozen=True)
class ChangePrivileges(Statement):
    """`GRANT privileges ON relations TO grantees`, or REVOKE. `privileges` is empty for ALL."""

    is_grant: bool
    privileges: tuple[str, ...]
    relations: tuple[SourceRef, ...]
    grantees: tuple[str, ...]


@dataclass(frozen=True)
class CreateIndex(Statement):
    """`name` is empty if the statement has none."""

    name: str
    view: str
    columns: tuple[str, ...]
    is_unique: bool = False
    if_not_exists: bool = False


@dataclass(frozen=True)
class DropIndex(Statement):
    name: str
    if_exists: bool = False


@dataclass(frozen=True)
class RefreshView(Statement):
    """Waits until a view has processed the records that exist now."""

    name: str
    timeout: Duration | None = None


@dataclass(frozen=True)
class InsertSelect(Statement):
    """`position` is that of the name."""

    name: str
    query: Query
    properties: Properties


@dataclass(frozen=True)
class InsertValues(Statement):
    """`columns` is empty if the statement names none. ksqlDB allows one row; this dialect allows several."""

    name: str
    columns: tuple[str, ...]
    rows: tuple[tuple[Expression, ...], ...]


@dataclass(frozen=True)
class DropSource(Statement):
    """A plain view has the kind VIEW. A materialized view is a TABLE with `is_view`."""

    kind: SourceKind | typing.Literal["VIEW"]
    name: str
    if_exists: bool = False
    delete_topic: bool = False
    is_view: bool = False
    cascade: bool = False


@dataclass(frozen=True)
class AlterSource(Statement):
    """Without `columns`, it replaces the watermark, or drops it."""

    kind: SourceKind
    name: str
    columns: tuple[ColumnDefinition, ...]
    watermark: WatermarkClause | None = None


@dataclass(frozen=True)
class AlterSkips(Statement):
    """`ALTER kind name SKIP UNREADABLE RECORDS (...)` or `SET (...)`. Each of `records` has a partition, a first and a last offset."""

    kind: SourceKind | typing.Literal["TOPIC"]
    name: str
    records: tuple[tuple[int, int, int], ...] = ()
    properties: Properties = field(default_factory=dict)


@dataclass(frozen=True)
class CreateType(Statement):
    name: str
    type: SqlType
    if_not_exists: bool = False


@dataclass(frozen=True)
class DropType(Statement):
    name: str
    if_exists: bool = False


@dataclass(frozen=True)
class Show(Statement):
    """`SHOW` or `LIST`. `what` is the plural noun, such as STREAMS or CONNECTOR PLUGINS.

    `scope` is ALL for topics, or SOURCE or SINK for connectors.
    """

    what: str
    extended: bool = False
    scope: str | None = None


@dataclass(frozen=True)
class Describe(Statement):
    """`what` is SOURCE, RECORDS, SINK, FUNCTION or CONNECTOR with a name, or else STREAMS or TABLES. DESCRIBE SOURCE has DATABASE."""

    what: str
    name: str | None
    extended: bool = False


@dataclass(frozen=True)
class Explain(Statement):
    """Exactly one of `statement` and `query_id` is set. EXPLAIN ANALYZE runs a query that ends, and counts its rows."""

    statement: Statement | None
    query_id: str | None
    analyze: bool = False
    # The options of PostgreSQL that request details which the plan does not have.
    missing_details: tuple[str, ...] = ()


@dataclass(frozen=True)
class Print(Statement):
    topic: str
    from_beginning: bool = False
    interval: int | None = None
    limit: int | None = None


@dataclass(frozen=True)
class ControlQuery(Statement):
    """`query_id` is None for ALL. It keeps its case, because the ids of push queries are in lower case."""

    action: typing.Literal["TERMINATE", "PAUSE", "RESUME", "REPARTITION"]
    query_id: str | None


@dataclass(frozen=True)
class SetProperty(Statement):
    """`SET`, or `UNSET` if `value` is None."""

    name: str
    value: str | None


@dataclass(frozen=True)
class AlterSystem(Statement):
    name: str
    value: str


@dataclass(frozen=True)
class Define(Statement):
    """`DEFINE`, or `UNDEFINE` if `value` is None. The name keeps its case, but variables are matched without case."""

    name: str
    value: str | None


@dataclass(frozen=True)
class CreateConnector(Statement):
    kind: typing.Literal["SOURCE", "SINK"]
    name: str
    properties: Properties
    if_not_exists: bool = False


@dataclass(frozen=True)
class DropConnector(Statement):
    name: str
    if_exists: bool = False


@dataclass(frozen=True)
class AssertTopic(Statement):
    topic: str
    properties: Properties
    exists: bool = True
    timeout: Duration | None = None


@dataclass(frozen=True)
class AssertSchema(Statement):
    subject: str | None
    id: int | None
    exists: bool = True
    timeout: Duration | None = None


@dataclass(frozen=True)
class AssertValues(Statement):
    """`ASSERT VALUES`, or `ASSERT NULL VALUES ... KEY` if `is_tombstone`. Only test scripts contain it."""

    name: str
    columns: tuple[str, ...]
    values: tuple[Expression, ...]
    is_tombstone: bool = False


@dataclass(frozen=True)
class AssertRows(Statement):
    """`ASSERT ROWS name VALUES ...` or `ASSERT NO ROWS name`. Only test scripts contain it."""

    name: str
    columns: tuple[str, ...] = ()
    rows: tuple[tuple[Expression, ...], ...] = ()


@dataclass(frozen=True)
class AssertSource(Statement):
    """`ASSERT STREAM|TABLE`. Only test scripts contain it."""

    source: CreateSource


@dataclass(frozen=True)
class RunScript(Statement):
    """Only the shell and test scripts run it."""

    path: str
