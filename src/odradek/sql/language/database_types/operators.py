"""The table of casts, operators and functions for source types. A use that it lacks is an error.

A type is named as in `SourceType`, and an array like its elements. The engine's own types are `integer`, `numeric`, `double`, `boolean`,
`json`, `other` and the three names of `PLAIN_TEXT`. A quoted literal or NULL is `unknown`, and takes the type of the other operands.
`functions/source/behaviors.py` has what needs only one type: its equality, its order and its cast to text.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from odradek.sql.language.database_types.operands import MYSQL_TEXTS, Value
from odradek.sql.language.syntax.expressions import TRUNCATE_EACH
from odradek.sql.language.syntax.json_rows import TO_JSON_FUNCTIONS
from odradek.sql.language.types.sql_types import ArrayType, SqlType

UNKNOWN: Final = "unknown"
PLAIN_TEXT: Final = ("text", "varchar", "text or varchar")
NUMBERS: Final = ("integer", "numeric", "double")
# PostgreSQL combines these with text. A constant of the type text adapts to any other type, because clients see such columns as text.
STRINGS: Final = (*PLAIN_TEXT, "char", "citext")
# The source would reject these beside a column of text. Their values are exact, so we treat that text as such a value.
LABELS: Final = ("enum", "uuid", "mysql uuid")
_OWN_TYPES: Final = {
    "STRING": "text", "INTEGER": "integer", "BIGINT": "integer", "DECIMAL": "numeric", "DECFLOAT": "numeric", "DOUBLE": "double",
    "BOOLEAN": "boolean", "JSON": "json", "JSONB": "json",
}  # fmt: skip


def own_name(sql_type: SqlType | None) -> str:
    element = sql_type.item if isinstance(sql_type, ArrayType) else sql_type
    return "other" if element is None else _OWN_TYPES.get(element.base, "other")


def name_of(value: Value) -> str:
    if value.is_unknown:
        return UNKNOWN
    name = own_name(value.sql_type) if value.type is None else value.type.name
    if name == "text":
        return {False: "text", True: "varchar", None: "text or varchar"}[value.is_varchar]
    # MySQL compares and combines an enum or a set as text.
    return "mysql text" if name in MYSQL_TEXTS else name


class Conversion(NamedTuple):
    """`function` is the `SOURCE_` function that prepares the value for the engine's own cast, if it needs one."""

    function: str | None = None
    is_implicit: bool = False


_IMPLICIT: Final = Conversion(is_implicit=True)
# By source and target. An implicit cast also decides the type of CASE, COALESCE, an array and a set operation.
CASTS: Final[Mapping[tuple[str, str], Conversion]] = {
    ("char", "text"): Conversion("AS_TEXT", is_implicit=True),
    ("text", "char"): _IMPLICIT,
    ("citext", "text"): _IMPLICIT,
    ("text", "nondeterministic text"): _IMPLICIT,
    **{(name, "text"): _IMPLICIT for name in LABELS},
    ("cidr", "inet"): Conversion("AS_INET", is_implicit=True),
    ("integer", "numeric"): _IMPLICIT,
    ("integer", "double"): _IMPLICIT,
    ("numeric", "double"): _IMPLICIT,
    ("integer", "float4"): _IMPLICIT,
    ("numeric", "float4"): _IMPLICIT,
    ("float4", "double"): Conversion("EXACT_REAL", is_implicit=True),
    ("float4", "integer"): Conversion("EXACT_REAL"),
    ("float4", "numeric"): Conversion("ROUNDED_REAL"),
    ("float4", "text"): Conversion("REAL_TEXT"),
    **{("mysql float4", name): Conversion("EXACT_REAL") for name in NUMBERS},
    ("integer", "oid"): _IMPLICIT,
    **{("oid", name): Conversion() for name in NUMBERS},
    ("money", "numeric"): Conversion(),
    ("money text", "numeric"): Conversion("AMOUNT"),
    ("hstore text", "json"): Conversion("HSTORE_JSON"),
    **{("mysql bit bytes", name): Conversion("BIT_NUMBER") for name in NUMBERS},
}

# The type in which operands of two different types are compared, in either order. A type also compares with itself.
COMPARISONS: Final[Mapping[tuple[str, str], str]] = {
    **{("citext", name): "text" for name in (*PLAIN_TEXT, "char")},
    ("char", "text"): "text",
    ("char", "varchar"): "char",
    # The two rules above agree unless the text ends with a space, and such a value fails.
    ("char", "text or varchar"): "text",
    **{(label, name): label for label in LABELS for name in PLAIN_TEXT},
    ("cidr", "cidr"): "inet",
    ("cidr", UNKNOWN): "inet",
    ("cidr", "inet"): "inet",
    **{(real, name): "double" for real in ("float4", "mysql float4") for name in NUMBERS},
    ("mysql float4", UNKNOWN): "double",
    ("oid", "integer"): "integer",
    ("mysql bit bytes", "integer"): "numeric",
    ("mysql bit bytes", "boolean"): "numeric",
}

