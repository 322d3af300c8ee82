"""Reads definitions from files and from the catalog."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple, TypeAlias, TypeVar

from odradek.security.roles import role_principal
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.catalog.references import map_references
from odradek.sql.language.dialect import DIALECT_SETTING, KSQLDB, Dialect
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.cursor import MAX_NESTING
from odradek.sql.language.syntax.formatting import format_properties, format_query, format_statement, quoted_if_needed
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.tokens import StatementText, scan, split_statements, tokenize
from odradek.sql.language.types.sql_types import SqlType
from odradek.sql.runtime.ddl.index_commands import default_index_name
from odradek.sql.runtime.ddl.sink_options import stored_sink
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.errors import Forbidden, Unavailable
from odradek.sql.runtime.server.settings import LOG_STREAM, OWNER, ROLE, SqlSettings, normalized
from odradek.sql.runtime.server.state import CommandRecord, State
from odradek.web.access.caller import principal_of

V = TypeVar("V")

STATEMENTS_MAX: Final = 2_000
# Only a folder can set this. Without it, a new query runs, and an existing one keeps its state.
QUERY_STATE: Final = "ksql.query.state"
_QUERY_STATES: Final = ("running", "paused")
Relation: TypeAlias = s.CreateSource | s.CreateAsSelect | s.CreateView | s.CreatePlainView
Defining: TypeAlias = Relation | s.CreateIndex | s.CreateType | s.InsertSelect | s.CreateDatabaseSource | s.CreateSink
# Streams, tables and views share the namespace "relation".
Key: TypeAlias = tuple[str, str]
_KINDS: Final = {
    s.CreateView: "materialized view",
    s.CreatePlainView: "view",
    s.CreateIndex: "index",
    s.CreateType: "type",
    s.InsertSelect: "query",
    s.CreateDatabaseSource: "source",
    s.CreateSink: "sink",
}


@dataclass(frozen=True)
class Definition:
    """`settings` are those that its file sets, or that its command recorded. `owner` is a principal, or the name that a file states."""

    statement: Defining
    settings: dict[str, str] = field(default_factory=dict)
    file: str = ""
    line: int = 0
    query_id: str | None = None
    owner: str | None = None
    query_state: str | None = None

    @property
    def kind(self) -> str:
        statement = self.statement
        return statement.kind.lower() if isinstance(statement, s.CreateSource | s.CreateAsSelect) else _KINDS[type(statement)]

    @property
    def name(self) -> str:
        """INSERT INTO has no name, so its query identifies it."""
        if isinstance(statement := self.statement, s.InsertSelect):
            return f"{statement.name}#{zlib.crc32(format_query(without_spelling(statement.query)).encode()):08x}"
        return statement.name

    @property
    def key(self) -> Key:
        return "relation" if isinstance(self.statement, Relation) else self.kind, self.name


class Piece(NamedTuple):
    """A statement that is not parsed yet, because it can use the types of later files."""

    file: str
    text: StatementText
    settings: dict[str, str]
    dialect: Dialect
    query_state: str | None = None

    def parse_like(self, existing: Mapping[Key, Definition], types: Mapping[str, SqlType], server: SqlSettings) -> Definition:
        """Like `parse`, but an existing definition keeps its dialect unless the file states one."""
        if DIALECT_SETTING in self.settings:
            return self.parse(types)
        settings = self.settings | {DIALECT_SETTING: "ksqldb" if self.dialect.is_standard else "standard"}
        failure = None
        try:
            other = self._replace(settings=settings, dialect=server.with_overrides(settings).dialect)
            definition = other.parse(types)
            if _has_dialect(existing.get(definition.key), definition, other.dialect):
                return definition
        except SqlError as error:
            failure = error
        definition = self.parse(types)
        found = existing.get(definition.key)
        if failure is not None and found is not None and _records_dialect(found) and not _has_dialect(found, definition, self.dialect):
            raise failure
        return definition

    def parse(self, types: Mapping[str, SqlType]) -> Definition:
        statement = parse_statement(self.text, types=types, dialect=self.dialect)
        if not isinstance(statement, Defining):
            hint = "Use CREATE, INSERT INTO ... SELECT and SET. Connectors and variables belong in YAML, and --prune drops definitions."
            if isinstance(statement, s.TransferOwner):
                hint = f"State the owner with SET '{OWNER.name}' = 'NAME'; before the definition."
            raise SqlError("A folder cannot have this statement, because it does not define a SQL object.", hint=hint)
        settings = dict(self.settings)
        role = settings.pop(ROLE.name, "")
        owner = settings.pop(OWNER.name, "") or (role and role_principal(role))
        if isinstance(statement, Relation | s.CreateDatabaseSource | s.CreateSink):
            statement = replace(statement, or_replace=False, if_not_exists=False)
        elif isinstance(statement, s.CreateType):
            # `text_of` writes types in ksqlDB's dialect.
            settings = KSQLDB.settings if self.dialect.is_standard else settings
            statement = s.CreateType(statement.name, statement.type)
        elif isinstance(statement, s.CreateIndex):
            name = statement.name or default_index_name(statement.view, statement.columns)
            statement = replace(statement, name=name, if_not_exists=False)
        return Definition(statement, settings, self.file, self.text.line, owner=owner or None, query_state=self.query_state)


def _records_dialect(existing: Definition) -> bool:
    return isinstance(existing.statement, Relation | s.InsertSelect)


def _has_dialect(existing: Definition | None, wanted: Definition, dialect: Dialect) -> bool:
    """Whether `existing` was written in the dialect of `wanted`. A type does not record that, but a name can mean another type in each."""
    if existing is None:
        return False
    if isinstance(existing.statement, s.CreateType):
        return existing.statement == wanted.statement
    return _records_dialect(existing) and Dialect.of(existing.settings).is_standard == dialect.is_standard


class InvalidDefinition(SqlError):
    """A file must change."""


class Conflict(SqlError):
    """A valid statement does not fit the state of its topic."""


def located(error: SqlError, file: str, line: int) -> SqlError:
    kind = SqlError if isinstance(error, Conflict | Forbidden | Unavailable) else InvalidDefinition
    return kind(f"{file}:{max(line, error.position.line) if error.position else line}: {error.message}", hint=error.hint)


def read_files(
    files: Mapping[str, str], server: SqlSettings, types: Mapping[str, SqlType], existing: Mapping[Key, Definition]
) -> tuple[dict[Key, Definition], list[SqlError]]:
    """Return the definitions and the invalid statements. `types` are the existing types that the files may use."""
    if sum(len(split_statements(text)) for text in files.values()) > STATEMENTS_MAX:
        raise LimitExceeded(f"A folder can have at most {STATEMENTS_MAX:,} SQL statements.", hint="Split it into several folders.")
    found: dict[Key, Definition] = {}
    errors: list[SqlError] = []
    pieces = [piece for name, text in files.items() for piece in _pieces(name, text, server, errors)]
    types = _with_declared_types(types, pieces, existing, server)
    for piece in pieces:
        try:
            definition = piece.parse_like(existing, types, server)
            if (first := found.setdefault(definition.key, definition)) is not definition:
                raise SqlError(f"{definition.name} is already defined at {first.file}:{first.line}.")
        except SqlError as error:
            errors.append(located(error, piece.file, piece.text.line))
    return found, errors


def _words(piece: StatementText) -> list[str]:
    return [token.key for token in scan(piece.text) if token.kind != "comment"]


def _pieces(file: str, text: str, server: SqlSettings, errors: list[SqlError]) -> Iterator[Piece]:
    settings, dialect = dict[str, str](), server.dialect
    query_state = None
    remaining = split_statements(text, is_standard=dialect.is_standard)
    while remaining:
        if _words(piece := remaining.pop(0))[0] not in ("SET", "UNSET"):
            yield Piece(file, piece, settings, dialect, query_state)
            continue
        try:
            statement = parse_statement(piece)
            assert isinstance(statement, s.SetProperty)
            if statement.name.lower() == QUERY_STATE:
                query_state = _query_state(statement.value)
                continue
            (name,) = normalized({statement.name: ""})
            settings = normalized({**settings, name: statement.value})
            previous, dialect = dialect, server.with_overrides(settings).dialect
        except SqlError as error:
            errors.append(located(error, file, piece.line))
            return
        if dialect.is_standard != previous.is_standard:
            # The dialects have different quotes, so the rest of the file is split again.
            rest = text.split("\n", piece.line - 1)[-1][piece.column - 1 :]
            remaining = split_statements("\n" * (piece.line - 1) + " " * (piece.column - 1) + rest, is_standard=dialect.is_standard)[1:]


def _query_state(value: str | None) -> str | None:
    if value is not None and value.lower() not in _QUERY_STATES:
        raise SqlError(f"'{QUERY_STATE}' cannot be '{value}'.", hint="Use 'running' or 'paused'.")
    return value and value.lower()


def _with_declared_types(
    known: Mapping[str, SqlType], pieces: list[Piece], existing: Mapping[Key, Definition], server: SqlSettings
) -> dict[str, SqlType]:
    """Each round resolves one more level of nested types."""
    types, declarations = dict(known), [piece for piece in pieces if _words(piece.text)[:2] == ["CREATE", "TYPE"]]
    for _ in declarations[:MAX_NESTING]:
        before = dict(types)
        for piece in declarations:
            with suppress(SqlError):
                if isinstance(statement := piece.parse_like(existing, types, server).statement, s.CreateType):
                    types[statement.name] = statement.type
        if types == before:
            break
    return types


def read_catalog(state: State, server: SqlSettings, only: str | None = None) -> dict[Key, Definition]:
    """Return the definitions that one user's `state` shows, or those with one name. A pending replacement counts as its view's."""

    def chosen(entries: Mapping[str, V]) -> Mapping[str, V]:
        return entries if only is None else {only: entries[only]} if only in entries else {}

    def recorded(statement: s.Statement, record: CommandRecord, query_id: str | None, owner: str | None) -> Definition:
        assert isinstance(statement, Defining)
        settings = KSQLDB.settings | record.original_properties | record.streams_properties
        return Definition(statement, settings, query_id=query_id, owner=principal_of(owner))

    catalog = state.catalog
    found = [
        Definition(s.CreateType(name, one), KSQLDB.settings, owner=principal_of(state.type_owners[name]))
        for name, one in chosen(catalog.types).items()
    ]
    found += [
        Definition(source, owner=principal_of(state.database_owners[name]))
        for name, database in chosen(catalog.databases).items()
        if isinstance(source := parse_statement(database.statement), s.CreateDatabaseSource)
    ]
    found += [Definition(sink.definition, owner=principal_of(state.sink_owners[name])) for name, sink in chosen(catalog.sinks).items()]
    writers = {query.sink: query for query in catalog.queries.values() if query.kind != "INSERT"}
    sources = [name for name, one in chosen(catalog.sources).items() if one.statement and name != server[LOG_STREAM]]
    views = [name for name, view in chosen(catalog.plain_views).items() if not view.is_opaque]
    for name in (*sources, *views):
        statement, record = state.statements["relation", name]
        if (query := writers.get(name)) and isinstance(statement, s.CreateView):
            statement, record = view_plan_of(query).statement, state.deployments[query.id].record
        assert isinstance(statement, Relation)
        statement = replace(statement, name=name, or_replace=False, if_not_exists=False)
        found.append(recorded(statement, record, query.id if query else None, state.source_owners[name]))
    inserts = [one.id for one in catalog.queries.values() if one.kind == "INSERT" and only in (None, one.sink)]
    found += [recorded(*state.statements["query", query_id], query_id, state.deployments[query_id].record.owner) for query_id in inserts]
    found += [Definition(s.CreateIndex(one.name, one.view, one.columns, one.is_unique)) for one in chosen(catalog.indexes).values()]
    by_key: dict[Key, Definition] = {}
    for one in found:
        # A second copy of an INSERT INTO must not hide the first.
        by_key[("query", str(one.query_id)) if one.key in by_key else one.key] = one
    return by_key


def without_spelling(query: Query) -> Query:
    """A persistent query reads only declared sources, whose unquoted names have no case."""
    return map_references(query, lambda reference: replace(reference, written=""))


def _standard_name(name: str) -> str:
    quoted = quoted_if_needed(name)
    return name.lower() if quoted == name else quoted


def text_of(statement: s.Statement, dialect: Dialect) -> str:
    """Format a statement's name, options and properties. Its columns and its query stay as they were written."""
    quote = _standard_name if dialect.is_standard else quoted_if_needed
    if isinstance(statement, s.CreateType):
        return f"CREATE TYPE {quote(statement.name)} AS {statement.type.format(quote)};"
    if isinstance(statement, s.CreateIndex):
        name, *columns = map(quote, (statement.name, *statement.columns))
        view = ".".join(map(quote, statement.view.split(".", 1)))
        return f"CREATE {'UNIQUE ' * statement.is_unique}INDEX {name} ON {view} ({', '.join(columns)});"
    if isinstance(statement, s.CreateDatabaseSource):
        return format_statement(statement)
    if isinstance(statement, s.CreateSink):
        return format_statement(stored_sink(statement))
    if not isinstance(statement, Relation):
        return statement.text
    text, tokens = statement.text, tokenize(StatementText(statement.text), is_standard=dialect.is_standard)
    keys = [token.key for token in tokens]
    noun_at = next(index for index, key in enumerate(keys) if key in ("STREAM", "TABLE", "VIEW"))
    columns_at = noun_at + (5 if keys[noun_at + 1 : noun_at + 3] == ["IF", "NOT"] else 2)
    query_at = keys.index(";" if isinstance(statement, s.CreateSource) else "AS")
    properties_at = next((index for index in range(query_at) if keys[index : index + 2] == ["WITH", "("]), query_at)
    noun = " ".join(key for key in keys[1 : noun_at + 1] if key not in ("OR", "REPLACE"))
    head = f"CREATE {'OR REPLACE ' * statement.or_replace}{noun} {quote(statement.name)}"
    if columns_at < properties_at:
        head += " " + text[tokens[columns_at].start : tokens[properties_at - 1].start + 1]
    head += format_properties(getattr(statement, "properties", {}))
    return f"{head};" if isinstance(statement, s.CreateSource) else f"{head} {text[tokens[query_at].start :]}"
