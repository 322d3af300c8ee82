"""Parses some fields of a batch of JSON objects into lists, and skips the other fields."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from operator import attrgetter
from typing import Any, Final, final

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.sql.adhoc.raw_records import byte_strings, value_bounds

DECODE_ERRORS: Final = (msgspec.MsgspecError, ValueError, RecursionError)
_split: Final = msgspec.json.Decoder(dict[str, msgspec.Raw] | None).decode


@final
class FieldParser:
    """`expected` has the usual Python type of each field's values, or `Any`. With `finds_new_keys`, other fields are unusual."""

    def __init__(self, expected: Mapping[str, Any], *, finds_new_keys: bool = False) -> None:
        self._keys = list(expected)
        self._finds_new_keys = finds_new_keys
        names = {f"f{index}": key for index, key in enumerate(expected)}
        members = [(name, expected[key] | None if expected[key] is not Any else Any, None) for name, key in names.items()]
        self._getters = list(map(attrgetter, names))
        self._row = msgspec.defstruct("Row", members, gc=False)
        self._decoder: msgspec.json.Decoder[Any] | None = None
        # msgspec rejects names with quotes, backslashes or control characters.
        with suppress(ValueError):
            struct = msgspec.defstruct("Value", members, rename=names, gc=False, forbid_unknown_fields=finds_new_keys)
            self._decoder = msgspec.json.Decoder(struct)

    def parse_usual(self, values: pa.Array) -> list[list[Any]] | None:
        """Return one list per field, or None unless all records are as expected."""
        if self._decoder is None or values.null_count or not _are_in_braces(values):
            return None
        lines = pc.binary_join(pa.ListArray.from_arrays([0, len(values)], values), pa.scalar(b"\n"))[0].as_buffer()
        try:
            rows = self._decoder.decode_lines(lines)
        except DECODE_ERRORS:
            return None
        # No JSON document contains "}\n{", so each record has yielded at least one row.
        return self._columns(rows) if len(rows) == len(values) else None

    def parse_any(self, values: pa.Array, misfits: dict[int, str], on_new_key: Callable[[str], None]) -> list[list[Any]]:
        """Return values of any type. What cannot be parsed is None, and `misfits` receives the reason by row number."""
        rows: list[Any] = []
        records: list[Any] = byte_strings(values)
        remaining = iter(records)
        while len(rows) < len(records):
            if self._decoder is not None:
                with suppress(*DECODE_ERRORS, TypeError):
                    # `extend` keeps the rows that precede a failure, and the iterator continues after it.
                    rows.extend(map(self._decoder.decode, remaining))
                    break
            rows.append(self._row(*self._unusual(records[len(rows)], len(rows), misfits, on_new_key)))
        return self._columns(rows)

    def _columns(self, rows: list[Any]) -> list[list[Any]]:
        return [list(map(get, rows)) for get in self._getters]

    def _unusual(self, data: bytes | None, number: int, misfits: dict[int, str], on_new_key: Callable[[str], None]) -> list[Any]:
        if data is None:
            return []
        try:
            texts = _split(data) or {}
        except DECODE_ERRORS:
            misfits[number] = f"the value {data[:60].decode(errors='replace')!r} is not a JSON object"
            return []
        row = []
        for key in self._keys:
            try:
                row.append(msgspec.json.decode(texts.pop(key, b"null")))
            except DECODE_ERRORS as error:
                misfits[number] = f"the field {key!r} cannot be read: {error}"
                row.append(None)
        if texts and self._finds_new_keys:
            on_new_key(next(iter(texts)))
        return row


def _are_in_braces(values: pa.Array) -> bool:
    buffer, starts, ends = value_bounds(values)
    data = np.frombuffer(buffer, np.uint8)
    return bool((starts < ends).all() and (data[starts] == ord("{")).all() and (data[ends - 1] == ord("}")).all())
