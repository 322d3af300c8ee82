"""Finds the missing and damaged objects of one history, and the points that need them. Each stored byte is read once.

Suppose a base is followed by the points 40 to 45, and the object of point 43 has lost a byte. Points 40 to 42 are intact, and 43 to 45
are not, because a point needs every entry since its base.

A running service writes and expires objects meanwhile, and a listing is not atomic. So whatever looks damaged is read again after a
second listing, and counts only if its point is still in a third.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from itertools import groupby
from typing import Final, NamedTuple, final

from odradek.backup.batches import prefetched, retrying, wanted_extents
from odradek.backup.errors import BackupError, DamagedObject
from odradek.backup.format import Base, Entry, Run
from odradek.backup.histories import History, histories_in
from odradek.backup.names import BASE, POINT, ObjectName, parse_name
from odradek.backup.positions import partitions_of
from odradek.backup.reader import MISSING, HistoryReader, Located, Opened, located_extents
from odradek.buckets.bucket import Bucket

HEADERS_AHEAD: Final = 16
OBJECTS_AHEAD: Final = 6


class Damage(NamedTuple):
    name: str
    reason: str


class Span(NamedTuple):
    """Consecutive points."""

    first: ObjectName
    last: ObjectName
    points_count: int
    is_intact: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Findings:
    history: str
    damages: list[Damage]
    spans: list[Span]
    objects_count: int
    size_bytes: int
    # Points from before the first base. Either they are expiring, or that base was deleted.
    baseless_count: int


class _Needs(NamedTuple):
    """The objects that an entry's header names. Its catalog is in one of these entries."""

    base: str
    runs: Sequence[Run]


class _Task(NamedTuple):
    """The extents that the header `owner` has in one object. An earlier task has read a repeated one."""

    owner: ObjectName
    extents: list[Located]
    is_repeated: bool


