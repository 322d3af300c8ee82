"""Answers queries of `pg_catalog` and `information_schema`, and calls of functions such as `version()`.

Clients send such queries in PostgreSQL's own dialect, with subqueries and casts that the engine does not have. Each one therefore runs on a
fresh in-memory SQLite database. That database holds only the catalog, may only be read, and has limits on time and size.
"""

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
import time
import zlib
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, final

import re2

from odradek.sql.errors import SqlError
from odradek.sql.postgres.catalog_dialect import columns_of_empty_result, required_relations, to_sqlite
from odradek.sql.postgres.catalog_tables import PG_CLASS_OID, TYPES, Relation, create_tables
from odradek.sql.postgres.commands import name_of
from odradek.sql.postgres.messages import LIMIT_EXCEEDED, NOT_SUPPORTED, PostgresError
from odradek.sql.postgres.result_values import shown_name
from odradek.sql.postgres.settings import SERVER_VERSION
from odradek.sql.results import Answer, Session
from odradek.sql.syntax.expressions import ArrayConstructor, Expression, Literal
from odradek.sql.syntax.queries import AllColumns, Select, SourceRef
from odradek.sql.syntax.statements import QueryStatement
from odradek.sql.syntax.tokens import scan
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, BOOLEAN, DOUBLE, STRING, Row, SqlType

TIME_S_MAX: Final = 5
ROWS_MAX: Final = 200_000
ROW_BYTES_MAX: Final = 16 << 10
RESULT_BYTES_MAX: Final = 32 << 20
# Listing the columns of all tables samples every topic, so it stops after this many.
SAMPLED_TOPICS_MAX: Final = 100

_FIRST_OID: Final = 16_384
_READING: Final = (sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_RECURSIVE)
# `fts3_tokenizer` reads and sets pointers in this process.
_DENIED_FUNCTIONS: Final = ("fts3_tokenizer", "fts5", "load_extension")
_ALWAYS_TRUE: Final = (
    *("pg_table_is_visible", "pg_type_is_visible", "pg_collation_is_visible", "pg_function_is_visible"),
    *("has_table_privilege", "has_schema_privilege", "has_column_privilege", "has_database_privilege"),
)
# These describe objects or properties that do not exist here.
_ALWAYS_NULL: Final = (
    *("pg_get_expr", "pg_get_constraintdef", "pg_get_indexdef", "pg_get_serial_sequence", "pg_get_viewdef", "pg_get_partkeydef"),
    *("pg_table_size", "pg_relation_size", "pg_total_relation_size", "pg_size_pretty", "shobj_description"),
    *("unnest", "generate_subscripts", "json_build_object"),
)
_TYPE_BY_PYTHON_TYPE: Final[Mapping[type, SqlType]] = {bool: BOOLEAN, int: BIGINT, float: DOUBLE}

sqlite3.register_converter("ODRADEK_BOOLEAN", lambda data: data == b"1")


@final
@dataclass(frozen=True, slots=True)
class Identity:
    """The user and the database of a connection. Any database name is accepted."""

    user: str
    database: str
    process_id: int


async def source_columns(session: Session, source: SourceRef) -> tuple[Column, ...]:
    """Return the columns that `SELECT *` has for a stream, table or topic."""
    if (declared := session.catalog.sources.get(source.name)) is not None and declared.window is None:
        return declared.schema.columns
    return await session.columns_of(QueryStatement(Select((AllColumns(),), source, limit=0))) or ()


async def query_catalog(
    text: str, values: Sequence[Expression], session: Session, identity: Identity, settings: Mapping[str, str]
) -> Answer:
    """Raises PostgresError if the query is invalid, not supported, or exceeds a limit."""
    parameters = [_parameter(value) for value in values]
    warnings: list[str] = []
    words = {name_of(token) for token in scan(text)} | {item for value in values for item in _texts(value)}
    needs_relations = not words.isdisjoint(("pg_class", "pg_attribute", "pg_tables", "information_schema", "regclass", "to_regclass"))
    by_parameter = {f"${number}": _texts(value) for number, value in enumerate(values, 1)}
    required = {name for token in required_relations(text) for name in by_parameter.get(token.text, [name_of(token)])}
    relations = await _relations(session, words, required, warnings) if needs_relations else []
    names, rows = await asyncio.to_thread(_run, text, parameters, relations, identity, dict(settings))
    types = [_column_type({type(row[index]) for row in rows}) for index in range(len(names))]
    rows = [
        tuple(str(value) if one == STRING and value is not None else value for value, one in zip(row, types, strict=True)) for row in rows
    ]
    return Answer(tag="SELECT", columns=tuple(map(Column, names, types)), rows=rows, warnings=warnings)


