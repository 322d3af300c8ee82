"""Dynamic quorum membership (KIP-853). Voters change one at a time, and a change takes effect as soon as its record is appended.

The leader writes a change only after the previous change and a record of its own epoch are committed. With two changes in progress, or one
that an earlier leader left unfinished, two disjoint majorities could each elect a leader.

A new voter must already be caught up; otherwise nothing could be committed until it was. A leader that removes itself keeps leading,
without counting itself, until the change is committed, and then resigns.

Requests are validated in the same order and with the same errors as in Apache Kafka (`AddVoterHandler`, `RemoveVoterHandler`). Unlike
Kafka, the leader writes a removal only after a majority of the remaining voters has fetched again. Without that majority the record could
be neither committed nor withdrawn, and the quorum would stop. `voter_updates` has the leader's side of a voter's update.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, uuid_to_text
from odradek.base.quick_tuple import NamedTuple
from odradek.raft import log_serving
from odradek.raft.control_records import kraft_version_record, voters_record
from odradek.raft.effects import Respond, SendRequest
from odradek.raft.messages import (
    AddVoterRequest,
    PeerRequest,
    RemoveVoterRequest,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
    VoterChangeResponse,
)
from odradek.raft.replica import Replica
from odradek.raft.roles.follower import Follower
from odradek.raft.roles.leader import NEVER_MS, Leader, VoterChange
from odradek.raft.voters import Voter, VoterKey, VoterSet

# An observer is caught up if it has reached the log end and has fetched within this time (`LeaderState.isReplicaCaughtUp`).
CAUGHT_UP_MS_MAX: Final = 3_600_000
DYNAMIC_KRAFT_VERSION: Final = 1


class Refusal(NamedTuple):
    """The error for a rejected request."""

    error: ErrorCode
    message: str


# The leader's side


def on_add_requested(replica: Replica, ticket: int, request: AddVoterRequest, now_ms: int) -> None:
    """Handle AddRaftVoter. The first step queries the new voter's supported kraft.version range."""
    leader = replica.role
    refusal = _refusal_to_add(replica, request)
    if refusal is not None or not isinstance(leader, Leader):
        _refuse(replica, ticket, refusal)
        return
    leader.change = VoterChange(
        ticket=ticket,
        added=request.voter,
        is_acknowledged_early=not request.waits_for_commit,
        deadline_ms=now_ms + replica.timeouts.request_timeout_ms,
    )
    question = VersionsRequest()
    replica.peers.on_sent(request.voter.key.node_id, question)
    replica.do(SendRequest(request.voter.key.node_id, request.voter.endpoints, question))


def on_versions(replica: Replica, leader: Leader, node_id: int, response: VersionsResponse | None, now_ms: int) -> None:
    """Continue AddRaftVoter with the new voter's kraft.version range. `response` is None if it was unreachable."""
    change = leader.change
    if change is None or change.added is None or change.offset is not None or change.added.key.node_id != node_id:
        return
    level = replica.history.kraft_version
    if response is None:
        _complete(replica, leader, ErrorCode.REQUEST_TIMED_OUT, f"New voter {_name(change.added.key)} is not ready to receive requests")
    elif not response.minimum <= level <= response.maximum:
        known = f"(min: {response.minimum}, max: {response.maximum})"
        message = f"Aborted add voter operation for {_name(change.added.key)} since the kraft.version range {known} doesn't support {level}"
        _complete(replica, leader, ErrorCode.INVALID_REQUEST, message)
    elif not _is_caught_up(leader, change.added.key, now_ms):
        message = f"Aborted add voter operation for {_name(change.added.key)} since it is lagging behind"
        _complete(replica, leader, ErrorCode.REQUEST_TIMED_OUT, message)
    else:
        voter = replace(change.added, kraft_version_minimum=response.minimum, kraft_version_maximum=response.maximum)
        change.offset = write_voters(replica, leader, replica.voters.with_added(voter))
        if change.is_acknowledged_early:
            replica.do(Respond(change.take_ticket(), VoterChangeResponse(leader=leader.leader)))


def on_remove_requested(replica: Replica, ticket: int, request: RemoveVoterRequest, now_ms: int) -> None:
    """Handle RemoveRaftVoter. `settle` writes the change."""
    leader = replica.role
    refusal = _refusal_to_remove(replica, request)
    if refusal is not None or not isinstance(leader, Leader):
        _refuse(replica, ticket, refusal)
        return
    deadline_ms = now_ms + replica.timeouts.request_timeout_ms
    leader.change = VoterChange(ticket=ticket, removed=request.voter, requested_at_ms=now_ms, deadline_ms=deadline_ms)


