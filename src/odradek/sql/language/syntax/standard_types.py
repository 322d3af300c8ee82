"""PostgreSQL's type names. A type that the engine lacks is declared as the next wider one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.changes.source_types import SourceType
from odradek.sql.language.types import sql_types as t

if TYPE_CHECKING:
    from odradek.sql.language.syntax.cursor import Cursor

# The name in PostgreSQL's catalog, and the engine's type.
SPELLINGS: Final[dict[str, tuple[str, t.SqlType]]] = {
    spelling: (names.split()[0].lower(), sql_type)
    for names, sql_type in {
        "BOOL BOOLEAN": t.BOOLEAN,
        "INT2 SMALLINT": t.INTEGER,
        "INT4 INT INTEGER": t.INTEGER,
        "INT8 BIGINT": t.BIGINT,
        "FLOAT4 REAL": t.DOUBLE,
        "FLOAT8 FLOAT DOUBLE": t.DOUBLE,
        "NUMERIC DECIMAL": t.NUMERIC,
        "TEXT": t.STRING,
        "VARCHAR": t.STRING,
        "BPCHAR CHAR CHARACTER": t.STRING,
        "UUID": t.STRING,
        "BYTEA": t.BYTES,
        "DATE": t.ISO_DATE,
        "TIME": t.TIME_US,
        "TIMESTAMP": t.TIMESTAMP_US,
        "TIMESTAMPTZ": t.TIMESTAMP_TZ,
        "INTERVAL": t.INTERVAL,
        "JSON": t.JSON,
        "JSONB": t.JSONB,
    }.items()
    for spelling in names.split()
}
_TIMES: Final = ("time", "timestamp", "timestamptz", "interval")
_TIME_DIGITS: Final = 6
_SOURCE_NAMES: Final = {"bpchar": "char", "float4": "real"}


def type_name(cursor: Cursor) -> tuple[str, tuple[int, ...]] | None:
    """Parse the name and the parameters of a type, if it is one of PostgreSQL's."""
    cursor.accept("PG_CATALOG", ".")
    token = cursor.peek()
    if (word := token.unquoted.upper() if token.kind == "quoted" else token.key) not in SPELLINGS:
        return None
    cursor.take()
    name = SPELLINGS[word][0]
    if word == "DOUBLE":
        cursor.accept("PRECISION")
    if name == "bpchar" and cursor.accept("VARYING"):
        name = "varchar"
    sizes = cursor.enclosed(lambda: cursor.integer(word)) if cursor.at("(") else ()
    if name == "timestamp" and cursor.accept("WITH", "TIME", "ZONE"):
        name = "timestamptz"
    if name in ("time", "timestamp"):
        cursor.accept("WITHOUT", "TIME", "ZONE")
    return ("float4" if sizes[0] <= 24 else name, ()) if word == "FLOAT" and sizes else (name, sizes)


def declared_type(name: str, sizes: tuple[int, ...]) -> t.SqlType:
    return t.DecimalType(*(*sizes, 0)[:2]) if name == "numeric" and sizes else SPELLINGS[name.upper()][1]


def narrow_type(cursor: Cursor) -> str | None:
    """The type at the cursor as the text of a `SourceType`, if PostgreSQL would round, pad, limit or normalize its values."""
    start, (name, sizes) = cursor.index, type_name(cursor) or ("", ())
    # Without a length, `char` is `char(1)`, and `bpchar` has any length.
    if name == "bpchar" and cursor.peek(-1).key in ("CHAR", "CHARACTER"):
        sizes = (1,)
    is_array = cursor.at("[") or cursor.at("ARRAY")
    cursor.index = start
    length = sizes[0] if sizes else None
    is_limited = name == "varchar" and length is not None
    is_rounded = name in _TIMES and length is not None and length < _TIME_DIGITS
    if not (is_limited or is_rounded or name in ("int2", "float4", "bpchar", "uuid")):
        return None
    return str(SourceType(_SOURCE_NAMES.get(name, name), length, is_array=is_array))
