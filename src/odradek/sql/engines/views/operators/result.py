"""Turns the changes of the result into updates and deletions by key."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from hashlib import blake2b
from typing import Final, TypeAlias, final

from odradek.sql.engines.views.encoding import Change, consolidator, key_getter, pack, row_decoder, unpack
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources
from odradek.sql.engines.views.plan import ResultStep
from odradek.sql.language.types.sql_types import Row

# Takes the key columns, and the value columns or None for a deletion.
Publish: TypeAlias = Callable[[Row, Row | None], None]

ONLY_ROW: Final = ("0",)


def row_digest(packed_row: bytes) -> bytes:
    return blake2b(packed_row, digest_size=16).digest()


@final
class KeyedResult(Operator):
    """A new row can arrive before another task has removed the old one. A key then has several candidates, and shows the newest."""

    def __init__(self, step: ResultStep, resources: Resources, publish: Publish) -> None:
        super().__init__(step)
        rows = step.inputs[0]
        self._publish, self._is_ordered, self._width = publish, step.is_ordered, rows.key_width
        self._consolidate, self._key_of, self._decode = (
            consolidator(rows.types),
            key_getter(rows.keys),
            row_decoder(rows.types[self._width :]),
        )
        self._candidates = resources.section(0)

    def accept(self, side: int, items: list[Change]) -> None:
        by_key: defaultdict[Row, list[Change]] = defaultdict(list)
        for row, weight in self._consolidate(items):
            by_key[self._key_of(row) or ONLY_ROW].append((row[self._width :], weight))
        if self._is_ordered:
            for key, changes in by_key.items():
                values, weight = changes[0] if changes[0][1] > 0 else changes[-1]
                self._publish(key, values if weight > 0 else None)
            return
        keys = {self._candidates.prefix + pack(key): key for key in by_key}
        stored = self._candidates.get_many(keys)
        for entry, key in keys.items():
            weights: dict[bytes, int] = unpack(stored[entry]) if entry in stored else {}
            old = _newest(weights)
            for values, weight in by_key[key]:
                if total := weights.pop(data := pack(values), 0) + weight:
                    weights[data] = total
            self._candidates.writes[entry] = pack(weights) if weights else None
            if (new := _newest(weights)) != old:
                self._publish(key, None if new is None else self._decode(new))


def _newest(weights: dict[bytes, int]) -> bytes | None:
    for data in reversed(weights):
        if weights[data] > 0:
            return data
    return None


@final
class KeylessResult(Operator):
    """The key of a row is its hash and the number of its copy."""

    def __init__(self, step: ResultStep, resources: Resources, publish: Publish) -> None:
        super().__init__(step)
        self._publish = publish
        self._consolidate, self._decode = consolidator(step.inputs[0].types), row_decoder(step.inputs[0].types)
        self._weights = resources.section(0)

    def accept(self, side: int, items: list[Change]) -> None:
        prefix, packed = self._weights.prefix, [(pack(row), weight) for row, weight in self._consolidate(items)]
        changes = {prefix + row_digest(data): (data, weight) for data, weight in packed}
        totals = self._weights.add_weights({entry: weight for entry, (_, weight) in changes.items()})
        for entry, (data, weight) in changes.items():
            self.jobs.append((entry[len(prefix) :].hex(), data, max(totals[entry] - weight, 0), max(totals[entry], 0)))

    def work(self, job: tuple[str, bytes, int, int]) -> int:
        digest, data, shown, wanted = job
        reached = max(shown - PAGE_ROWS, min(wanted, shown + PAGE_ROWS))
        row = self._decode(data) if wanted > shown else None
        for number in range(min(shown, reached), max(shown, reached)):
            self._publish((f"{digest}-{number}",), row)
        if reached != wanted:
            self.jobs.appendleft((digest, data, reached, wanted))
        return abs(reached - shown)
