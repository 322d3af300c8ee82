"""How a copy is stored in ClickHouse, and the statements for it. It does no I/O.

The copy's name is a view, which shows the latest version of each row that is not deleted. The versions are in a ReplacingMergeTree, the
*storage*. The view's comment is the `Layout`, so one `CREATE OR REPLACE VIEW` switches the columns, the storage and the state together.
The storage's columns keep their names, so a rename changes only the view, also for a key.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, final

import msgspec
from msgspec.structs import replace

from odradek.changes.rows import Column, Key, Row, RowType, Table, TableChange
from odradek.connect.connectors.clickhouse_writer import quoted
from odradek.connect.connectors.targets import clickhouse_native as native
from odradek.connect.connectors.targets.fitting import plain_name, unused_name, widens, with_fixed_decimals
from odradek.connect.plugin.row_target import CannotAlter

VERSION: Final = "_version"
DELETED: Final = "_deleted"
_DIGITS_MAX: Final = 76
_FREE_SCALE: Final = 38
_LITERAL_DIGITS_MAX: Final = 38
# Tables and columns are files, whose names have at most 255 bytes.
_NAME_PREFIX_MAX: Final = 60
_FIELD: Final = re.compile(r".*_[0-9a-f]{6}\d+(_is_null)?")


class StoredColumn(msgspec.Struct, frozen=True, array_like=True):
    """`field` is its name in the storage. An array cannot be NULL there, so a nullable one has a second field for that."""

    name: str
    field: str
    type: RowType
    is_nullable: bool

    @property
    def null_field(self) -> str | None:
        return f"{self.field}_is_null" if self.is_nullable and self.type.kind == "list" else None

    def fields(self) -> list[tuple[str, native.Codec]]:
        codec = native.codec_of(self.type)
        if self.null_field is not None:
            return [(self.field, codec), (self.null_field, native.BOOLEAN)]
        return [(self.field, native.Nullable(codec) if self.is_nullable else codec)]

    def field_values(self, values: Sequence[Any]) -> list[Sequence[Any]]:
        """Raises ValueError."""
        if self.null_field is not None:
            return [[items or () for items in values], [items is None for items in values]]
        if not self.is_nullable and None in values:
            raise ValueError("is NULL, although the column is NOT NULL")
        return [values]

    def round_trip(self, value: Any) -> Any:
        """The value as it is read back. Raises ValueError."""
        (stored, *_), (_, codec) = self.field_values((value,)), self.fields()[0]
        return None if value is None else codec.unpack(native.Reader(codec.pack(stored)), 1)[0]


class Layout(msgspec.Struct, frozen=True, tag_field="odradek_sink", tag=1):
    """`token` identifies the state. `key` has fields. `retired` is the storage that this one has replaced, which may still exist."""

    token: str
    storage: str
    columns: tuple[StoredColumn, ...]
    key: tuple[str, ...]
    retired: str = ""

    @staticmethod
    def parse(comment: str) -> Layout | None:
        try:
            return msgspec.json.decode(comment, type=Layout) if comment.startswith('{"odradek_sink":') else None
        except msgspec.DecodeError:
            return None

    @property
    def key_columns(self) -> list[StoredColumn]:
        by_field = {column.field: column for column in self.columns}
        return [by_field[field] for field in self.key]

    @property
    def field_names(self) -> list[str]:
        return [*(field for column in self.columns for field, _ in column.fields()), VERSION, DELETED]


def new_layout(name: str, table: Table, token: str, retired: str = "") -> Layout:
    columns = {column.name: _stored(column, f"{token[:6]}{index}") for index, column in enumerate(table.columns)}
    storage = f"_{plain_name(name)[:_NAME_PREFIX_MAX]}_{token[:12]}"
    return Layout(token, storage, tuple(columns.values()), tuple(columns[name].field for name in table.key), retired)


def _stored(column: Column, suffix: str) -> StoredColumn:
    """The suffix keeps a field apart from the names in the view, which ClickHouse would prefer."""
    field = f"{plain_name(column.name)[:_NAME_PREFIX_MAX]}_{suffix}"
    return StoredColumn(column.name, field, with_fixed_decimals(column.type, _DIGITS_MAX, _FREE_SCALE), column.is_nullable)


def is_sinks_field(name: str) -> bool:
    """Whether a column of a storage has a name that a sink gives. The target's owner has added any other."""
    return name in (VERSION, DELETED) or _FIELD.fullmatch(name) is not None


