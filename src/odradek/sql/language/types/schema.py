"""Columns, and the schema of a stream or table."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from odradek.base.sql_labels import unfolded
from odradek.sql.language.types.sql_types import SqlType, backquoted


@dataclass(frozen=True)
class Column:
    """A named column, and the part of a record that stores it. A header column without `header_key` holds all headers."""

    name: str
    type: SqlType
    part: Literal["key", "value", "headers"] = "value"
    header_key: str | None = None
    # The name in the standard dialect, if it is known. Unlike `name`, it has its exact case and need not be unique.
    label: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    # For a column of a captured table or of a view over one: its `SourceType` as text, if it compares or prints unlike `type`.
    source_type: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    # Whether `source_type` follows the labels that its database adds to an enum.
    has_all_labels: bool = field(default=False, compare=False, repr=False, kw_only=True)
    # For a column of a plain table: the declared type to which SQL converts inserted values, if `type` is a wider one.
    narrow_type: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    # Whether it is declared NOT NULL, which binds only the rows that SQL inserts.
    is_required: bool = field(default=False, compare=False, repr=False, kw_only=True)

    @property
    def standard_name(self) -> str:
        return self.label or unfolded(self.name)

    def __str__(self) -> str:
        text = f"{backquoted(self.name)} {self.type}"
        if self.part == "headers":
            return f"{text} HEADERS" if self.header_key is None else f"{text} HEADER('{self.header_key}')"
        return f"{text} KEY" if self.part == "key" else text


@dataclass(frozen=True)
class Schema:
    """The columns of a source or a result, in declared order."""

    columns: tuple[Column, ...]

    @property
    def keys(self) -> tuple[Column, ...]:
        return tuple(column for column in self.columns if column.part == "key")

    @property
    def values(self) -> tuple[Column, ...]:
        return tuple(column for column in self.columns if column.part == "value")

    @property
    def headers(self) -> tuple[Column, ...]:
        return tuple(column for column in self.columns if column.part == "headers")

    def column(self, name: str) -> Column | None:
        return next((column for column in self.columns if column.name == name), None)

    def __str__(self) -> str:
        return ", ".join(str(column) for column in self.columns)
