"""Decodes the values of parameters into expressions, and infers the types that a client leaves open."""

from __future__ import annotations

import datetime
import json
import re
import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

from odradek.sql import json_values
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.standard import intervals, text_forms, timestamps
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import SelectExpression
from odradek.sql.language.syntax.statements import InsertValues, Statement
from odradek.sql.language.types import sql_types
from odradek.sql.language.types.sql_types import ArrayType, DecimalType, SqlType
from odradek.sql.serving.postgres.wire.messages import INVALID_TEXT, NOT_SUPPORTED, Body, PostgresError
from odradek.sql.serving.postgres.wire.result_values import DAY_MS, EPOCH, EPOCH_DAYS, EPOCH_MICROS, SCALAR_TYPES, UUID, postgres_type
from odradek.sql.serving.postgres.wire.text_to_binary import address_text

UNSPECIFIED: Final = (0, 705)
TEXT_OID: Final = SCALAR_TYPES["STRING"].oid
BIGINT_OID: Final = SCALAR_TYPES["BIGINT"].oid
BOOLEAN_OID: Final = SCALAR_TYPES["BOOLEAN"].oid
INET_OID_BY_TEXT_OID: Final = {TEXT_OID: 869, SCALAR_TYPES["STRING"].array_oid: 1041}
# The types inet and cidr, and their arrays.
_ADDRESS_OIDS: Final = (869, 650)
_ADDRESS_ARRAY_OIDS: Final = (1041, 651)
_INT2_OID: Final = 21
_FLOAT4_OID: Final = 700
# Besides our own types: char, name, int2, oid, json, float4, bpchar, varchar, timestamptz and uuid, and the arrays of some.
_BASE_BY_OID: Final = {one.oid: base for base, one in SCALAR_TYPES.items() if base not in sql_types.STANDARD_TYPES} | {
    **dict.fromkeys((0, 705, 18, 19, 114, 1042, 1043), "STRING"),
    21: "INTEGER",
    26: "BIGINT",
    _FLOAT4_OID: "DOUBLE",
    1184: "TIMESTAMP",
    2950: "UUID",
}
_ITEM_OID_BY_OID: Final = {one.array_oid: one.oid for one in SCALAR_TYPES.values()} | {
    1028: 26,
    1003: 19,
    1005: 21,
    1015: 1043,
    1021: 700,
    2951: 2950,
}
# A parameter that is described with one of these types can stand for a source's type, such as citext or real.
_INEXACT_OIDS: Final = frozenset(
    oid for kind in (SCALAR_TYPES["STRING"], SCALAR_TYPES["DOUBLE"], UUID) for oid in (kind.oid, kind.array_oid)
)
_STANDARD_TYPE_BY_OID: Final[dict[int, SqlType]] = {
    **{oid: sql_types.PRIMITIVES.get(base, sql_types.STRING) for oid, base in _BASE_BY_OID.items()},
    **{SCALAR_TYPES[base].oid: one for base, one in sql_types.STANDARD_TYPES.items()},
}
INVALID_VALUE_ERRORS: Final = (ValueError, TypeError, KeyError, ArithmeticError, RecursionError, struct.error, PostgresError)
_ARRAY_ITEM: Final = re.compile(r'\s*+(?:"((?:[^"\\]|\\.)*+)"|([^",{}]++))\s*+(?:,|\Z)', re.DOTALL)
_TRUTH: Final = dict.fromkeys(("t", "true", "y", "yes", "on", "1"), True) | dict.fromkeys(("f", "false", "n", "no", "off", "0"), False)
_MILLISECOND: Final = datetime.timedelta(milliseconds=1)


def decode_parameter(data: bytes | None, oid: int, *, is_binary: bool, number: int) -> ast.Expression:
    """Raises PostgresError if the type is not supported or the value is invalid."""
    if _ITEM_OID_BY_OID.get(oid, oid) not in _BASE_BY_OID:
        hint = "The database standard has that type." if oid in _STANDARD_TYPE_BY_OID else None
        raise PostgresError(NOT_SUPPORTED, f"parameter ${number} has the type with OID {oid}, which is not supported", hint=hint)
    try:
        if data is None or oid not in _ITEM_OID_BY_OID:
            return _scalar(data, oid, is_binary=is_binary)
        items = _binary_items(data) if is_binary else text_items(data.decode())
        decoded = tuple(_scalar(item, _ITEM_OID_BY_OID[oid], is_binary=is_binary) for item in items)
        return ast.ArrayConstructor(decoded) if decoded else _empty_array(_ITEM_OID_BY_OID[oid])
    except INVALID_VALUE_ERRORS:
        base = _BASE_BY_OID.get(oid, "ARRAY")
        raise PostgresError(INVALID_TEXT, f"parameter ${number} is not a valid {base} value") from None


