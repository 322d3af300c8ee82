"""Applies predicates to decoded records. A predicate that cannot be evaluated is an error, never "no match"."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.errors import InvalidInput
from odradek.client.consumer.core.fetched_part import ConsumerRecord

# Raises ValueError if it cannot be evaluated for the record.
Predicate = Callable[[ConsumerRecord], bool]
# The start of a JSON object, or of an array of objects.
_JSON_START: Final = re.compile(r'[\ufeff\s\[]*\{\s*"')


@final
class RecordFilter:
    """Matches the records that pass all predicates. A caller that sets `skips_errors` must show `skipped_note`."""

    def __init__(self, predicates: Sequence[Predicate], *, skips_errors: bool = False) -> None:
        self.skips_errors = skips_errors
        self._predicates = predicates
        self._skipped_count = 0
        self._first_error = ""

    def __call__(self, record: ConsumerRecord) -> bool:
        """Raises InvalidInput, which names the record, if a predicate cannot be evaluated."""
        try:
            return all(predicate(record) for predicate in self._predicates)
        except (ValueError, RecursionError) as error:
            problem = f"offset {record.offset} of {record.topic}-{record.partition}: {error}"
            if not self.skips_errors:
                raise InvalidInput(f"the filter cannot be evaluated for {problem}") from error
            self._skipped_count += 1
            self._first_error = self._first_error or problem
            return False

    def skipped_note(self) -> str | None:
        count = self._skipped_count
        return f"the filter cannot be evaluated for {count:,} record{'s' * (count != 1)}, first for {self._first_error}" if count else None


def check_decoded(record: ConsumerRecord, part: str, parsed: object) -> None:
    """Raises ValueError if the "key" or "value" is binary or malformed JSON, so that its fields are unknown rather than missing."""
    data = getattr(record, part)
    if not isinstance(data, bytes):
        return
    if is_binary(data) or (not data.startswith((b"{", b"[")) and any(one.key == f"__{part}_schema_id" for one in record.headers)):
        raise ValueError(f"the {part} is binary and was not decoded; reading its fields needs its schema registry")
    if isinstance(parsed, str) and _JSON_START.match(parsed):
        raise ValueError(f"the {part} cannot be read as JSON: it is malformed or too deep, has NaN, or starts with a BOM or whitespace")


def is_binary(data: bytes) -> bool:
    try:
        return "\0" in data.decode()
    except UnicodeDecodeError:
        return True
