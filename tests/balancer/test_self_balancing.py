"""The decisions of self-balancing, applied by the controller's own code."""

import random
import re
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.balancer.load import Disk, Load
from odradek.balancer.self_balancing import Actions
from odradek.config.broker.own_settings import OWN_SETTINGS
from tests.balancer.controller_model import POLICY, Model, partition, spread
from tests.balancer.long_run import WORKLOADS, moves_per_hour

GIB = 1 << 30


def test_settings_have_their_documented_defaults():
    page = (Path(__file__).parents[2] / "docs" / "settings.md").read_text(encoding="utf-8")
    for name, setting in OWN_SETTINGS.items():
        if name.startswith("odradek.self.balancing.") and setting.default:
            assert re.search(rf"`{re.escape(name)}` \| \w+ \| `{setting.default}`", page)


@pytest.mark.parametrize("failover_step", [None, 1, 2, 3])
def test_new_brokers_get_their_share_and_then_nothing_moves(failover_step):
    model = Model(range(1, 6), spread((1, 2, 3), 30, 3))
    if failover_step:
        model.run(failover_step)
        model.fail_over()

    assert all(move.reason for move in model.run(20))
    assert set(model.counts().values()) == {18}
    assert model.run(200) == []


def test_moves_are_limited():
    model = Model(range(1, 6), spread((1, 2, 3), 30, 3))
    model.frozen = {4, 5}

    assert len(model.run(20)) == POLICY.moves_max


def test_lost_broker_is_rebuilt_only_after_the_timeout_and_gets_its_share_when_it_returns():
    model = Model(range(1, 5), spread((1, 2, 3, 4), 12, 3))
    model.run(2)
    model.fence(4)

    assert model.step().down == [4]
    assert model.run(9) == []
    assert {move.reason for move in model.run(5)} == {"broker 4 is down"}
    assert model.counts() == {1: 12, 2: 12, 3: 12}

    model.unfence(4)
    model.run(10)
    assert set(model.counts().values()) == {9}


def test_brokers_that_restart_are_no_obstacle():
    model = Model((1,), spread((1,), 3, 1))
    model.fence(1)
    model.fail_over()

    assert [model.step() for _ in range(3)] == [Actions()] * 3


def test_nothing_moves_while_too_many_brokers_are_down_until_one_is_unregistered():
    model = Model(range(1, 6), spread((1, 2, 3, 4, 5), 10, 3))
    model.fence(4, 5)

    assert model.run(30) == []
    assert model.step().obstacle == "2 of 5 brokers are down"

    model.unregister(5)
    model.run(10)
    assert model.counts() == {1: 10, 2: 10, 3: 10}


def test_replica_stays_when_no_broker_can_replace_it():
    model = Model((1, 2, 3), spread((1, 2, 3), 3, 3))
    model.fence(3)

    assert model.run(30) == []
    assert model.step().obstacle.startswith("3 partitions")


@pytest.mark.parametrize("lost", [(5,), (4, 5)])
def test_move_with_two_targets_survives_their_loss(lost):
    model = Model(range(1, 6), [(1, 2, 3)])
    model.reassign(0, (1, 4, 5))
    model.fence(*lost)

    model.run(10)
    assert model.states[0].adding_replicas == (4, 5)
    model.run(2)

    assert not model.states[0].is_reassigning
    assert set(model.rows[0]) == set(model.states[0].isr) == ({1, 2, 4} if lost == (5,) else {1, 2, 3})


def test_move_survives_the_loss_of_its_second_target_too():
    model = Model(range(1, 7), [(1, 2)])
    model.reassign(0, (1, 4))
    model.cordon(2)
    model.frozen = {3, 5, 6}
    for _ in range(2):
        model.fence(*model.states[0].adding_replicas)
        model.run(12)
    model.frozen.clear()
    model.run(1)

    assert len(model.rows[0]) == len(model.states[0].isr) == 2
    assert 2 not in model.rows[0]


def test_move_to_a_removed_broker_is_cancelled_immediately():
    model = Model((1, 2, 3), [(1, 2)])
    model.reassign(0, (1, 3))
    model.unregister(3)

    (cancelled,) = model.step().cancelled

    assert (cancelled.reason, model.rows) == ("broker 3 was removed", [(1, 2)])


