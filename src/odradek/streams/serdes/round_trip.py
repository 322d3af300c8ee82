"""Detects values that JSON would damage, before they reach a store or an internal topic."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import math
import uuid
from collections.abc import Callable, Iterable
from typing import Any

import msgspec

# As dict keys, these must stay distinct from the strings that JSON turns them into.
_KEPT_TYPES = (bytes, datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID)


def checked_encoder(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Callable[[Any], bytes]:
    """Read back each value, and reject it if that fails, loses a key, turns a float into null, or resets or masks a model's field.

    Other differences are documented, such as a tuple or a dataclass in a plain list, which is read back as plain JSON.
    """

    def encode_and_check(value: Any) -> bytes:
        data = encode(value)
        try:
            copy = decode(data)
        except (ValueError, msgspec.DecodeError) as error:
            raise ValueError(f"the value does not match its declared type, so it could not be read back: {error}") from error
        if copy != value:
            _compare(value, copy)
            _compare_models(value, copy)
        return data

    return encode_and_check


def _compare(written: Any, read: Any) -> None:
    if written == read:
        return
    if isinstance(written, float):
        if read is None and not math.isfinite(written):
            raise ValueError(f"JSON cannot represent {written}, which would be read back as None; use None or a finite number")
        return
    if not (isinstance(written, dict) and isinstance(read, dict)):
        written, read = _plain(written), _plain(read)
    if isinstance(written, dict) and isinstance(read, dict):
        for key, item in written.items():
            if key not in read:
                raise ValueError(f"the key {key!r:.60} would not be read back; declare the full type with value=, such as dict[int, int]")
            _compare(item, read[key])
    elif isinstance(written, list | tuple) and isinstance(read, list | tuple) and written != read:
        for item, read_item in zip(written, read, strict=False):
            _compare(item, read_item)


def _compare_models(written: Any, read: Any) -> None:
    """Find the fields of pydantic models that lose their values. The dumps of both models hide that, so this compares the objects."""
    if type(written) is not type(read) or written == read:
        return
    if hasattr(written, "get_secret_value"):
        raise ValueError(f"JSON masks a {type(written).__name__}, so it could not be read back; use a plain type or a field serializer")
    pairs: Iterable[tuple[Any, Any]] = ()
    if isinstance(written, dict):
        pairs = ((item, read.get(key)) for key, item in written.items())
    elif isinstance(written, list | tuple):
        pairs = zip(written, read, strict=False)
    elif dataclasses.is_dataclass(written):
        pairs = ((getattr(written, field.name, None), getattr(read, field.name, None)) for field in dataclasses.fields(written))
    elif isinstance(written, msgspec.Struct):
        pairs = zip(msgspec.structs.astuple(written), msgspec.structs.astuple(read), strict=True)
    elif hasattr(written, "model_fields_set"):
        model = type(written)
        for name, field in model.model_fields.items():
            item, read_item = getattr(written, name), getattr(read, name)
            if field.exclude or item == read_item:
                continue
            if name not in read.model_fields_set:
                raise ValueError(f"{model.__name__}.{name} would be read back as its default; give it one alias for reading and writing")
            _compare_models(item, read_item)
    for item, read_item in pairs:
        _compare_models(item, read_item)


def _plain(value: Any) -> Any:
    """Convert dataclasses and models to dicts."""
    return msgspec.to_builtins(value, builtin_types=_KEPT_TYPES, enc_hook=_dump_model)


def _dump_model(value: Any) -> Any:
    return value.model_dump(by_alias=True, round_trip=True) if hasattr(value, "model_dump") else str(value)
