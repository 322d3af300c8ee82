"""Rejects the values that a client would write as JSON that its readers cannot read, or read differently."""

from __future__ import annotations

import dataclasses
import math
import typing
from collections.abc import Callable
from typing import Any

import msgspec

from odradek.client.formats.json_format import is_numpy_scalar, is_pydantic_model, parts_of
from odradek.client.formats.model_durations import with_durations_in_days
from odradek.client.formats.type_formats import TypeFormat


def checked_encoder(type_format: TypeFormat, *, is_key: bool) -> Callable[[Any], bytes]:
    """The encoder raises TypeError or ValueError. It reads each value back, unless pydantic has validated the instance."""
    encode = type_format.encode_key if is_key else with_durations_in_days(type_format.encode_value)
    kind, decode = type_format.kind, type_format.decode
    is_model = is_pydantic_model(kind)
    required_class = _record_class(kind)

    def encode_and_check(value: Any) -> bytes:
        if required_class is not None and not isinstance(value, required_class):
            raise TypeError(f"expected an instance of {required_class.__name__}")
        data = encode(value)
        # JSON has null in place of inf and nan.
        lost_count = _count_non_finite(value) if b"null" in data else 0
        if lost_count and not _reads_non_finite(decode, data, lost_count):
            raise ValueError("JSON cannot represent inf and nan; use None or a finite number")
        if not is_model:
            decode(data)
        return data

    return encode_and_check


def _record_class(kind: Any) -> type | None:
    origin = typing.get_origin(kind) or kind
    if not isinstance(origin, type):
        return None
    is_record = dataclasses.is_dataclass(origin) or issubclass(origin, msgspec.Struct) or is_pydantic_model(origin)
    return origin if is_record else None


def _reads_non_finite(decode: Callable[[bytes], Any], data: bytes, count: int) -> bool:
    """A pydantic model can be configured to write these numbers as strings."""
    try:
        return _count_non_finite(decode(data)) >= count
    except ValueError:
        return False


def _count_non_finite(value: Any) -> int:
    if value is None or isinstance(value, str | int):
        return 0
    if isinstance(value, float) or (is_numpy_scalar(value) and value.dtype.kind == "f"):
        return not math.isfinite(value)
    return sum(map(_count_non_finite, parts_of(value)))
