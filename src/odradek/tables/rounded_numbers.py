"""Finds out, without parsing them, whether JSON documents have a number that a double would round."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.base.long_numbers import LARGE_EXPONENT, LongNumber, double_or_long, may_have_many_digits

# From here on, a double cannot hold every integer.
EXACT_DOUBLE_LIMIT: Final = float(1 << 53)
# Each match that is longer than a double's 15 certain digits. The delimiter keeps most digits inside strings out.
_LONG_NUMBER: Final = re.compile(rb"[:,\[]\s*-?([0-9][0-9.]{15,}(?:[eE][+-]?[0-9]+)?)")
_FRACTION_OR_EXPONENT: Final = r"^[0-9]+(\.[0-9]+([eE][+-]?[0-9]+)?|[eE][+-]?[0-9]+)$"


def has_rounded_numbers(documents: pa.Array) -> bool:
    """Check a binary array for numbers with a fraction or an exponent. A string that looks like JSON can also make this True.

    So does any exponent of three digits.
    """
    present = documents.drop_null()
    if pc.any(pc.match_substring_regex(present, LARGE_EXPONENT)).as_py():
        return True
    joined = pc.binary_join(pa.ListArray.from_arrays(pa.array([0, len(present)], pa.int32()), present), b" ")[0].as_py()
    if not may_have_many_digits(joined):
        return False
    texts = pa.array(_LONG_NUMBER.findall(joined), pa.binary()).cast(pa.string())
    texts = texts.filter(pc.match_substring_regex(texts, _FRACTION_OR_EXPONENT))
    # Most long numbers are the shortest text of a double, which Arrow prints again.
    others = texts.filter(pc.not_equal(texts, texts.cast(pa.float64()).cast(pa.string())))
    return any(type(double_or_long(text)) is LongNumber for text in others.to_pylist())


def may_have_rounded(values: pa.Array, columns: Iterable[pa.Array]) -> bool:
    """Whether a double in these columns may differ from its text in the JSON `values`."""
    return has_rounded_numbers(values) or not all(map(has_only_exact_doubles, columns))


def has_only_exact_doubles(column: pa.Array) -> bool:
    """Whether no double in it can be a rounded integer, NaN or infinite."""
    if pa.types.is_struct(column.type):
        return all(map(has_only_exact_doubles, column.flatten()))
    if pa.types.is_list(column.type):
        return has_only_exact_doubles(column.flatten())
    return not pa.types.is_floating(column.type) or bool(pc.all(pc.less(pc.abs(column), EXACT_DOUBLE_LIMIT), min_count=0).as_py())
