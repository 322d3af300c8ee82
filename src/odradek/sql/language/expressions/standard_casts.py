"""PostgreSQL's casts, and its choice of one type for several values."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.typed import Applied, Constant, Operation, Typed, applied, call
from odradek.sql.language.functions.standard import decimals, documents, infinite_dates, intervals, text_forms, timestamps
from odradek.sql.language.functions.standard.intervals import DAY
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION, SECOND_REVISION
from odradek.sql.language.functions.standard.text_forms import fit_integer, is_document, type_name
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, SqlType
from odradek.sql.sqlstates import CANNOT_CAST, INVALID_PARAMETER, TYPE_MISMATCH, DataError

# Within a category, a type converts implicitly to the later ones.
_CATEGORIES: Final = ((t.INTEGER, t.BIGINT, t.NUMERIC, t.DOUBLE), (t.DATE, t.TIMESTAMP_US, t.TIMESTAMP_TZ))
_IN_MICROSECONDS: Final[dict[SqlType, SqlType]] = {t.TIME: t.TIME_US, t.TIMESTAMP: t.TIMESTAMP_US}


class ObservedText(str):
    """The text of a literal that records the type that it is given."""

    inferred: SqlType | None = None
    # Those of the enum whose label it is, or an array of whose labels.
    labels: tuple[str, ...] = ()
    is_label_array = False


class UntypedParameter(ObservedText):
    """Stands for a parameter while its statement is described."""

    is_uuid = False
    is_address = False


def postgres_type(sql_type: SqlType) -> SqlType:
    """A decimal with a known scale and a time in milliseconds are only other representations of PostgreSQL's types."""
    if isinstance(sql_type, ArrayType):
        return ArrayType(postgres_type(sql_type.item))
    return t.NUMERIC if isinstance(sql_type, DecimalType) else _IN_MICROSECONDS.get(sql_type, sql_type)


def known_type(node: Typed) -> SqlType | None:
    """Return None for NULL and for a string literal, which take their types from their context."""
    return None if isinstance(node, Constant) and node.is_literal and node.type == t.STRING else node.type


def category(sql_type: SqlType) -> Sequence[SqlType]:
    """The last type of a category is the preferred one."""
    return next((one for one in _CATEGORIES if sql_type in one), (sql_type,))


def is_implicit(source: SqlType, target: SqlType) -> bool:
    source, target = postgres_type(source), postgres_type(target)
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        return is_implicit(source.item, target.item)
    return target in category(source)[category(source).index(source) :]


def exact_type(sql_type: SqlType | None) -> DecimalType | None:
    """Return the decimal type of a number whose scale is known."""
    if sql_type in (t.INTEGER, t.BIGINT):
        return DecimalType(10 if sql_type == t.INTEGER else 19, 0)
    return sql_type if isinstance(sql_type, DecimalType) else None


def shared_type(one: SqlType | None, other: SqlType | None) -> SqlType | None:
    """Return the type of a CASE or UNION, or None if there is none."""
    if one is None or other is None or one == other:
        return t.BIGINT if one and other and t.units_per_ms(one) != t.units_per_ms(other) else one or other
    if not (is_implicit(one, other) or is_implicit(other, one)):
        return None
    wider, first, second = postgres_type(other if is_implicit(one, other) else one), exact_type(one), exact_type(other)
    if wider == t.NUMERIC and first and second and first.scale == second.scale:
        return DecimalType(max(first.precision, second.precision), first.scale)
    return wider


def type_for_all(nodes: Iterable[Typed], construct: str) -> SqlType:
    result, has_literal = None, False
    for node in nodes:
        has_literal |= known_type(node) != node.type
        if (wider := shared_type(result, known_type(node))) is None and result is not None:
            raise SqlError(
                f"{construct} types {type_name(result)} and {type_name(node.type)} cannot be matched.",
                hint="Add a cast.",
                sqlstate=TYPE_MISMATCH,
            )
        result = wider
    return t.STRING if result is None else postgres_type(result) if has_literal else result