def altered_layout(layout: Layout, change: TableChange, token: str) -> tuple[Layout, list[str]]:
    """The new layout, and the clauses that prepare the storage for it. They suit the old layout too. Raises CannotAlter."""
    dropped = {column.name for column in change.dropped}
    kept = {change.renamed.get(column.name, column.name): column for column in layout.columns if column.name not in dropped}
    columns, clauses = [], []
    for index, column in enumerate(change.new.columns):
        wanted, old = _stored(column, f"{token[:6]}{index}"), kept.get(column.name)
        if old is None:
            columns.append(replace(wanted, is_nullable=True))
            clauses += [f"ADD COLUMN IF NOT EXISTS {definition}" for definition in _definitions(columns[-1])]
            continue
        columns.append(new := replace(wanted, field=old.field, is_nullable=old.is_nullable or wanted.is_nullable))
        is_text = native.codec_of(old.type) is native.codec_of(new.type) is native.codec_of(RowType("string"))
        if not (is_text or widens(old.type, new.type)):
            raise CannotAlter(f"ClickHouse cannot change the type of {column.name} in place")
        if _definitions(old) != _definitions(new):
            if old.field in layout.key or old.type.kind == "list":
                raise CannotAlter(f"ClickHouse cannot change the key or array column {column.name} in place")
            clauses.append(f"MODIFY COLUMN {_definitions(new)[0]}")
    return replace(layout, token=token, columns=tuple(columns)), clauses


def _definitions(column: StoredColumn) -> list[str]:
    """The rows from before an added array have NULL in it."""
    return [f"{quoted(field)} {codec.declaration}{' DEFAULT true' * (field == column.null_field)}" for field, codec in column.fields()]


