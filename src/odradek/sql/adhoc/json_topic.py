"""The columns of a JSON topic. They start from a sample, and change when a query meets records that the sample did not represent."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, final

import msgspec

from odradek.sql.adhoc.json_columns import DECODE_ERRORS, JsonField, batch_decoder, fields_of
from odradek.sql.adhoc.run import Batch, Run
from odradek.sql.errors import SqlError

_DECLARE_HINT: Final = "Add ORDER BY, so that the scan ends before the first row is sent, or declare the types with CREATE STREAM."


class ColumnsChanged(Exception):
    """The columns of a topic have changed, so the query must be planned again."""


def json_objects(values: Iterable[bytes | None]) -> list[dict[str, Any]]:
    found = []
    for data in filter(None, values):
        try:
            found.append(msgspec.json.decode(data))
        except DECODE_ERRORS:
            continue
    return [one for one in found if type(one) is dict]


@final
class JsonTopic:
    def __init__(
        self, topic: str, sample: list[dict[str, Any]], reserved: Sequence[str], run: Run, on_misfit: Callable[[str], None]
    ) -> None:
        self._topic = topic
        self._sample = sample
        self._reserved = reserved
        self._run = run
        self._on_misfit = on_misfit
        self._nested_keys: list[str | None] = []
        self.fields = self._fields_with([])

    def _fields_with(self, objects: list[dict[str, Any]]) -> list[JsonField]:
        """Fields keep their positions, and new ones follow."""
        return fields_of(self._sample + objects, self._reserved, self._nested_keys.append)

    def search(self, batches: Iterable[Sequence[bytes | None]], names: Sequence[str]) -> bool:
        """Read until a record with one of these field names changes the columns, and return whether one did."""
        # A name with other characters has several spellings in JSON.
        marks = [f'"{name}"'.upper().encode() if name.isascii() and name.isidentifier() else b"" for name in names]
        for values in batches:
            text = b"".join(filter(None, values)).upper()
            if any(mark in text for mark in marks):
                fields = self._fields_with(objects := json_objects(values))
                if [one.shape.type for one in fields] != [one.shape.type for one in self.fields]:
                    self._sample, self.fields = self._sample + objects, fields
                    return True
        return False

    def decoder(self, indexes: Sequence[int]) -> Callable[[Sequence[Any]], Batch]:
        """The function raises ColumnsChanged, or SqlError if a type is too narrow and the query cannot start again."""
        misfits: list[str] = []
        keys: list[str] = []
        decode = batch_decoder(
            [self.fields[one] for one in indexes], misfits.append, keys.append if len(indexes) == len(self.fields) else None
        )

        def checked(values: Sequence[Any]) -> Batch:
            for problems in (misfits, keys, self._nested_keys):
                problems.clear()
            rows = decode(values)
            if misfits or (self._run.may_restart and (keys or self._nested_keys)):
                self._widen(json_objects(values), indexes, has_new_keys=bool(keys))
            for detail in misfits:
                self._on_misfit(detail)
            for what, path, found in (("Records of", "name", keys), ("Nested objects in", "object.name", self._nested_keys)):
                for key in filter(None, found):
                    hint = f"Select them by name, or with EXTRACTJSONFIELD(ROWVALUE, '$.{path}')."
                    self._run.report(f"{what} {self._topic} with fields that the sample did not have", repr(key), hint)
            return rows

        return checked

    def _widen(self, objects: list[dict[str, Any]], indexes: Sequence[int], *, has_new_keys: bool) -> None:
        fields = self._fields_with(objects)
        changed = [index for index in indexes if fields[index].shape.type != self.fields[index].shape.type]
        if self._run.may_restart and (changed or (has_new_keys and len(fields) > len(self.fields))):
            self._sample, self.fields = self._sample + objects, fields
            raise ColumnsChanged
        if changed:
            old, new = self.fields[changed[0]], fields[changed[0]]
            raise SqlError(
                f"The column {old.name} of {self._topic} was inferred as {old.shape.type}, but later records need {new.shape.type}. "
                "The query can no longer start again, so its result is incomplete.",
                hint=_DECLARE_HINT,
            )
