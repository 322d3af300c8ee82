"""The limits within which JSON objects become columns."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from odradek.values.inference import Inference
from odradek.values.model import ANY, Type

# An object with more fields is probably a map whose keys are data, and is kept as text.
FIELDS_MAX: Final = 500
# The most columns of a table, counting all levels.
COLUMNS_MAX: Final = 5_000
# The most levels of objects and lists. Readers of Iceberg metadata and Parquet schemas have recursion limits.
DEPTH_MAX: Final = 32
# Unsigned 64-bit integers have up to 20 digits. Larger integers are kept as text.
BIG_DIGITS: Final = 20
BIG_LIMIT: Final = 10**BIG_DIGITS
INT64_MIN: Final = -(1 << 63)
INT64_MAX: Final = (1 << 63) - 1
# NUL ends a name in Arrow's C interface, and an unpaired surrogate cannot be encoded.
_INVALID_IN_NAMES: Final = re.compile(r"[\0\ud800-\udfff]")
INFERENCE: Final = Inference(depth_max=DEPTH_MAX, fields_max=FIELDS_MAX, integer_digits_max=BIG_DIGITS, long_integers=ANY)


def type_of_objects(objects: Iterable[Mapping[str, object]]) -> Type:
    """The common type of those objects that can become columns. The others must not affect the columns of the rest."""
    usable = (one for one in objects if len(one) <= FIELDS_MAX and _is_representable(one, DEPTH_MAX))
    return INFERENCE.type_of(one for one in usable if _columns_count(INFERENCE.type_of([one])) <= COLUMNS_MAX)


def _is_representable(value: object, levels_left: int) -> bool:
    """Whether a value is shallow enough, and all its field names are valid column names."""
    if isinstance(value, dict):
        return levels_left > 0 and all(_is_name(name) and _is_representable(one, levels_left - 1) for name, one in value.items())
    if isinstance(value, list):
        return levels_left > 0 and all(_is_representable(one, levels_left - 1) for one in value)
    return True


def _is_name(name: str) -> bool:
    return bool(name) and _INVALID_IN_NAMES.search(name) is None


def _columns_count(type_: Type) -> int:
    return _columns_count(type_.item) if type_.kind == "list" else sum(1 + _columns_count(one.type) for one in type_.fields)
