"""The voter set of the quorum, and majority calculation (KIP-853).

A voter is identified by its node id and the id of its log directory, so a node that returns with an empty disk is a different voter. In a
static quorum (kraft.version 0) all directory ids are zero.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.protocol.internal_records import raft as records


class VoterKey(NamedTuple):
    """The identity of one replica of the metadata log."""

    node_id: int
    directory_id: Uuid = ZERO_UUID

    def matches(self, other: VoterKey) -> bool:
        """Whether `other` is the same replica. If this key has no directory id, it matches any directory."""
        return self.node_id == other.node_id and self.directory_id in (ZERO_UUID, other.directory_id)


@dataclass(frozen=True, slots=True)
class VoterEndpoint:
    """The address of one of a voter's controller listeners."""

    name: str
    host: str
    port: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Voter:
    """One voter with its listeners and the levels of kraft.version that it supports."""

    key: VoterKey
    endpoints: tuple[VoterEndpoint, ...]
    kraft_version_minimum: int = 0
    kraft_version_maximum: int = 1


@dataclass(frozen=True, slots=True)
class VoterSet:
    """All voters by node id; never empty in a running quorum."""

    by_node_id: Mapping[int, Voter]

    @classmethod
    def of(cls, voters: Iterable[Voter]) -> VoterSet:
        return cls({voter.key.node_id: voter for voter in voters})

    @classmethod
    def from_record(cls, record: records.VotersRecord) -> VoterSet:
        return cls.of(
            Voter(
                key=VoterKey(voter.voter_id, voter.voter_directory_id),
                endpoints=tuple(VoterEndpoint(endpoint.name, endpoint.host, endpoint.port) for endpoint in voter.endpoints),
                kraft_version_minimum=voter.kraft_version_feature.min_supported_version,
                kraft_version_maximum=voter.kraft_version_feature.max_supported_version,
            )
            for voter in record.voters
        )

    def to_record(self) -> records.VotersRecord:
        return records.VotersRecord(
            version=0,
            voters=[
                records.VotersRecordVoter(
                    voter_id=voter.key.node_id,
                    voter_directory_id=voter.key.directory_id,
                    endpoints=[records.Endpoint(name=end.name, host=end.host, port=end.port) for end in voter.endpoints],
                    kraft_version_feature=records.KRaftVersionFeature(
                        min_supported_version=voter.kraft_version_minimum, max_supported_version=voter.kraft_version_maximum
                    ),
                )
                for voter in self.by_node_id.values()
            ],
        )

    def contains(self, key: VoterKey) -> bool:
        """Whether `key` is a voter. A voter without a directory id (static quorum) matches any directory."""
        voter = self.by_node_id.get(key.node_id)
        return voter is not None and voter.key.matches(key)

    def is_only_voter(self, key: VoterKey) -> bool:
        return len(self.by_node_id) == 1 and self.contains(key)

    @property
    def majority(self) -> int:
        return len(self.by_node_id) // 2 + 1

    def with_added(self, voter: Voter) -> VoterSet:
        assert voter.key.node_id not in self.by_node_id, f"node {voter.key.node_id} is already a voter"
        return VoterSet({**self.by_node_id, voter.key.node_id: voter})

    def without(self, node_id: int) -> VoterSet:
        return VoterSet({other_id: voter for other_id, voter in self.by_node_id.items() if other_id != node_id})

    def with_updated(self, voter: Voter) -> VoterSet:
        """Return the set with the listeners and kraft.version range of the existing `voter` updated."""
        assert self.contains(voter.key), f"node {voter.key.node_id} is not a voter"
        return VoterSet({**self.by_node_id, voter.key.node_id: replace(voter, key=self.by_node_id[voter.key.node_id].key)})

    def needs_update(self, voter: Voter) -> bool:
        """Whether the set has outdated listeners or an outdated kraft.version range for `voter`."""
        return self.contains(voter.key) and self.with_updated(voter) != self