def standard_parameter(data: bytes | None, oid: int, dialect: Dialect, *, is_binary: bool, is_typed: bool, number: int) -> ast.Expression:
    """Return the literal that a client could have written instead, with a cast if the client chose the type. Raises PostgresError."""
    if dialect.has_uuids and _ITEM_OID_BY_OID.get(oid, oid) not in _STANDARD_TYPE_BY_OID:
        return _source_parameter(data, oid, is_binary=is_binary, number=number)
    sql_type = _standard_type(oid)
    # An inferred type is a guess, which only the client's binary encoding makes binding.
    is_unknown = not is_typed and (oid in _INEXACT_OIDS or (data is not None and not is_binary))
    if data is None:
        return ast.Literal(None, None) if is_unknown else ast.Cast(ast.Literal(None, None), sql_type)
    try:
        text = text_forms.formatter(sql_type, datetime.UTC)(_standard_binary(data, oid)) if is_binary else data.decode()
        if is_unknown:
            return ast.Literal(text, sql_types.STRING)
        if isinstance(sql_type, ArrayType) or sql_type == sql_types.STRING:
            return ast.Cast(ast.Literal(text, sql_types.STRING), sql_type)
        return ast.Literal(text_forms.parser(sql_type, dialect.zone, date_order=dialect.date_order)(text), sql_type)
    except INVALID_VALUE_ERRORS as error:
        raise PostgresError(INVALID_TEXT, f"parameter ${number} is not a valid {text_forms.type_name(sql_type)} value: {error}") from None


def _source_parameter(data: bytes | None, oid: int, *, is_binary: bool, number: int) -> ast.Expression:
    """A value of a type that only the source has, such as an enum, is like a quoted literal: it takes the type of the other operand."""
    if data is None:
        return ast.Literal(None, None)
    if is_binary and oid not in (*_ADDRESS_OIDS, *_ADDRESS_ARRAY_OIDS):
        raise PostgresError(NOT_SUPPORTED, f"parameter ${number} has the type with OID {oid}, which is supported only in the text format")
    try:
        if not is_binary:
            text = data.decode()
        elif oid in _ADDRESS_OIDS:
            text = address_text(data)
        else:
            text = "{" + ",".join("NULL" if item is None else address_text(item) for item in _binary_items(data)) + "}"
    except INVALID_VALUE_ERRORS:
        raise PostgresError(INVALID_TEXT, f"parameter ${number} is not a valid value of the type with OID {oid}") from None
    return ast.Literal(text, sql_types.STRING)


def _standard_binary(data: bytes, oid: int) -> Any:
    if oid in _ITEM_OID_BY_OID:
        return [None if item is None else _standard_binary(item, _ITEM_OID_BY_OID[oid]) for item in _binary_items(data)]
    match _STANDARD_TYPE_BY_OID[oid].base:
        case "TIME_US":
            return struct.unpack("!q", data)[0]
        case "TIMESTAMP_US" | "TIMESTAMP_TZ":
            micros = max(struct.unpack("!q", data)[0], -timestamps.INFINITY)
            return micros if abs(micros) == timestamps.INFINITY else micros + EPOCH_MICROS
        case "INTERVAL":
            return intervals.interval(*reversed(struct.unpack("!qii", data)))
        case "JSONB":
            return data.removeprefix(b"\1").decode()
    return _from_binary(data, _BASE_BY_OID[oid], oid)


def column_decoder(sql_type: SqlType, dialect: Dialect, *, is_binary: bool, is_real: bool) -> Callable[[bytes], Any]:
    """Return the function that reads a value of COPY. It raises one of INVALID_VALUE_ERRORS."""
    if text_forms.is_document(sql_type):
        from_json = json_values.value_from_json(sql_type)
        return lambda data: from_json(json.loads(data, parse_float=Decimal))
    parse, oid = text_forms.parser(sql_type, dialect.zone, date_order=dialect.date_order), postgres_type(sql_type).oid
    if is_binary:
        # The text form applies the column's scale and range.
        as_text = text_forms.formatter(_standard_type(oid), datetime.UTC)
        narrow_oids = {2: _INT2_OID} if sql_type == sql_types.INTEGER else {4: _FLOAT4_OID} if is_real else {}
        return lambda data: parse(as_text(_standard_binary(data, narrow_oids.get(len(data), oid))))
    if sql_type == sql_types.TIMESTAMP and not dialect.is_standard:
        # As in this dialect's literals, an offset converts the time to UTC.
        return lambda data: text_forms.whole_milliseconds(timestamps.parse_timestamp(data.decode(), datetime.UTC))
    return lambda data: parse(data.decode())