def test_in_sync_target_is_not_dropped_to_unblock_a_move():
    model = Model((1, 2, 3, 4), [(1, 2)])
    model.reassign(0, (1, 2, 3, 4))
    model.fence(4)

    model.run(30)

    assert model.states[0].isr == (1, 2, 3)
    assert "no other broker" in model.step().obstacle


@pytest.mark.parametrize("trouble", ["source lost", "other replica lost", "target cordoned", "target stalled"])
def test_operators_move_is_left_alone_while_its_target_runs(trouble):
    model = Model(range(1, 7), [(1, 2, 3)])
    model.reassign(0, (1, 2, 4))
    model.frozen = {4}
    if trouble == "target cordoned":
        model.cordon(4)
    elif trouble != "target stalled":
        model.fence(3 if trouble == "source lost" else 2)

    model.run(60)

    assert model.rows == [(1, 2, 4, 3)]
    assert model.step().obstacle == "the reassignment of orders-0 is stalled: broker 4 has stopped copying it"


def test_operators_moves_do_not_delay_a_repair():
    model = Model(range(1, 6), [(1, 2)] * 5 + [(1, 3)])
    for index in range(5):
        model.reassign(index, (1, 4))
    model.frozen = {4}
    model.fence(3)

    assert [move.partition for move in model.run(12)] == [partition(5)]


@pytest.mark.parametrize(("trouble", "steps"), [("cordoned", 1), ("stalled", 31)])
def test_own_move_is_abandoned(trouble, steps):
    model = Model((1, 2, 3), spread((1, 2), 3, 2))
    model.frozen = {3}
    assert model.run(2)
    if trouble == "cordoned":
        model.cordon(3)

    model.run(steps)

    assert not model.counts()[3]


