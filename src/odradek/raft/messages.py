"""The messages between metadata log replicas, independent of their wire format (KIP-595, KIP-630, KIP-853, KIP-996).

`raft.wire` converts them to and from the versioned protocol messages. Every response includes the leader known to its sender, which is how
a replica discovers that its epoch is stale.
"""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey

NO_LEADER = -1
UNKNOWN_OFFSET = -1


@dataclass(frozen=True, slots=True)
class KnownLeader:
    """A replica's epoch and that epoch's leader (-1 if unknown). `endpoints` may be empty even if the leader is known."""

    epoch: int
    leader_id: int = NO_LEADER
    endpoints: tuple[VoterEndpoint, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteRequest:
    """`candidate` requests the vote of `voter`. A pre-vote is non-binding and carries the candidate's current epoch.

    `voter` is None in requests from old releases.
    """

    candidate: VoterKey
    voter: VoterKey | None
    epoch: int
    log_end: OffsetAndEpoch
    is_pre_vote: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteResponse:
    leader: KnownLeader
    is_granted: bool = False
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginQuorumEpochRequest:
    """A new leader announces itself to a voter that does not fetch from it yet."""

    leader: KnownLeader
    voter: VoterKey | None


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginQuorumEpochResponse:
    leader: KnownLeader
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class EndQuorumEpochRequest:
    """A resigning leader names its preferred successors."""

    leader: KnownLeader
    preferred_candidates: tuple[VoterKey, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class EndQuorumEpochResponse:
    leader: KnownLeader
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchRequest:
    """`log_end` is the end of the flushed log of `replica`. `high_watermark` is -1 if the replica knows none."""

    replica: VoterKey
    epoch: int
    log_end: OffsetAndEpoch
    high_watermark: int = UNKNOWN_OFFSET
    wait_max_ms: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchResponse:
    """At most one of `diverging`, `snapshot` and `records` is set. `records` holds whole batches, committed or not."""

    leader: KnownLeader
    high_watermark: int = UNKNOWN_OFFSET
    log_start_offset: int = 0
    diverging: OffsetAndEpoch | None = None
    snapshot: OffsetAndEpoch | None = None
    records: bytes = b""
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchSnapshotRequest:
    """Requests the bytes of a snapshot starting at `position`."""

    replica: VoterKey
    epoch: int
    snapshot: OffsetAndEpoch
    position: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchSnapshotResponse:
    """`size` is the total size of the snapshot."""

    leader: KnownLeader
    snapshot: OffsetAndEpoch
    size: int = 0
    position: int = 0
    data: bytes = b""
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True, kw_only=True)
class AddVoterRequest:
    """Adds `voter`. The response is sent when the change is committed if `waits_for_commit`, otherwise when it is appended."""

    voter: Voter
    waits_for_commit: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveVoterRequest:
    voter: VoterKey


@dataclass(frozen=True, slots=True, kw_only=True)
class VoterChangeResponse:
    """The result of adding or removing a voter. The wire format does not include the leader."""

    leader: KnownLeader
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateVoterRequest:
    """A voter reports its current endpoints and its supported kraft.version range."""

    epoch: int
    voter: Voter


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateVoterResponse:
    leader: KnownLeader
    error: ErrorCode = ErrorCode.NONE


@dataclass(frozen=True, slots=True)
class VersionsRequest:
    """Queries a node's supported kraft.version range."""


@dataclass(frozen=True, slots=True)
class VersionsResponse:
    """The supported kraft.version range, inclusive."""

    minimum: int
    maximum: int


PeerRequest = (
    VoteRequest
    | BeginQuorumEpochRequest
    | EndQuorumEpochRequest
    | FetchRequest
    | FetchSnapshotRequest
    | AddVoterRequest
    | RemoveVoterRequest
    | UpdateVoterRequest
    | VersionsRequest
)
PeerResponse = (
    VoteResponse
    | BeginQuorumEpochResponse
    | EndQuorumEpochResponse
    | FetchResponse
    | FetchSnapshotResponse
    | VoterChangeResponse
    | UpdateVoterResponse
    | VersionsResponse
)
