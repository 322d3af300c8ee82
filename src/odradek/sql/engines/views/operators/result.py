"""Turns the changes of the result into updates and deletions by key."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from itertools import compress, repeat
from operator import eq
from typing import Final, TypeAlias, final

from odradek.sql.engines.views.encoding import (
    Change,
    are_plain,
    consolidator,
    key_getter,
    pack,
    pack_all,
    row_decoder,
    rows_in,
    unpack,
    weights_in,
)
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources
from odradek.sql.engines.views.plan import ResultStep
from odradek.sql.language.types.sql_types import Row

# Takes the key columns of some rows, and for each its value columns or None for a deletion.
Publish: TypeAlias = Callable[[Sequence[Row], Sequence[Row | None]], None]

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
        self._is_plain = are_plain(rows.types)
        self._pacer = resources.pacer

    def accept(self, side: int, items: list[Change]) -> None:
        if not self._is_ordered:
            self._update_candidates(self._consolidate(items))
            return
        shown = self._replacements(items)
        if shown is None:
            shown = self._last_rows(self._consolidate(items))
        width = self._width
        self._publish(list(shown), [None if row is None else row[width:] for row in shown.values()])

    def _replacements(self, changes: list[Change]) -> dict[Row, Row | None] | None:
        """Return the new row of each changed key, if no key has more than one insertion and one removal. They need no consolidation."""
        rows, weights = rows_in(changes), weights_in(changes)
        keys = list(map(self._key_of, rows)) if self._width else [ONLY_ROW] * len(rows)
        removed = dict(compress(zip(keys, rows, strict=True), map(eq, weights, repeat(-1))))
        added = dict(compress(zip(keys, rows, strict=True), map(eq, weights, repeat(1))))
        if len(removed) + len(added) < len(changes):
            return None
        shown: dict[Row, Row | None] = dict.fromkeys(removed)
        shown.update(added)
        old_rows, new_rows = list(removed.values()), list(map(shown.__getitem__, removed))
        are_same = map(eq, old_rows, new_rows) if self._is_plain else map(eq, pack_all(old_rows), pack_all(new_rows))
        for key in compress(removed, are_same):
            del shown[key]
        return shown

    def _last_rows(self, changes: list[Change]) -> dict[Row, Row | None]:
        """After consolidation, a key has at most its old row and its new one."""
        shown: dict[Row, Row | None] = {}
        for row, weight in changes:
            key = self._key_of(row) or ONLY_ROW
            if weight > 0:
                shown[key] = row
            else:
                shown.setdefault(key)
        return shown

    def _update_candidates(self, changes: list[Change]) -> None:
        prefix, writes, key_of, width = self._candidates.prefix, self._candidates.writes, self._key_of, self._width
        keys = [key_of(row) or ONLY_ROW for row, _ in changes]
        entries = [prefix + data for data in pack_all(keys)]
        key_by_entry = dict(zip(entries, keys, strict=True))
        stored = self._candidates.get_many(key_by_entry)
        self._pacer.offer_pause()
        candidates: dict[bytes, dict[bytes, int]] = dict(zip(stored, map(unpack, stored.values()), strict=True))
        shown = dict(zip(candidates, map(_newest, candidates.values()), strict=True))
        for entry, data, (_, weight) in zip(entries, pack_all([row[width:] for row, _ in changes]), changes, strict=True):
            weights = candidates.get(entry)
            if weights is None:
                candidates[entry] = {data: weight}
            elif total := weights.pop(data, 0) + weight:
                weights[data] = total
        self._pacer.offer_pause()
        changed_keys, rows = [], []
        for entry, key in key_by_entry.items():
            weights = candidates[entry]
            writes[entry] = pack(weights) if weights else None
            if (new := _newest(weights)) != shown.get(entry):
                changed_keys.append(key)
                rows.append(None if new is None else self._decode(new))
        self._publish(changed_keys, rows)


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
        self._pacer = resources.pacer

    def accept(self, side: int, items: list[Change]) -> None:
        """Only a row that gains or loses several copies needs a job."""
        prefix, changes = self._weights.prefix, self._consolidate(items)
        packed_rows = pack_all([row for row, _ in changes])
        digests = list(map(row_digest, packed_rows))
        totals = self._weights.add_weights({prefix + digest: weight for digest, (_, weight) in zip(digests, changes, strict=True)})
        self._pacer.offer_pause()
        keys: list[Row] = []
        rows: list[Row | None] = []
        for digest, data, (_, weight), total in zip(digests, packed_rows, changes, totals.values(), strict=True):
            if weight == 1 and total > 0:
                keys.append((f"{digest.hex()}-{total - 1}",))
                rows.append(self._decode(data))
            elif weight == -1 and total >= 0:
                keys.append((f"{digest.hex()}-{total}",))
                rows.append(None)
            else:
                self.jobs.append((digest.hex(), data, max(total - weight, 0), max(total, 0)))
        self._publish(keys, rows)

    def work(self, job: tuple[str, bytes, int, int]) -> int:
        digest, data, shown, wanted = job
        reached = max(shown - PAGE_ROWS, min(wanted, shown + PAGE_ROWS))
        row = self._decode(data) if wanted > shown else None
        keys = [(f"{digest}-{number}",) for number in range(min(shown, reached), max(shown, reached))]
        self._publish(keys, [row] * len(keys))
        if reached != wanted:
            self.jobs.appendleft((digest, data, reached, wanted))
        return abs(reached - shown)