def test_slow_move_is_not_stalled():
    model = Model((1, 2, 3), spread((1, 2), 3, 2))
    model.frozen = {3}
    moves = model.run(2)
    for size in range(100):
        model.load = Load(disks={3: [Disk("/data", {move.partition: size // 20 for move in moves})]})
        assert not model.step().cancelled

    # Nor is one whose target cannot be measured.
    model.load = Load()
    assert not any(model.step().cancelled for _ in range(40))


@pytest.mark.parametrize("brokers_count", [4, 5])
def test_repair_keeps_the_replica_of_a_cordoned_broker(brokers_count):
    model = Model(range(1, brokers_count + 1), [(1, 2, 3)])
    model.cordon(2)
    model.fence(3)

    model.run(12)

    assert set(model.rows[0]) == {1, 2, 4}


def test_broker_that_a_deleted_topic_leaves_empty_is_not_drained():
    model = Model((1, 2, 3), [(1,), (2,), (3,)])
    model.run(3)
    model.create_topic(spread((1, 2), 6, 1))

    model.run(5)

    assert model.counts() == {1: 2, 2: 2, 3: 2}


def test_partitions_with_a_lagging_replica_are_not_balanced():
    model = Model((1, 2, 3), [(1, 2)] * 6)
    model.frozen = {2}
    for index in range(6):
        model.set_isr(index, [1])

    assert model.run(5) == []


def test_cordoned_and_drained_brokers_stay_empty():
    model = Model((1, 2, 3, 4), spread((1, 2, 3), 6, 1))
    model.cordon(4)
    assert model.run(5) == []

    model.reassign(2, [1])
    model.reassign(5, [2])

    assert model.run(200) == []


def test_full_disk_is_relieved_once_and_the_partition_does_not_return():
    model = Model((1, 2), [(1,), (1,), (2,), (2,)], replace(POLICY, deletion_delay_ms=5_000))
    sizes = {partition(index): 20 * GIB for index in range(4)}
    full = Disk("/a", dict(list(sizes.items())[:2]), 100 * GIB, 5 * GIB)
    model.load = Load(sizes, disks={1: [full], 2: [Disk("/a", {}, 1000 * GIB, 900 * GIB)]})

    (move,) = model.run(8)
    # The disk looks full until the old replica's files are deleted.
    assert model.run(6) == []
    model.load = replace(model.load, disks={**model.load.disks, 1: [replace(full, usable_bytes=25 * GIB)]})

    assert (move.after, move.reason) == ((2,), "/a on broker 1 is 95% full")
    assert model.run(200) == []


def test_full_disk_that_cannot_be_relieved_is_reported():
    model = Model((1, 2), [(1, 2)])
    sizes = {partition(0): 20 * GIB}
    model.load = Load(sizes, disks={one: [Disk("/a", sizes, 100 * GIB, 5 * GIB)] for one in (1, 2)})

    assert model.run(5) == []
    assert model.step().obstacle == "/a on broker 1 is over 90% full, and none of its replicas can move"


@pytest.mark.parametrize("seed", range(25))
def test_cluster_heals_after_random_trouble(seed):
    rng = random.Random(seed)
    broker_ids = range(1, 8)
    model = Model(broker_ids, [rng.sample(broker_ids, rng.randint(2, 3)) for _ in range(8)])
    factors = [len(row) for row in model.rows]
    # Partitions keep a leader if the second broker fails only after the first has been replaced.
    for lost in rng.sample(broker_ids, 2):
        model.frozen = set(rng.sample(broker_ids, 3))
        usable = [one for one, broker in model.image.cluster.brokers.items() if broker.is_active]
        for index in rng.sample(range(8), 4):
            if not model.states[index].is_reassigning:
                model.reassign(index, rng.sample(usable, factors[index]))
        model.run(rng.randint(0, 3))
        rng.choice((model.fence, model.unregister))(lost)
        model.cordon(cordoned := rng.choice([one for one in usable if one != lost]))
        model.run(rng.randint(0, 15))
        if rng.random() < 0.5:
            model.fail_over()
        model.frozen.clear()
        model.run(20)
        model.cordon(cordoned, is_cordoned=False)

        assert lost not in model.counts()
        assert [len(row) for row in model.rows] == [len(state.isr) for state in model.states.values()] == factors


@pytest.mark.parametrize("workload", WORKLOADS)
def test_moves_end_under_steady_load(workload):
    assert moves_per_hour(workload, seed=1, hours=3)[2:] == [0]


def with_traffic(model, busy):
    model.load = Load(traffic={partition(index): 4 << 20 for index in busy}, disks={broker_id: [Disk("/data")] for broker_id in (1, 2, 3)})


@pytest.mark.parametrize("factor", [1, 3])
def test_lasting_uneven_traffic_is_spread_once_and_a_burst_is_ignored(factor):
    model = Model((1, 2, 3), spread((1, 2, 3), 9, factor))
    busy = (0, 3, 6)
    with_traffic(model, busy)
    assert model.run(15) == []
    with_traffic(model, ())
    assert model.run(45) == []

    with_traffic(model, busy)
    model.run(60)

    assert {model.rows[index][0] for index in busy} == {1, 2, 3}
    assert model.run(300) == []


def test_uneven_leaders_are_spread_without_copying():
    model = Model((1, 2, 3), [(1, 2, 3)] * 9)

    assert not any(move.added_ids for move in model.run(10))
    assert sorted(row[0] for row in model.rows) == [1, 1, 1, 2, 2, 2, 3, 3, 3]


@pytest.mark.parametrize("change", [{"is_paused": True}, {"excluded_topics": ("ord*",)}])
def test_pause_or_exclusion_also_stops_the_moves_that_are_planned(change):
    model = Model((1, 2, 3, 4), spread((1, 2, 3), 24, 2))
    assert model.run(2)
    assert model.balancer.planned_count

    model.balancer.set_policy(replace(POLICY, **change))
    assert model.run(30) == []
    model.balancer.set_policy(POLICY)
    model.run(30)

    assert model.counts()[4] == 12


def test_excluded_topic_is_still_rebuilt():
    model = Model((1, 2, 3), spread((1, 2, 3), 6, 2), replace(POLICY, excluded_topics=("orders",)))
    model.fence(3)
    model.run(20)

    assert model.counts() == {1: 6, 2: 6}
