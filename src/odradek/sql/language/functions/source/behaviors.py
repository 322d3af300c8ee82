"""How the values of each source type compare, sort and become text. Views store the keys, so they must not change."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final, NamedTuple, NoReturn, TypeAlias
from uuid import UUID

from odradek.changes.source_types import GEOMETRIES, SourceType, description_id, order_name, sorts_by_code_point
from odradek.sql.language.functions.source import described_collations, letter_case
from odradek.sql.language.functions.source.mysql_collations import collation_named
from odradek.sql.language.functions.standard import documents
from odradek.sql.sqlstates import INVALID_TEXT, DataError

# Raises ValueError for a value that it cannot convert.
Convert: TypeAlias = Callable[[str], str]

# Equal values of these types have equal text, but a constant can be written in other ways.
_PRINTED_UNIQUELY: Final = frozenset(
    {"int4range", "int8range", "daterange", "tsrange", "tstzrange", "int4multirange", "int8multirange", "tsvector", "pg_lsn", "xid8", "tid"}
    | {"timetz text", "hstore text"}
)
# The events of a connector without `table.catalog` do not determine the text that the source prints for these types.
UNPRINTABLE: Final = GEOMETRIES | {"money", "timetz", "varbit", "bit", "hstore map"}
_CACHED_MAX: Final = 1_024


def unchanged(text: str) -> str:
    return text


class Behavior(NamedTuple):
    """A function is None where the source's result cannot be computed, and `unchanged` where the text itself gives that result."""

    # Equal values have equal keys.
    equality_key: Convert | None = None
    # The keys have the order of the values.
    sort_key: Convert | None = None
    # The text that the source stores for a constant.
    constant: Convert | None = None
    # The result of a cast to text.
    as_text: Convert | None = unchanged
    # The text that LIKE matches.
    like_key: Convert | None = None
    # Whether equal values always have equal text.
    is_canonical: bool = False
    # Whether text functions accept the type.
    is_text: bool = False


@lru_cache(maxsize=_CACHED_MAX)
def behavior_of(kind: SourceType) -> Behavior:
    """The behavior of an array is that of its elements."""
    if kind.is_mysql and kind.name != "mysql float4":
        return _mysql_behavior(kind)
    match kind.name:
        case "bit text":
            return Behavior(unchanged, unchanged, unchanged, is_canonical=True)
        case "text":
            return Behavior(unchanged, _sort_key(kind.collation, unchanged), unchanged, like_key=unchanged, is_canonical=True, is_text=True)
        case "nondeterministic text" if description_id(kind.collation):
            key = partial(described_collations.locale_key, kind.collation)
            return Behavior(key, key, unchanged, is_text=True)
        case "nondeterministic text":
            return Behavior(constant=unchanged, is_text=True)
        case "char":
            padded = partial(_padded, kind.length or 0)
            sort_key = _sort_key(kind.collation, _trimmed)
            return Behavior(padded, sort_key, unchanged, _trimmed, unchanged, is_canonical=kind.length is not None, is_text=True)
        case "citext":
            lower = partial(letter_case.lower, collation=kind.collation)
            return Behavior(lower, _sort_key(kind.collation, lower), unchanged, like_key=lower, is_text=True)
        case "jsonb":
            string_key = _sort_key(kind.collation, unchanged) or partial(_unknown_order, kind.collation)
            return Behavior(sort_key=partial(documents.sort_key, string_key=string_key))
        case "enum":
            return Behavior(unchanged, _ranking(kind.labels), unchanged, like_key=unchanged, is_canonical=True, is_text=True)
        case "uuid":
            return Behavior(canonical_uuid, unchanged, canonical_uuid, like_key=unchanged, is_canonical=True, is_text=True)
        case "inet" | "cidr":
            return Behavior(_network_key, _network_key, as_text=_with_netmask)
        case "macaddr" | "macaddr8":
            address = partial(_mac_address, 6 if kind.name == "macaddr" else 8)
            return Behavior(address, unchanged, address, is_canonical=True)
        case "ltree":
            return Behavior(unchanged, _path_key, unchanged, is_canonical=True)
        case "float4" | "mysql float4":
            # These values are numbers, so they need no key.
            return Behavior(unchanged, unchanged, unchanged, as_text=None, is_canonical=True)
        case "oid":
            return Behavior(unchanged, unchanged, unchanged, is_canonical=True)
        case "money":
            return Behavior(sort_key=unchanged, as_text=None, is_canonical=True)
        case "money text":
            return Behavior(sort_key=_amount_key, is_canonical=True)
        case name if name in UNPRINTABLE:
            return Behavior(as_text=None)
    return Behavior(is_canonical=kind.name in _PRINTED_UNIQUELY)


