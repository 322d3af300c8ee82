"""Gives result columns, and the columns of views in the catalog, the types that PostgreSQL would declare.

`runtime.ddl.column_origins` traces a column's type. A computed value can also have a type that the binder tracks, such as `inet` or an
enum. Only a source's own sessions get the types that drivers convert differently from text, because release 0.4 sent text for those.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, final

from odradek.changes.source_types import parse_source_type, split_database_collation
from odradek.changes.structure import ColumnStructure, DataType, Structure
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.view_encoding import PORTABLE_PRECISION
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, STRING, ArrayType, DecimalType, SqlType
from odradek.sql.runtime.ddl.column_origins import COMPUTED, NUMERIC_OID, Columns, Origin, result_origins
from odradek.sql.runtime.ddl.relation_origins import RelationOrigins
from odradek.sql.runtime.server.state import State
from odradek.sql.serving.postgres.home_source import HomeSource
from odradek.sql.serving.postgres.source_views import SourceViews
from odradek.sql.serving.postgres.system_catalog.catalog_cache import Same
from odradek.sql.serving.postgres.wire.result_values import (
    BUILT_IN_TYPES,
    DeclaredColumn,
    DeclaredType,
    Encoder,
    postgres_type,
    type_modifier,
)
from odradek.sql.serving.postgres.wire.text_to_binary import base_type, binary_array, converter
from odradek.sql.serving.sessions.session import EngineSession

# The engine's type for each narrower number of PostgreSQL.
_NUMBERS: Final = {"int2": INTEGER, "float4": DOUBLE, "oid": BIGINT}
# The source types whose names differ from PostgreSQL's. Most others end in " text" if they are printed.
_TYPE_NAMES: Final = {"char": "bpchar", "real": "float4", "bit text": "varbit"}
_REAL_DIGITS: Final = 6
_SHARED_TYPES: Final = {described.oid: described for described in BUILT_IN_TYPES if described.name != "uuid"}
_TRACKED_SHARED_TYPES: Final = [described for described in _SHARED_TYPES.values() if described.name in ("bpchar", "float4")]


@final
class DeclaredTypes:
    """`home` and `views` are those of a source's own session."""

    def __init__(self, session: EngineSession, home: HomeSource | None = None, views: SourceViews | None = None) -> None:
        self._session, self._home, self._views = session, home, views
        # What the rest is valid for.
        self._version: object = None
        self._relations = RelationOrigins(Catalog())
        self._declared: dict[tuple[SqlType, Origin], DeclaredType | None] = {}
        # By OID, the types of the relations that have been traced.
        self.types: dict[int, DataType] = {}

    @property
    def version(self) -> object:
        """It changes with the declared relations, and with what any source has published about them."""
        state = self._state()
        catalogs = [self._session.source_catalog(name) for name in state.catalog.databases]
        published = [catalog and (catalog.id, catalog.record_count) for catalog in catalogs]
        return Same(self._session.reads.state), Same(state), published

    def _state(self) -> State:
        """It includes the tables under a view, which the user may not see."""
        draft = self._session.permissions.draft
        return self._session.reads.state if draft is None else draft.state

    def _refresh(self) -> None:
        if (version := self.version) != self._version:
            self._version, self.types, self._declared = version, dict(_SHARED_TYPES), {}
            self._relations = RelationOrigins(self._state().catalog, self._table_origins)

    def applied(self, query: Query, columns: Sequence[Column]) -> tuple[Column, ...]:
        """`query` has resolved names, and its views are not expanded."""
        if not self._is_standard and not any(map(_is_too_wide, columns)):
            return tuple(columns)
        self._refresh()
        return self._columns(columns, result_origins(query, self._columns_of))

    def of_relation(self, name: str, columns: Sequence[Column]) -> tuple[Column, ...]:
        """For the columns of a declared relation, in any order."""
        self._refresh()
        origins = dict(self._relations.named(name) or ())
        return self._columns(columns, [origins.get(column.standard_name.upper()) for column in columns])

    def used_by(self, columns: Iterable[ColumnStructure]) -> list[DataType]:
        """The types of a source that these columns have, with those that they are made of."""
        elements = {described.array_oid: described.oid for described in self.types.values()}
        oids = [oid for column in columns for oid in (column.type_oid, elements.get(column.type_oid, 0))]
        used: dict[int, DataType] = {}
        while oids:
            described = self.types.get(oids.pop())
            if described is not None and described.oid not in _SHARED_TYPES and described.oid not in used:
                used[described.oid] = described
                oids.append(described.inner_oid)
        return list(used.values())

    @property
    def _is_standard(self) -> bool:
        return self._session.settings.dialect.is_standard

    def _columns(self, columns: Sequence[Column], origins: Sequence[Origin | None] | None) -> tuple[Column, ...]:
        """ksqlDB's dialect declares its own types, but no precision that a reader would round for."""
        if origins is None or len(origins) != len(columns):
            origins = [None] * len(columns)
        is_standard, typed = self._is_standard, zip(columns, origins, strict=True)
        return tuple(self._column(column, origin) if is_standard or _is_too_wide(column) else column for column, origin in typed)

    def _columns_of(self, reference: SourceRef) -> Columns:
        view = None if self._views is None else self._views.named(reference)
        if view is None:
            return self._relations.columns_of(reference)
        origins = self._origins(view.structure, is_home=True)
        return [(column.name.upper(), origins.get(column.name)) for column in view.structure.columns]

    def _table_origins(self, table: Source) -> Mapping[str, Origin]:
        assert table.upstream is not None, "it is a table of a source"
        catalog = self._session.source_catalog(table.upstream.database)
        described = None if catalog is None else catalog.published.tables.get(table.upstream.collection)
        if described is None or described.structure is None:
            return {}
        return self._origins(described.structure, is_home=self._home is not None and self._home.database.name == table.database)

    def _origins(self, structure: Structure, *, is_home: bool) -> dict[str, Origin]:
        types = {described.oid: described for described in structure.types}
        if is_home:
            self.types |= types
        origins = {column.name: _base_origin(column, types) for column in structure.columns}
        # The OID of a type that a database has created can mean another type in another database.
        return {name: origin if is_home or origin.oid in _SHARED_TYPES else COMPUTED for name, origin in origins.items() if origin}

    def _tracked_origin(self, column: Column) -> Origin | None:
        text = split_database_collation(column.source_type)[0]
        if text is None:
            return None
        kind = parse_source_type(text)
        name = _TYPE_NAMES.get(kind.name, kind.name.removesuffix(" text"))
        candidates: Iterable[DataType] = _TRACKED_SHARED_TYPES if self._home is None else self.types.values()
        if kind.name == "enum":
            matches = [described for described in candidates if described.kind == "e" and described.labels == kind.labels]
        else:
            matches = [described for described in candidates if described.name == name]
        return Origin(matches[0].oid, is_array=isinstance(column.type, ArrayType)) if len(matches) == 1 else None

    def _column(self, column: Column, origin: Origin | None) -> Column:
        if isinstance(_element_type(column.type), DecimalType):
            return _decimal_column(column, origin)
        if origin is None or origin == COMPUTED:
            origin = self._tracked_origin(column)
        if origin is None or origin.oid not in self.types:
            return column
        key = column.type, origin
        if key not in self._declared:
            self._declared[key] = _declared_type(column.type, self._type_of(origin), origin.modifier, self.types)
        declared = self._declared[key]
        return column if declared is None else DeclaredColumn.of(column, declared)

    def _type_of(self, origin: Origin) -> DataType:
        element = self.types[origin.oid]
        if not origin.is_array:
            return element
        return self.types.get(element.array_oid) or DataType(element.array_oid, element.schema, "", "", "A", inner_oid=element.oid)


