"""Temporary state for loading a group shard. Offset commits are collected separately from other records and applied last.

In the log, commits are interleaved with records that write and delete groups, and the result must equal a replay in log order. The later of
two commits for a partition wins. A group record replaces or deletes the whole group. It is therefore enough to track each group's last
deletion: only a commit after it creates a simple group, and the first such commit sets the group's timestamp.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, final

from odradek.coordinator.group.classic.group import ClassicGroup
from odradek.coordinator.group.group import Group, Groups
from odradek.coordinator.group.offsets.plain_commits import CommittedEntry, PlainCommits
from odradek.coordinator.group.offsets.store import OffsetStore
from odradek.coordinator.group.records import offset_tombstone

BEFORE_ALL: Final = -1
# Limits per chunk: (group, topic) entries, and commits.
ENTRIES_OF_A_PART_MAX: Final = 200
COMMITS_OF_A_PART_MAX: Final = 20_000


class _Made(NamedTuple):
    """A group that was created by the commit at `record_offset`."""

    record_offset: int
    group: Group


@final
class GroupLoading:
    """The collected commits of a loading shard, and the replayed events that affect them."""

    def __init__(self) -> None:
        self.commits: Final = PlainCommits()
        self._made_by_commit: dict[str, _Made] = {}
        self._removed_at: dict[str, int] = {}
        self._forgotten: dict[CommittedEntry, list[int]] = {}

    def note_made(self, group: Group, record_offset: int) -> None:
        """Record that a commit replayed outside the collector created this group."""
        self._made_by_commit[group.group_id] = _Made(record_offset, group)

    def note_removed(self, group_id: str, record_offset: int) -> None:
        """Record that the group was deleted at `record_offset`."""
        self._removed_at[group_id] = record_offset

    def note_forgotten(self, group_id: str, topic: str, partition: int, record_offset: int) -> None:
        """Record a tombstone for a partition's committed offset.

        This affects a collected commit only if the tombstone has a different key, as those of very old releases do.
        """
        entry = self.commits.entry_of(offset_tombstone(group_id, topic, partition).encoded_key())
        if entry is not None:
            committed = entry.by_partition.get(partition)
            if committed is not None and committed.record_offset < record_offset:
                self._forgotten.setdefault(entry, []).append(partition)

    def finish(self, groups: Groups, offsets: OffsetStore) -> Iterator[int]:
        """Apply the collected commits after all other records, in chunks. Yield the number of commits in each chunk."""
        entries_count = commits_count = 0
        for entry in self.commits.entries:
            entries_count += 1
            commits_count += len(entry.by_partition)
            self._make_group(entry, groups)
            for partition in self._forgotten.get(entry, ()):
                entry.by_partition.pop(partition, None)
            offsets.adopt(entry.group_id, entry.topic, entry.by_partition)
            if entries_count == ENTRIES_OF_A_PART_MAX or commits_count >= COMMITS_OF_A_PART_MAX:
                yield commits_count
                entries_count = commits_count = 0
        self._remove_unused(groups, offsets)
        yield commits_count

    def _remove_unused(self, groups: Groups, offsets: OffsetStore) -> None:
        """Remove the simple groups whose commits were all aborted or deleted.

        Of a deleted consumer or streams group, only the tombstones and the transactional commits are replayed. Those tombstones do not
        remove the simple group that the commits create.
        """
        for group_id, made in self._made_by_commit.items():
            if groups.get(group_id) is made.group and not offsets.of_group(group_id) and not offsets.has_pending(group_id):
                groups.remove(group_id)

    def _make_group(self, entry: CommittedEntry, groups: Groups) -> None:
        group_id = entry.group_id
        group, made = groups.get(group_id), self._made_by_commit.get(group_id)
        if group is not None and (made is None or made.group is not group):
            return
        first = entry.earliest_behind(self._removed_at.get(group_id, BEFORE_ALL))
        if first is None or (group is not None and made is not None and made.record_offset < first.record_offset):
            return
        group = ClassicGroup(group_id, first.commit_timestamp_ms)
        groups.put(group)
        self.note_made(group, first.record_offset)