def _continue_removal(replica: Replica, leader: Leader, now_ms: int) -> None:
    """Write a requested removal once a majority of the remaining voters is known to be running, or reject it at its deadline."""
    change = leader.change
    if change is None or change.removed is None or change.offset is not None:
        return
    remaining = replica.voters.without(change.removed.node_id)
    silent = [
        str(node_id)
        for node_id, voter in remaining.by_node_id.items()
        if node_id != leader.leader_id and leader.progress_of(voter.key).fetched_at_ms < change.requested_at_ms
    ]
    if len(remaining.by_node_id) - len(silent) >= remaining.majority:
        change.offset = write_voters(replica, leader, remaining)
    elif change.deadline_ms <= now_ms:
        message = (
            f"The quorum would lose its majority without voter {change.removed.node_id}. "
            f"First start or remove the voters that are not fetching: {', '.join(silent)}"
        )
        _complete(replica, leader, ErrorCode.INVALID_REQUEST, message)


def settle(replica: Replica, now_ms: int) -> None:
    """Complete a voter change that is committed or has timed out. The leader resigns once its own removal is committed."""
    leader = replica.role
    if replica.joins_by_itself and _is_confirmed_voter(replica):
        # From here on only an operator removes this vote, and auto-join must not undo that before the node is stopped.
        replica.joins_by_itself = False
    if not isinstance(leader, Leader) or leader.high_watermark is None:
        return
    _continue_removal(replica, leader, now_ms)
    change = leader.change
    if change is not None:
        if change.offset is not None and change.offset < leader.high_watermark:
            _complete(replica, leader, ErrorCode.NONE, None)
        elif change.deadline_ms <= now_ms:
            _complete(replica, leader, ErrorCode.REQUEST_TIMED_OUT, None)
    if not replica.is_voter and replica.history.voters_offset < leader.high_watermark:
        replica.resign(leader, now_ms)


# From static to dynamic voters


def obstacle_to_upgrade(replica: Replica) -> str | None:
    """Return the reason why kraft.version cannot be raised to 1 now, or None if it can be or already is."""
    leader = replica.role
    if replica.history.kraft_version >= DYNAMIC_KRAFT_VERSION:
        return None
    if not isinstance(leader, Leader) or leader.high_watermark is None:
        return "The leader of the quorum has not committed anything yet."
    unknown = sorted(replica.voters.by_node_id.keys() - leader.described.keys())
    if unknown:
        return f"The leader does not know the directory ids of voters {', '.join(map(str, unknown))} yet."
    if any(voter.kraft_version_maximum < DYNAMIC_KRAFT_VERSION for voter in leader.described.values()):
        return "Not all of the voters support it."
    return None


def upgrade(replica: Replica) -> None:
    """Raise kraft.version to 1 and write the voters, with their directory ids, to the log."""
    leader = replica.role
    if obstacle_to_upgrade(replica) is None and replica.history.kraft_version < DYNAMIC_KRAFT_VERSION and isinstance(leader, Leader):
        voters = VoterSet.of(leader.described[node_id] for node_id in replica.voters.by_node_id)
        replica.write_control(leader, [kraft_version_record(DYNAMIC_KRAFT_VERSION), voters_record(voters)])
        log_serving.respond_to_parked(replica, leader)


# The follower's side


def own_change(replica: Replica, follower: Follower) -> PeerRequest | None:
    """Return the request that this replica must send to update, add or remove its own voter entry, if any."""
    voters = replica.history.voters
    if voters is None:
        return None
    is_dynamic = replica.history.kraft_version >= DYNAMIC_KRAFT_VERSION
    if replica.is_voter:
        # A static quorum does not store this in the log, so every new leader needs the update.
        is_due = voters.needs_update(replica.local) if is_dynamic else not follower.is_described
        return UpdateVoterRequest(epoch=follower.epoch, voter=replica.local) if is_due else None
    if not is_dynamic or not replica.joins_by_itself:
        return None
    former = voters.by_node_id.get(replica.key.node_id)
    if former is not None:
        # This node's voter entry has the directory id of a previous disk.
        return RemoveVoterRequest(voter=former.key)
    return AddVoterRequest(voter=replica.local, waits_for_commit=False)


def on_updated(replica: Replica, follower: Follower, response: UpdateVoterResponse, now_ms: int) -> None:
    """Handle an UpdateRaftVoter response. A leader that does not support the request needs no update."""
    if response.error in (ErrorCode.NONE, ErrorCode.UNSUPPORTED_VERSION):
        follower.is_described = True
        follower.fetch_deadline_ms = now_ms + replica.timeouts.fetch_timeout_ms


# Validation


