"""A format that keeps the types of Python values, for stores and repartition topics where JSON would change a value.

The data is the byte 0xC1, which occurs in neither UTF-8 nor JSON, followed by JSON in which every array starts with the name of a type.
Reading imports nothing but numpy, pytz and dateutil. It creates only the types in this module, time zones, and the enums and record classes
that the program has defined.
"""

from __future__ import annotations

import base64
import math
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from decimal import Context, Decimal
from fractions import Fraction
from functools import partial
from importlib import import_module
from typing import Any, Final
from uuid import UUID

import msgspec

from odradek.client.formats.json_format import is_numpy_scalar as is_numpy_scalar
from odradek.streams.serdes.named_zones import ZONEINFO, name_and_library, zone_of
from odradek.streams.serdes.record_classes import class_name, rebuild, state_of

MARKER: Final = b"\xc1"
DEPTH_MAX: Final = 100
_JSON_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
# Numbers, times and text. An object type would make numpy read the bytes of a record as a pointer.
_NUMPY_KINDS: Final = "biufcmMSU"
_LOOPED_ITEMS_MAX: Final = 16
# By type: the conversions to and from JSON.
_SCALARS: Final[dict[type, tuple[Callable[[Any], Any], Callable[[Any], Any]]]] = {
    **{kind: (str, kind) for kind in (float, complex, Decimal, Fraction, UUID)},
    bytes: (bytes, base64.b64decode),
    bytearray: (bytes, lambda text: bytearray(base64.b64decode(text))),
    date: (date.isoformat, date.fromisoformat),
    timedelta: (lambda span: [span.days, span.seconds, span.microseconds], lambda parts: timedelta(*parts)),
}
_SEQUENCES: Final = (list, tuple, set, frozenset)
_MAPPINGS: Final = (dict, OrderedDict, Counter)
_TYPES: Final[dict[str, Any]] = {
    kind.__name__: kind for kind in (*_SCALARS, *_SEQUENCES, *_MAPPINGS, datetime, time, deque, defaultdict, int, str, bool)
}


def is_plain(value: Any, depth: int = 0) -> bool:
    """Whether the value consists of exactly the types that JSON is read as."""
    kind = type(value)
    if kind is dict:
        for key in value:
            if type(key) is not str:
                return False
        value = value.values()
    elif kind is not list:
        return kind in _JSON_SCALARS
    # For a few items, a loop takes less time than creating the iterators.
    if len(value) > _LOOPED_ITEMS_MAX and _JSON_SCALARS.issuperset(map(type, value)):
        return True
    for item in value:  # noqa: SIM110
        if type(item) not in _JSON_SCALARS and not (depth < DEPTH_MAX and is_plain(item, depth + 1)):
            return False
    return True


def has_variable_offset(zone: tzinfo | None) -> bool:
    try:
        return zone is not None and zone.utcoffset(None) is None
    except AttributeError, TypeError:  # A custom zone may require a date.
        return True


def encode_tagged(value: Any, *, is_key: bool = False) -> bytes:
    """Equal keys of one type get equal bytes. Raises TypeError for a type that cannot be read back."""
    return MARKER + msgspec.json.encode(_tagged(value, is_key, 0))


def decode_tagged(data: bytes) -> Any:
    return _untagged(msgspec.json.decode(data[1:]))


def _tagged(value: Any, is_key: bool, depth: int) -> Any:
    kind = type(value)
    if kind in _JSON_SCALARS and (kind is not float or math.isfinite(value)):
        return value
    if depth > DEPTH_MAX:
        raise TypeError(f"the value is nested more than {DEPTH_MAX} levels deep, or contains itself")
    value = _normalized(value) if is_key else value
    if kind in _SCALARS:
        return [kind.__name__, _SCALARS[kind][0](value)]
    if kind in (datetime, time):
        return _tagged_time(value)
    if is_numpy_scalar(value) and value.dtype.kind in _NUMPY_KINDS:
        return ["numpy", value.dtype.str, value.tobytes()]
    return _tagged_container(value, is_key, lambda items: [_tagged(item, is_key, depth + 1) for item in items])


def _tagged_time(value: datetime | time) -> list[Any]:
    zone = value.tzinfo
    name, library = name_and_library(zone)
    if name is None and has_variable_offset(zone):
        raise TypeError(
            f"a time zone of the class {type(zone).__name__} has no name to store; use zoneinfo.ZoneInfo(name), or convert to UTC"
        )
    tree = [type(value).__name__, value.isoformat(), name, value.fold]
    return tree if name is None or library == ZONEINFO else [*tree, library]


def _normalized(key: Any) -> Any:
    if type(key) is Decimal and key.is_finite():
        shortest = key.normalize(Context(prec=len(key.as_tuple().digits)))
        # Normalizing turns 100 into 1E+2.
        return Decimal(int(key)) if shortest == shortest.to_integral_value() and shortest.adjusted() < DEPTH_MAX else shortest
    return key.astimezone(UTC) if type(key) is datetime and key.utcoffset() is not None else key


def _tagged_container(value: Any, is_key: bool, each: Callable[[Iterable[Any]], list[Any]]) -> list[Any]:
    kind = type(value)
    if kind in _SEQUENCES:
        return [kind.__name__, sorted(each(value), key=repr) if kind in (set, frozenset) else each(value)]
    if kind is deque:
        return ["deque", each(value), value.maxlen]
    if kind in _MAPPINGS or kind is defaultdict:
        pairs = list(map(each, value.items()))
        tree = [kind.__name__, sorted(pairs, key=repr) if is_key and kind is not OrderedDict else pairs]
        if kind is defaultdict and (factory := value.default_factory) is not None:
            # A function cannot be stored, but the default value that it returns can.
            tree.append(factory.__name__ if factory in _TYPES.values() else _constant_default(factory, each))
        return tree
    state = each([state_of(value)])[0]
    return ["object", class_name(kind, is_key=is_key), state]


def _constant_default(factory: Callable[[], Any], each: Callable[[Iterable[Any]], list[Any]]) -> list[Any]:
    first, second = each([factory(), factory()])
    if first != second:
        raise ValueError(
            f"a defaultdict cannot be stored because its factory {getattr(factory, '__name__', factory)} returns a different value "
            "each time; use a dict with setdefault()"
        )
    return [first]


def _untagged(tree: Any) -> Any:
    if type(tree) is not list:
        return tree
    name, content, *rest = tree
    if name == "object":
        return rebuild(content, _untagged(rest[0]))
    if name == "numpy":
        numpy = import_module("numpy")
        if numpy.dtype(content).kind not in _NUMPY_KINDS:
            raise ValueError(f"{content!r} is not a supported numpy type")
        return numpy.ndarray((), content, base64.b64decode(rest[0]))[()]
    kind = _TYPES[name]
    if kind in _SCALARS:
        return _SCALARS[kind][1](content)
    if kind in (datetime, time):
        parsed = kind.fromisoformat(content)
        zone_name, fold, *library = rest
        return parsed.replace(tzinfo=parsed.tzinfo if zone_name is None else zone_of(parsed, zone_name, *library), fold=fold)
    if kind in _SEQUENCES or kind is deque:
        return kind(map(_untagged, content), *rest)
    items = {_untagged(key): _untagged(item) for key, item in content}
    if kind is defaultdict:
        return defaultdict(None if not rest else _TYPES[rest[0]] if isinstance(rest[0], str) else partial(_untagged, rest[0][0]), items)
    return kind(items)
