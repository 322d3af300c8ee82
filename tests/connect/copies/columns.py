"""The column types of the generated tables, and one comparable form for their values."""

from base64 import b64decode
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal, InvalidOperation
from typing import NamedTuple

EPOCH = datetime.fromisoformat("1970-01-01")


class Type(NamedTuple):
    postgres: str
    mysql: str | None
    sql: str
    values: tuple
    # The fraction digits of a decimal or a timestamp.
    digits: int = 0


def _decimal(precision, scale):
    name = f"DECIMAL({precision}, {scale})"
    return Type(name, name, name, tuple(map(Decimal, ("0", "1.5", "-0.0149", "12.3456", "9876543.2109"))), scale)


def _timestamp(digits):
    times = ("2026-03-29 02:30:00.123456", "1969-12-31 23:59:58.75", "2000-02-29 00:00:00", "2099-12-31 23:59:59.999")
    return Type(f"timestamp({digits})", f"datetime({digits})", "TIMESTAMP", tuple(map(datetime.fromisoformat, times)), digits)


INT = Type("int", "int", "INT", (0, 1, -7, 600, 2**31 - 1, -(2**31)))
BIGINT = Type("bigint", "bigint", "BIGINT", (0, 5, -9, 42, 2**53 + 1, -(2**63)))
VARCHAR = Type("varchar(40)", "varchar(40)", "STRING", ("", "none", "it's", "Žižkov 東京", "null"))
TEXT = VARCHAR._replace(postgres="text", mysql="text")
BYTES = Type("bytea", "blob", "BYTES", (b"", b"\x00\xff", b"abc"))
INTEGERS = Type("int[]", None, "ARRAY<INT>", ([1], [2, -3]))
DATE = Type("date", "date", "DATE", (date(2026, 1, 31), date(1969, 7, 20)))
NUMERIC = _decimal(30, 4)._replace(postgres="numeric")
DOUBLE = Type("float8", "double", "DOUBLE", (0.5, -1e-9, 1e100))
BOOLEAN = Type("boolean", None, "BOOLEAN", (True, False))
# In the order of their precision.
DECIMALS = (_decimal(9, 1), _decimal(10, 2), _decimal(14, 2), _decimal(16, 4))
TIMESTAMPS = (_timestamp(0), _timestamp(3), _timestamp(6))


def large_value(kind, rng):
    """A value that PostgreSQL cannot compress, and so stores out of line."""
    data = rng.randbytes(3_000)
    return data if kind is BYTES else [rng.getrandbits(31) for _ in range(800)] if kind is INTEGERS else data.hex()


def unscaled(data, scale):
    return Decimal(int.from_bytes(b64decode(data) if isinstance(data, str) else data, signed=True)).scaleb(-int(scale))


def decoded(value, kind):
    """Undo the converter's encoding as a user would, who knows only the column's current type."""
    base = kind.sql.partition("(")[0]
    with suppress(ValueError, OverflowError):
        match base, value:
            case "DECIMAL", {"scale": scale, "value": data}:
                return unscaled(data, scale)
            case "DECIMAL", str():
                with suppress(InvalidOperation):
                    return Decimal(value)
                return unscaled(value, kind.digits)
            case "TIMESTAMP", int():
                return EPOCH + timedelta(microseconds=value if kind.digits > 3 else value * 1_000)
            case "TIMESTAMP", str():
                return datetime.fromisoformat(value)
            case "DATE", int():
                return EPOCH.date() + timedelta(days=value)
            case "BYTES", str():
                return b64decode(value)
    return value


def comparable(value):
    """Equal numbers and times have equal text, whatever their types."""
    if isinstance(value, Decimal | float):
        return f"{Decimal(str(value)).normalize() + 0:f}"
    if isinstance(value, datetime) and value.tzinfo:
        value = value.astimezone(UTC).replace(tzinfo=None)
    return str(value)
