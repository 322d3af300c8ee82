"""An inner join of two streams, whose rows a watermark removes.

No row is ever retracted, so none needs an entry of its own. The rows of one key that arrive together are one *block*, which is written
without a lookup, and is removed when its last row closes. An entry has the key, and then the block's sequence number.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final, final

from odradek.sql.engines.views.encoding import END, Change, key_getter, pack, pack_all, unpack
from odradek.sql.engines.views.event_time.closers import Closer, EntryIndex
from odradek.sql.engines.views.event_time.steps import IntervalJoinStep
from odradek.sql.engines.views.event_time.time_index import EARLIEST, TimeIndex
from odradek.sql.engines.views.exchange import RECORD_BYTES_MAX
from odradek.sql.engines.views.operators.base import PAGE_ROWS, Operator, Resources, chunks
from odradek.sql.engines.views.operators.join import JoinConditions
from odradek.sql.engines.views.plan import ROW_BYTES

# One stored block is matched with a whole job, so these two limit the pairs between two pauses.
_BLOCK_ROWS: Final = 64
_JOB_ROWS: Final = 512
_BLOCKS_PER_PAGE: Final = 512
_PAIRS_PER_PAGE: Final = 8 * PAGE_ROWS
# Testing a pair costs much less than the later steps spend on a row.
_TESTS_PER_COST: Final = 8
_SEQUENCE_BYTES: Final = 6


@final
class _Side:
    def __init__(self, step: IntervalJoinStep, number: int, resources: Resources) -> None:
        rows, closing = step.inputs[number], step.closings[number]
        assert closing is not None, "the planner has chosen this step for its closings"
        self.blocks = resources.section(number)
        self.index = EntryIndex(closing, self.blocks, TimeIndex(resources.section(2 + number)))
        self.key_of = key_getter(rows.keys)
        self.time_column = rows.columns.index(closing.column)


@final
class IntervalJoin(Operator, Closer):
    """A job has the side that changed, a cursor in the other side's entries, and blocks by ascending key.

    Each of those blocks is a list of its packed key, its latest time, and its packed changes.
    """

    def __init__(self, step: IntervalJoinStep, resources: Resources) -> None:
        super().__init__(step)
        self._sides = _Side(step, 0, resources), _Side(step, 1, resources)
        self._conditions = JoinConditions(step, resources)
        self._problems, self._pacer = resources.problems, resources.pacer
        self._saved = resources.section(4)
        self._sequence: int = unpack(self._saved.get(self._saved.prefix) or pack(0))

    def accept(self, side: int, items: list[Change]) -> None:
        own = self._sides[side]
        changes, _ = self._conditions.split_matchable(items)
        by_key: defaultdict[bytes, list[Change]] = defaultdict(list)
        for key, change in zip(pack_all([own.key_of(row) for row, _ in changes]), changes, strict=True):
            by_key[key].append(change)
        blocks: list[Any] = []
        row_count = _JOB_ROWS
        for key in sorted(by_key):
            for part, data in _packed_blocks(by_key[key]):
                if row_count >= _JOB_ROWS:
                    blocks, row_count = [], 0
                    self.jobs.append((side, b"", blocks))
                blocks.append((key, _latest_time(part, own.time_column), data))
                row_count += len(part)

    def waiting_rows(self) -> int:
        return sum(len(self.decoders[side](data)) for side, _, blocks in self.jobs for _, _, data in blocks)

    def work(self, job: Any) -> int:
        side, cursor, blocks = job
        stored = self._sides[1 - side].blocks
        by_start: defaultdict[bytes, list[bytes]] = defaultdict(list)
        for key, _, data in blocks:
            by_start[stored.prefix + key].append(data)
        ranges = [(max(start, cursor), start + END) for start in by_start if start + END > cursor]
        page = stored.synced().scan_many(ranges, _BLOCKS_PER_PAGE)
        decode_own, decode_other = self.decoders[side], self.decoders[1 - side]
        start, changes = b"", list[Change]()
        pair_count = cost = 0
        for entry, data in self._pacer.paced(page):
            if entry[:-_SEQUENCE_BYTES] != start:
                start = entry[:-_SEQUENCE_BYTES]
                changes = [change for block in by_start[start] for change in decode_own(block)]
            others = decode_other(data)
            match_count = self._match(others, changes) if side else self._match(changes, others)
            pair_count += len(changes) * len(others)
            # Wide rows cost more, so that a transaction's memory stays bounded.
            cost += match_count * (1 + len(data) // (len(others) * ROW_BYTES))
            if pair_count >= _PAIRS_PER_PAGE or (len(page) == _BLOCKS_PER_PAGE and entry == page[-1][0]):
                self.jobs.appendleft((side, entry + b"\0", blocks))
                break
        else:
            self._store(self._sides[side], blocks)
        return cost + pair_count // _TESTS_PER_COST

    def _match(self, lefts: list[Change], rights: list[Change]) -> int:
        """Return the number of pairs that satisfy the conditions."""
        test, output, problems = self._conditions.test, self.output, self._problems
        count_before = len(output)
        for left, left_weight in lefts:
            for right, right_weight in rights:
                pair = left + right
                weight = problems.weight = left_weight * right_weight
                if test is None or test(pair):
                    output.append((pair, weight))
        return len(output) - count_before

    def _store(self, own: _Side, blocks: list[Any]) -> None:
        timed_entries = []
        for key, time, data in blocks:
            self._sequence += 1
            entry = own.blocks.prefix + key + self._sequence.to_bytes(_SEQUENCE_BYTES)
            own.blocks.writes[entry] = data
            timed_entries.append((time, entry))
        own.index.add(timed_entries)
        self._saved.writes[self._saved.prefix] = pack(self._sequence)

    def close(self, time_ms: int) -> int:
        return sum(side.index.remove_closed(time_ms) for side in self._sides)


def _packed_blocks(changes: list[Change]) -> Iterator[tuple[list[Change], bytes]]:
    for part in chunks(changes, _BLOCK_ROWS):
        data = pack(part)
        if len(data) <= RECORD_BYTES_MAX:
            yield part, data
        else:
            yield from (([change], pack([change])) for change in part)


def _latest_time(changes: list[Change], column: int) -> int:
    """A row without a time has no match."""
    latest: int = max([row[column] for row, _ in changes if row[column] is not None], default=EARLIEST)
    return latest