def _element_type(sql_type: SqlType) -> SqlType:
    return sql_type.item if isinstance(sql_type, ArrayType) else sql_type


def _is_too_wide(column: Column) -> bool:
    """Spark drops the fraction of such a decimal."""
    return isinstance(column.type, DecimalType) and column.type.precision > PORTABLE_PRECISION


def _decimal_column(column: Column, origin: Origin | None) -> Column:
    """The engine's own precision is declared only for a topic's column."""
    if origin is None and not _is_too_wide(column):
        return column
    modifier = origin.modifier if origin is not None and origin.oid == NUMERIC_OID else -1
    return DeclaredColumn.of(column, DeclaredType(postgres_type(column.type).oid, size=-1, modifier=modifier))


def _base_origin(column: ColumnStructure, types: Mapping[int, DataType]) -> Origin | None:
    """PostgreSQL describes a domain as its base type."""
    described, modifier = types.get(column.type_oid), column.modifier
    while described is not None and described.kind == "d":
        modifier = described.modifier
        described = types.get(described.inner_oid)
    if described is None:
        return None
    element = types.get(described.inner_oid) if described.is_array else None
    if element is not None and element.array_oid == described.oid:
        return Origin(element.oid, modifier, is_array=True)
    return Origin(described.oid, modifier, is_domain=described.oid != column.type_oid and modifier >= 0)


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