def _standard_type(oid: int) -> SqlType:
    if oid in _ITEM_OID_BY_OID:
        return ArrayType(_standard_type(_ITEM_OID_BY_OID[oid]))
    if oid not in _STANDARD_TYPE_BY_OID:
        raise PostgresError(NOT_SUPPORTED, f"a parameter has the type with OID {oid}, which is not supported")
    return _STANDARD_TYPE_BY_OID[oid]


def array_type_of(oid: int) -> SqlType | None:
    """In the standard dialect. None unless it is an array that the engine has."""
    return _standard_type(oid) if _ITEM_OID_BY_OID.get(oid) in _STANDARD_TYPE_BY_OID else None


def truth_of(value: ast.Literal) -> bool | None:
    """None unless it is a boolean, or the text of one."""
    return _TRUTH.get(str(value.value).strip().lower())


def placeholder(oid: int) -> ast.Expression:
    """Return a value of a type, with which a statement can be described before it is bound."""
    if oid in _ITEM_OID_BY_OID:
        return ast.ArrayConstructor((placeholder(_ITEM_OID_BY_OID[oid]),))
    base = _BASE_BY_OID.get(oid, "STRING")
    return _literal({"BOOLEAN": False, "DOUBLE": 0.0, "DECIMAL": Decimal(0), "STRING": "", "UUID": "", "BYTES": b""}.get(base, 0), base)


def widened(statement: Statement, values: Sequence[ast.Expression], oids: Sequence[int]) -> list[ast.Expression]:
    """Make an int8 parameter a BIGINT where its width affects the result: in arithmetic, and as a result column."""
    numbers: set[int] = set()
    for node in nodes_of(statement) if BIGINT_OID in oids else ():
        if isinstance(node, ast.Arithmetic):
            numbers.update(one.number for one in nodes_of(node) if isinstance(one, ast.Parameter))
        elif isinstance(node, SelectExpression) and isinstance(node.expression, ast.Parameter):
            numbers.add(node.expression.number)
    wide = {number for number, oid in enumerate(oids, 1) if oid == BIGINT_OID and number in numbers}
    return [
        ast.Literal(one.value, sql_types.BIGINT) if number in wide and isinstance(one, ast.Literal) and type(one.value) is int else one
        for number, one in enumerate(values, 1)
    ]


def inferred_oids(statement: Statement, column_types: Mapping[str, SqlType]) -> dict[int, int]:
    """Map parameter numbers to types, from a cast or from the column with which a parameter is compared or into which it is inserted."""
    found: dict[int, int] = {}

    def type_of(expression: ast.Expression) -> SqlType | None:
        if isinstance(expression, ast.Literal | ast.Cast):
            return expression.type
        if isinstance(expression, ast.Dereference) and isinstance(base := type_of(expression.base), sql_types.StructType):
            return field.type if (field := base.field(expression.name)) else None
        return column_types.get(expression.name.upper()) if isinstance(expression, ast.ColumnRef) else None

    for parameter, sql_type in _contexts(statement, type_of, list(column_types.values())):
        if isinstance(parameter, ast.Parameter) and sql_type is not None:
            found.setdefault(parameter.number, postgres_type(sql_type).oid)
    return found


def cast_oids(text: str) -> dict[int, int]:
    """Map the parameters of a catalog query to the types of their casts, as in `$1::oid[]`."""
    known = {name: (one.oid, one.array_oid) for one in SCALAR_TYPES.values() for name in (one.name, one.sql_name)}
    known |= {"oid": (26, 1028), "int": known["int4"], "name": known["text"]} | dict.fromkeys(("int2", "smallint"), (_INT2_OID, 1005))
    casts = re.findall(r"\$([0-9]{1,5})::(\w+)(\[)?", text.lower())
    return {int(number): known[name][bool(bracket)] for number, name, bracket in casts if name in known}


def _contexts(
    statement: Statement, type_of: Callable[[ast.Expression], SqlType | None], in_order: list[SqlType]
) -> Iterator[tuple[ast.Expression, SqlType | None]]:
    for node in nodes_of(statement):
        match node:
            case ast.Cast(operand, sql_type):
                yield operand, sql_type
            case ast.Comparison(_, left, right) | ast.Arithmetic("+" | "-" | "*" | "/" | "%", left, right):
                yield from ((left, type_of(right)), (right, type_of(left)))
            case ast.Between(operand, low, high):
                yield from ((low, type_of(operand)), (high, type_of(operand)))
            case ast.InList(operand, values):
                yield from ((value, type_of(operand)) for value in values)
            case ast.FunctionCall("ARRAY_CONTAINS", (array, item)) if item_type := type_of(item):
                yield array, ArrayType(item_type)
            case InsertValues(_, columns, rows):
                types = [type_of(ast.ColumnRef(name)) for name in columns] or in_order
                for row in rows:
                    yield from zip(row, types, strict=False)


