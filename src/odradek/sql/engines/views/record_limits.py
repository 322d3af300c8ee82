"""The sizes that a view's records may have, and the rows that are missing from its result."""

from __future__ import annotations

import reprlib
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, final

from odradek.sql.engines.streaming.processing_log import ProcessingFailure
from odradek.sql.engines.views.encoding import END, pack
from odradek.sql.engines.views.problems import OVERSIZED, Problems
from odradek.sql.engines.views.state import Section
from odradek.sql.language.types.sql_types import Row

# What a batch of one record takes apart from the key and the value.
RECORD_OVERHEAD_BYTES: Final = 128
DEFAULT_BYTES_MAX: Final = (1 << 20) - RECORD_OVERHEAD_BYTES
_KEYS: Final = reprlib.Repr()
_KEYS.maxstring = _KEYS.maxother = 100


@dataclass
class RecordLimits:
    """The bytes of a key and a value together. A server sets them from the topics' settings before it starts the tasks."""

    changes: int = DEFAULT_BYTES_MAX
    state: int = DEFAULT_BYTES_MAX
    result: int = DEFAULT_BYTES_MAX


@final
class OmittedRows:
    """Remembers the keys of the rows that a problem keeps out of the result, so that its warning ends with the last of them."""

    def __init__(self, keys: Section, problems: Problems, problem_name: str) -> None:
        self._keys, self._problems, self._problem_name = keys, problems, problem_name
        self.may_have_keys = bool(keys.synced().scan(keys.prefix, keys.prefix + END, 1))

    def update(self, key: Row, *, is_omitted: bool) -> bool:
        """Call this for each change of the result. Return whether the row is newly omitted."""
        if not (is_omitted or self.may_have_keys):
            return False
        self.may_have_keys = True
        entry = self._keys.prefix + blake2b(pack(key), digest_size=16).digest()
        was_omitted = self._keys.get(entry) is not None
        if is_omitted != was_omitted:
            self._keys.writes[entry] = b"1" if is_omitted else None
            self._problems.count(self._problem_name, 1 if is_omitted else -1)
        return is_omitted and not was_omitted


@final
class OversizedRows:
    def __init__(self, keys: Section, problems: Problems, bytes_max: int) -> None:
        self._omitted = OmittedRows(keys, problems, OVERSIZED)
        self._problems, self._bytes_max = problems, bytes_max

    @property
    def may_have_keys(self) -> bool:
        return self._omitted.may_have_keys

    def omits(self, key: Row, size_bytes: int) -> bool:
        """Call this for each change of the result. A deletion has the size 0."""
        is_oversized = size_bytes > self._bytes_max
        if self._omitted.update(key, is_omitted=is_oversized):
            self._problems.log(oversized_failure(key, size_bytes, self._bytes_max))
        return is_oversized


def oversized_failure(key: Row, size_bytes: int, bytes_max: int) -> ProcessingFailure:
    problem = f"takes {size_bytes:,} bytes, but the limit is {bytes_max:,}."
    return ProcessingFailure("serialization", f"The row with the key {_KEYS.repr(list(key))} {problem}", label=f"A row {problem}")