def convert(node: Typed, target: SqlType, dialect: Dialect, revision: int = LATEST_REVISION) -> Typed:
    """Apply an explicit cast. Raises SqlError if there is none, or if a constant does not fit."""
    if isinstance(node, Constant) and isinstance(node.value, ObservedText):
        node.value.inferred = node.value.inferred or target
        if isinstance(node.value, UntypedParameter):
            return Constant(target, None)
    if node.type is None or node.type == target:
        if isinstance(node, Constant):
            return Constant(target, node.value)
        return node if node.type else Operation(target, "{0}", (node,))
    if (function := conversion(node.type, target, dialect, revision)) is None:
        raise SqlError(f"Cannot cast type {type_name(node.type)} to {type_name(target)}.", sqlstate=CANNOT_CAST)
    return applied("CAST", target, function, node)


def attempted(step: Callable[[Typed], Typed], value: Typed) -> Typed:
    """Apply a conversion so that a value which does not fit gives NULL. A type that cannot be converted is still an error."""
    try:
        node = step(value)
    except SqlError as error:
        if not (isinstance(value, Constant) and isinstance(error.__cause__, ValueError | ArithmeticError)):
            raise
        return step(Constant(value.type, None))
    if node is value or not (isinstance(node, Applied) and isinstance(function := node.operands[0], Constant)):
        return node
    return call(node.type, partial(_or_null, function.value), *node.arguments, returns_null=True)


def _or_null(function: Callable[..., Any], *values: Any) -> Any:
    try:
        return function(*values)
    except ValueError, ArithmeticError:
        return None


def as_numeric(node: Typed, dialect: Dialect) -> Typed:
    """Convert to `numeric`, and keep a known scale in the type, because DuckDB can compute with such values."""
    if isinstance(node, Constant) and node.is_literal and node.type == t.INTEGER:
        return Constant(t.decimal_type_of(Decimal(node.value)), Decimal(node.value))
    return convert(node, exact_type(node.type) or t.NUMERIC, dialect)


def assign(node: Typed, target: SqlType, dialect: Dialect) -> Typed:
    """Convert a value for a column. Unlike a cast, this parses only literals."""
    source, wanted = known_type(node), target
    if isinstance(source, ArrayType) and isinstance(wanted, ArrayType):
        source, wanted = source.item, wanted.item
    if (source in (t.STRING, t.BOOLEAN) and wanted not in (source, t.STRING)) or (wanted == t.BOOLEAN and source not in (wanted, None)):
        raise SqlError(
            f"The column is of type {type_name(target)}, but the value is of type {type_name(node.type)}.",
            hint="Add a cast.",
            sqlstate=TYPE_MISMATCH,
        )
    return convert(node, target, dialect)


def _json_scalar(kind: type, text: str) -> Any:
    if not isinstance(value := documents.decoded(text), kind):
        raise DataError(f"cannot cast the jsonb value {text[:100]} to this type", sqlstate=INVALID_PARAMETER)
    return value


_DIRECT: Final[dict[tuple[SqlType, SqlType], Callable[[Any], Any]]] = {
    (t.BOOLEAN, t.INTEGER): int,
    (t.BOOLEAN, t.STRING): documents.quoted,
    (t.INTEGER, t.BOOLEAN): bool,
    (t.INTEGER, t.BIGINT): int,
    (t.BIGINT, t.INTEGER): partial(fit_integer, 32),
    **{(source, t.DOUBLE): float for source in (t.INTEGER, t.BIGINT)},
    **{(source, t.NUMERIC): Decimal for source in (t.INTEGER, t.BIGINT)},
    (t.NUMERIC, t.BIGINT): lambda value: fit_integer(64, int(decimals.rounded(value))),
    (t.NUMERIC, t.DOUBLE): text_forms.as_double,
    (t.DOUBLE, t.BIGINT): lambda value: fit_integer(64, round(value)),
    (t.DOUBLE, t.NUMERIC): lambda value: decimals.checked(Decimal(f"{value:.15g}")),
    (t.DATE, t.TIMESTAMP_US): lambda days: timestamps.in_range(days * DAY),
    (t.TIMESTAMP_US, t.DATE): lambda micros: timestamps.in_range(micros) // DAY,
    (t.TIMESTAMP_US, t.TIME_US): lambda micros: timestamps.in_range(micros) % DAY,
    (t.TIME_US, t.INTERVAL): partial(intervals.interval, 0, 0),
    (t.INTERVAL, t.TIME_US): lambda value: intervals.parts(value)[2] % DAY,
    **dict.fromkeys(_IN_MICROSECONDS.items(), lambda ms: timestamps.in_range(ms * 1000)),
    **{(fine, coarse): text_forms.whole_milliseconds for coarse, fine in _IN_MICROSECONDS.items()},
    (t.JSONB, t.JSON): str,
    (t.JSONB, t.NUMERIC): partial(_json_scalar, Decimal),
    (t.JSONB, t.BOOLEAN): partial(_json_scalar, bool),
}
# The casts that are two others, with the type in between.
_INDIRECT: Final[dict[tuple[SqlType, SqlType], SqlType]] = {
    **{(source, t.INTEGER): t.BIGINT for source in (t.NUMERIC, t.DOUBLE)},
    **{(t.JSONB, target): t.NUMERIC for target in (t.INTEGER, t.BIGINT, t.DOUBLE)},
    **dict.fromkeys([(t.DATE, t.TIMESTAMP_TZ), (t.TIMESTAMP_TZ, t.DATE), (t.TIMESTAMP_TZ, t.TIME_US)], t.TIMESTAMP_US),
}