def _scalar(data: bytes | None, oid: int, *, is_binary: bool) -> ast.Expression:
    if data is None:
        return ast.Literal(None, None)
    base = _BASE_BY_OID[oid]
    return _literal(_from_binary(data, base, oid) if is_binary else _from_text(data.decode(), base), base)


def _literal(value: Any, base: str) -> ast.Expression:
    if base == "DECIMAL":
        if not value.is_finite() or max(abs(value.adjusted()), len(value.as_tuple().digits)) > sql_types.MAX_DECIMAL_PRECISION // 2:
            raise ValueError(value)
        plain = Decimal(format(value, "f"))
        return ast.Literal(plain, sql_types.decimal_type_of(plain))
    if base in ("INTEGER", "BIGINT"):
        if not -(2**63) <= value < 2**63:
            raise ValueError(value)
        # A client's int8 also fits an INTEGER column or key, as the same number in the text would.
        return ast.Literal(value, sql_types.INTEGER if -(2**31) <= value < 2**31 else sql_types.BIGINT)
    return ast.Literal(value, sql_types.PRIMITIVES.get(base, sql_types.STRING))


def _empty_array(item_oid: int) -> ast.Expression:
    """The dialect has no literal for an empty array."""
    item_type = sql_types.PRIMITIVES.get(_BASE_BY_OID[item_oid], DecimalType(1, 0))
    one = ast.ArrayConstructor((ast.Cast(placeholder(item_oid), item_type),))
    return ast.FunctionCall("ARRAY_EXCEPT", (one, one))


def _from_text(text: str, base: str) -> Any:
    match base:
        case "BOOLEAN":
            return _TRUTH[text.strip().lower()]
        case "INTEGER" | "BIGINT":
            return int(text)
        case "DOUBLE":
            return float(text)
        case "DECIMAL":
            return Decimal(text)
        case "BYTES":
            return bytes.fromhex(text[2:]) if text.startswith("\\x") else text.encode()
        case "DATE":
            return (datetime.date.fromisoformat(text.strip()[:10]) - EPOCH.date()).days
        case "TIME":
            return _from_text(f"1970-01-01 {text.strip()}", "TIMESTAMP") % DAY_MS
        case "TIMESTAMP":
            parsed = datetime.datetime.fromisoformat(text.strip())
            return (parsed.replace(tzinfo=None) - (parsed.utcoffset() or datetime.timedelta()) - EPOCH) // _MILLISECOND
    return text


def _from_binary(data: bytes, base: str, oid: int) -> Any:
    match base:
        case "BOOLEAN":
            return struct.unpack("?", data)[0]
        case "INTEGER" | "BIGINT":
            return struct.unpack({21: "!h", 23: "!i", 26: "!I"}.get(oid, "!q"), data)[0]
        case "DOUBLE":
            return struct.unpack("!f" if oid == _FLOAT4_OID else "!d", data)[0]
        case "DECIMAL":
            return _from_numeric(data)
        case "BYTES":
            return data
        case "DATE":
            return struct.unpack("!i", data)[0] + EPOCH_DAYS
        case "TIME":
            return struct.unpack("!q", data)[0] // 1000 % DAY_MS
        case "TIMESTAMP":
            return struct.unpack("!q", data)[0] // 1000 + EPOCH_DAYS * DAY_MS
        case "UUID":
            return "-".join(part.hex() for part in struct.unpack("4s2s2s2s6s", data))
    return data.decode()


def _from_numeric(data: bytes) -> Decimal:
    count, weight, sign, scale = struct.unpack_from("!HhHH", data)
    digits = struct.unpack(f"!{count}H", data[8:])
    if sign not in (0, 0x4000) or any(digit > 9999 for digit in digits):
        raise ValueError(sign)
    exact = Decimal(f"{'-' if sign else ''}0{''.join(f'{digit:04}' for digit in digits)}E{4 * (weight + 1 - count)}")
    return Decimal(format(exact, f".{scale}f"))


def _binary_items(data: bytes) -> list[bytes | None]:
    body = Body(data)
    dimensions, _, _ = body.int32(), body.int32(), body.int32()
    if dimensions not in (0, 1):
        raise ValueError(dimensions)
    count, _ = (body.int32(), body.int32()) if dimensions else (0, 0)
    return [body.sized() for _ in range(count)]


def text_items(text: str) -> Iterator[bytes | None]:
    text = text.strip()
    if not (text.startswith("{") and text.endswith("}")):
        raise ValueError(text)
    inside, position = text[1:-1].strip(), 0
    while position < len(inside):
        if (match := _ARRAY_ITEM.match(inside, position)) is None:
            raise ValueError(text)
        position = match.end()
        if match[1] is not None:
            yield re.sub(r"\\(.)", r"\1", match[1], flags=re.DOTALL).encode()
        else:
            yield None if match[2].strip().upper() == "NULL" else match[2].strip().encode()
