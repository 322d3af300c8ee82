"""The SQL types.

At run time, BOOLEAN is `bool`; INT and BIGINT are `int`; DOUBLE is `float`; DECIMAL is `decimal.Decimal`; STRING is `str`;
BYTES is `bytes`; DATE, TIME and TIMESTAMP are `int` (days since 1970, milliseconds since midnight, milliseconds since 1970); ARRAY is
`list`; MAP is `dict`; and STRUCT is a `dict` with every field. NULL is `None`. Values are never mutated.

The standard dialect adds TIME_US, TIMESTAMP_US and TIMESTAMP_TZ, which are `int` microseconds; NUMERIC, a `Decimal` with its own scale;
and INTERVAL, JSON and JSONB, which are PostgreSQL's text as a `str`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from dataclasses import field as attribute
from decimal import Decimal
from typing import Any, ClassVar, Final, NamedTuple, TypeAlias

from odradek.base.sql_labels import unfolded
from odradek.sql.errors import LimitExceeded, SqlError

MAX_DECIMAL_PRECISION: Final = 1000

Row: TypeAlias = tuple[Any, ...]


def backquoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


class _Type:
    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        """Return the type as SQL text, with `quote` applied to the names of struct fields."""
        raise NotImplementedError

    def __str__(self) -> str:
        return self.format()


@dataclass(frozen=True)
class Primitive(_Type):
    """A type without parameters. Use the constants of this module, and compare with `==`."""

    base: str
    # For a BIGINT that its schema defines as a time in microseconds or nanoseconds. It does not make the type a different one.
    units_per_ms: int = attribute(default=1, compare=False, repr=False, kw_only=True)
    # For a DATE of the standard dialect, which a record may hold as ISO text. It does not make the type a different one either.
    accepts_text: bool = attribute(default=False, compare=False, repr=False, kw_only=True)

    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        return self.base


@dataclass(frozen=True)
class DecimalType(_Type):
    base: ClassVar[str] = "DECIMAL"
    precision: int
    scale: int

    def __post_init__(self) -> None:
        shown = f"DECIMAL({self.precision},{self.scale})"
        if self.precision < 1:
            raise SqlError(f"DECIMAL precision must be >= 1: {shown}")
        if self.scale < 0:
            raise SqlError(f"DECIMAL scale must be >= 0: {shown}")
        if self.precision < self.scale:
            raise SqlError(f"DECIMAL precision must be >= scale: {shown}")
        if self.precision > MAX_DECIMAL_PRECISION:
            raise LimitExceeded(f"DECIMAL precision must be <= {MAX_DECIMAL_PRECISION}: {shown}")

    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        return f"DECIMAL({self.precision}, {self.scale})"


@dataclass(frozen=True)
class ArrayType(_Type):
    base: ClassVar[str] = "ARRAY"
    item: SqlType

    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        return f"ARRAY<{self.item.format(quote)}>"


@dataclass(frozen=True)
class MapType(_Type):
    base: ClassVar[str] = "MAP"
    key: SqlType
    value: SqlType

    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        return f"MAP<{self.key.format(quote)}, {self.value.format(quote)}>"


class Field(NamedTuple):
    name: str
    type: SqlType


@dataclass(frozen=True)
class StructType(_Type):
    base: ClassVar[str] = "STRUCT"
    fields: tuple[Field, ...]
    # Whether the names are the exact keys of the data, even those in upper case.
    keeps_case: bool = attribute(default=False, compare=False, repr=False, kw_only=True)

    def __post_init__(self) -> None:
        seen: dict[str, Field] = {}
        for field in self.fields:
            if (first := seen.setdefault(field.name, field)) is not field:
                name = backquoted(field.name)
                raise SqlError(f"Duplicate field names found in STRUCT: '{name} {first.type}' and '{name} {field.type}'")

    def key_of(self, name: str) -> str:
        """Return a field's name as the standard dialect shows it."""
        return name if self.keeps_case else unfolded(name)

    def field(self, name: str) -> Field | None:
        return next((field for field in self.fields if field.name == name), None)

    def format(self, quote: Callable[[str], str] = backquoted) -> str:
        if not self.fields:
            return "STRUCT< >"
        return "STRUCT<" + ", ".join(f"{quote(field.name)} {field.type.format(quote)}" for field in self.fields) + ">"


