"""The leader stores a voter's new address only if the voter responds there, and no second process runs as that voter."""

from dataclasses import replace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.raft.effects import Respond, SendRequest
from odradek.raft.endpoint_check import DUPLICATE_FETCHES_MIN
from odradek.raft.events import DeadlineReached, RequestFailed, ResignRequested, ResponseReceived
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import BeginQuorumEpochResponse, FetchRequest, FetchResponse, UpdateVoterRequest
from tests.raft.test_membership import FIRST, SECOND, THIRD, Quorum, outcome
from tests.raft.test_node import a_voter

MOVED = a_voter(2, port=9999)


@pytest.fixture
def quorum():
    return Quorum(FIRST, SECOND, THIRD)


def request_update(quorum, voter=MOVED):
    return quorum.ask(UpdateVoterRequest(epoch=quorum.node.epoch, voter=voter))


def probe_in(effects):
    (probe,) = [effect for effect in effects if isinstance(effect, SendRequest) and effect.endpoints == MOVED.endpoints]
    return probe


def respond(quorum, probe, error=ErrorCode.NONE):
    return quorum.step(ResponseReceived(probe.node_id, probe.request, BeginQuorumEpochResponse(leader=quorum.node.leader, error=error)))


def after(quorum, duration_ms):
    quorum.now_ms += duration_ms
    return quorum.step(DeadlineReached())


def test_address_is_stored_after_the_voter_has_responded_there_and_no_other_process_has_fetched(quorum):
    probe = probe_in(request_update(quorum))

    assert outcome(respond(quorum, probe)) is None
    assert quorum.node.voters.by_node_id[2] == SECOND
    assert outcome(after(quorum, 500)) is ErrorCode.NONE
    assert quorum.node.voters.by_node_id[2] == MOVED


@pytest.mark.parametrize("fault", ["refused", "silent", "another node"])
def test_unreachable_address_is_not_stored(quorum, fault):
    probe = probe_in(request_update(quorum))
    if fault == "refused":
        quorum.step(RequestFailed(probe.node_id, probe.request, is_refused=True))
    elif fault == "another node":
        respond(quorum, probe, ErrorCode.INVALID_VOTER_KEY)

    assert outcome(after(quorum, 1_000)) is ErrorCode.REQUEST_TIMED_OUT
    assert quorum.node.voters.by_node_id[2] == SECOND


def test_copy_of_a_fetching_voter_is_rejected(quorum):
    log_end = OffsetAndEpoch(quorum.node.log_end_offset, quorum.node.epoch)
    parked = FetchRequest(replica=SECOND.key, epoch=log_end.epoch, log_end=log_end, high_watermark=log_end.offset, wait_max_ms=500)
    assert quorum.ask(parked) == []
    effects = request_update(quorum)
    respond(quorum, probe_in(effects))

    # The original's parked fetch returns immediately, so that it fetches again.
    assert [effect for effect in effects if isinstance(effect, Respond) and isinstance(effect.response, FetchResponse)]
    outcomes = [outcome(quorum.fetch(SECOND.key)) for _ in range(DUPLICATE_FETCHES_MIN)]
    assert outcomes == [None, None, ErrorCode.DUPLICATE_VOTER]
    assert quorum.node.voters.by_node_id[2] == SECOND


def test_one_delayed_fetch_only_postpones_a_move(quorum):
    respond(quorum, probe_in(request_update(quorum)))
    quorum.fetch(SECOND.key)
    assert outcome(after(quorum, 500)) is ErrorCode.REQUEST_TIMED_OUT

    respond(quorum, probe_in(request_update(quorum)))
    quorum.fetch(THIRD.key)
    assert outcome(after(quorum, 500)) is ErrorCode.NONE


def test_one_address_is_checked_at_a_time(quorum):
    request_update(quorum)

    assert outcome(request_update(quorum, a_voter(3, port=9998))) is ErrorCode.REQUEST_TIMED_OUT


def test_leader_that_resigns_responds_to_the_held_update(quorum):
    request_update(quorum)

    assert outcome(quorum.step(ResignRequested())) is ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_new_version_range_needs_no_check(quorum):
    upgraded = replace(SECOND, kraft_version_maximum=2)

    assert outcome(request_update(quorum, upgraded)) is ErrorCode.NONE
    assert quorum.node.voters.by_node_id[2] == upgraded
