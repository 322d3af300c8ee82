"""The rules by which voters come and go, one by one, as events and effects of the leader (KIP-853)."""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from itertools import count

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.raft.effects import AppendToLog, Effect, Respond, SendRequest
from odradek.raft.events import (
    DeadlineReached,
    LogFlushed,
    RequestFailed,
    RequestReceived,
    ResponseReceived,
    Started,
    UpgradeRequested,
)
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import (
    AddVoterRequest,
    EndQuorumEpochRequest,
    FetchRequest,
    KnownLeader,
    PeerRequest,
    RemoveVoterRequest,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
    VoterChangeResponse,
    VoteRequest,
    VoteResponse,
)
from odradek.raft.node import RaftNode
from odradek.raft.voters import Voter, VoterKey
from tests.raft.test_node import a_node, a_voter

OTHER_DIRECTORY = Uuid(b"\x08" * 16)
FIRST, SECOND, THIRD = a_voter(1), a_voter(2), a_voter(3)


KNOWS_BOTH = VersionsResponse(0, 1)


class Quorum:
    """A leader, node 1, and what others say to it. Everything it writes is on its disk at once."""

    def __init__(self, *voters: Voter, kraft_version: int = 1, is_established: bool = True, local: Voter = FIRST) -> None:
        self.node: RaftNode = a_node(*voters, local=local, kraft_version=kraft_version, log_end_offset=5)
        self._tickets = count()
        self.now_ms = 0
        self.step(Started())
        if len(voters) > 1:
            self._win()
        if is_established:
            for voter in voters:
                self.fetch(voter.key)

    def step(self, event: object) -> list[Effect]:
        effects = self.node.step(event, self.now_ms)  # type: ignore[arg-type]  # one of the events
        if any(isinstance(effect, AppendToLog) for effect in effects):
            effects += self.node.step(LogFlushed(self.node.log_end_offset), self.now_ms)
        return effects

    def ask(self, request: PeerRequest) -> list[Effect]:
        return self.step(RequestReceived(next(self._tickets), request))

    def fetch(self, key: VoterKey) -> list[Effect]:
        """`key` has everything."""
        if key.node_id == 1:
            return []
        end = OffsetAndEpoch(self.node.log_end_offset, self.node.epoch)
        return self.ask(FetchRequest(replica=key, epoch=self.node.epoch, log_end=end, high_watermark=end.offset))

    def add(self, voter: Voter, *, versions: VersionsResponse | None = KNOWS_BOTH, waits_for_commit: bool = True) -> list[Effect]:
        """Ask for `voter`, and let it say what it knows; None if it cannot be reached."""
        effects = self.ask(AddVoterRequest(voter=voter, waits_for_commit=waits_for_commit))
        for effect in effects:
            if isinstance(effect, SendRequest) and isinstance(effect.request, VersionsRequest):
                if versions is None:
                    return self.step(RequestFailed(effect.node_id, effect.request))
                return self.step(ResponseReceived(effect.node_id, effect.request, versions))
        return effects

    @property
    def voter_ids(self) -> list[int]:
        return self.node.voter_ids

    def _win(self) -> None:
        """Have everybody vote for node 1, until it leads."""
        self.now_ms = self.node.deadline_ms() or 0
        asked = deque(self.step(DeadlineReached()))
        while not self.node.is_leader:
            effect = asked.popleft()
            if isinstance(effect, SendRequest) and isinstance(effect.request, VoteRequest):
                vote = VoteResponse(leader=KnownLeader(self.node.epoch), is_granted=True)
                asked += self.step(ResponseReceived(effect.node_id, effect.request, vote))


def outcome(effects: list[Effect]) -> ErrorCode | None:
    """What a request about voters came to; None while it waits."""
    for effect in effects:
        if isinstance(effect, Respond) and isinstance(effect.response, VoterChangeResponse | UpdateVoterResponse):
            return effect.response.error
    return None


def test_observer_that_has_caught_up_votes_from_the_record_on_and_is_acknowledged_when_that_is_committed() -> None:
    quorum = Quorum(FIRST)
    quorum.fetch(SECOND.key)

    written = quorum.add(SECOND)

    assert quorum.voter_ids == [1, 2]
    assert outcome(written) is None
    assert outcome(quorum.fetch(SECOND.key)) is ErrorCode.NONE


def test_node_that_joins_by_itself_is_acknowledged_before_it_has_the_record() -> None:
    quorum = Quorum(FIRST)
    quorum.fetch(SECOND.key)

    assert outcome(quorum.add(SECOND, waits_for_commit=False)) is ErrorCode.NONE


def test_only_one_change_is_under_way() -> None:
    quorum = Quorum(FIRST)
    quorum.fetch(SECOND.key)
    quorum.fetch(THIRD.key)
    quorum.add(SECOND)

    assert outcome(quorum.add(THIRD)) is ErrorCode.REQUEST_TIMED_OUT
    assert outcome(quorum.ask(RemoveVoterRequest(voter=SECOND.key))) is ErrorCode.REQUEST_TIMED_OUT


def test_change_that_has_timed_out_still_blocks_the_next_until_it_is_committed() -> None:
    quorum = Quorum(FIRST)
    quorum.fetch(SECOND.key)
    quorum.fetch(THIRD.key)
    quorum.add(SECOND)
    quorum.now_ms += 2000

    assert outcome(quorum.step(DeadlineReached())) is ErrorCode.REQUEST_TIMED_OUT
    assert outcome(quorum.add(THIRD)) is ErrorCode.REQUEST_TIMED_OUT
    quorum.fetch(SECOND.key)
    quorum.add(THIRD)
    assert quorum.voter_ids == [1, 2, 3]