def _column_type(kinds: set[type]) -> SqlType:
    kinds.discard(type(None))
    return _TYPE_BY_PYTHON_TYPE.get(kinds.pop(), STRING) if len(kinds) == 1 else STRING


def _parameter(value: Expression) -> Any:
    if isinstance(value, ArrayConstructor):
        return json.dumps([_parameter(item) for item in value.items], default=str)
    if not isinstance(value, Literal):
        return None
    return value.value if isinstance(value.value, int | float | str | None) else str(value.value)


def _texts(value: Expression) -> list[str]:
    return [str(_parameter(item)) for item in (value.items if isinstance(value, ArrayConstructor) else [value])]


async def _relations(session: Session, words: set[str], required: set[str], warnings: list[str]) -> list[Relation]:
    """List all relations. Only the topics whose columns the query may read are sampled: those that it requires, or else all."""
    sources = session.catalog.sources
    comments = {shown_name(name): (name, f"{one.kind.lower()} on topic {one.topic}") for name, one in sources.items()}
    comments |= {topic: (topic, "topic") for topic in await session.topics() if topic not in comments and topic.upper() not in sources}
    oids: dict[int, str] = {}
    for name in sorted(comments):
        # A hash keeps a relation's OID the same from one query to the next.
        oid = _FIRST_OID + zlib.crc32(name.encode()) % (1 << 30)
        while oid in oids:
            oid += 1
        oids[oid] = name
    spellings = {name: (name, f"public.{name}", str(oid)) for oid, name in oids.items()}
    wanted = [name for name in spellings if not required.isdisjoint(spellings[name])] or list(spellings)
    # If there are too many topics, those that the query mentions are sampled first.
    wanted.sort(key=lambda name: words.isdisjoint(spellings[name]))
    wanted = [] if words.isdisjoint(("pg_attribute", "columns")) else sorted(wanted, key=lambda name: comments[name][0] not in sources)
    columns: dict[str, tuple[Column, ...]] = {}
    for name in wanted[: SAMPLED_TOPICS_MAX + len(sources)]:
        try:
            columns[name] = await source_columns(session, SourceRef(comments[name][0], written=comments[name][0]))
        except SqlError as error:
            warnings.append(f"The columns of {name} are unknown: {error.message}")
    if (skipped := len(wanted) - SAMPLED_TOPICS_MAX - len(sources)) > 0:
        warnings.append(f"The columns of {skipped:,} topics are missing, because one query samples at most {SAMPLED_TOPICS_MAX} topics.")
    return [Relation(oid, name, comments[name][1], columns.get(name, ())) for oid, name in oids.items()]


def _run(
    text: str, parameters: Sequence[Any], relations: Sequence[Relation], identity: Identity, settings: Mapping[str, str]
) -> tuple[list[str], list[Row]]:
    with closing(sqlite3.connect(":memory:", detect_types=sqlite3.PARSE_DECLTYPES, isolation_level=None)) as database:
        create_tables(database, relations, identity.user, identity.database, settings)
        for name, function in _functions(database, relations, identity, settings).items():
            database.create_function(name, -1, function)
        # These replace SQLite's operators: LIKE, GLOB (for ILIKE), REGEXP (for ~) and MATCH (for ~*).
        for name, flags, is_like in (("like", "(?s)", True), ("glob", "(?is)", True), ("regexp", "", False), ("match", "(?i)", False)):
            database.create_function(name, 2, _matcher(flags, is_like=is_like))
        # The first use of a table-valued function registers it, which the authorizer would deny.
        database.execute("SELECT * FROM json_each('[]')")
        database.set_authorizer(_authorize)
        database.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, ROW_BYTES_MAX)
        deadline_s = time.monotonic() + TIME_S_MAX
        database.set_progress_handler(lambda: time.monotonic() > deadline_s, 10_000)
        try:
            cursor = database.execute(to_sqlite(text), parameters)
            return [_column_name(one[0]) for one in cursor.description], _limited(cursor)
        except (sqlite3.Error, ValueError, MemoryError) as error:
            if time.monotonic() > deadline_s:
                raise PostgresError(LIMIT_EXCEEDED, f"a catalog query may run for {TIME_S_MAX} seconds") from None
            if names := columns_of_empty_result(text):
                return names, []
            hint = "This server has only the parts of PostgreSQL's catalog that list tables and columns. Try SHOW STREAMS or DESCRIBE."
            raise PostgresError(NOT_SUPPORTED, f"this catalog query is not supported: {error}", hint=hint) from None


def _authorize(action: int, _: str | None, name: str | None, *__: str | None) -> int:
    is_denied = action not in _READING or (action == sqlite3.SQLITE_FUNCTION and name in _DENIED_FUNCTIONS)
    return sqlite3.SQLITE_DENY if is_denied else sqlite3.SQLITE_OK