def _refusal_to_add(replica: Replica, request: AddVoterRequest) -> Refusal | None:
    key = request.voter.key
    if not isinstance(replica.role, Leader):
        return Refusal(ErrorCode.NOT_LEADER_OR_FOLLOWER, "This replica does not lead the quorum.")
    if key.node_id < 0 or key.directory_id == ZERO_UUID:
        return Refusal(ErrorCode.INVALID_REQUEST, "Add voter request didn't include a valid voter")
    if not has_default_listener(replica, request.voter):
        return Refusal(ErrorCode.INVALID_REQUEST, "Add voter request didn't include the endpoint for the default listener")
    obstacle = obstacle_to_change(replica, replica.role)
    if obstacle is None and key.node_id in replica.voters.by_node_id:
        return Refusal(
            ErrorCode.DUPLICATE_VOTER, f"The voter id for {_name(key)} is already part of the set of voters {_names(replica.voters)}."
        )
    return obstacle


def _refusal_to_remove(replica: Replica, request: RemoveVoterRequest) -> Refusal | None:
    key = request.voter
    if not isinstance(replica.role, Leader):
        return Refusal(ErrorCode.NOT_LEADER_OR_FOLLOWER, "This replica does not lead the quorum.")
    if key.node_id < 0 or key.directory_id == ZERO_UUID:
        return Refusal(ErrorCode.INVALID_REQUEST, "Remove voter request didn't include a valid voter")
    obstacle = obstacle_to_change(replica, replica.role)
    if obstacle is not None:
        return obstacle
    voter = replica.voters.by_node_id.get(key.node_id)
    if voter is None or voter.key != key:
        return Refusal(ErrorCode.VOTER_NOT_FOUND, f"Cannot remove voter {_name(key)} from the set of voters {_names(replica.voters)}")
    if len(replica.voters.by_node_id) == 1:
        return Refusal(ErrorCode.INVALID_REQUEST, f"{_name(key)} is the only voter: add another one before it is removed")
    return None


def obstacle_to_change(replica: Replica, leader: Leader) -> Refusal | None:
    """Return the reason why no voter can be added or removed now, or None."""
    if leader.change is not None:
        return Refusal(ErrorCode.REQUEST_TIMED_OUT, "Request timed out waiting for leader to handle previous voter change request")
    if leader.high_watermark is None:
        return Refusal(
            ErrorCode.REQUEST_TIMED_OUT, "Request timed out waiting for leader to establish HWM and fence previous voter changes"
        )
    if replica.history.kraft_version < DYNAMIC_KRAFT_VERSION:
        message = f"Cluster doesn't support changing voters because the kraft.version feature is {replica.history.kraft_version}"
        return Refusal(ErrorCode.UNSUPPORTED_VERSION, message)
    if replica.history.voters_offset >= leader.high_watermark:
        return Refusal(ErrorCode.REQUEST_TIMED_OUT, "Request timed out waiting for voters to commit the latest voter change")
    return None


def write_voters(replica: Replica, leader: Leader, voters: VoterSet) -> int:
    """Append a new voter set, which takes effect immediately. Return the offset of its record."""
    offset = replica.log.end_offset
    replica.write_control(leader, [voters_record(voters)])
    log_serving.respond_to_parked(replica, leader)
    return offset


def _complete(replica: Replica, leader: Leader, error: ErrorCode, message: str | None) -> None:
    change, leader.change = leader.change, None
    assert change is not None, "no voter is being added or removed"
    if change.ticket is not None:
        replica.do(Respond(change.ticket, VoterChangeResponse(leader=leader.leader, error=error, message=message)))


def _refuse(replica: Replica, ticket: int, refusal: Refusal | None) -> None:
    assert refusal is not None, "only a leader changes the voters"
    replica.do(Respond(ticket, VoterChangeResponse(leader=replica.role.leader, error=refusal.error, message=refusal.message)))


def _is_confirmed_voter(replica: Replica) -> bool:
    """Whether this replica is in the current, committed voter set. The set that it has read from its disk may be outdated."""
    role = replica.role
    is_current = isinstance(role, Leader) or (isinstance(role, Follower) and role.has_committed_end)
    return is_current and replica.is_voter and replica.history.voters_offset < replica.committed_offset


def _is_caught_up(leader: Leader, key: VoterKey, now_ms: int) -> bool:
    progress = leader.progress_of(key)
    return progress.caught_up_at_ms != NEVER_MS and now_ms - progress.fetched_at_ms < CAUGHT_UP_MS_MAX


def has_default_listener(replica: Replica, voter: Voter) -> bool:
    return any(end.name == replica.local.endpoints[0].name for end in voter.endpoints)


def _name(key: VoterKey) -> str:
    return f"ReplicaKey(id={key.node_id}, directoryId={uuid_to_text(key.directory_id)})"


def _names(voters: VoterSet) -> str:
    return f"[{', '.join(_name(voter.key) for voter in voters.by_node_id.values())}]"
