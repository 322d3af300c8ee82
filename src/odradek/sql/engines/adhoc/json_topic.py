"""The columns of a JSON topic. They start from a sample, and change when a query meets records that the sample did not represent.

A field whose values are all of one kind only widens, so the records that a query reads determine its type. A field with several kinds gets
the type of their majority, which only a scan of the whole topic can determine.
"""

from __future__ import annotations

import reprlib
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from types import GenericAlias
from typing import Any, Final, final

import msgspec
import pyarrow as pa

from odradek.sql.engines.adhoc import json_times
from odradek.sql.engines.adhoc.json_columns import COLUMNS_MAX, EXACT_DOUBLE, JsonField, Misfit, NestedMisfit, fields_of
from odradek.sql.engines.adhoc.json_decoding import DECODE_ERRORS, FieldParser, json_decoder
from odradek.sql.engines.adhoc.json_fields import decode_fields
from odradek.sql.engines.adhoc.json_tally import Tally
from odradek.sql.engines.adhoc.raw_records import byte_strings
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.schema_lookups import fingerprint
from odradek.sql.engines.duck.storage import Storage, storage_of
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.types.sql_types import DOUBLE, STRING
from odradek.tables.rounded_numbers import may_have_rounded
from odradek.values.decimal_header import of_field, with_decimals
from odradek.values.inference import values_by_key

# The most nested fields in one column.
PATHS_MAX: Final = 100_000
_DECLARE_HINT: Final = "Add ORDER BY, so that the scan ends before the first row is sent, or declare the types with CREATE STREAM."


class ColumnsChanged(Exception):
    """The columns of a topic have changed, so the query must be planned again."""


def json_objects(values: Iterable[bytes | None], *, keeps_digits: bool) -> list[dict[str, Any]]:
    found, decode = [], json_decoder(keeps_digits=keeps_digits)
    for data in filter(None, values):
        try:
            found.append(decode(data.removeprefix(BOM_UTF8)))
        except DECODE_ERRORS:
            continue
    return [one for one in found if type(one) is dict]