def test_leader_that_has_committed_nothing_yet_changes_no_voters() -> None:
    quorum = Quorum(FIRST, SECOND, THIRD, is_established=False)

    assert outcome(quorum.ask(RemoveVoterRequest(voter=SECOND.key))) is ErrorCode.REQUEST_TIMED_OUT


@pytest.mark.parametrize(
    ("voter", "versions", "error"),
    [
        (THIRD, KNOWS_BOTH, ErrorCode.REQUEST_TIMED_OUT),
        (SECOND, None, ErrorCode.REQUEST_TIMED_OUT),
        (SECOND, VersionsResponse(0, 0), ErrorCode.INVALID_REQUEST),
        (replace(SECOND, key=VoterKey(2)), KNOWS_BOTH, ErrorCode.INVALID_REQUEST),
        (replace(SECOND, endpoints=()), KNOWS_BOTH, ErrorCode.INVALID_REQUEST),
        (replace(FIRST, key=VoterKey(1, OTHER_DIRECTORY)), KNOWS_BOTH, ErrorCode.DUPLICATE_VOTER),
    ],
    ids=["never fetched", "not reached", "too old", "no directory", "no listener", "same id"],
)
def test_node_that_cannot_vote_is_not_added(voter: Voter, versions: VersionsResponse | None, error: ErrorCode) -> None:
    quorum = Quorum(FIRST)
    quorum.fetch(SECOND.key)

    assert outcome(quorum.add(voter, versions=versions)) is error
    assert quorum.voter_ids == [1]


@pytest.mark.parametrize(
    ("key", "error"),
    [
        (VoterKey(9, OTHER_DIRECTORY), ErrorCode.VOTER_NOT_FOUND),
        (VoterKey(1, OTHER_DIRECTORY), ErrorCode.VOTER_NOT_FOUND),
        (VoterKey(1, ZERO_UUID), ErrorCode.INVALID_REQUEST),
        (FIRST.key, ErrorCode.INVALID_REQUEST),
    ],
    ids=["unknown id", "another disk", "no directory", "last voter"],
)
def test_who_does_not_vote_and_who_alone_does_is_not_removed(key: VoterKey, error: ErrorCode) -> None:
    quorum = Quorum(FIRST)

    assert outcome(quorum.ask(RemoveVoterRequest(voter=key))) is error


def test_leader_that_is_removed_resigns_when_the_others_have_the_record() -> None:
    """It does not count itself: one of two remaining voters is no majority."""
    quorum = Quorum(FIRST, SECOND, THIRD)

    assert outcome(quorum.ask(RemoveVoterRequest(voter=FIRST.key))) is None
    assert outcome(quorum.fetch(SECOND.key)) is None
    assert quorum.node.is_leader

    effects = quorum.fetch(THIRD.key)

    assert outcome(effects) is ErrorCode.NONE
    assert not quorum.node.is_leader
    assert [effect.node_id for effect in effects if isinstance(effect, SendRequest) and isinstance(effect.request, EndQuorumEpochRequest)]


def test_static_quorum_refuses_changes_until_every_voter_has_described_itself() -> None:
    static = [replace(voter, key=VoterKey(voter.key.node_id)) for voter in (FIRST, SECOND, THIRD)]
    quorum = Quorum(*static, kraft_version=0)
    assert outcome(quorum.ask(RemoveVoterRequest(voter=SECOND.key))) is ErrorCode.UNSUPPORTED_VERSION
    quorum.ask(UpdateVoterRequest(epoch=quorum.node.epoch, voter=SECOND))
    assert quorum.node.obstacle_to_upgrade == "The leader does not know the directory ids of voters 3 yet."
    quorum.step(UpgradeRequested())
    assert quorum.node.kraft_version == 0

    quorum.ask(UpdateVoterRequest(epoch=quorum.node.epoch, voter=THIRD))
    quorum.step(UpgradeRequested())

    assert quorum.node.kraft_version == 1
    assert quorum.node.voters.by_node_id == {1: FIRST, 2: SECOND, 3: THIRD}


def test_update_from_an_earlier_epoch_is_refused() -> None:
    quorum = Quorum(FIRST, SECOND, THIRD)

    effects = quorum.ask(UpdateVoterRequest(epoch=quorum.node.epoch - 1, voter=a_voter(2, port=9999)))

    assert outcome(effects) is ErrorCode.FENCED_LEADER_EPOCH


@pytest.mark.parametrize("removed", [FIRST, SECOND], ids=["leader", "follower"])
def test_running_voter_is_not_removed_when_another_has_just_stopped(removed: Voter) -> None:
    quorum = Quorum(FIRST, SECOND, THIRD)
    quorum.now_ms += 1
    quorum.ask(RemoveVoterRequest(voter=removed.key))
    quorum.fetch(SECOND.key)
    quorum.now_ms += 2000

    assert outcome(quorum.step(DeadlineReached())) is ErrorCode.INVALID_REQUEST
    assert quorum.voter_ids == [1, 2, 3]


def test_stopped_voter_is_removed_when_the_others_have_fetched() -> None:
    quorum = Quorum(FIRST, SECOND, THIRD)
    quorum.now_ms += 1
    quorum.ask(RemoveVoterRequest(voter=THIRD.key))
    quorum.fetch(SECOND.key)

    assert outcome(quorum.fetch(SECOND.key)) is ErrorCode.NONE
    assert quorum.voter_ids == [1, 2]
