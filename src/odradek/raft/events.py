"""The input events of a metadata log replica."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.quick_dataclass import dataclass
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import PeerRequest, PeerResponse

if TYPE_CHECKING:
    from odradek.raft.control_records import QuorumHistory


@dataclass(frozen=True, slots=True)
class Started:
    """The node has started with the state passed to `RaftNode`."""


@dataclass(frozen=True, slots=True)
class ProposedBatch:
    """An encoded batch that has no offsets or epoch yet."""

    data: bytes
    record_count: int


@dataclass(frozen=True, slots=True)
class BatchesProposed:
    """The local state machine proposes these batches in this order. Each batch is atomic."""

    batches: tuple[ProposedBatch, ...]


@dataclass(frozen=True, slots=True)
class AppendRefused:
    """`effects.AppendToLog` or `effects.AppendFetched` ran out of disk space. The log still ends at `end_offset`."""

    end_offset: int


@dataclass(frozen=True, slots=True)
class LogFlushed:
    """Everything below `end_offset` is on this node's disk."""

    end_offset: int


@dataclass(frozen=True, slots=True)
class RequestReceived:
    """A peer has sent a request. Exactly one effect responds to `ticket`, immediately or later."""

    ticket: int
    request: PeerRequest


@dataclass(frozen=True, slots=True)
class ResponseReceived:
    """`node_id` has responded to `request`."""

    node_id: int
    request: PeerRequest
    response: PeerResponse


@dataclass(frozen=True, slots=True)
class RequestFailed:
    """`request` failed because of a connection error, a timeout or an invalid response.

    `is_refused` means that the connection was refused: the host is up, but the process has exited.
    """

    node_id: int
    request: PeerRequest
    is_refused: bool = False


@dataclass(frozen=True, slots=True)
class SnapshotInstalled:
    """A fetched snapshot has replaced the log (`effects.InstallSnapshot`). `history` is its quorum state."""

    snapshot: OffsetAndEpoch
    history: QuorumHistory


@dataclass(frozen=True, slots=True)
class SnapshotWritten:
    """This node has written a snapshot, and the log now starts at `start`."""

    snapshot: OffsetAndEpoch
    start: OffsetAndEpoch


@dataclass(frozen=True, slots=True)
class ResignRequested:
    """The node should give up leadership, because it is shutting down or its controller cannot continue."""


@dataclass(frozen=True, slots=True)
class UpgradeRequested:
    """Upgrade to kraft.version 1, which stores the voters in the log, if the preconditions are met."""


@dataclass(frozen=True, slots=True)
class DeadlineReached:
    """The time returned by `RaftNode.deadline_ms()` was reached `late_ms` ago."""

    late_ms: int = 0


Event = (
    Started
    | BatchesProposed
    | AppendRefused
    | LogFlushed
    | RequestReceived
    | ResponseReceived
    | RequestFailed
    | SnapshotInstalled
    | SnapshotWritten
    | ResignRequested
    | UpgradeRequested
    | DeadlineReached
)
