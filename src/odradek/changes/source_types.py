"""The type of a column in its source database, where the type of its events does not determine how its values compare or print.

Sources publish it as text, such as `char(5)`, `inet[]`, `enum("low","high")` or `mysql text collate utf8mb4_general_ci`. Catalogs and the
plans of views store that text, so its form is fixed. Any text parses, and an unknown name means a type about which nothing is known.

A PostgreSQL collation is its locale, or `ORDER/CASE` if different locales sort text and change its case. An ICU locale ends in `-x-icu`.
A column that declares the locale of its database repeats the CASE, as in `C/C`, to distinguish it from one that inherits that locale.
If the source has described a collation, `#` and the id of that description follow its name, or its `ORDER`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from odradek.changes.column_types import connect_name
from odradek.changes.envelopes import field_type
from odradek.values.model import Type

_TEXT: Final = re.compile(r"(?P<name>.*?)(\((?P<arguments>.*)\))?( collate (?P<collation>[^()]*?))?(?P<array>\[\])?", re.DOTALL)
_CODE_POINT_ORDER: Final = re.compile(r"|C|POSIX|C\.utf-?8|PG_UNICODE_FAST", re.IGNORECASE)
# Among the types of a table, this key has the default collation of its database, unless that is the standard dialect's own.
DATABASE_COLLATION: Final = ""
_WITH_DATABASE: Final = re.compile(r"database (?P<collation>[^;]*);(?P<type>.*)", re.DOTALL)
_SCHEMA_NAMES: Final = {
    "io.debezium.data.Enum": "enum", "io.debezium.data.EnumSet": "set", "io.debezium.data.Uuid": "uuid", "io.debezium.data.Xml": "xml",
    "io.debezium.data.Ltree": "ltree", "io.debezium.data.Tsvector": "tsvector", "io.debezium.data.Bits": "bit",
    "io.debezium.time.ZonedTime": "timetz",
}  # fmt: skip
# By the name that Debezium's column.propagate.source.type adds.
_RANGES: Final = ("int4range", "int8range", "numrange", "daterange", "tsrange", "tstzrange")
_PROPAGATED_NAMES: Final = {"bpchar": "char"} | {name: name for name in ("citext", "inet", "cidr", "macaddr", "macaddr8", *_RANGES)}
# PostgreSQL's types that arrive as structs. It compares some of them by their area or their number of points.
GEOMETRIES: Final = frozenset({"point", "line", "lseg", "box", "path", "polygon", "circle", "geometry", "geography"})
_DESCRIPTION: Final = re.compile(r"#(?P<id>[0-9a-f]{16})")
# These MySQL collations are implemented for all characters.
_BUILT_IN: Final = re.compile(r"(utf8|utf8mb3|utf8mb4|ascii)_((nopad_|0900_)?bin|general_(nopad_)?ci)|latin1_swedish_(nopad_)?ci")
ICU_SUFFIX: Final = "-x-icu"
# An ORDER that no source describes.
UNKNOWN_ORDER: Final = "unknown"
_CACHED_MAX: Final = 1_024


class SourceTable(msgspec.Struct, frozen=True):
    """`types` has the columns whose events hide how they compare or print, such as `char(5)`. None if they exceed a size limit."""

    types: dict[str, str] | None = None


class SourceType(NamedTuple):
    """`name` is PostgreSQL's, or MySQL's after `mysql `. `labels` has the members of an enum or a set in their order, if they are known."""

    name: str
    length: int | None = None
    labels: tuple[str, ...] = ()
    collation: str = ""
    is_array: bool = False
    # Whether the source has no further labels. Only the SQL binder sets it, and the text omits it.
    has_all_labels: bool = False

    def __str__(self) -> str:
        text = self.name
        if self.length is not None:
            text += f"({self.length})"
        elif self.labels:
            text += f"({','.join(json.dumps(label, ensure_ascii=False) for label in self.labels)})"
        if self.collation:
            text += f" collate {re.sub('[()]', '', self.collation)}"
        return f"{text}[]" if self.is_array else text

    @property
    def is_mysql(self) -> bool:
        return self.name.startswith("mysql ")

    @property
    def element(self) -> SourceType:
        return self._replace(is_array=False)

    @property
    def shown(self) -> str:
        """The type in a message."""
        collation = "" if sorts_by_code_point(self.collation) else order_name(self.collation)
        return str(self._replace(name=self.name.removeprefix("mysql "), labels=(), collation=collation))


@lru_cache(maxsize=_CACHED_MAX)
def parse_source_type(text: str) -> SourceType:
    parts = _TEXT.fullmatch(text)
    assert parts is not None, "the name matches any text"
    arguments: list[object] = []
    with suppress(ValueError):
        arguments = json.loads(f"[{parts['arguments'] or ''}]")
    length = next((argument for argument in arguments if isinstance(argument, int)), None)
    labels = tuple(argument for argument in arguments if isinstance(argument, str))
    return SourceType(parts["name"], length, labels, parts["collation"] or "", parts["array"] is not None)


def sorts_by_code_point(collation: str) -> bool:
    """For a PostgreSQL collation."""
    return _CODE_POINT_ORDER.fullmatch(collation.partition("/")[0]) is not None


def declared_collation(collation: str, database_collation: str) -> str:
    """The name of a collation that a column declares. It differs from the default's, which would yield to any other collation."""
    if collation != database_collation:
        return collation
    case_locale = collation.rpartition("/")[2]
    return f"{collation}/{case_locale}"