def _limited(cursor: sqlite3.Cursor) -> list[Row]:
    rows: list[Row] = []
    size_bytes = 0
    for row in cursor:
        rows.append(row)
        size_bytes += sum(len(value) if isinstance(value, str | bytes) else 8 for value in row)
        if len(rows) > ROWS_MAX or size_bytes > RESULT_BYTES_MAX:
            raise PostgresError(LIMIT_EXCEEDED, f"a catalog query may return {ROWS_MAX:,} rows and {RESULT_BYTES_MAX >> 20} MiB")
    return rows


def _column_name(name: str) -> str:
    """SQLite names a computed column after its whole expression. PostgreSQL uses the function's name, or `?column?`."""
    if call := re.fullmatch(r"(\w+)\(.*\)", name, re.DOTALL):
        return call[1]
    return name if re.fullmatch(r"[^\W\d][\w /]*", name) else "?column?"


def _matcher(flags: str, *, is_like: bool) -> Callable[[Any, Any], bool | None]:
    @lru_cache(maxsize=16)
    def compiled(pattern: str) -> Any:
        if is_like:
            parts = ({"%": ".*", "_": "."}.get(part) or re2.escape(part[-1]) for part in re.findall(r"\\.|.", pattern, re.DOTALL))
            pattern = f"^{''.join(parts)}$"
        options = re2.Options()
        options.log_errors = False
        return re2.compile(flags + pattern, options)

    return lambda pattern, text: None if pattern is None or text is None else compiled(str(pattern)).search(str(text)) is not None


def _functions(
    database: sqlite3.Connection, relations: Sequence[Relation], identity: Identity, settings: Mapping[str, str]
) -> dict[str, Callable[..., Any]]:
    comments = {(oid, number): text for oid, number, text in database.execute("SELECT objoid, objsubid, description FROM pg_description")}
    relation_names = {PG_CLASS_OID: "pg_class"} | {one.oid: one.name for one in relations}
    type_names = {one.oid: one.sql_name for one in TYPES} | {one.array_oid: f"{one.sql_name}[]" for one in TYPES}
    regclass = _alias_type(relation_names)
    regtype = _alias_type(type_names, {one.name: one.oid for one in TYPES})

    def format_type(oid: int | None, modifier: int | None) -> str | None:
        name = type_names.get(oid or 0)
        return f"numeric({modifier - 4 >> 16},{modifier - 4 & 0xFFFF})" if name == "numeric" and modifier and modifier > 0 else name

    constants = {
        **dict.fromkeys(_ALWAYS_TRUE, True),
        **dict.fromkeys(_ALWAYS_NULL),
        **dict.fromkeys(("current_user", "session_user", "current_role", "pg_get_userbyid"), identity.user),
        **dict.fromkeys(("current_database", "current_catalog"), identity.database),
        "current_schema": "public",
        "current_schemas": '["pg_catalog", "public"]',
        "version": f"PostgreSQL {SERVER_VERSION} (Odradek SQL)",
        "pg_backend_pid": identity.process_id,
        "pg_encoding_to_char": "UTF8",
        "pg_is_in_recovery": False,
    }
    return {name: _constant(value) for name, value in constants.items()} | {
        "current_setting": lambda name, *_: settings.get(name.lower()),
        "format_type": format_type,
        "array_to_string": _array_to_string,
        "obj_description": lambda oid, *_: comments.get((oid, 0)),
        "col_description": lambda oid, number: comments.get((oid, number)),
        "quote_ident": lambda name: (
            name if name is None or re.fullmatch(r"[a-z_][a-z0-9_]*", name) else '"' + name.replace('"', '""') + '"'
        ),
        "regclass": regclass,
        "to_regclass": regclass,
        "regtype": regtype,
        "to_regtype": regtype,
        "regnamespace": _alias_type(dict(database.execute("SELECT oid, nspname FROM pg_namespace"))),
    }


def _array_to_string(array: str | None, separator: str | None, null_text: str | None = None) -> str | None:
    if array is None or separator is None:
        return None
    return separator.join(str(null_text if item is None else item) for item in json.loads(array) if (item, null_text) != (None, None))


def _constant(value: object) -> Callable[..., object]:
    return lambda *_: value


def _alias_type(names: Mapping[int, str], aliases: Mapping[str, int] | None = None) -> Callable[[Any], Any]:
    """Return a cast such as `::regclass`, which turns a name into its OID and an OID into its name."""
    oids = {name: oid for oid, name in names.items()} | dict(aliases or {})

    def cast(value: Any) -> Any:
        if not isinstance(value, str):
            return names.get(value)
        with suppress(ValueError):
            return int(value)
        return oids.get(value.replace('"', "").removeprefix("pg_catalog.").removeprefix("public."))

    return cast
