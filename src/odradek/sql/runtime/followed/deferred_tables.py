"""Decides which tables a round leaves at an earlier commit, because nothing reads them.

Applying one record costs almost as much as applying a hundred, and most tables of a database have no reader and no view. The records of a
*deferred* table are still fetched and ordered, and stay in memory. The version lacks that table. Its first read waits for a round anyway,
which inspects the table's topic, and that round applies those records.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.sql.runtime.followed.table_set import FollowedTable
from odradek.sql.runtime.followed.versions import TableState

# These limit the work that a first read waits for.
DEFERRED_MS_MAX: Final = 2_000
DEFERRED_BYTES_MAX: Final = 128 << 10

Fetches: TypeAlias = Mapping[TopicPartition, Sequence[ReadBatches]]


class _Deferral(NamedTuple):
    state: TableState
    # By partition, the table's offsets at the version's commit.
    until: Mapping[int, int]


@final
class DeferredTables:
    """`kept` has their records, also after the order that has fetched them has ended."""

    def __init__(self) -> None:
        self.kept: Fetches = {}
        self._deferrals: dict[FollowedTable, _Deferral] = {}

    @property
    def names(self) -> frozenset[str]:
        return frozenset(table.source.name for table in self._deferrals)

    def offer(self, table: FollowedTable, until: Mapping[int, int], kept: Fetches, now_ms: int) -> bool:
        """For an unread table that has to advance to these offsets. Return whether it is deferred instead."""
        assert table.latest is not None, "the table is open"
        if not 0 <= now_ms - table.advanced_ms < DEFERRED_MS_MAX:
            return False
        size_bytes = 0
        for number, offset in table.latest.snapshot.offsets.items():
            reads = kept.get(TopicPartition(table.source.topic, number), ())
            if offset < until[number] and not (reads and reads[0].wanted.first <= offset):
                return False
            size_bytes += sum(len(read.fetched.batches) for read in reads)
        if size_bytes > DEFERRED_BYTES_MAX:
            return False
        self._deferrals[table], self.kept = _Deferral(table.latest, until), kept
        return True

    def applied_offsets(self) -> dict[TopicPartition, int]:
        """The records from these offsets on have to be kept."""
        return {
            TopicPartition(table.source.topic, number): offset
            for table, deferral in self._deferrals.items()
            for number, offset in deferral.state.snapshot.offsets.items()
        }

    def targets(self) -> dict[FollowedTable, Mapping[int, int]]:
        """The offsets of the version's commit, for the tables that nothing else has advanced, rebuilt or closed since."""
        targets = {}
        for table, (state, until) in self._deferrals.items():
            latest = table.latest
            if table.log is None or latest is None:
                continue
            if (latest.build_number, latest.snapshot.offsets) == (state.build_number, state.snapshot.offsets):
                targets[table] = until
        return targets