SqlType: TypeAlias = Primitive | DecimalType | ArrayType | MapType | StructType

BOOLEAN: Final = Primitive("BOOLEAN")
INTEGER: Final = Primitive("INTEGER")
BIGINT: Final = Primitive("BIGINT")
DOUBLE: Final = Primitive("DOUBLE")
STRING: Final = Primitive("STRING")
BYTES: Final = Primitive("BYTES")
DATE: Final = Primitive("DATE")
TIME: Final = Primitive("TIME")
TIMESTAMP: Final = Primitive("TIMESTAMP")

PRIMITIVES: Final = {each.base: each for each in (BOOLEAN, INTEGER, BIGINT, DOUBLE, STRING, BYTES, DATE, TIME, TIMESTAMP)} | {
    "INT": INTEGER,
    "VARCHAR": STRING,
}
ISO_DATE: Final = Primitive("DATE", accepts_text=True)
TIME_US: Final = Primitive("TIME_US")
TIMESTAMP_US: Final = Primitive("TIMESTAMP_US")
TIMESTAMP_TZ: Final = Primitive("TIMESTAMP_TZ")
INTERVAL: Final = Primitive("INTERVAL")
# A type's name must parse to the same type in both dialects, and NUMERIC is DECIMAL(38, 12) in ksqlDB's.
NUMERIC: Final = Primitive("DECFLOAT")
JSON: Final = Primitive("JSON")
JSONB: Final = Primitive("JSONB")
STANDARD_TYPES: Final = {each.base: each for each in (TIME_US, TIMESTAMP_US, TIMESTAMP_TZ, INTERVAL, NUMERIC, JSON, JSONB)}

HEADERS_TYPE: Final = ArrayType(StructType((Field("KEY", STRING), Field("VALUE", BYTES))))


def is_number(sql_type: SqlType | None) -> bool:
    return sql_type is not None and sql_type.base in ("INTEGER", "BIGINT", "DECIMAL", "DOUBLE")


def is_time(sql_type: SqlType | None) -> bool:
    return sql_type in (DATE, TIME, TIMESTAMP)


def has_spellings(sql_type: SqlType | None) -> bool:
    """Whether equal values can differ, as 1.0 and 1.00 do. They are compared by their SORT_KEY."""
    return sql_type in (NUMERIC, INTERVAL, JSONB)


def is_standard_only(sql_type: SqlType | None) -> bool:
    return sql_type is not None and any(one.base in STANDARD_TYPES for one in nested_types(sql_type))


def units_per_ms(sql_type: SqlType | None) -> int:
    return sql_type.units_per_ms if isinstance(sql_type, Primitive) else 1


def nested_types(sql_type: SqlType) -> Iterator[SqlType]:
    """Yield a type and all the types inside it."""
    yield sql_type
    if isinstance(sql_type, ArrayType):
        yield from nested_types(sql_type.item)
    elif isinstance(sql_type, MapType):
        yield from nested_types(sql_type.key)
        yield from nested_types(sql_type.value)
    elif isinstance(sql_type, StructType):
        for field in sql_type.fields:
            yield from nested_types(field.type)


def decimal_type_of(value: Decimal) -> DecimalType:
    """Return the type of a decimal literal. It has at least one digit before the point, so 0.005 is DECIMAL(4, 3)."""
    _, digits, exponent = value.as_tuple()
    assert isinstance(exponent, int)
    scale = max(0, -exponent)
    return DecimalType(max(1, len(digits) + exponent) + scale, scale)
