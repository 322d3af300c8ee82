"""A *version* has the tables of one source, their indexes and its catalog at one commit. It is immutable, so any thread may read it.

A version keeps the files of its tables for as long as something refers to it. A statement does so until its result is closed, and a
transaction through a `Pin`, which expires.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, final

from odradek.changes.catalog import CatalogTable
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.unreadable_records import Unreadable
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.faults import Finding, IncompleteResult
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.runtime.followed.read_positions import ReadPosition

PIN_MS_MAX: Final = 600_000
# Each version that is pinned can keep a bitmap for every block, and the blocks that were merged since.
PINNED_VERSIONS_MAX: Final = 256
_NUMBERS: Final = itertools.count(1)


@final
@dataclass(frozen=True, eq=False)
class TableState:
    """One table's rows, and what is known to be wrong with them or with their topic. `formats` are the server's.

    `build_number` changes when the copy starts again, after which its offsets can belong to another log.
    """

    snapshot: TableSnapshot
    formats: Formats
    findings: Sequence[Finding] = ()
    unreadable: Unreadable | None = None
    build_number: int = 0

    @cached_property
    def is_faultless(self) -> bool:
        """Whether `report` has nothing to report, for any columns. Raises DamagedCopy."""
        return not (self.findings or self.unreadable or self.snapshot.has_faults(self.formats))

    def check_columns(self, source: Source, names: Collection[str]) -> None:
        """For a query that was planned with `source`. Raises SqlError."""
        source.check_captured(names)
        if not self.snapshot.layout.serves(source, names):
            raise IncompleteResult(f"The columns of {source.name} have changed during this query. Run the query again.")

    def report(self, names: Collection[str], run: Run) -> None:
        """Report the faults that concern these columns. Raises SqlError."""
        for finding in self.findings:
            if finding.sqlstate is not None:
                run.check_fault(finding.text)
            run.warn(finding.text)
        if self.unreadable is not None:
            self.unreadable.report(self.snapshot.source.name, run)
        self.snapshot.report(names, self.snapshot.offsets, self.formats, run)


@final
@dataclass(frozen=True, eq=False)
class Version:
    """`tables` is by name, and lacks those that were being loaded or repaired. A circuit's version also has its views.

    `catalog` is by collection. It was read after the tables' records had been written, so it has every change of state that concerns them.
    The tables have no change from after `position`.
    """

    tables: Mapping[str, TableState]
    catalog: Mapping[str, CatalogTable]
    position: ReadPosition
    # By name, why a view is at an earlier commit than the tables. `tables` has its last rows, if it has had any.
    detached: Mapping[str, str] = field(default_factory=dict)
    # The names of the tables that it lacks only because no reader has needed them. See `deferred_tables`.
    deferred: frozenset[str] = frozenset()
    # A later version of a follower has a larger one. A circuit's version has that of the follower's version from which it was computed.
    number: int = field(default_factory=_NUMBERS.__next__)

    def described(self, name: str) -> CatalogTable | None:
        state = self.tables.get(name)
        upstream = None if state is None else state.snapshot.source.upstream
        return None if upstream is None else self.catalog.get(upstream.collection)

    def has(self, name: str, used: Collection[str] | None) -> bool:
        """Whether these columns of a table equal the database's at this commit. See `CatalogTable.offsets_for`.

        A view only has to be present, and may be detached.
        """
        state = self.tables.get(name)
        if state is not None and state.snapshot.source.view is not None:
            return True
        described = self.described(name)
        ready_offsets = None if described is None else described.offsets_for(used)
        return ready_offsets is not None and has_offsets(self.tables[name].snapshot, ready_offsets)


def has_offsets(snapshot: TableSnapshot, offsets: Sequence[int]) -> bool:
    return all(snapshot.offsets.get(partition, 0) >= offset for partition, offset in enumerate(offsets))


@final
@dataclass(eq=False)
class Pin:
    """The transactions that read one version share its pin. `version` becomes None when it expires."""

    version: Version | None
    reader_count: int = 0
    # When a newer version was published.
    replaced_ms: int | None = None

    def release(self) -> None:
        self.reader_count -= 1
        if not self.reader_count:
            self.version = None


@final
class Pins:
    """The pins of one source. This class is pure."""

    def __init__(self) -> None:
        # The oldest is first.
        self._pins: deque[Pin] = deque()
        # The number of the latest version that any statement has read.
        self.read_number = 0

    def add(self, version: Version) -> Pin:
        if not self._pins or self._pins[-1].version is not version:
            self._pins = deque(pin for pin in self._pins if pin.version is not None)
            if len(self._pins) >= PINNED_VERSIONS_MAX:
                self._pins.popleft().version = None
            self._pins.append(Pin(version))
        self._pins[-1].reader_count += 1
        return self._pins[-1]

    def expire(self, latest: Version | None, now_ms: int) -> None:
        for pin in self._pins:
            if pin.version is latest or (pin.version is not None and latest is not None and pin.version.number == latest.number):
                continue
            if pin.replaced_ms is None:
                pin.replaced_ms = now_ms
            if now_ms - pin.replaced_ms > PIN_MS_MAX:
                pin.version = None

    def clear(self) -> None:
        while self._pins:
            self._pins.pop().version = None
