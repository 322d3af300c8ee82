"""Parses some fields of a batch of JSON objects, and skips the other fields."""

from __future__ import annotations

import math
from codecs import BOM_UTF8
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

import msgspec
import pyarrow as pa

from odradek.base.long_numbers import double_or_long
from odradek.sql.engines.duck.storage import Storage

DECODE_ERRORS: Final = (msgspec.MsgspecError, ValueError, RecursionError)
# The objects of this many records stay in the CPU cache while they are copied to columns.
_CHUNK_ROWS: Final = 2048
_split: Final = msgspec.json.Decoder(dict[str, msgspec.Raw] | None).decode


def _finite_number(text: str) -> float:
    """A number beyond the range of a double is an error, as it is without the hook."""
    if math.isinf(number := double_or_long(text)):
        raise ValueError("Number out of range")
    return number


def json_decoder(*, keeps_digits: bool) -> Callable[[bytes], Any]:
    return msgspec.json.Decoder(float_hook=_finite_number if keeps_digits else None).decode


@final
class FieldParser:
    """`expected` has the usual Python type of each field's values, or `Any`. With `finds_new_keys`, other fields are unusual.

    With `keeps_digits`, a number that a double would round is a LongNumber.
    """

    def __init__(self, expected: Mapping[str, Any], *, finds_new_keys: bool = False, keeps_digits: bool = False) -> None:
        self._decode_value = json_decoder(keeps_digits=keeps_digits)
        if keeps_digits:
            # msgspec passes only untyped numbers to its hook.
            expected = {key: Any if kind is float else kind for key, kind in expected.items()}
        self._keys = list(expected)
        self._finds_new_keys = finds_new_keys
        names = {f"f{index}": key for index, key in enumerate(expected)}
        members = [(name, expected[key] | None if expected[key] is not Any else Any, None) for name, key in names.items()]
        # Generated attribute access takes half the time of `attrgetter`. The source has no text from the records.
        self._columns: Callable[[list[Any]], list[list[Any]]] = eval(
            f"lambda rows: [{', '.join(f'[one.{name} for one in rows]' for name in names)}]"
        )
        self._row = msgspec.defstruct("Row", members, gc=False)
        self._decoder: msgspec.json.Decoder[Any] | None = None
        # msgspec rejects names with quotes, backslashes or control characters.
        with suppress(ValueError):
            struct = msgspec.defstruct("Value", members, rename=names, gc=False, forbid_unknown_fields=finds_new_keys)
            self._decoder = msgspec.json.Decoder(struct, float_hook=_finite_number if keeps_digits else None)

    def parse_usual(self, values: Sequence[Any], storages: Sequence[Storage]) -> list[pa.Array] | None:
        """Return one array per field, or None unless all records are as expected."""
        if self._decoder is None:
            return None
        parts = []
        for start in range(0, len(values), _CHUNK_ROWS):
            try:
                columns = self._columns(list(map(self._decoder.decode, values[start : start + _CHUNK_ROWS])))
            except (*DECODE_ERRORS, TypeError):
                return None
            parts.append(list(map(Storage.array, storages, columns)))
        return list(map(pa.concat_arrays, zip(*parts, strict=True)))

    def parse_any(self, records: Sequence[Any], misfits: dict[int, str], on_new_key: Callable[[str], None]) -> list[list[Any]]:
        """Return values of any type. What cannot be parsed is None, and `misfits` receives the reason by row number."""
        rows: list[Any] = []
        remaining = iter(records)
        while len(rows) < len(records):
            if self._decoder is not None:
                with suppress(*DECODE_ERRORS, TypeError):
                    # `extend` keeps the rows that precede a failure, and the iterator continues after it.
                    rows.extend(map(self._decoder.decode, remaining))
                    break
            rows.append(self._row(*self._unusual(records[len(rows)], len(rows), misfits, on_new_key)))
        return self._columns(rows)

    def _unusual(self, data: bytes | None, number: int, misfits: dict[int, str], on_new_key: Callable[[str], None]) -> list[Any]:
        if data is None:
            return []
        try:
            texts = _split(data.removeprefix(BOM_UTF8)) or {}
        except DECODE_ERRORS:
            misfits[number] = f"the value {data[:60].decode(errors='replace')!r} is not a JSON object"
            return []
        row = []
        for key in self._keys:
            try:
                row.append(self._decode_value(texts.pop(key, b"null")))
            except DECODE_ERRORS as error:
                misfits[number] = f"the field {key!r} cannot be read: {error}"
                row.append(None)
        if texts and self._finds_new_keys:
            on_new_key(next(iter(texts)))
        return row