@final
class JsonTopic:
    """`scan` yields all values of the topic. It is None if the sample has them all."""

    def __init__(
        self,
        topic: str,
        sample: list[dict[str, Any]],
        scan: Callable[[], Iterable[Sequence[bytes | None]]] | None,
        reserved: Sequence[str],
        run: Run,
        on_misfit: Callable[[int, str], None],
        *,
        is_standard: bool = False,
        decimal_headers: Sequence[Any] = (),
    ) -> None:
        self._decimal_headers = decimal_headers
        self._is_standard = is_standard
        self._topic = topic
        self._scan = scan
        self._reserved = reserved
        self._run = run
        self._on_misfit = on_misfit
        self._nested_keys: list[str | None] = []
        self._tallies: dict[str, Tally] = {}
        # The fields whose tallies have each value of the topic exactly once.
        self._counted: set[str] = set()
        self._add(values_by_key(sample))
        if scan is None:
            self._counted.update(self._tallies)
        self.fields = self._inferred()

    def _add(self, columns: dict[str, list[Any]]) -> None:
        """Fields keep their positions, and new ones follow."""
        for key, values in columns.items():
            if key and key not in self._counted and (key in self._tallies or len(self._tallies) < COLUMNS_MAX):
                tally = self._tallies.setdefault(key, Tally(is_standard=self._is_standard))
                tally.add(values)
                if sum(1 for _ in tally.paths()) > PATHS_MAX:
                    message = f"The field {key!r} of {self._topic} has more than {PATHS_MAX:,} nested fields."
                    raise LimitExceeded(message, hint="Declare it as a MAP or a STRING with CREATE STREAM.")

    def _inferred(self) -> list[JsonField]:
        types = {key: with_decimals(one.inferred(), of_field(self._decimal_headers, key)) for key, one in self._tallies.items()}
        return fields_of(types, set(self._reserved), self._nested_keys.append)

    def _adopt(self) -> bool:
        """Update the columns, and return whether they have changed."""
        old, self.fields = self.fields, self._inferred()
        return [one.shape.type for one in old] != [one.shape.type for one in self.fields]

    def _count_mixed(self, fields: Iterable[JsonField]) -> None:
        keys = list({one.key for one in fields if one.key not in self._counted and self._tallies[one.key].is_mixed})
        if keys and self._scan is not None:
            self._tallies |= {key: Tally(is_standard=self._is_standard) for key in keys}
            parser = FieldParser(dict.fromkeys(keys, Any), keeps_digits=self._is_standard)
            for values in self._scan():
                self._add(dict(zip(keys, parser.parse_any(values, {}, lambda _: None), strict=True)))
            self._counted.update(keys)

    def search(self, name: str | None, used: Sequence[JsonField]) -> bool:
        """Scan for a field with this name, or else for the true types of the used fields. Return whether the columns have changed."""
        if self._scan is None:
            return False
        self._count_mixed(used)
        if self._adopt():
            return True
        names = [name] if name else [one.key for one in used if one.shape.is_guess]
        # A name with other characters has several spellings in JSON.
        marks = [f'"{name}"'.upper().encode() if name.isascii() and name.isidentifier() else b"" for name in names]
        for values in self._scan() if names else ():
            text = b"".join(filter(None, values)).upper()
            if any(mark in text for mark in marks):
                self._add(values_by_key(json_objects(values, keeps_digits=self._is_standard)))
                if self._adopt():
                    return True
        return False

    def definitions(self, indexes: Sequence[int]) -> list[bytes]:
        """Return what determines the values of each of these fields."""
        fields = [self.fields[index] for index in indexes]
        definitions = [fingerprint(field.key, field.inferred) for field in fields]
        together = fingerprint(definitions)
        for position, field in enumerate(fields):
            if field.shape.type in json_times.TIME_TYPES:
                # The other fields decide whether Arrow or Python parses a time, and Arrow accepts more forms.
                definitions[position] += together
        return definitions

    def decoder(self, indexes: Sequence[int]) -> Callable[[pa.RecordBatch], list[pa.Array]]:
        """The function raises ColumnsChanged, or SqlError if a type is too narrow and the query cannot start again."""
        fields = [self.fields[index] for index in indexes]
        has_all_fields = len(fields) == len(self.fields)
        annotations = {field.key: field.shape.annotation for field in fields}
        parser = FieldParser(annotations, finds_new_keys=has_all_fields)
        exact_parser = FieldParser(annotations, finds_new_keys=has_all_fields, keeps_digits=self._is_standard)
        checks_digits = self._is_standard and any(field.shape.type == DOUBLE for field in fields)
        storages, are_plain = [storage_of(one.shape.type) for one in fields], all(one.shape.is_plain for one in fields)
        unparsed = {field.key: STRING if field.shape.type in json_times.TIME_TYPES else field.shape.type for field in fields}

        def parse_usual(values: pa.Array) -> list[pa.Array] | None:
            arrays = decode_fields(values, unparsed, declines_other_keys=has_all_fields)
            arrays = arrays or parser.parse_usual(byte_strings(values), list(map(storage_of, unparsed.values())))
            if arrays and checks_digits and may_have_rounded(values, arrays):
                return None
            return arrays

        def decode(records: pa.RecordBatch) -> list[pa.Array]:
            misfits, keys, may_restart = dict[int, str](), list[str](), self._run.may_restart
            if are_plain and (arrays := parse_usual(records["value"])):
                with suppress(pa.ArrowInvalid):
                    return [json_times.parsed(array, one.shape.type) for array, one in zip(arrays, fields, strict=True)]
            self._nested_keys.clear()
            values = byte_strings(records["value"])
            parsed = exact_parser.parse_any(values, misfits, keys.append)
            columns = [_converted(field, self._shown_name(field), column, misfits) for field, column in zip(fields, parsed, strict=True)]
            if misfits or keys or self._nested_keys:
                self._run.irregular_count += 1
            if may_restart and keys:
                self._add(values_by_key(json_objects(values, keeps_digits=self._is_standard)))
            if misfits or None in self._nested_keys or (may_restart and (keys or self._nested_keys)):
                self._add({field.key: column for field, column in zip(fields, parsed, strict=True)})
                self._widen(indexes, has_new_keys=bool(keys))
            self._report(misfits, keys)
            for field, column in zip(fields, parsed, strict=True):
                if json_times.lacks_offsets(column, field.shape.type):
                    self._run.report_fault(
                        f"The field {field.key} of {self._topic} has times with and without an offset. The latter were read as UTC. "
                        "Declare it with CREATE STREAM, as timestamptz or as text."
                    )
            return list(map(Storage.array, storages, columns))

        return decode

    def _shown_name(self, field: JsonField) -> str:
        return field.key if self._is_standard else field.name

    def _report(self, misfits: dict[int, str], keys: list[str]) -> None:
        for number, detail in misfits.items():
            self._on_misfit(number, detail)
        if self._run.rejects_faults and not self._run.has_star:
            # The query names all columns that it needs.
            keys = []
        for what, path, found in (("Records of", "name", keys), ("Nested objects in", "object.name", self._nested_keys)):
            for key in filter(None, found):
                self._run.check_fault(
                    f"The result lacks the field {key!r}, which the sample of {self._topic} did not have. {_DECLARE_HINT}"
                )
                hint = f"Select them by name, or with EXTRACTJSONFIELD(ROWVALUE, '$.{path}')."
                self._run.report(f"{what} {self._topic} with fields that the sample did not have", repr(key), hint)

    def _widen(self, indexes: Sequence[int], *, has_new_keys: bool) -> None:
        if not self._run.is_preview:
            self._count_mixed(self.fields[index] for index in indexes)
        fields = self._inferred()
        changed = [index for index in indexes if fields[index].shape.type != self.fields[index].shape.type]
        if self._run.may_restart and (changed or (has_new_keys and len(fields) > len(self.fields))):
            self.fields = fields
            raise ColumnsChanged
        if changed:
            old, new = self.fields[changed[0]], fields[changed[0]]
            raise SqlError(
                f"The column {old.name} of {self._topic} was inferred as {old.shape.type}, but later records need {new.shape.type}. "
                "The query can no longer start again, so its result is incomplete.",
                hint=_DECLARE_HINT,
            )


def _converted(field: JsonField, name: str, values: Sequence[Any], misfits: dict[int, str]) -> list[Any]:
    # msgspec would round a long integer or a LongNumber.
    may_round = field.inferred == EXACT_DOUBLE and not set(map(type, values)) <= {float, type(None)}
    if field.shape.is_plain and field.shape.type not in json_times.TIME_TYPES and not may_round:
        with suppress(msgspec.ValidationError):
            return list(msgspec.convert(values, GenericAlias(list, field.shape.annotation | None)))
    convert, result = field.shape.convert, list[Any]()
    for one in values:
        try:
            result.append(None if one is None else convert(one))
        except NestedMisfit as odd:
            misfits.setdefault(len(result), f"{name}{odd.path} is a {odd.expected}, but a record has {reprlib.repr(odd.value)[:60]}")
            result.append(odd.converted)
        except Misfit, RecursionError:
            misfits.setdefault(len(result), f"{name} is a {field.shape.type} column, but a record has {reprlib.repr(one)[:60]}")
            result.append(None)
    return result
