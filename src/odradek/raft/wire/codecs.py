"""The table of Raft API codecs. A single-node quorum never imports this module or the messages that it uses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from odradek.protocol.message import Message
from odradek.protocol.messages import add_raft_voter as wire_add
from odradek.protocol.messages import begin_quorum_epoch as wire_begin
from odradek.protocol.messages import end_quorum_epoch as wire_end
from odradek.protocol.messages import fetch as wire_fetch
from odradek.protocol.messages import fetch_snapshot as wire_snapshot
from odradek.protocol.messages import remove_raft_voter as wire_remove
from odradek.protocol.messages import update_raft_voter as wire_update
from odradek.protocol.messages import vote as wire_vote
from odradek.raft import messages
from odradek.raft.messages import PeerRequest
from odradek.raft.wire import begin_quorum_epoch, end_quorum_epoch, fetch, fetch_snapshot, vote, voter_changes
from odradek.raft.wire.common import Dialect


class Codec(NamedTuple):
    """The wire classes and converters of one Raft API. All functions of a codec use the same message types."""

    request_type: type[Message]
    response_type: type[Message]
    encode_request: Callable[[Any, int, Dialect], Message]
    decode_request: Callable[[Any, Dialect], PeerRequest]
    encode_response: Callable[[Any, int, Dialect], Message]
    decode_response: Callable[[Any, Dialect], Any]


_CODEC_OF_REQUEST: Final[dict[type, Codec]] = {
    messages.VoteRequest: Codec(
        wire_vote.VoteRequest,
        wire_vote.VoteResponse,
        lambda request, version, dialect: vote.encode_request(request, dialect),
        vote.decode_request,
        vote.encode_response,
        vote.decode_response,
    ),
    messages.BeginQuorumEpochRequest: Codec(
        wire_begin.BeginQuorumEpochRequest,
        wire_begin.BeginQuorumEpochResponse,
        lambda request, version, dialect: begin_quorum_epoch.encode_request(request, dialect),
        begin_quorum_epoch.decode_request,
        begin_quorum_epoch.encode_response,
        begin_quorum_epoch.decode_response,
    ),
    messages.EndQuorumEpochRequest: Codec(
        wire_end.EndQuorumEpochRequest,
        wire_end.EndQuorumEpochResponse,
        lambda request, version, dialect: end_quorum_epoch.encode_request(request, dialect),
        end_quorum_epoch.decode_request,
        end_quorum_epoch.encode_response,
        end_quorum_epoch.decode_response,
    ),
    messages.FetchRequest: Codec(
        wire_fetch.FetchRequest,
        wire_fetch.FetchResponse,
        fetch.encode_request,
        fetch.decode_request,
        fetch.encode_response,
        fetch.decode_response,
    ),
    messages.FetchSnapshotRequest: Codec(
        wire_snapshot.FetchSnapshotRequest,
        wire_snapshot.FetchSnapshotResponse,
        lambda request, version, dialect: fetch_snapshot.encode_request(request, dialect),
        fetch_snapshot.decode_request,
        fetch_snapshot.encode_response,
        fetch_snapshot.decode_response,
    ),
    messages.AddVoterRequest: Codec(
        wire_add.AddRaftVoterRequest,
        wire_add.AddRaftVoterResponse,
        lambda request, version, dialect: voter_changes.encode_add_request(request, dialect),
        voter_changes.decode_add_request,
        voter_changes.encode_add_response,
        voter_changes.decode_change_response,
    ),
    messages.RemoveVoterRequest: Codec(
        wire_remove.RemoveRaftVoterRequest,
        wire_remove.RemoveRaftVoterResponse,
        lambda request, version, dialect: voter_changes.encode_remove_request(request, dialect),
        voter_changes.decode_remove_request,
        voter_changes.encode_remove_response,
        voter_changes.decode_change_response,
    ),
    messages.UpdateVoterRequest: Codec(
        wire_update.UpdateRaftVoterRequest,
        wire_update.UpdateRaftVoterResponse,
        lambda request, version, dialect: voter_changes.encode_update_request(request, dialect),
        voter_changes.decode_update_request,
        voter_changes.encode_update_response,
        voter_changes.decode_update_response,
    ),
}
# By the class of a request, and by the class of its wire format.
CODECS: Final[dict[type, Codec]] = _CODEC_OF_REQUEST | {codec.request_type: codec for codec in _CODEC_OF_REQUEST.values()}
