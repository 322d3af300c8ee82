"""Unclean recovery: the longest log wins, and a replica that lost its disk never overtakes one that may have data."""

from __future__ import annotations

from itertools import permutations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.controller.unclean_recovery import TIMEOUT_MS_DEFAULT, LogEnd, longest_log
from odradek.metadata.partition_registration import NO_LEADER, RECOVERING
from odradek.protocol.messages.assign_replicas_to_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
)
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from odradek.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from tests.controller.a_cluster import Cluster, directory_of, registration
from tests.controller.test_elections import WITHOUT_ELR, catch_up, come_back, crash, create, leave, partition, wait

EMPTY, SHORT, LONG = LogEnd(-1, 0), LogEnd(0, 50), LogEnd(0, 100)
NEW_DISK = Uuid(b"a brand new disk")


def come_back_wiped(cluster, broker_id, *, was_clean=False, assigns=True):
    epoch = cluster.image.cluster.brokers[broker_id].epoch
    request = registration(broker_id, incarnation=cluster.next_offset % 200 + 2, previous_broker_epoch=epoch if was_clean else -1)
    request.log_dirs = [NEW_DISK]
    cluster.decide(request)
    cluster.heartbeat(broker_id)
    if assigns:
        assign_new_disk(cluster, broker_id)


def assign_new_disk(cluster, broker_id):
    topic = AssignReplicasToDirsRequestTopicData(
        topic_id=cluster.image.topics.by_name["orders"].id, partitions=[AssignReplicasToDirsRequestPartitionData(partition_index=0)]
    )
    directory = AssignReplicasToDirsRequestDirectoryData(id=NEW_DISK, topics=[topic])
    epoch = cluster.image.cluster.brokers[broker_id].epoch
    cluster.decide(AssignReplicasToDirsRequest(broker_id=broker_id, broker_epoch=epoch, directories=[directory]))


def recover(cluster, ends):
    """Run one round in which the brokers in `ends` respond, and return the leader."""
    controller = cluster.controller
    recovery = controller.recovery
    list(recovery.track(cluster.image, controller.leadership))
    for keys in recovery.slices():
        for broker_id, queries in recovery.queries(cluster.image, keys).items():
            if broker_id in ends:
                recovery.note_log_ends(broker_id, dict.fromkeys(queries, ends[broker_id]))
        cluster.write(recovery.elections(cluster.image, controller.leadership, keys, cluster.now_ms))
    return partition(cluster).leader


def recover_after_timeout(cluster, ends):
    assert recover(cluster, ends) == NO_LEADER
    wait(cluster, TIMEOUT_MS_DEFAULT)
    return recover(cluster, ends)


def crashed_cluster(order=(1, 2, 3), *, levels=None, **configs):
    """Return a cluster whose brokers have crashed in `order`. Only the last one is in the ELR."""
    cluster = Cluster(1, 2, 3, levels=levels)
    create(cluster, "orders", [1, 2, 3], **configs)
    for broker_id in order:
        crash(cluster, broker_id)
    return cluster


@pytest.mark.parametrize(
    ("ends", "winner"),
    [
        ({1: SHORT, 2: LONG}, 2),
        ({1: LONG, 2: LogEnd(1, 60)}, 2),
        ({1: LONG, 2: LONG}, 1),
        ({1: EMPTY, 2: SHORT}, 2),
        ({1: SHORT, 2: LogEnd(-1, 100)}, 2),
        ({1: LogEnd(-1, 100), 2: LONG}, 2),
    ],
)
def test_highest_epoch_wins_then_highest_offset(ends, winner):
    assert longest_log(ends) == winner


@pytest.mark.parametrize("levels", [None, WITHOUT_ELR])
@pytest.mark.parametrize("order", list(permutations((1, 2, 3))))
def test_wiped_last_leader_never_leads_in_any_restart_order(order, levels):
    cluster = crashed_cluster(levels=levels)
    ends = {1: SHORT, 2: LONG, 3: EMPTY}

    for broker_id in order:
        assert recover_after_timeout(cluster, ends) == NO_LEADER
        if broker_id == 3:
            come_back_wiped(cluster, 3)
            # A second, clean restart must not make it look complete.
            leave(cluster, 3)
            come_back_wiped(cluster, 3, was_clean=True)
        else:
            come_back(cluster, broker_id, was_clean=False)

    assert recover(cluster, ends) == 2
    assert (partition(cluster).isr, partition(cluster).leader_recovery_state) == ((2,), RECOVERING)


