"""The typed rows that a sink gives its target. They no longer show whether they come from a followed table or from a view.

A row is a tuple in the order of its table's columns, and NULL is None. Values are exact, also where Python's classes are not:

    boolean, int, float, string, bytes   the Python class of that name. A float of 32 bits has its shortest digits, such as 0.1
    decimal                  `Decimal`. Only a view can have NaN or an infinity
    uuid, json               text
    date                     days since 1970
    time                     microseconds since midnight. It can be 24:00:00, and MySQL's can be negative or longer than a day
    timestamp, timestamptz   microseconds since 1970, without a time zone or in UTC
    interval                 ISO 8601 text with all parts, such as P1Y2M3DT4H5M6.5S. Each part has its own sign
    list                     a `list`, whose items can be None but are never lists

An infinite date or timestamp is `math.inf` or `-math.inf`. Years can be negative or above 9999. `row_text` formats these values.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Any, Literal, NamedTuple, TypeAlias

import msgspec

Row: TypeAlias = tuple[Any, ...]
# The values of the key columns, in the order of `Table.key`.
Key: TypeAlias = tuple[Any, ...]
# Only a view's description has `map` and `struct`. A target gets them as `json`, and also a list of lists, maps or structs.
Kind: TypeAlias = Literal[
    "boolean", "int", "float", "decimal", "string", "bytes", "uuid", "json", "date", "time", "timestamp", "timestamptz", "interval", "list",
    "map", "struct",
]  # fmt: skip


class RowType(msgspec.Struct, frozen=True, omit_defaults=True):
    """An attribute that does not apply to `kind` keeps its default."""

    kind: Kind
    # An int is signed and has 8, 16, 32 or 64 bits. A float has 32 or 64.
    bits: int = 64
    # Both are None for a decimal whose values each have their own scale.
    precision: int | None = None
    scale: int | None = None
    # The item of a list, or the value of a map.
    item: RowType | None = None
    fields: tuple[StructField, ...] = ()


class StructField(msgspec.Struct, frozen=True):
    """`field` is its name in the records."""

    name: str
    field: str
    type: RowType


class Column(msgspec.Struct, frozen=True, omit_defaults=True):
    """`declaration` is its type in the table's `dialect`, such as `character varying(20)`. It is untrusted text, and can be empty."""

    name: str
    type: RowType
    is_nullable: bool = True
    declaration: str = ""


class TableName(msgspec.Struct, frozen=True, order=True):
    """`schema` is empty for the target's default schema, which gets views and the tables of the source's default schema."""

    schema: str
    name: str

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}" if self.schema else self.name


class Table(msgspec.Struct, frozen=True, omit_defaults=True):
    """Every table has a key. A relation without one gets a text column for it, and `has_hidden_key`. A view's key can have NULLs."""

    name: TableName
    columns: tuple[Column, ...]
    key: tuple[str, ...]
    has_hidden_key: bool = False
    # It is postgresql or mysql. A view's declarations are PostgreSQL's.
    dialect: str = "postgresql"

    @property
    def key_positions(self) -> tuple[int, ...]:
        names = [column.name for column in self.columns]
        return tuple(map(names.index, self.key))

    @property
    def key_columns(self) -> tuple[Column, ...]:
        return tuple(self.columns[position] for position in self.key_positions)


class RowBatch(NamedTuple):
    """A key occurs at most once in a batch, so its changes can be applied in any order. A deleted key may not exist in the target."""

    table: Table
    upserts: Sequence[Row] = ()
    deletes: Sequence[Key] = ()
    # The fields of dropped or renamed columns that the rows may still have. Any other unknown field belongs to another writer.
    former_fields: Sequence[str] = ()

    @property
    def upserted_keys(self) -> list[Key]:
        return list(zip(*(map(itemgetter(position), self.upserts) for position in self.table.key_positions), strict=True))


class TableChange(NamedTuple):
    """A migration. `renamed` maps former column names to new ones, and can swap two. The name of a dropped column can be used again."""

    old: Table
    new: Table
    renamed: Mapping[str, str]
    dropped: Sequence[Column]
    added: Sequence[Column]
    # The former and the new definition of each column whose type, declaration or nullability has changed.
    retyped: Sequence[tuple[Column, Column]]
    # The value that the existing rows have in an added column, unless it is NULL.
    defaults: Mapping[str, Any]
    # Those of `RowBatch`, from earlier migrations.
    former_fields: Sequence[str] = ()