# By the types of the subject and the pattern of LIKE or a regular expression: the type by whose rules they match.
PATTERNS: Final[Mapping[tuple[str, str], str]] = {
    **{(subject, pattern): "text" for subject in (*PLAIN_TEXT, "char", *LABELS, UNKNOWN) for pattern in (*STRINGS, UNKNOWN)},
    **{("citext", pattern): "citext" for pattern in (*STRINGS, UNKNOWN)},
    (UNKNOWN, "citext"): "citext",
    ("mysql text", UNKNOWN): "mysql text",
    (UNKNOWN, "mysql text"): "mysql text",
    ("mysql text", "mysql text"): "mysql text",
}

# The types that `||` casts to text, besides those that text functions accept. Others, such as ltree, have their own operator.
CONCATENATED: Final = ("inet", "cidr", "macaddr", "macaddr8", "float4", "oid")
# These return a real if all their operands are reals. Any other operator or function of numbers widens a real to a double.
REAL_OPERATORS: Final = ("+", "-", "*", "/", "@", "ABS", "SUM")


class Rule(Enum):
    """What a function does with its arguments. One without a rule accepts only numbers, plain text and UUIDs."""

    # Uses only whether a value is NULL, or the size of an array.
    COUNTS = auto()
    # Returns its first argument's value from some row, or a part of it if it is an array.
    SELECTS = auto()
    COLLECTS = auto()
    EXPLODES = auto()
    # Returns one of its arguments, or an array of all their elements.
    UNIFIES = auto()
    SHIFTS = auto()
    NULL_IF = auto()
    EXTREME = auto()
    # Returns its first argument from the row where the second is an extreme.
    AT_EXTREME = auto()
    # Returns a value by its position in the order of WITHIN GROUP.
    PICKS_IN_ORDER = auto()
    # Orders its arguments in a way that no key can replace.
    ORDERS = auto()
    # Uses the printed form of any type.
    PRINTS = auto()
    TO_JSON = auto()
    # Casts its arguments to text, and does not compare them.
    READS_TEXT = auto()
    # The same, except that it counts the padding of a char.
    READS_BYTES = auto()
    # Casts its arguments to text, and looks for one in another. citext has other versions of most of these.
    SEARCHES = auto()
    # Takes an inet or a cidr, as it prints.
    READS_ADDRESS = auto()
    # Has a result for a real that differs from that for the double.
    FORMATS_NUMBER = auto()


_RULES: Final = {
    Rule.COUNTS: "COUNT GROUPING NUM_NULLS NUM_NONNULLS CARDINALITY ARRAY_LENGTH ARRAY_UPPER ARRAY_LOWER GENERATE_SUBSCRIPTS",
    Rule.SELECTS: "ANY_VALUE FIRST_VALUE LAST_VALUE NTH_VALUE ARRAY_SLICE TRIM_ARRAY WITH_ORDINALITY",
    Rule.COLLECTS: "ARRAY_AGG COLLECT_LIST",
    Rule.EXPLODES: "EXPLODE UNNEST",
    Rule.UNIFIES: "COALESCE IFNULL ARRAY_CAT ARRAY_APPEND ARRAY_PREPEND",
    Rule.SHIFTS: "LAG LEAD",
    Rule.NULL_IF: "NULLIF",
    Rule.EXTREME: "MIN MAX GREATEST LEAST",
    Rule.AT_EXTREME: "ARG_MAX ARG_MIN MAX_BY MIN_BY",
    Rule.PICKS_IN_ORDER: "MODE PERCENTILE_DISC",
    Rule.ORDERS: "TOPK TOPKDISTINCT ARRAY_MIN ARRAY_MAX ARRAY_SORT MEDIAN QUANTILE_DISC",
    Rule.PRINTS: "CONCAT CONCAT_WS FORMAT ARRAY_TO_STRING ARRAY_JOIN",
    Rule.TO_JSON: " ".join(TO_JSON_FUNCTIONS),
    Rule.READS_TEXT: (
        "LOWER UPPER LCASE UCASE INITCAP LENGTH LEN CHAR_LENGTH CHARACTER_LENGTH BIT_LENGTH SUBSTRING SUBSTR LEFT RIGHT TRIM BTRIM LTRIM "
        f"RTRIM LPAD RPAD REPEAT REVERSE MD5 ASCII STRING_AGG LIKE_ESCAPE OVERLAY UUID_TEXT {TRUNCATE_EACH}"
    ),
    Rule.READS_BYTES: "OCTET_LENGTH",
    Rule.SEARCHES: (
        "REPLACE SPLIT_PART STRPOS TRANSLATE STARTS_WITH STRING_TO_ARRAY STRING_TO_TABLE REGEXP_COUNT REGEXP_INSTR REGEXP_LIKE "
        "REGEXP_MATCH REGEXP_MATCHES REGEXP_REPLACE REGEXP_SPLIT_TO_ARRAY REGEXP_SPLIT_TO_TABLE REGEXP_SUBSTR"
    ),
    Rule.READS_ADDRESS: "HOST",
    Rule.FORMATS_NUMBER: "TO_CHAR QUOTE_LITERAL QUOTE_NULLABLE",
}
FUNCTIONS: Final[Mapping[str, Rule]] = {name: rule for rule, names in _RULES.items() for name in names.split()}
# The searches for which citext has no version of its own.
CASE_SENSITIVE_SEARCHES: Final = ("STARTS_WITH", "STRING_TO_ARRAY", "STRING_TO_TABLE", "SUBSTRING")
