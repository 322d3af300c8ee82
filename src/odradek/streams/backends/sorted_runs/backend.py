"""A store whose scattered writes go to sorted runs first.

In a large B-tree, each random key changes its own page, so an entry of 80 bytes costs a write of 4 KiB, and another one at the checkpoint.
A run takes the same entries in adjacent pages. When the runs hold as many entries as the table, a merge changes each page once for all:

    the store's table   a=1        b=1   c=1   d=1
    an older run                   b=2         d=2
    the open run        a=deleted              d=3      reads see b=2, c=1 and d=3

Each write and each wasted read pays for a part of that merge, so no call waits for all of it, and a store that is only read loses its runs.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from operator import itemgetter
from typing import Final, Protocol, final

from odradek.streams.backends.external_sort import Write
from odradek.streams.backends.sorted_runs.run import TOMBSTONE, Merge, Run
from odradek.streams.backends.sorted_runs.run_filter import BASE, RunFilter
from odradek.streams.backends.sorted_runs.write_pattern import WritePattern
from odradek.streams.backends.sqlite import SqliteBackend
from odradek.streams.stores.backend import Backend

type Entry = tuple[bytes, bytes]

# A run takes writes until it has this many entries, which fit into the page cache.
OPEN_ENTRIES_MAX: Final = 16_384
# A commit closes a run of this size, because each further commit would write its pages again.
_COMMITTED_ENTRIES_MAX: Final = 256
# This many runs of a similar size become one, unless that would take too long for one call.
_COMBINED_RUNS: Final = 8
_SIMILAR_SIZE_RATIO: Final = 4
_COMBINED_ENTRIES_MAX: Final = 65_536
# The merge into the table starts when the runs have as many entries as the table, within these limits, or when there are too many.
PENDING_ENTRIES_MIN: Final = 65_536
PENDING_ENTRIES_MAX: Final = 524_288
_RUNS_MAX: Final = 32
# The filter also knows the table's keys, and so spares the lookup of a new key, if it starts with at most this many.
_FILTERED_ENTRIES_MAX: Final = 131_072
# Work is measured in merged entries. A write pays for this many, so the runs that are added during a merge stay much smaller.
_WORK_PER_WRITE: Final = 8
_WORK_PER_SEEK: Final = 4
# A scan that meets tombstones doubles its pages up to this size.
_SKIPPING_PAGE_ENTRIES: Final = 1_024
# A read of many ranges takes this many more entries from each table, because tombstones may hide some.
_SPARE_ENTRIES: Final = 3
# Reads start a merge when they have wasted this much work for each entry of the runs.
_WASTE_PER_ENTRY_MAX: Final = 4


class RunTables(Protocol):
    """What the store needs from its database."""

    load_bytes: int

    def saved_runs(self, base: SqliteBackend) -> list[Run]: ...

    def save_runs(self, base: SqliteBackend, runs: Sequence[Run]) -> None: ...

    def new_run(self, base: SqliteBackend, runs: Sequence[Run]) -> Run: ...

    def take_filter(self, base: SqliteBackend) -> RunFilter | None: ...


@final
class RunsBackend(Backend):
    """While a store has runs, all writes go to the newest one. So a key's latest write is in the newest table that has the key."""

    def __init__(self, database: RunTables, base: SqliteBackend) -> None:
        self._database = database
        self._base = base
        self._pattern = WritePattern(base)
        self._filter: RunFilter | None = None
        # Whether the filter is still right after a rollback. Added keys keep it so, but a merge and a new filter do not.
        self._is_filter_committed = False
        self.load_runs()

    @property
    def committed_filter(self) -> RunFilter | None:
        return self._filter if self._is_filter_committed and self.runs else None

    def load_runs(self) -> None:
        """Continue with the runs that the database has. A lost filter is built only once it is missed, so that a restart stays quick."""
        saved_filter = self._database.take_filter(self._base)
        self._filter = self.committed_filter or saved_filter
        self._is_filter_committed = True
        self.runs: list[Run] = self._database.saved_runs(self._base)
        if self._filter is not None:
            self._filter.limit(BASE + len(self.runs))
        self._open_run: Run | None = None
        self._pending_max = PENDING_ENTRIES_MAX
        self._merge: Merge | None = None
        # What reads have wasted since the last merge, or during a merge what has been paid and not yet done.
        self._work = 0

    # Reading

    def get(self, key: bytes) -> bytes | None:
        if not self.runs:
            return self._base.get(key)
        newest = position = BASE + len(self.runs) if self._filter is None else self._filter.position(key)
        if newest <= BASE:
            return self._base.get(key) if newest else None
        value = None
        while position > BASE and (value := self.runs[position - BASE - 1].get(key)) is None:
            position -= 1
        if position == BASE:
            value = self._base.get(key)
        if position != newest:
            self._on_wasted_lookups(newest - position)
        return None if value == TOMBSTONE else value

    def get_many(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        if not self.runs:
            return self._base.get_many(keys)
        by_position: defaultdict[int, list[bytes]] = defaultdict(list)
        if self._filter is None:
            by_position[BASE + len(self.runs)] += keys
        else:
            for key, position in zip(keys, map(self._filter.position, keys), strict=True):
                by_position[position].append(key)
        found: dict[bytes, bytes] = {}
        missed: list[bytes] = []
        missed_count = 0
        for position, run in reversed(list(enumerate(self.runs, BASE + 1))):
            if wanted := missed + by_position[position]:
                found |= run.get_many(wanted)
                missed = [key for key in wanted if key not in found]
                missed_count += len(missed)
        found = {key: value for key, value in found.items() if value != TOMBSTONE}
        found |= self._base.get_many(missed + by_position[BASE])
        self._on_wasted_lookups(missed_count)
        return found

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[Entry]:
        self._pattern.range_count += 1
        if not self.runs:
            return self._base.scan(start, end, limit, reverse)

        def read(table: SqliteBackend, after: bytes | None, last: bytes | None, count: int) -> list[Entry]:
            if reverse:
                return table.scan(start if last is None else last, end if after is None else after, count, True)
            return table.scan(start if after is None else after + b"\0", end if last is None else last + b"\0", count)

        return self._scan_tables(read, limit, range_count=1, reverse=reverse)

    def scan_many(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[Entry]:
        self._pattern.range_count += len(ranges)
        if not self.runs:
            return self._base.scan_many(ranges, limit)

        def read(table: SqliteBackend, after: bytes | None, last: bytes | None, count: int) -> list[Entry]:
            remaining = ranges
            if after is not None:
                remaining = [(max(start, after + b"\0"), end) for start, end in remaining if end > after]
            if last is not None:
                remaining = [(start, min(end, last + b"\0")) for start, end in remaining if start <= last]
            return table.scan_many(remaining, count)

        return self._scan_tables(read, limit, range_count=len(ranges), reverse=False)

    def scan_each(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[list[Entry]]:
        self._pattern.range_count += len(ranges)
        if not self.runs:
            return self._base.scan_each(ranges, limit)
        count = limit + _SPARE_ENTRIES
        pages_by_table = [table.scan_each(ranges, count) for table in (self._base, *self.runs)]
        work = _WORK_PER_SEEK * len(ranges) * len(self.runs)
        found: list[list[Entry]] = []
        for (start, end), pages in zip(ranges, zip(*pages_by_table, strict=True), strict=True):
            last = min([page[-1][0] for page in pages if len(page) == count], default=None)
            entries = _live_entries(dict(chain.from_iterable(pages)), last, reverse=False)
            found.append(entries[:limit] if last is None or len(entries) >= limit else self.scan(start, end, limit))
        self._add_work(work)
        return found

    def _scan_tables(
        self, read: Callable[[SqliteBackend, bytes | None, bytes | None, int], list[Entry]], limit: int, *, range_count: int, reverse: bool
    ) -> list[Entry]:
        """`read` returns a table's first entries that follow the key `after`, up to and including the key `last`. None is unbounded."""
        found: list[Entry] = []
        after, count, work = None, limit, 0
        while len(found) < limit:
            latest: dict[bytes, bytes] = {}
            last = None
            for table in (self._base, *self.runs):
                page = read(table, after, last, count)
                latest.update(page)
                work += len(page)
                if len(page) == count:
                    # The table can have more entries, so nothing is known beyond this key.
                    last = page[-1][0]
            work += _WORK_PER_SEEK * range_count * len(self.runs)
            found += _live_entries(latest, last, reverse=reverse)
            if last is None:
                break
            after, count = last, max(count, min(2 * count, _SKIPPING_PAGE_ENTRIES))
        self._add_work(work)
        return found[:limit]

    def _on_wasted_lookups(self, count: int) -> None:
        self._add_work(_WORK_PER_SEEK * count)
        if self.runs and self._filter is None and (self._merge is not None or self._work >= self._pending_count() // 2):
            self._build_filter()

    def _build_filter(self) -> None:
        base_count = self._count_base()
        tables: list[SqliteBackend] = list(self.runs)
        first_position = BASE + 1
        if base_count <= _FILTERED_ENTRIES_MAX:
            tables.insert(0, self._base)
            first_position = BASE
        run_filter = RunFilter.with_any_key_at(first_position - 1)
        for position, table in enumerate(tables, first_position):
            for keys in table.key_pages():
                run_filter.add(keys, position)
        self._filter = run_filter
        self._is_filter_committed = False

    def _count_base(self) -> int:
        count = self._base.count(PENDING_ENTRIES_MAX)
        self._pending_max = max(count, PENDING_ENTRIES_MIN)
        return count

    # Writing

    def put(self, key: bytes, value: bytes | None) -> None:
        if self._takes_runs([(key, value)]):
            self._run_for_writes().put(key, value)
            self._on_written((key,))
        else:
            self._base.put(key, value)

    def write(self, entries: Iterable[Write]) -> None:
        listed = list(entries)
        if not listed:
            return
        if self._takes_runs(listed):
            self._run_for_writes().write(listed)
            self._on_written(list(map(itemgetter(0), listed)))
        else:
            self._base.write(listed)

    def _takes_runs(self, entries: Sequence[Write]) -> bool:
        # A load into a store without runs is sorted as a whole.
        if self.runs or not self._database.load_bytes:
            self._pattern.add(entries)
            if self.runs or self._pattern.suits_runs:
                return True
        # The filter would miss the keys that are written in place.
        self._filter = None
        return False

    def _run_for_writes(self) -> Run:
        if self._open_run is None:
            if not self.runs and self._filter is None:
                self._build_filter()
            self._combine_newest_runs()
            self._open_run = self._database.new_run(self._base, self.runs)
            self.runs.append(self._open_run)
            self._database.save_runs(self._base, self.runs)
        return self._open_run

    def _on_written(self, keys: Sequence[bytes]) -> None:
        run = self.runs[-1]
        run.entry_count += len(keys)
        if self._filter is not None:
            self._filter.add(keys, BASE + len(self.runs))
        if self._merge is not None:
            self._add_work(_WORK_PER_WRITE * len(keys))
        if run.entry_count >= OPEN_ENTRIES_MAX:
            self._close_run()

    def on_commit(self) -> None:
        self._pattern.commit_count += 1
        self._is_filter_committed = True
        if self._open_run is not None and self._open_run.entry_count >= _COMMITTED_ENTRIES_MAX:
            self._close_run()

    def delete_range(self, start: bytes, end: bytes) -> None:
        self._pattern.range_count += 1
        for table in (self._base, *self.runs):
            table.delete_range(start, end)

    # Merging

    def _pending_count(self) -> int:
        return sum([run.entry_count for run in self.runs])

    def _close_run(self) -> None:
        self._open_run = None
        if self._merge is None and self._pending_count() >= self._pending_max:
            self._start_merge()

    def _combine_newest_runs(self) -> None:
        merging_count = 0 if self._merge is None else len(self._merge.sources)
        while similar := _similar_runs(self.runs[merging_count:]):
            target, *sources = similar
            merge = Merge(target, sources)
            while not merge.is_complete:
                merge.step()
            for run in sources:
                run.clear()
            del self.runs[-len(sources) :]
            target.entry_count = target.count(_COMBINED_ENTRIES_MAX)
            self._on_merged(BASE + len(self.runs), len(sources))
        if self._merge is None and len(self.runs) >= _RUNS_MAX:
            self._start_merge()

    def _on_merged(self, position: int, run_count: int) -> None:
        if self._filter is not None:
            self._filter.merge(position, run_count)
            self._is_filter_committed = False

    def _start_merge(self) -> None:
        self._open_run = None
        self._merge = Merge(self._base, self.runs.copy())
        self._work = 0

    def _add_work(self, work: int) -> None:
        self._work += work
        if self._merge is None and work and self._work >= _WASTE_PER_ENTRY_MAX * self._pending_count():
            self._start_merge()
        while self._merge is not None and self._work > 0:
            self._work -= self._merge.step()
            if self._merge.is_complete:
                self._finish_merge(self._merge)

    def _finish_merge(self, merge: Merge) -> None:
        for run in merge.sources:
            run.clear()
        del self.runs[: len(merge.sources)]
        self._database.save_runs(self._base, self.runs)
        self._merge = None
        self._work = 0
        self._count_base()
        self._on_merged(BASE, len(merge.sources))
        if self.runs and not self._pattern.suits_runs:
            # Each further merge has fewer entries, until one takes a single step and leaves no run.
            self._start_merge()


def _live_entries(latest: dict[bytes, bytes], last: bytes | None, *, reverse: bool) -> list[Entry]:
    """Sort the entries up to and including the key `last`, without the tombstones."""
    found: list[Entry] = []
    for entry in sorted(latest.items(), key=itemgetter(0), reverse=reverse):
        if entry[1] != TOMBSTONE:
            found.append(entry)
        if entry[0] == last:
            break
    return found


def _similar_runs(runs: Sequence[Run]) -> Sequence[Run]:
    """Return the newest runs if they should become one."""
    newest = runs[-_COMBINED_RUNS:]
    counts = [run.entry_count for run in newest]
    if len(newest) < _COMBINED_RUNS or sum(counts) > _COMBINED_ENTRIES_MAX:
        return ()
    return newest if counts[0] * (_COMBINED_RUNS - 1) <= _SIMILAR_SIZE_RATIO * sum(counts[1:]) else ()
