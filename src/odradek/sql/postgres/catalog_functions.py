"""PostgreSQL's system functions for one catalog query. Most are constants here, and DuckDB calls the others back."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, final

import pyarrow as pa
from sqlglot import exp

from odradek.sql.duck.jobs import Callback
from odradek.sql.duck.storage import rows_of, storage_of
from odradek.sql.postgres.catalog_parsing import unsupported
from odradek.sql.postgres.catalog_tables import SYSTEM_RELATIONS, TEMPORARY_SCHEMA_OID, TYPES, Relation, quoted
from odradek.sql.postgres.commands import name_of
from odradek.sql.postgres.settings import SERVER_VERSION
from odradek.sql.syntax.formatting import string_literal
from odradek.sql.syntax.tokens import RESERVED, scan
from odradek.sql.types.sql_types import BIGINT, BOOLEAN, STRING, ArrayType, Row, SqlType

ARGUMENT_LENGTH_MAX: Final = 16 << 10

_ALWAYS_TRUE: Final = (
    *(f"pg_{kind}_is_visible" for kind in ("type", "collation", "function")),
    *(f"has_{kind}_privilege" for kind in ("table", "schema", "column", "any_column", "database", "tablespace")),
)
# These describe objects or properties that do not exist here.
_ALWAYS_NULL: Final = (
    *("pg_get_expr", "pg_get_serial_sequence", "pg_get_partkeydef"),
    *("pg_table_size", "pg_relation_size", "pg_total_relation_size", "pg_size_pretty", "shobj_description", "pg_advisory_unlock_all"),
    *("pg_database_size", "pg_tablespace_size", "pg_tablespace_location"),
)
_TYPE_NAMES: Final = {one.oid: one.sql_name for one in TYPES} | {one.array_oid: f"{one.sql_name}[]" for one in TYPES}


@final
@dataclass(frozen=True, slots=True)
class Identity:
    """The user and the database of a connection. Any database name is accepted."""

    user: str
    database: str
    process_id: int

    def function_results(self, schemas: Sequence[str]) -> dict[str, str | int | None]:
        """Return the results of the functions that describe the connection. `schemas` is its search path."""
        return {
            **dict.fromkeys(("current_user", "session_user", "current_role", "user", "pg_get_userbyid"), self.user),
            **dict.fromkeys(("current_database", "current_catalog"), self.database),
            "current_schema": next(iter(schemas), None),
            "version": f"PostgreSQL {SERVER_VERSION} (Odradek SQL)",
            "pg_backend_pid": self.process_id,
        }


@final
class CatalogFunctions:
    def __init__(
        self, rows: Mapping[str, Sequence[Row]], relations: Sequence[Relation], identity: Identity, schemas: Sequence[str]
    ) -> None:
        settings = {row[0]: row[1] for row in rows["pg_settings"]}
        self.callbacks: list[Callback] = []
        self._constants: dict[str, object] = {
            **dict.fromkeys(_ALWAYS_TRUE, True),
            **dict.fromkeys(_ALWAYS_NULL),
            **identity.function_results(schemas),
            "pg_blocking_pids": [],
            "pg_encoding_to_char": "UTF8",
            "pg_get_keywords": sorted(word.lower() for word in RESERVED),
            "pg_is_in_recovery": False,
            "pg_is_other_temp_schema": False,
            "pg_my_temp_schema": TEMPORARY_SCHEMA_OID if any(one.schema == "pg_temp" for one in relations) else 0,
        }
        comments = {(str(oid), str(number)): text for oid, number, text in rows["pg_description"]}
        views = {key: one.definition for one in relations for key in (one.name, str(one.oid))}
        self._indexes = {str(index.oid): index for one in relations for index in one.indexes}
        self._index_statements = {str(index[0]): row[3] for index, row in zip(rows["pg_index"], rows["pg_indexes"], strict=True)}
        qualified = _outside_search_path(relations, schemas)
        qualified |= {index.oid: f"{one.schema}.{index.name}" for one in relations if one.oid in qualified for index in one.indexes}
        if not qualified:
            self._constants["pg_table_is_visible"] = True
        # Each takes its arguments as text. A NULL first argument gives NULL.
        self._computed: dict[str, tuple[SqlType, Callable[..., Any]]] = {
            "current_setting": (STRING, lambda name, *_: settings.get(name.lower())),
            "current_schemas": (
                ArrayType(STRING),
                lambda with_implicit: ["pg_catalog"] * (with_implicit == "true" and "pg_catalog" not in schemas) + list(schemas),
            ),
            "format": (STRING, _format),
            "format_type": (STRING, _format_type),
            "obj_description": (STRING, lambda oid, *_: comments.get((oid, "0"))),
            "col_description": (STRING, lambda oid, number: comments.get((oid, number))),
            "pg_get_viewdef": (STRING, lambda view, *_: views.get(view)),
            "pg_get_indexdef": (STRING, self._index_definition),
            "pg_get_constraintdef": (STRING, self._constraint_definition),
            "pg_table_is_visible": (BOOLEAN, lambda oid: int(oid) not in qualified),
            "quote_ident": (STRING, quoted),
            "parse_ident": (ArrayType(STRING), lambda text: [name_of(one) for one in scan(text) if one.kind in ("word", "quoted")]),
        }
        full_names = {f"{relation.schema}.{relation.name}": relation.oid for relation in relations}
        full_names |= _names_in_source(relations, identity.database.lower())
        self._add_alias_type("regclass", SYSTEM_RELATIONS | {row[0]: row[1] for row in rows["pg_class"]} | qualified, full_names)
        self._add_alias_type("regtype", _TYPE_NAMES, {one.name: one.oid for one in TYPES})
        self._add_alias_type("regnamespace", {row[0]: row[1] for row in rows["pg_namespace"]}, {})

    def _index_definition(self, oid: str, position: str = "0", *_: str) -> str | None:
        if (index := self._indexes.get(oid)) is None:
            return None
        return dict(enumerate([self._index_statements[oid], *map(quoted, index.columns)])).get(int(position))

    def _constraint_definition(self, oid: str, *_: str) -> str | None:
        index = self._indexes.get(oid)
        return None if index is None else f"PRIMARY KEY ({', '.join(map(quoted, index.columns))})"

    def _add_alias_type(self, kind: str, names: Mapping[int, str], aliases: dict[str, int]) -> None:
        oids = {name: oid for oid, name in names.items()} | aliases

        def to_oid(text: str) -> int | None:
            name = text.replace('"', "").removeprefix("pg_catalog.")
            return int(text) if text.isdigit() else oids.get(name) or oids.get(name.removeprefix("public."))

        self._computed |= {f"to_{kind}": (BIGINT, to_oid), f"{kind}_name": (STRING, lambda oid: names.get(to_oid(oid) or 0))}

    def call(self, name: str, arguments: Sequence[Any]) -> Any:
        """Return the expression that replaces a call. Raises PostgresError for an unknown function."""
        if name in self._constants:
            return exp.convert(self._constants[name])
        if name not in self._computed or not arguments:
            raise unsupported(f"no such function: {name}")
        result, function = self._computed[name]

        def evaluate(table: pa.Table) -> pa.Array:
            rows = rows_of(table, [STRING] * len(arguments))
            if any(sum(len(one or "") for one in row) > ARGUMENT_LENGTH_MAX for row in rows):
                raise unsupported(f"the arguments of {name} exceed {ARGUMENT_LENGTH_MAX:,} characters")
            try:
                return storage_of(result).array([None if row[0] is None else function(*row) for row in rows])
            except (TypeError, ValueError, LookupError):
                raise unsupported(f"invalid arguments of {name}") from None

        self.callbacks.append(
            Callback(f"python{len(self.callbacks)}", ["VARCHAR"] * len(arguments), storage_of(result).name, False, evaluate)
        )
        return exp.Anonymous(this=self.callbacks[-1].name, expressions=[exp.cast(one, "TEXT", copy=False) for one in arguments])


def _outside_search_path(relations: Sequence[Relation], schemas: Sequence[str]) -> dict[int, str]:
    """The full names, by OID, of the relations that their names alone do not mean."""
    visible: dict[str, int] = {}
    for schema in ("pg_temp", *schemas):
        visible = {relation.name: relation.oid for relation in relations if relation.schema == schema} | visible
    return {relation.oid: f"{relation.schema}.{relation.name}" for relation in relations if visible.get(relation.name) != relation.oid}


def _names_in_source(relations: Sequence[Relation], source: str) -> dict[str, int]:
    """The OIDs of a source's tables, by the full names that they have in its database."""
    names = {}
    for relation in relations:
        if relation.schema == source:
            names[f"public.{relation.name}"] = relation.oid
        elif relation.schema.startswith(f"{source}_"):
            schema = relation.schema.removeprefix(f"{source}_")
            names[f"{schema}.{relation.name}"] = relation.oid
    return names


def _format(template: str, *values: str | None) -> str:
    remaining = list(values)
    styles: dict[str, Callable[[Any], str]] = {
        "%s": lambda value: value or "",
        "%I": quoted,
        "%L": lambda value: "NULL" if value is None else string_literal(value),
    }
    return re.sub("%.", lambda found: "%" if found[0] == "%%" else styles[found[0]](remaining.pop(0)), template)


def _format_type(oid: str, modifier: str | None) -> str | None:
    name, digits = _TYPE_NAMES.get(int(oid)), int(modifier or 0) - 4
    return f"numeric({digits >> 16},{digits & 0xFFFF})" if name == "numeric" and digits > 0 else name
