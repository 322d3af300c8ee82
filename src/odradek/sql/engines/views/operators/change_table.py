"""The table step of a Debezium table, which also counts its rows by tag and reports how they may differ from the source."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, final

from odradek.changes.commits.items import VERSIONS_KEY as VERSIONS_KEY
from odradek.changes.differences import Copy, differences, version_of
from odradek.changes.versions import Versions
from odradek.sql.engines.views.encoding import END, pack, unpack
from odradek.sql.engines.views.operators.base import Resources
from odradek.sql.engines.views.operators.table import Table
from odradek.sql.engines.views.plan import TableStep
from odradek.sql.engines.views.problems import Problems
from odradek.streams.stores.backend import iterate

# A larger table is not scanned until the same count is needed twice, because each batch of a backlog can need another.
_EAGER_SCAN_ROWS_MAX: Final = 10_000


@final
class ChangeTable(Table):
    """A key's version also has the log position and the tag, unless release 0.2 wrote it."""

    def __init__(self, step: TableStep, resources: Resources, name: str, copy: Copy) -> None:
        super().__init__(step, resources)
        assert isinstance(resources.problems, Problems)
        self._name, self._copy, self._problems = name, copy, resources.problems
        self._pacer = resources.pacer
        self._summary = resources.section(1)
        stored = self._summary.synced().get(self._summary.prefix)
        text, counts, until = unpack(stored) if stored else ("", Counter(tag for _, tag in self._scan()), ())
        self._table_versions, self._counts = Versions(text), Counter[str](counts)
        # The number of rows of a table version up to a timestamp, or None if they have not been counted yet.
        self._counts_until: dict[tuple[str, int], int | None] = {tuple(key): count for key, count in until}
        self.on_replaced = self._count

    def accept(self, side: int, items: list[Any]) -> None:
        super().accept(side, [one for one in items if one[0] != VERSIONS_KEY])
        self._counts = +self._counts
        if seen := [Versions(text) for key, text in items if key == VERSIONS_KEY]:
            for versions in seen:
                self._table_versions.merge(versions)
            self._table_versions.limit(set(map(version_of, self._counts)))
            self._report()
        self._summary.writes[self._summary.prefix] = pack((self._table_versions.text, dict(self._counts), list(self._counts_until.items())))

    def _count(self, old: Any, new: Any) -> None:
        for version, weight in ((old, -1), (new, 1)):
            if version and (tag := _tag_of(version)) is not None:
                self._counts[tag] += weight
                for (version_id, time_ms), count in self._counts_until.items():
                    if count is not None and version[0] <= time_ms and tag.startswith(version_id):
                        self._counts_until[version_id, time_ms] = count + weight

    def _report(self) -> None:
        earlier, self._counts_until = self._counts_until, {}

        def count_until(version_id: str, time_ms: int) -> int:
            count = self._counts_until.get(key := (version_id, time_ms), earlier.get(key))
            if count is None and (key in earlier or self._counts.total() <= _EAGER_SCAN_ROWS_MAX):
                count = sum(written_ms <= time_ms and tag.startswith(version_id) for written_ms, tag in self._scan())
            self._counts_until[key] = count
            return self._counts.total() if count is None else count

        self._problems.set_differences(self._name, differences(self._copy, self._table_versions, self._counts, count_until))

    def _scan(self) -> Iterator[tuple[int, str]]:
        """Yield the timestamp and the tag of each row."""
        for _, data in self._pacer.paced(iterate(self._versions.synced(), self._versions.prefix, self._versions.prefix + END)):
            if (tag := _tag_of(version := unpack(data)[-1])) is not None:
                yield version[0], tag


def _tag_of(version: Any) -> str | None:
    """None stands for a deletion."""
    return (version[4] or None) if len(version) > 3 else "" if version[2] else None
