"""The rules of CAST."""

from __future__ import annotations

from collections.abc import Callable
from decimal import ROUND_HALF_UP, Context, Decimal
from functools import partial
from typing import Any, Final

from odradek.base.java.calendar import (
    DAY_MS,
)
from odradek.sql.errors import WrongType
from odradek.sql.language.dialect import KSQLDB
from odradek.sql.language.expressions.standard_casts import conversion
from odradek.sql.language.expressions.typed import Constant, Operation, Typed, folded
from odradek.sql.language.functions import iso_time, java_numbers
from odradek.sql.language.functions.java_numbers import (
    BIGINT_MAX,
    BIGINT_MIN,
    INT_MAX,
    INT_MIN,
    SPACES,
    integer_fitter,
    wrap_bigint,
    wrap_int,
)
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION
from odradek.sql.language.functions.values import parse_base64, text_converter, to_text
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BYTES,
    DOUBLE,
    INTEGER,
    STRING,
    ArrayType,
    DecimalType,
    MapType,
    SqlType,
    StructType,
    is_standard_only,
)
from odradek.sql.sqlstates import NOT_SUPPORTED

__all__ = ["ConversionError", "cast", "caster", "parse_boolean", "to_text"]


class ConversionError(WrongType):
    """A cast, or the implicit conversion of a list of expressions, is not possible."""

    # Whether the message starts with the kind of clause.
    has_prefix = False


class UnsupportedCast(ConversionError):
    sqlstate = NOT_SUPPORTED


def parse_boolean(text: str) -> bool | None:
    """Accept any prefix of `true`, `yes`, `false` or `no`. As in ksqlDB, text after a whole word is not accepted."""
    if word := text.strip(SPACES).lower():
        if "true".startswith(word) or "yes".startswith(word):
            return True
        if "false".startswith(word) or "no".startswith(word):
            return False
    return None


def _same(value: Any) -> Any:
    return value


_as_int: Final = integer_fitter(32, wraps=False)
_as_bigint: Final = integer_fitter(64, wraps=False)
_WRAPPING_CASTS: Final[dict[tuple[str, str], Callable[[Any], Any]]] = {
    ("BIGINT", "INTEGER"): wrap_int,
    ("DECIMAL", "INTEGER"): lambda value: wrap_int(int(value)),
    ("DECIMAL", "BIGINT"): lambda value: wrap_bigint(int(value)),
    ("DOUBLE", "INTEGER"): partial(java_numbers.truncate_double, low=INT_MIN, high=INT_MAX),
    ("DOUBLE", "BIGINT"): java_numbers.truncate_double,
    ("TIMESTAMP", "DATE"): lambda ms: wrap_int(ms // DAY_MS),
}
_SCALAR_CASTS: Final[dict[tuple[str, str], Callable[[Any], Any]]] = {
    ("BIGINT", "INTEGER"): _as_int,
    **{(source, "INTEGER"): lambda value: _as_int(int(value)) for source in ("DECIMAL", "DOUBLE")},
    **{(source, "BIGINT"): lambda value: _as_bigint(int(value)) for source in ("DECIMAL", "DOUBLE")},
    ("TIMESTAMP", "DATE"): lambda ms: _as_int(ms // DAY_MS),
    ("INTEGER", "BIGINT"): _same,
    ("INTEGER", "DOUBLE"): float,
    ("BIGINT", "DOUBLE"): float,
    ("DECIMAL", "DOUBLE"): float,
    ("STRING", "BOOLEAN"): lambda text: parse_boolean(text) is True,
    ("STRING", "INTEGER"): partial(java_numbers.parse_integer, low=INT_MIN, high=INT_MAX),
    ("STRING", "BIGINT"): partial(java_numbers.parse_integer, low=BIGINT_MIN, high=BIGINT_MAX),
    ("STRING", "DOUBLE"): java_numbers.parse_double,
    ("STRING", "BYTES"): parse_base64,
    ("STRING", "DATE"): iso_time.parse_date,
    ("STRING", "TIME"): iso_time.parse_time,
    ("STRING", "TIMESTAMP"): iso_time.parse_timestamp,
    ("TIMESTAMP", "TIME"): lambda ms: ms % DAY_MS,
    ("DATE", "TIMESTAMP"): lambda days: days * DAY_MS,
}
_TO_DECIMAL: Final[dict[str, Callable[[Any], Decimal]]] = {
    "INTEGER": Decimal,
    "BIGINT": Decimal,
    "DECIMAL": _same,
    "STRING": java_numbers.parse_decimal,
}


def cast(node: Typed, target: SqlType | None, wraps: bool = False) -> Typed:
    """Convert a typed expression. Raises ConversionError if no value of its type can be converted."""
    if target is None or node.type == target:
        return node
    if node.type is None or (node.type, target) == (INTEGER, BIGINT):
        return Constant(target, node.value) if isinstance(node, Constant) else Operation(target, "{0}", (node,))
    return folded(target, caster(node.type, target, wraps), node)


def caster(source: SqlType, target: SqlType, wraps: bool = False) -> Callable[[Any], Any]:
    """Return the conversion for a value that is not NULL. It raises ValueError or ArithmeticError for a value that does not fit."""
    if (convert := _caster(source, target, wraps)) is None:
        raise UnsupportedCast(f"Cast of {source} to {target} is not supported").expecting(target)
    return convert


def _caster(source: SqlType, target: SqlType, wraps: bool) -> Callable[[Any], Any] | None:
    if source == target:
        return _same
    if is_standard_only(source) or is_standard_only(target):
        return conversion(source, target, KSQLDB, FIRST_REVISION)
    if target == STRING:
        return None if source == BYTES else text_converter(source)
    if isinstance(target, DecimalType):
        return _decimal_caster(source, target)
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        item = _nullable_caster(source.item, target.item, wraps)
        return None if item is None else lambda array: [item(value) for value in array]
    if isinstance(source, MapType) and isinstance(target, MapType):
        key_of, value_of = _nullable_caster(source.key, target.key, wraps), _nullable_caster(source.value, target.value, wraps)
        if key_of is not None and value_of is not None:
            return lambda entries: {key_of(key): value_of(value) for key, value in entries.items()}
    if isinstance(source, StructType) and isinstance(target, StructType):
        source_types = dict(source.fields)
        fields = {name: each for name, part in target.fields if (each := _nullable_caster(source_types.get(name, part), part, wraps))}
        if len(fields) == len(target.fields):
            return lambda struct: {name: convert(struct.get(name)) for name, convert in fields.items()}
    return (_SCALAR_CASTS | _WRAPPING_CASTS if wraps else _SCALAR_CASTS).get((source.base, target.base))


def _decimal_caster(source: SqlType, target: DecimalType) -> Callable[[Any], Any] | None:
    if source != DOUBLE and source.base not in _TO_DECIMAL:
        return None
    # Java rounds a double to the precision first, so 1.005 becomes 1.01 although the nearest double is below 1.005.
    to_decimal = _TO_DECIMAL.get(source.base) or Context(target.precision, ROUND_HALF_UP).create_decimal_from_float
    return lambda value: java_numbers.fit_decimal(to_decimal(value), target.precision, target.scale)


def _nullable_caster(source: SqlType, target: SqlType, wraps: bool) -> Callable[[Any], Any] | None:
    convert = _caster(source, target, wraps)
    return None if convert is None else lambda value: None if value is None else convert(value)
