"""The KRaft control records: leader changes, kraft.version and the voter set.

They are stored in control batches. `QuorumHistory` replays them from a snapshot and the log, because the effective voter set is the last
one *appended*, whether or not it is committed (KIP-853).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field

from odradek.base.quick_dataclass import dataclass
from odradek.protocol.internal_records import raft as records
from odradek.raft.voters import VoterKey, VoterSet
from odradek.records.control import ControlRecord, ControlType

# A voter set that was only in the bootstrap snapshot has no offset in the log yet.
VOTERS_NOT_IN_LOG = -1


@dataclass(frozen=True, slots=True)
class _Before:
    """The state before the record at `offset`."""

    offset: int
    kraft_version: int
    voters: VoterSet | None
    voters_offset: int


@dataclass(slots=True)
class QuorumHistory:
    """The quorum state from the control records so far. `voters_offset` is -1 while the voters come from the bootstrap snapshot."""

    kraft_version: int = 0
    voters: VoterSet | None = None
    voters_offset: int = VOTERS_NOT_IN_LOG
    # The undo log for uncommitted records, which may still be truncated.
    _revocable: list[_Before] = field(default_factory=list, repr=False, compare=False)

    def replay(self, record: ControlRecord, offset: int) -> None:
        """Apply a kraft.version or voters record. Other control records are ignored."""
        if record.control_type not in (ControlType.KRAFT_VERSION, ControlType.KRAFT_VOTERS):
            return
        self._revocable.append(_Before(offset, self.kraft_version, self.voters, self.voters_offset))
        if record.control_type is ControlType.KRAFT_VERSION:
            self.kraft_version = records.KRaftVersionRecord.decode(record.value, 0, 0)[0].kraft_version
        else:
            self.voters = VoterSet.from_record(records.VotersRecord.decode(record.value, 0, 0)[0])
            self.voters_offset = offset

    def truncate(self, end_offset: int) -> None:
        """Undo the records at and after `end_offset`."""
        while self._revocable and self._revocable[-1].offset >= end_offset:
            before = self._revocable.pop()
            self.kraft_version, self.voters, self.voters_offset = before.kraft_version, before.voters, before.voters_offset

    @property
    def committed(self) -> QuorumHistory:
        """The state without the uncommitted records."""
        if not self._revocable:
            return QuorumHistory(self.kraft_version, self.voters, self.voters_offset)
        before = self._revocable[0]
        return QuorumHistory(before.kraft_version, before.voters, before.voters_offset)

    def may_hold(self, key: VoterKey) -> bool:
        """Whether `key` is a voter now, or could be one again after uncommitted records are truncated."""
        if self.voters is not None and self.voters.contains(key):
            return True
        return any(before.voters is not None and before.voters.contains(key) for before in self._revocable)

    def commit(self, end_offset: int) -> None:
        """Mark the records below `end_offset` as committed."""
        while self._revocable and self._revocable[0].offset < end_offset:
            del self._revocable[0]


def leader_change(leader_id: int, voters: VoterSet, granted_by: frozenset[int]) -> ControlRecord:
    """The first record of an epoch. Version 0, which has no directory ids, is what Kafka 4.3 writes."""
    message = records.LeaderChangeMessage(
        version=0,
        leader_id=leader_id,
        voters=[_leader_change_voter(node_id) for node_id in voters.by_node_id],
        granting_voters=[_leader_change_voter(node_id) for node_id in sorted(granted_by)],
    )
    value = bytearray()
    message.encode(value, 0)
    return ControlRecord(ControlType.LEADER_CHANGE, bytes(value))


def quorum_records(kraft_version: int, voters: VoterSet) -> Sequence[ControlRecord]:
    """Build the kraft.version and voters records for the first batch of a snapshot or an epoch."""
    return kraft_version_record(kraft_version), voters_record(voters)


def kraft_version_record(kraft_version: int) -> ControlRecord:
    value = bytearray()
    records.KRaftVersionRecord(version=0, kraft_version=kraft_version).encode(value, 0)
    return ControlRecord(ControlType.KRAFT_VERSION, bytes(value))


def voters_record(voters: VoterSet) -> ControlRecord:
    """Build the record that replaces the voter set."""
    value = bytearray()
    voters.to_record().encode(value, 0)
    return ControlRecord(ControlType.KRAFT_VOTERS, bytes(value))


def snapshot_header(last_contained_log_timestamp_ms: int) -> ControlRecord:
    """Build the first record of a snapshot."""
    value = bytearray()
    records.SnapshotHeaderRecord(version=0, last_contained_log_timestamp=last_contained_log_timestamp_ms).encode(value, 0)
    return ControlRecord(ControlType.SNAPSHOT_HEADER, bytes(value))


def snapshot_footer() -> ControlRecord:
    """Build the last record of a complete snapshot."""
    value = bytearray()
    records.SnapshotFooterRecord(version=0).encode(value, 0)
    return ControlRecord(ControlType.SNAPSHOT_FOOTER, bytes(value))


def _leader_change_voter(node_id: int) -> records.LeaderChangeMessageVoter:
    return records.LeaderChangeMessageVoter(voter_id=node_id)