def test_missing_directory_makes_a_replica_ineligible_after_a_clean_shutdown_too():
    cluster = Cluster(1, 2)
    create(cluster, "orders", [1, 2], min_insync_replicas="2")
    leave(cluster, 1)
    leave(cluster, 2)

    come_back_wiped(cluster, 2, was_clean=True)

    state = partition(cluster)
    assert (state.leader, state.eligible_leader_replicas, state.last_known_elr) == (NO_LEADER, (1,), ())
    come_back(cluster, 1)
    assert partition(cluster).leader == 1


@pytest.mark.parametrize("levels", [None, WITHOUT_ELR])
def test_wait_for_a_missing_replica_is_bounded_if_the_last_leader_kept_its_disk(levels):
    cluster = crashed_cluster(levels=levels)
    come_back(cluster, 3, was_clean=False)
    come_back(cluster, 2, was_clean=False)

    assert recover_after_timeout(cluster, {2: LONG, 3: SHORT}) == 2


@pytest.mark.parametrize("levels", [None, WITHOUT_ELR])
def test_last_leader_is_elected_after_the_timeout_if_the_controller_cannot_query_it(levels):
    cluster = crashed_cluster(levels=levels)
    for broker_id in (1, 2, 3):
        come_back(cluster, broker_id, was_clean=False)

    assert recover_after_timeout(cluster, {1: SHORT}) == 3


@pytest.mark.parametrize("levels", [None, WITHOUT_ELR])
def test_last_leader_stays_suspect_after_a_further_clean_restart(levels):
    cluster = crashed_cluster(levels=levels)
    come_back(cluster, 3, was_clean=False)
    leave(cluster, 3)
    for broker_id in (3, 2, 1):
        come_back(cluster, broker_id)

    assert recover(cluster, {1: SHORT, 2: LONG, 3: SHORT}) == 2


def test_last_leader_that_returns_after_the_timeout_is_compared_before_it_can_win():
    cluster = crashed_cluster()
    come_back(cluster, 3, was_clean=False)
    crash(cluster, 3)
    come_back(cluster, 2)
    assert recover_after_timeout(cluster, {2: LONG}) == NO_LEADER

    come_back(cluster, 3, was_clean=False)

    assert recover(cluster, {2: LONG}) == NO_LEADER
    assert recover(cluster, {2: LONG, 3: SHORT}) == 2


def test_report_of_a_broker_that_has_restarted_since_is_discarded():
    cluster = crashed_cluster()
    come_back(cluster, 3, was_clean=False)
    recover(cluster, {3: LONG})
    crash(cluster, 3)
    come_back_wiped(cluster, 3)
    come_back(cluster, 1)
    come_back(cluster, 2)

    assert recover(cluster, {1: SHORT, 2: SHORT, 3: EMPTY}) == 1


def test_longest_log_in_a_new_directory_is_awaited_and_wins():
    """An operator has copied the logs to a new disk."""
    cluster = crashed_cluster()
    come_back(cluster, 1)
    come_back(cluster, 2)
    come_back_wiped(cluster, 3, assigns=False)
    ends = {1: SHORT, 2: SHORT, 3: LONG}
    assert recover(cluster, ends) == NO_LEADER

    assign_new_disk(cluster, 3)

    assert recover(cluster, ends) == 3


