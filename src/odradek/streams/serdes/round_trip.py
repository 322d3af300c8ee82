"""Detects values that JSON would damage, before they reach a store or an internal topic. mypyc compiles this module."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import math
import uuid
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Any, Final

import msgspec

from odradek.streams.serdes.record_classes import is_pydantic_model, is_record_class
from odradek.streams.serdes.tagged import MARKER, decode_tagged, encode_tagged, has_variable_offset, is_numpy_scalar, is_plain

# As dict keys, these must stay distinct from the strings that JSON turns them into.
_KEPT_TYPES = (bytes, datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID)
_SIMPLE_TYPES: Final = frozenset({str, int, float, bool, type(None), bytes, datetime.date, datetime.timedelta, decimal.Decimal, uuid.UUID})


def checked_encoder(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Callable[[Any], bytes]:
    """Read back each value, and reject it if that fails, loses a key, turns a float into null, or resets or masks a model's field."""

    def encode_and_check(value: Any) -> bytes:
        data = encode(value)
        _is_equal(value, _read_back(data, decode))
        return data

    return encode_and_check


def exact_encoder(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Callable[[Any], bytes]:
    """Like `checked_encoder`, but use the tagged format for a value that would come back changed, such as an instance of a subclass."""

    def encode_exactly(value: Any) -> bytes:
        data = encode(value)
        copy = _read_back(data, decode)
        if _is_equal(value, copy) and _behaves_alike(value, copy):
            return data
        tagged = encode_tagged(value)
        # Some classes do not compare by value.
        return data if tagged == encode_tagged(copy) else tagged

    return encode_exactly


def flat_struct_encoder(encode: Callable[[Any], bytes], exact: Callable[[Any], bytes], kind: Any) -> Callable[[Any], bytes]:
    """Speed up the `exact` encoder of a struct of plain scalars: if each field has exactly its declared type, JSON cannot change it."""
    is_struct = isinstance(kind, type) and issubclass(kind, msgspec.Struct)
    if not is_struct or hasattr(kind, "__post_init__") or kind.__struct_config__.dict:
        return exact
    declared: list[Any] = [field.type for field in msgspec.structs.fields(kind)]
    if not all(each in (str, int, bool, float) for each in declared):
        return exact
    astuple: Callable[[Any], tuple[Any, ...]] = msgspec.structs.astuple

    def encode_flat(value: Any) -> bytes:
        if type(value) is not kind:
            return exact(value)
        for index, item in enumerate(astuple(value)):
            item_type: Any = type(item)
            if item_type is not declared[index] or (item_type is float and not math.isfinite(item)):
                return exact(value)
        return encode(value)

    return encode_flat


def untyped_encoder(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any], container: type) -> Callable[[Any], bytes]:
    """For a container without declared contents: JSON if that is read back exactly, and otherwise the tagged format."""
    declared, is_array = exact_encoder(encode, decode), container in (tuple, set, frozenset)

    def encode_untyped(value: Any) -> bytes:
        if (type(value) is container or container is object) and is_plain(list(value) if is_array else value):
            data = encode(value)
            # JSON has null for inf and nan.
            if b"null" not in data or decode(data) == value:
                return data
        if isinstance(value, container):
            with suppress(TypeError):
                return encode_tagged(value)
        return declared(value)

    return encode_untyped


def output_encoder(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Callable[[Any], bytes]:
    """For an output topic, whose readers need plain JSON: reject a value with a number that would become null."""

    def encode_output(value: Any) -> bytes:
        data = encode(value)
        if data.find(b"null") >= 0 and _has_infinite_or_nan(value) and not _keeps_infinite_or_nan(data, decode):
            raise ValueError("JSON cannot represent inf and nan; replace them with None before to(), or use Avro or Protobuf")
        return data

    return encode_output


def _keeps_infinite_or_nan(data: bytes, decode: Callable[[bytes], Any]) -> bool:
    """A pydantic model can write these numbers as strings."""
    try:
        return _has_infinite_or_nan(decode(data))
    except ValueError, msgspec.DecodeError:
        return False


def _has_infinite_or_nan(value: Any) -> bool:
    kind: Any = type(value)
    if kind is not float and kind in _SIMPLE_TYPES:
        return False
    if isinstance(value, dict):
        return any(map(_has_infinite_or_nan, value.values()))
    if isinstance(value, (list, tuple, set, frozenset, deque)):
        return any(map(_has_infinite_or_nan, value))
    if issubclass(kind, float) or (is_numpy_scalar(value) and value.dtype.kind == "f"):
        return not math.isfinite(float(value))
    return any(_has_infinite_or_nan(getattr(value, name, None)) for name in _field_names(kind))


def or_tagged(decode: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
    """Extend a decoder that rejects the tagged format."""

    def decode_either(data: Any) -> Any:
        try:
            return decode(data)
        except ValueError, msgspec.DecodeError:
            if not data.startswith(MARKER):
                raise
        return decode_tagged(data)

    return decode_either


def _read_back(data: bytes, decode: Callable[[bytes], Any]) -> Any:
    try:
        return decode(data)
    except (ValueError, msgspec.DecodeError) as error:
        raise ValueError(f"the value does not match its declared type, so it could not be read back: {error}") from error


def _is_equal(value: Any, copy: Any) -> bool:
    """Raises ValueError if the copy has lost data."""
    if type(copy) is not type(value) and isinstance(value, type(copy)) and is_record_class(type(copy)):
        return False
    if copy != value:
        _compare(value, copy)
        _compare_models(value, copy)
        return False
    if type(copy) is not type(value):
        return not isinstance(value, dict | list | tuple | set)
    return not type(copy).__dictoffset__ or bool(copy.__dict__ == value.__dict__)


def _behaves_alike(written: Any, read: Any) -> bool:
    """Compare what `==` ignores in two equal values: time zones, and the types of enums and containers. Numbers may be converted."""
    kind: Any = type(written)
    if kind in _SIMPLE_TYPES:
        return True
    read_kind: Any = type(read)
    if kind is not read_kind:
        return not isinstance(written, Enum | dict | list | tuple | set | frozenset)
    if kind is datetime.datetime or kind is datetime.time:
        return not (written.fold or has_variable_offset(written.tzinfo))
    if isinstance(written, dict):
        return _entries_behave_alike(written, read)
    if isinstance(written, (list, tuple, deque)):
        return _items_behave_alike(written, read)
    if isinstance(written, (set, frozenset)):
        return _items_behave_alike(written, written)
    for name in _field_names(kind):
        item = getattr(written, name, None)
        if type(item) not in _SIMPLE_TYPES and not _behaves_alike(item, getattr(read, name, None)):
            return False
    return True


def _items_behave_alike(written: Any, read: Any) -> bool:
    return _SIMPLE_TYPES.issuperset(map(type, written)) or all(map(_behaves_alike, written, read))


def _entries_behave_alike(written: dict[Any, Any], read: Any) -> bool:
    return _items_behave_alike(written, written) and _items_behave_alike(written.values(), map(read.get, written))


@lru_cache(maxsize=1_024)
def _field_names(kind: Any) -> tuple[str, ...]:
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    return tuple(kind.model_fields if is_pydantic_model(kind) else getattr(kind, "__struct_fields__", ()))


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
