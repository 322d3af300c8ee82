"""Gives the result columns of a source's own session the types that they have in its database.

A column that comes straight from a table or a view has its declared type, with its length. A computed value has the type that the binder
tracks, such as `inet` or an enum. Any other value has the engine's type, so a computed `smallint` is an `integer`.
A computed `numeric` has no precision.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple, TypeAlias, final

from odradek.changes.source_types import parse_source_type, split_database_collation
from odradek.changes.structure import ColumnStructure, DataType
from odradek.sql.engine.session import EngineSession
from odradek.sql.postgres.column_origins import result_origins
from odradek.sql.postgres.home_source import HomeSource
from odradek.sql.postgres.result_values import DeclaredColumn, DeclaredType, Encoder, postgres_type, type_modifier
from odradek.sql.postgres.source_views import SourceViews
from odradek.sql.postgres.text_to_binary import base_type, binary_array, converter
from odradek.sql.syntax.queries import Query, SourceRef
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, DOUBLE, INTEGER, STRING, ArrayType, DecimalType, SqlType

# The engine's type for each narrower number of PostgreSQL.
_NUMBERS: Final = {"int2": INTEGER, "float4": DOUBLE, "oid": BIGINT}
# The source types whose names differ from PostgreSQL's. Most others end in " text" if they are printed.
_TYPE_NAMES: Final = {"char": "bpchar", "real": "float4", "bit text": "varbit"}
_REAL_DIGITS: Final = 6

# The OID and the modifier of a type.
_TypeId: TypeAlias = tuple[int, int]
_COMPUTED: Final = (0, -1)


class _Relation(NamedTuple):
    """`columns` has the upper-case name and the type of each, in the order of `*`."""

    columns: list[tuple[str, _TypeId | None]]
    types: Sequence[DataType]


@final
class DeclaredTypes:
    def __init__(self, session: EngineSession, home: HomeSource, views: SourceViews) -> None:
        self._session, self._home, self._views = session, home, views
        # What the rest is valid for.
        self._version: object = None
        self._types: dict[int, DataType] = {}
        self._relations: dict[str, _Relation] = {}
        self._declared: dict[tuple[SqlType, int, int], DeclaredType | None] = {}

    def applied(self, query: Query, columns: Sequence[Column]) -> tuple[Column, ...]:
        """`query` has resolved names, and its views are not expanded."""
        state = self._session.reads.state
        # The state keeps its id from being used again.
        version = self._home.version, id(state), state
        if version != self._version:
            self._version, self._types, self._relations, self._declared = version, {}, {}, {}
        used: list[DataType] = []

        def columns_of(reference: SourceRef) -> list[tuple[str, _TypeId | None]] | None:
            relation = self._relations.get(reference.full_name) or self._new_relation(reference)
            used.extend(relation.types if relation else ())
            return relation.columns if relation else None

        origins = result_origins(query, columns_of, _COMPUTED)
        if origins is None or len(origins) != len(columns):
            origins = [None] * len(columns)
        typed = zip(columns, origins, strict=True)
        return tuple(self._column(column, origin, used) for column, origin in typed)

    def _new_relation(self, reference: SourceRef) -> _Relation | None:
        name = reference.full_name
        view = self._views.named(reference)
        table = self._session.catalog.database_table(name) if view is None else None
        described = view if table is None else self._home.described(table)
        if described is None or described.structure is None:
            return None
        structure = described.structure
        self._types |= {data_type.oid: data_type for data_type in structure.types}
        names = [column.standard_name for column in table.visible_columns] if table else [column.name for column in structure.columns]
        by_name = {column.name: self._base_type(column) for column in structure.columns}
        self._relations[name] = _Relation([(own.upper(), by_name.get(own)) for own in names], structure.types)
        return self._relations[name]

    def _base_type(self, column: ColumnStructure) -> _TypeId | None:
        """PostgreSQL describes a domain as its base type."""
        described, modifier = self._types.get(column.type_oid), column.modifier
        while described is not None and described.kind == "d":
            modifier = described.modifier
            described = self._types.get(described.inner_oid)
        return None if described is None else (described.oid, modifier)

    def _tracked_type(self, column: Column, used: Sequence[DataType]) -> _TypeId | None:
        """Find it among the types of the query's tables."""
        text = split_database_collation(column.source_type)[0]
        if text is None:
            return None
        kind = parse_source_type(text)
        name = _TYPE_NAMES.get(kind.name, kind.name.removesuffix(" text"))
        if kind.name == "enum":
            matches = {described for described in used if described.kind == "e" and described.labels == kind.labels}
        else:
            matches = {described for described in used if described.name == name}
        if len(matches) != 1:
            return None
        (element,) = matches
        if not isinstance(column.type, ArrayType):
            return element.oid, -1
        self._types.setdefault(element.array_oid, DataType(element.array_oid, element.schema, "", "", "A", inner_oid=element.oid))
        return element.array_oid, -1

    def _column(self, column: Column, origin: _TypeId | None, used: Sequence[DataType]) -> Column:
        if origin == _COMPUTED and isinstance(column.type, DecimalType):
            return DeclaredColumn.of(column, DeclaredType(postgres_type(column.type).oid, size=-1, modifier=-1))
        if origin in (None, _COMPUTED):
            origin = self._tracked_type(column, used)
        if origin is None:
            return column
        key = column.type, *origin
        if key not in self._declared:
            oid, modifier = origin
            self._declared[key] = _declared_type(column.type, self._types[oid], modifier, self._types)
        declared = self._declared[key]
        return column if declared is None else DeclaredColumn.of(column, declared)