def text_literal(text: str) -> str:
    """For the places that accept no expression."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def create_storage(database: str, layout: Layout, engine: str) -> str:
    definitions = ", ".join(definition for column in layout.columns for definition in _definitions(column))
    key = ", ".join(quoted(field) for column in layout.key_columns for field, _ in column.fields())
    return (
        f"CREATE TABLE IF NOT EXISTS {quoted(database, layout.storage)} ({definitions}, {VERSION} UInt64, {DELETED} UInt8) "
        f"ENGINE = {engine}({VERSION}, {DELETED}) ORDER BY ({key}) SETTINGS allow_nullable_key = 1"
    )


def create_view(database: str, name: str, layout: Layout, *, replaces: bool) -> str:
    names = {column.name for column in layout.columns}
    items = [f"{quoted(column.field)} AS {quoted(column.name)}" for column in layout.columns]
    for column in layout.columns:
        if column.null_field is not None:
            names.add(flag := unused_name(f"{column.name}_is_null", names))
            items.append(f"{quoted(column.null_field)} AS {quoted(flag)}")
    rows = f"SELECT {', '.join(map(quoted, layout.field_names[:-2]))} FROM {quoted(database, layout.storage)} FINAL WHERE NOT {DELETED}"
    comment = text_literal(msgspec.json.encode(layout).decode())
    return f"CREATE {'OR REPLACE ' * replaces}VIEW {quoted(database, name)} AS (SELECT {', '.join(items)} FROM ({rows})) COMMENT {comment}"


def row_block(layout: Layout, upserts: Sequence[Row], deletes: Sequence[Key], version: int) -> bytes:
    """A delete is a row with its key, and with any other values. Raises ValueError."""
    upserted = list(zip(*upserts, strict=True)) or [()] * len(layout.columns)
    deleted = dict(zip(layout.key, zip(*deletes, strict=True), strict=False))
    block: list[tuple[str, native.Codec, Sequence[Any]]] = []
    for column, values in zip(layout.columns, upserted, strict=True):
        fields = column.fields()
        of_deletes = deleted.get(column.field) or (fields[0][1].zero,) * len(deletes)
        block += [(*field, stored) for field, stored in zip(fields, column.field_values(values + of_deletes), strict=True)]
    block.append((VERSION, native.UINT64, [version] * (len(upserts) + len(deletes))))
    block.append((DELETED, native.UINT8, [0] * len(upserts) + [1] * len(deletes)))
    return native.pack_block(block)


def stored_form(layout: Layout) -> Callable[[Row], Row]:
    checked = [(position, column) for position, column in enumerate(layout.columns) if column.type.kind not in ("int", "string")]

    def form(row: Row) -> Row:
        values = list(row)
        for position, column in checked:
            values[position] = column.round_trip(values[position])
        return tuple(values)

    return form


def has_comparable_key(layout: Layout) -> bool:
    """NaN and NULL items do not compare, and some builds cannot parse a Decimal256."""
    key_types = [column.type for column in layout.key_columns]
    return not any(key_type.kind in ("float", "list") or (key_type.precision or 0) > _LITERAL_DIGITS_MAX for key_type in key_types)


class _Order(NamedTuple):
    expression: str
    codec: native.Codec


@final
class Pages:
    """Reads a storage in the order of its key, so that each page starts where its index points."""

    def __init__(self, database: str, layout: Layout) -> None:
        self._layout, self._storage = layout, quoted(database, layout.storage)
        self._order = [_Order(quoted(field), codec) for column in layout.key_columns for field, codec in column.fields()]
        if not has_comparable_key(layout):
            self._order = [_Order(f"toString(tuple({', '.join(part.expression for part in self._order)}))", native.BYTES)]
        self._last: Sequence[Any] | None = None

    def query(self, row_count: int) -> str:
        return self._select(self._after_last(), row_count)

    def lookup(self, keys: Sequence[Key]) -> str:
        """The query for the rows with these keys. The layout must have a comparable key."""
        alternatives = []
        for key in keys:
            tests = [
                f"{expression} IS NULL" if value is None else f"{expression} = {codec.literal(value)}"
                for (expression, codec), value in zip(self._order, key, strict=True)
            ]
            alternatives.append(f"({' AND '.join(tests)})")
        return self._select(" OR ".join(alternatives) or "0", len(keys))

    def _select(self, wanted: str, row_count: int) -> str:
        order = ", ".join(part.expression for part in self._order)
        cursor = [f"{part.expression} AS _cursor{index}" for index, part in enumerate(self._order)]
        selected = ", ".join([*map(quoted, self._layout.field_names[:-2]), *cursor])
        condition = f"NOT {DELETED} AND ({wanted})"
        return f"SELECT {selected} FROM {self._storage} FINAL WHERE {condition} ORDER BY {order} LIMIT {row_count} FORMAT Native"

    def _after_last(self) -> str:
        """NULL sorts last."""
        if self._last is None:
            return "1"
        condition = "0"
        for (expression, codec), value in reversed(list(zip(self._order, self._last, strict=True))):
            if value is None:
                condition = f"{expression} IS NULL AND ({condition})"
            else:
                literal = codec.literal(value)
                condition = f"{expression} > {literal} OR {expression} IS NULL OR ({expression} = {literal} AND ({condition}))"
        return condition

    def rows(self, content: bytes) -> Iterator[Row]:
        """The rows of the response to the last query. Raises ValueError."""
        codecs = [codec for column in self._layout.columns for _, codec in column.fields()]
        for block in native.unpack_blocks(content, [*codecs, *(part.codec for part in self._order)]):
            fields, columns = iter(block), []
            for column in self._layout.columns:
                values = next(fields)
                if column.null_field is not None:
                    values = [None if is_null else items for items, is_null in zip(values, next(fields), strict=True)]
                columns.append(values)
            if columns[0]:
                self._last = [values[-1] for values in fields]
            yield from zip(*columns, strict=True)