def test_unclean_election_of_an_operator_takes_the_longest_live_log():
    cluster = crashed_cluster((3, 2, 1))
    come_back_wiped(cluster, 1)
    come_back(cluster, 2)
    assert recover_after_timeout(cluster, {1: EMPTY, 2: SHORT}) == NO_LEADER
    (keys,) = cluster.controller.recovery.slices()
    assert cluster.controller.recovery.overdue(cluster.image, keys, cluster.now_ms) == {"orders-0": [3]}

    response, _ = cluster.decide(ElectLeadersRequest(election_type=1, topic_partitions=[TopicPartitions(topic="orders", partitions=[0])]))

    assert response.replica_election_results[0].partition_result[0].error_code == ErrorCode.NONE
    assert partition(cluster).leader == 2


def test_topic_that_allows_unclean_elections_takes_the_longest_live_log_without_waiting():
    cluster = crashed_cluster((3, 2, 1), unclean_leader_election_enable="true")
    come_back_wiped(cluster, 1)
    assert recover(cluster, {1: EMPTY}) == NO_LEADER

    come_back(cluster, 2)

    assert recover(cluster, {1: EMPTY, 2: SHORT}) == 2


@pytest.mark.parametrize("levels", [None, WITHOUT_ELR])
def test_sole_replica_leads_as_soon_as_it_reports_its_new_directory(levels):
    cluster = Cluster(1, levels=levels)
    create(cluster, "orders", [1])
    crash(cluster, 1)

    come_back_wiped(cluster, 1)

    assert partition(cluster).leader == 1


def test_replica_cannot_join_the_isr_while_its_directory_is_offline():
    cluster = Cluster(1, 2)
    create(cluster, "orders", [1, 2])
    crash(cluster, 2)
    come_back_wiped(cluster, 2, assigns=False)

    catch_up(cluster)
    assert partition(cluster).isr == (1,)
    assign_new_disk(cluster, 2)
    catch_up(cluster)
    assert partition(cluster).isr == (1, 2)


def test_unclean_election_of_an_operator_prefers_a_silent_replica_to_an_empty_one():
    cluster = crashed_cluster(order=(2, 3, 1))
    come_back_wiped(cluster, 1)
    come_back(cluster, 2, was_clean=False)
    assert recover(cluster, {1: EMPTY}) == NO_LEADER

    cluster.decide(ElectLeadersRequest(election_type=1, topic_partitions=[TopicPartitions(topic="orders", partitions=[0])]))

    assert partition(cluster).leader == 2


def test_fenced_broker_is_not_elected_by_the_heartbeat_that_reports_its_failed_disk():
    cluster = Cluster(2)
    request = registration(1)
    request.log_dirs = [directory_of(1), NEW_DISK]
    epoch = cluster.decide(request)[0].broker_epoch
    cluster.heartbeat(1)
    create(cluster, "orders", [1, 2], min_insync_replicas="2")
    assign_new_disk(cluster, 1)
    leave(cluster, 2)
    cluster.heartbeat(1, want_fence=True)

    for _ in range(2):
        offset = cluster.next_offset
        cluster.decide(BrokerHeartbeatRequest(broker_id=1, broker_epoch=epoch, current_metadata_offset=offset, offline_log_dirs=[NEW_DISK]))
    come_back(cluster, 2)

    assert not cluster.image.cluster.brokers[1].is_fenced
    assert partition(cluster).leader == 2


def test_start_offset_breaks_a_tie_only_up_to_that_of_the_last_leader():
    ends = {1: LONG, 2: LogEnd(0, 100, 40), 3: LogEnd(-1, 100, 100)}

    assert [longest_log(ends, last_leader) for last_leader in (1, 2, 3, NO_LEADER)] == [1, 2, 3, 3]


def test_winner_that_never_adopts_the_start_offset_is_reported_and_elected_after_the_timeout():
    cluster = crashed_cluster()
    for broker_id in (1, 2, 3):
        come_back(cluster, broker_id, was_clean=False)
    controller = cluster.controller
    assert recover(cluster, {1: LONG, 2: SHORT, 3: LogEnd(0, 50, 40)}) == NO_LEADER
    wait(cluster, TIMEOUT_MS_DEFAULT)

    records = controller.recovery.elections(cluster.image, controller.leadership, *controller.recovery.slices(), cluster.now_ms)

    assert [record.leader for record in records] == [1]
    assert controller.recovery.starting_early(cluster.image, records) == ["orders-0"]
