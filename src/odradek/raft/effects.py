"""The actions that a replica requests from its driver: persist, send, apply, complete.

The driver must perform effects strictly in order, within and across lists. An epoch that is announced before it is on disk could be lost in
a crash and used twice.
"""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass
from odradek.raft.election_state import ElectionState
from odradek.raft.events import ProposedBatch
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, PeerRequest, PeerResponse
from odradek.raft.voters import VoterEndpoint


@dataclass(frozen=True, slots=True)
class PersistElection:
    """Write the quorum state and wait until it is on disk."""

    state: ElectionState


@dataclass(frozen=True, slots=True)
class AppendToLog:
    """Append at `base_offset`, stamped with `leader_epoch`."""

    base_offset: int
    leader_epoch: int
    batches: tuple[ProposedBatch, ...]


@dataclass(frozen=True, slots=True)
class AppendFetched:
    """Append the leader's batches unchanged. The first starts at `base_offset`."""

    base_offset: int
    data: bytes


@dataclass(frozen=True, slots=True)
class TruncateLog:
    """Remove all records at and after `end_offset`."""

    end_offset: int


@dataclass(frozen=True, slots=True)
class FlushLog:
    """Flush the log up to `end_offset`, then report `LogFlushed`. Later effects do not wait for it."""

    end_offset: int


@dataclass(frozen=True, slots=True)
class SendRequest:
    """Send `request`, then report `ResponseReceived` or `RequestFailed` once. `node_id` is negative for an address without a known node.

    `alternatives` are addresses to which the node may have moved. Only a vote request has them, because it names its recipient.
    """

    node_id: int
    endpoints: tuple[VoterEndpoint, ...]
    request: PeerRequest
    alternatives: tuple[VoterEndpoint, ...] = ()


@dataclass(frozen=True, slots=True)
class Respond:
    """Respond to the request that came with `ticket`."""

    ticket: int
    response: PeerResponse


@dataclass(frozen=True, slots=True)
class RespondWithRecords:
    """Send `response` with the records starting at `offset`: at least one batch, and only whole batches."""

    ticket: int
    offset: int
    response: FetchResponse


@dataclass(frozen=True, slots=True)
class RespondWithSnapshot:
    """Send `response` with the snapshot size and data for `request`, or SNAPSHOT_NOT_FOUND if it has been deleted."""

    ticket: int
    request: FetchSnapshotRequest
    response: FetchSnapshotResponse


@dataclass(frozen=True, slots=True)
class WriteSnapshotPart:
    """Write a chunk of a snapshot that is being fetched. Position 0 restarts the file."""

    snapshot: OffsetAndEpoch
    position: int
    data: bytes


@dataclass(frozen=True, slots=True)
class InstallSnapshot:
    """Make the fully fetched snapshot durable, replace the whole log with it, then report `SnapshotInstalled`."""

    snapshot: OffsetAndEpoch


@dataclass(frozen=True, slots=True)
class LeadershipChanged:
    """The leader or epoch known to this node has changed. `leader_id` is -1 if unknown."""

    leader_id: int
    epoch: int


@dataclass(frozen=True, slots=True)
class HighWatermarkAdvanced:
    """Everything below `offset` is committed and may be applied."""

    offset: int


@dataclass(frozen=True, slots=True)
class ProposalRefused:
    """The whole proposal was dropped because this node is not the leader."""


Effect = (
    PersistElection
    | AppendToLog
    | AppendFetched
    | TruncateLog
    | FlushLog
    | SendRequest
    | Respond
    | RespondWithRecords
    | RespondWithSnapshot
    | WriteSnapshotPart
    | InstallSnapshot
    | LeadershipChanged
    | HighWatermarkAdvanced
    | ProposalRefused
)