def conversion(source: SqlType, target: SqlType, dialect: Dialect, revision: int) -> Callable[[Any], Any] | None:
    """Return the cast of a value other than NULL, or None if there is no such cast."""
    function = _finite_conversion(source, target, dialect, revision)
    if function is not None and revision > SECOND_REVISION and (source, target) in infinite_dates.CASTS:
        return infinite_dates.with_infinite(infinite_dates.CASTS[source, target], function)
    return function


def _finite_conversion(source: SqlType, target: SqlType, dialect: Dialect, revision: int) -> Callable[[Any], Any] | None:
    source = t.NUMERIC if isinstance(source, DecimalType) else source
    if source == target:
        return lambda value: value
    if (source, target) == (t.JSON, t.JSONB):
        return text_forms.parser(target, dialect.zone, revision, dialect.date_order)
    if (source, target) in _DIRECT:
        return _DIRECT[source, target]
    if t.STRING in (source, target):
        return (
            text_forms.parser(target, dialect.zone, revision, dialect.date_order)
            if source == t.STRING
            else text_forms.formatter(source, dialect.zone)
        )
    if {source, target} == {t.TIMESTAMP_US, t.TIMESTAMP_TZ}:
        return partial(timestamps.to_instant if target == t.TIMESTAMP_TZ else timestamps.to_local, zone=dialect.zone)
    if source == t.NUMERIC and isinstance(target, DecimalType):
        return partial(decimals.fitted, precision=target.precision, scale=target.scale)
    if is_document(source) and target == t.JSON:
        return text_forms.json_formatter(source, dialect.zone)
    if source.base == target.base:
        return _container_conversion(source, target, dialect, revision)
    between = _INDIRECT.get((source, target)) or _IN_MICROSECONDS.get(source) or postgres_type(target)
    if is_document(source) and target == t.JSONB:
        # The strings of a record can contain NUL, which must not make its other fields unreadable.
        between, revision = t.JSON, FIRST_REVISION
    if between == target:
        return None
    first = conversion(source, between, dialect, revision)
    second = None if first is None else conversion(between, target, dialect, revision)
    if first is None or second is None:
        return None
    return lambda value: second(first(value))


def _container_conversion(source: SqlType, target: SqlType, dialect: Dialect, revision: int) -> Callable[[Any], Any] | None:
    def part(old: SqlType, new: SqlType) -> Callable[[Any], Any]:
        if (function := conversion(old, new, dialect, revision)) is None:
            raise SqlError(f"Cannot cast type {type_name(old)} to {type_name(new)}.", sqlstate=CANNOT_CAST)
        return lambda value: None if value is None else function(value)

    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        item = part(source.item, target.item)
        return lambda values: list(map(item, values))
    if isinstance(source, t.MapType) and isinstance(target, t.MapType):
        key, item = part(source.key, target.key), part(source.value, target.value)
        return lambda entries: {key(name): item(value) for name, value in entries.items()}
    if isinstance(source, t.StructType) and isinstance(target, t.StructType) and dict(source.fields).keys() <= dict(target.fields).keys():
        fields = {name: part(dict(source.fields).get(name, new), new) for name, new in target.fields}
        return lambda struct: {name: function(struct.get(name)) for name, function in fields.items()}
    return None