def _declared_type(sql_type: SqlType, described: DataType, modifier: int, types: Mapping[int, DataType]) -> DeclaredType | None:
    """None if the engine's values cannot be sent as that type."""
    plain = DeclaredType(described.oid, described.size, modifier)
    if sql_type == STRING and converter(described, types) is str.encode:
        return None if described.name == "text" else plain
    if postgres_type(sql_type).oid == described.oid:
        return None if modifier == type_modifier(sql_type) else plain
    if not isinstance(sql_type, ArrayType):
        binary = _binary_encoder(sql_type, described, types)
        return None if binary is None else plain._replace(binary=binary, text=_text_encoder(sql_type, described))
    if not described.is_array or described.inner_oid not in types:
        return None
    element = base_type(types[described.inner_oid], types)
    binary = _binary_encoder(sql_type.item, element, types)
    if binary is None:
        return None
    text = _text_encoder(sql_type.item, element)
    return plain._replace(binary=_binary_array(described.inner_oid, binary), text=text and _text_array(text))


def _binary_encoder(sql_type: SqlType, described: DataType, types: Mapping[int, DataType]) -> Encoder | None:
    convert = converter(described, types)
    if convert is None or sql_type not in (STRING, _NUMBERS.get(described.name)):
        return None
    return convert if sql_type == STRING else lambda number: convert(str(number))


def _text_encoder(sql_type: SqlType, described: DataType) -> Encoder | None:
    return _real_text if sql_type == DOUBLE and described.name == "float4" else None


def _real_text(value: float) -> bytes:
    """The value has the fewest digits that identify a `real`."""
    digits = Decimal(repr(value))
    if not math.isfinite(value):
        return str(digits).encode()
    if value == 0 or -4 <= digits.adjusted() < _REAL_DIGITS:
        return repr(value).removesuffix(".0").encode()
    mantissa = digits.scaleb(-digits.adjusted()).normalize()
    return f"{mantissa}e{digits.adjusted():+03}".encode()


def _binary_array(item_oid: int, encode: Encoder) -> Callable[[list[Any]], bytes]:
    return lambda values: binary_array(item_oid, [None if value is None else encode(value) for value in values], [len(values)])


def _text_array(encode: Encoder) -> Callable[[list[Any]], bytes]:
    """For numbers, which need no quotes."""
    return lambda values: b"{" + b",".join(b"NULL" if value is None else encode(value) for value in values) + b"}"