def _sort_key(collation: str, compared_text: Convert) -> Convert | None:
    """For a PostgreSQL collation, and a type that converts its values before it compares them."""
    if sorts_by_code_point(collation):
        return compared_text
    if description_id(collation) is None:
        return None
    return lambda text: described_collations.deterministic_key(collation, compared_text(text))


def _unknown_order(collation: str, text: str) -> NoReturn:
    raise ValueError(
        f"a jsonb value with strings cannot be sorted, because the order of the collation {order_name(collation)} is unknown. "
        "Sort by a member, as in (doc ->> 'name') COLLATE \"C\", or read the table of a CREATE SOURCE"
    )


def _mysql_behavior(kind: SourceType) -> Behavior:
    if kind.name == "mysql uuid":
        # MariaDB orders the segments of some versions from the right.
        return Behavior(canonical_uuid, constant=canonical_uuid, is_canonical=True, is_text=True)
    if kind.name in ("mysql inet4", "mysql inet6"):
        return Behavior(_network_key, _network_key)
    if kind.name not in ("mysql text", "mysql enum", "mysql set"):
        return Behavior(as_text=None, is_canonical=kind.name == "mysql bit bytes")
    text = _mysql_text_behavior(kind.collation)
    if kind.name == "mysql text" or text.equality_key is None:
        return text
    # ORDER BY uses the positions of the members, but comparisons use their text.
    sort_key = _ranking(("", *kind.labels)) if kind.name == "mysql enum" else partial(_set_key, kind.labels)
    return text._replace(sort_key=sort_key if kind.labels and text.sort_key else None, is_canonical=True)


def _mysql_text_behavior(name: str) -> Behavior:
    if description_id(name):
        key = partial(described_collations.mysql_key, name)
        return Behavior(key, key, unchanged, like_key=partial(described_collations.mysql_like_key, name), is_text=True)
    collation = collation_named(name)
    if collation is None:
        return Behavior(constant=unchanged, is_text=True)
    sort_key = collation.sort_key if collation.sort_weights else None
    return Behavior(collation.equality_key, sort_key, unchanged, like_key=collation.like_key, is_text=True)


def _trimmed(text: str) -> str:
    return text.rstrip(" ")


def _padded(length: int, text: str) -> str:
    return text.rstrip(" ").ljust(length)


def minor_units(amount: str) -> int:
    """The integer that a `money` value stores. Its symbol, sign and separators depend on the locale."""
    units = int(re.sub("[^0-9]", "", amount))
    return -units if "-" in amount or "(" in amount else units


def _amount_key(text: str) -> str:
    return f"{minor_units(text) + (1 << 63):016x}"


def canonical_uuid(text: str) -> str:
    try:
        return str(UUID(text))
    except ValueError:
        raise DataError(f'invalid input syntax for type uuid: "{text[:100]}"', sqlstate=INVALID_TEXT) from None


def _ranking(labels: tuple[str, ...]) -> Convert | None:
    keys = {label: f"{rank:05}" for rank, label in enumerate(labels)}

    def key(label: str) -> str:
        if label not in keys:
            raise _unknown_label(label)
        return keys[label]

    return key if labels else None


def _set_key(labels: tuple[str, ...], text: str) -> str:
    members = [member for member in text.split(",") if member]
    for member in members:
        if member not in labels:
            raise _unknown_label(member)
    return f"{sum(1 << labels.index(member) for member in set(members)):016x}"


def _unknown_label(label: str) -> ValueError:
    return ValueError(
        f'invalid input value for enum: "{label[:100]}". If the source has added this label, create the views that order by it again, '
        "and also a table that was declared by hand"
    )


def _network_key(text: str) -> str:
    """PostgreSQL compares the family, the bits of the network, and then the whole address."""
    try:
        interface = ipaddress.ip_interface(text)
    except ValueError:
        raise DataError(f'invalid input syntax for type inet: "{text[:100]}"', sqlstate=INVALID_TEXT) from None
    bits = f"{int(interface.ip):0{interface.max_prefixlen}b}"
    return f"{interface.version}{bits[: interface.network.prefixlen]}/{int(interface.ip):032x}"


def _with_netmask(text: str) -> str:
    if "/" in text:
        return text
    return f"{text}/128" if ":" in text else f"{text}/32"


def _mac_address(size: int, text: str) -> str:
    digits = re.sub("[-:.]", "", text).lower()
    if not re.fullmatch("[0-9a-f]{2}" * size, digits):
        raise ValueError(f'a MAC address needs {2 * size} hexadecimal digits: "{text[:100]}"')
    return bytes.fromhex(digits).hex(":")


def _path_key(text: str) -> str:
    """A label sorts before its extensions."""
    return text.replace(".", " ")