@final
class Verification:
    """`on_progress` gets the number of bytes that were checked since its last call. `sleep` waits before a retry."""

    def __init__(self, bucket: Bucket, threads: Executor, sleep: Callable[[float], None], on_progress: Callable[[int], None]) -> None:
        self._bucket = bucket
        self._threads = threads
        self._sleep = sleep
        self._on_progress = on_progress
        self._needs: dict[ObjectName, _Needs] = {}
        # For each entry or base that was read: the damage in it, and in the data objects that it names.
        self._damages: dict[ObjectName, tuple[Damage, ...]] = {}
        self._seen_reusable: set[str] = set()

    def run(self, history: History) -> Findings:
        """Check the points of this listing. Call it once. Raises StoreError."""
        self._read(history, history.sizes)
        findings = self._findings(history, history.points)
        if not findings.damages:
            findings = self._with_last_point_traced(history, findings)
        if not findings.damages:
            return findings
        second = self._list(history.name)
        last_sequence = history.last_sequence
        self._read(second, [name for name in second.sizes if name.sequence <= last_sequence and self._damages.get(name) != ()])
        third = self._list(history.name)
        findings = self._findings(third, [point for point in third.points if point in history.sizes and point in second.sizes])
        return self._with_last_point_traced(third, findings)

    def _list(self, name: str) -> History:
        return listed_histories(self._bucket, self._sleep).get(name, History(name))

    def _read(self, history: History, names: Iterable[ObjectName]) -> None:
        reader = HistoryReader(self._bucket, history)

        def check(task: _Task) -> tuple[_Task, Damage | None]:
            try:
                if not task.is_repeated:
                    reader.read_adjacent(task.extents)
            except DamagedObject as error:
                return task, Damage(error.name, error.reason)
            return task, None

        damaged: dict[str, Damage] = {}
        for task, damage in prefetched(self._threads, retrying(check, self._sleep), self._objects(reader, names), OBJECTS_AHEAD):
            name = task.extents[0].name
            if damage is not None:
                damaged[name] = damage
            if name in damaged:
                self._damages[task.owner] += (damaged[name],)
            if not task.is_repeated:
                self._on_progress(sum(located.extent.size for located in task.extents))
        self._seen_reusable -= damaged.keys()

    def _objects(self, reader: HistoryReader, names: Iterable[ObjectName]) -> Iterator[_Task]:
        """Read the headers, and yield each one's extents by object."""

        def open_header(name: ObjectName) -> tuple[ObjectName, Opened[Entry] | Opened[Base] | DamagedObject]:
            try:
                return name, reader.open(name, Base) if name.kind == BASE else reader.open(name, Entry)
            except DamagedObject as error:
                return name, error

        for name, opened in prefetched(self._threads, retrying(open_header, self._sleep), sorted(names), HEADERS_AHEAD):
            if isinstance(opened, DamagedObject):
                self._damages[name] = (Damage(opened.name, opened.reason),)
                continue
            self._damages[name] = ()
            self._on_progress(opened.body_position)
            if isinstance(header := opened.header, Entry):
                self._needs[name] = _Needs(header.base, header.runs)
            stored = [located for located in located_extents(opened) if located.extent.size]
            stored.sort(key=lambda located: (located.name, located.position))
            for object_name, group in groupby(stored, key=lambda located: located.name):
                extents = list(group)
                yield _Task(name, extents, is_repeated=object_name in self._seen_reusable)
                if extents[0].extent.is_reusable:
                    self._seen_reusable.add(object_name)

    def _findings(self, history: History, points: Sequence[ObjectName]) -> Findings:
        broken = self._broken_entries(history, points)
        broken_sequences = {writer: sorted(damages) for writer, damages in broken.items()}
        damages = {damage for by_sequence in broken.values() for found in by_sequence.values() for damage in found}
        bases = {self._needs[point].base for point in points if point in self._needs}
        of_bases = {base: self._damages_of(history, base) for base in bases}
        damages.update(*of_bases.values())
        intact: dict[ObjectName, bool] = {}
        for point in points:
            needs = self._needs.get(point)
            if needs is None or self._damages[point]:
                intact[point] = False
                continue
            intact[point] = not of_bases[needs.base] and not any(_has_any(broken_sequences.get(run.writer, ()), run) for run in needs.runs)
        return Findings(
            history=history.name,
            damages=list({damage.name: damage for damage in sorted(damages)}.values()),
            spans=_spans(intact),
            objects_count=history.objects_count,
            size_bytes=history.size_bytes,
            baseless_count=_baseless_count(history),
        )

    def _broken_entries(self, history: History, points: Sequence[ObjectName]) -> dict[str, dict[int, tuple[Damage, ...]]]:
        """By writer and sequence. A writer's entries are consecutive, so a gap is a lost one even if no other point needs it."""
        ranges: dict[str, tuple[int, int]] = {}
        for point in points:
            own = Run(point.writer, point.sequence, point.sequence)
            for writer, first, last in (own, *(self._needs[point].runs if point in self._needs else ())):
                known_first, known_last = ranges.get(writer, (first, last))
                ranges[writer] = (min(first, known_first), max(last, known_last))
        broken: dict[str, dict[int, tuple[Damage, ...]]] = {writer: {} for writer in ranges}
        for writer, (first, last) in ranges.items():
            for sequence in range(first, last + 1):
                name = history.entries.get((sequence, writer))
                missing = (Damage(f"{history.name}/{sequence:012}-{writer}-*", MISSING),)
                if damages := missing if name is None else self._damages.get(name, missing):
                    broken[writer][sequence] = damages
        return broken

    def _damages_of(self, history: History, text: str) -> tuple[Damage, ...]:
        name, missing = parse_name(text), (Damage(text, MISSING),)
        return missing if name is None or name not in history.sizes else self._damages.get(name, missing)

    def _with_last_point_traced(self, history: History, findings: Findings) -> Findings:
        """Check that the extents of the last point leave out no offset. Only a bug in the writer could cause that."""
        if not findings.spans or not findings.spans[-1].is_intact:
            return findings
        reader, last = HistoryReader(self._bucket, history), findings.spans[-1]
        try:
            state = retrying(reader.state_at, self._sleep)(last.last)
            for _ in wanted_extents(reader, state, {key: 0 for key, _ in partitions_of(state.topics)}, self._threads, self._sleep):
                pass
        except BackupError as error:
            if last.last in self._list(history.name).points:
                findings.damages.append(Damage(str(last.last), f"cannot be restored: {error}"))
                findings.spans[-1] = last._replace(is_intact=False)
        return findings


def listed_histories(bucket: Bucket, sleep: Callable[[float], None]) -> dict[str, History]:
    def list_once(source: Bucket) -> dict[str, History]:
        return histories_in(source.objects())

    return retrying(list_once, sleep)(bucket)


def _has_any(sequences: Sequence[int], run: Run) -> bool:
    index = bisect_left(sequences, run.first)
    return index < len(sequences) and sequences[index] <= run.last


def _spans(intact: dict[ObjectName, bool]) -> list[Span]:
    groups = [(is_intact, list(points)) for is_intact, points in groupby(intact, key=intact.__getitem__)]
    return [Span(points[0], points[-1], len(points), is_intact) for is_intact, points in groups]


def _baseless_count(history: History) -> int:
    return sum(name.kind == POINT for name in history.entries.values()) - len(history.points)