def order_name(collation: str) -> str:
    """The name under which a source describes the order of a collation."""
    return without_descriptions(collation).partition("/")[0]


def description_id(collation: str) -> str | None:
    found = _DESCRIPTION.search(collation.partition("/")[0])
    return None if found is None else found["id"]


def without_descriptions(collation: str) -> str:
    return _DESCRIPTION.sub("", collation)


def described_collations(source_types: Mapping[str, str]) -> set[str]:
    """The names of the collations that need a description, given the types of a table."""
    names = {source_types.get(DATABASE_COLLATION, "")}
    names |= {parse_source_type(text).collation for field, text in source_types.items() if field != DATABASE_COLLATION}
    return {order_name(name) for name in names if not (sorts_by_code_point(name) or _BUILT_IN.fullmatch(name))} - {UNKNOWN_ORDER}


def with_descriptions(column_type: str | None, ids: Mapping[str, str]) -> str | None:
    """Make a column's type, and the collation of its database, refer to these descriptions. `ids` is by `order_name`."""

    def described(collation: str) -> str:
        name = order_name(collation)
        if name not in ids:
            return collation
        _, slash, case_locale = collation.partition("/")
        return f"{name}#{ids[name]}{slash}{case_locale}"

    source_type, database_collation = split_database_collation(column_type)
    if source_type is not None and (kind := parse_source_type(source_type)).collation:
        source_type = str(kind._replace(collation=described(kind.collation)))
    return with_database_collation(source_type, described(database_collation))


def with_database_collation(source_type: str | None, collation: str) -> str | None:
    """Every column carries its database's default collation, because text that a query makes from any type has that collation."""
    return f"database {collation.replace(';', ',')};{source_type or ''}" if collation else source_type


def split_database_collation(text: str | None) -> tuple[str | None, str]:
    """The inverse of `with_database_collation`."""
    found = _WITH_DATABASE.fullmatch(text or "")
    if found is None:
        return text, ""
    return found["type"] or None, found["collation"]


def types_in_events(envelope: Type) -> dict[str, str]:
    """Return the source types that the schema of change events names, by field. It has no collations, and `char(n)` is text there."""
    is_mysql = any(field.name == "server_id" for field in field_type(envelope, "source").fields)
    found = {field.name: _named_type(field.type, is_mysql=is_mysql) for field in field_type(envelope, "after").fields}
    return {name: str(kind) for name, kind in found.items() if kind is not None}


def _named_type(written: Type, *, is_mysql: bool) -> SourceType | None:
    if written.kind == "list":
        element = _named_type(written.item, is_mysql=is_mysql)
        return element and element._replace(is_array=True)
    parameters = written.properties.get("connect.parameters") or {}
    name = _SCHEMA_NAMES.get(connect_name(written))
    if written.kind == "float" and written.bits == 32:
        name = "float" if is_mysql else "real"
    elif name is None and written.kind == "string" and not is_mysql:
        name = _PROPAGATED_NAMES.get(str(parameters.get("__debezium.source.column.type", "")).lower())
    if name is None and connect_name(written).startswith("io.debezium.data.geometry."):
        return SourceType("geometry")
    if name is None:
        return None
    labels = tuple(label.replace("\\,", ",") for label in re.split(r"(?<!\\),", parameters["allowed"])) if "allowed" in parameters else ()
    # A comma in a label can make the list ambiguous.
    return SourceType(f"mysql {name}" if is_mysql else name, labels=labels if len(set(labels)) == len(labels) else ())
