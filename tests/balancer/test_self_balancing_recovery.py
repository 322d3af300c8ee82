"""Self-balancing finishes what a failure has left undone, or reports that it cannot."""

import pytest

from odradek.balancer.load import Disk, Load
from odradek.protocol.internal_records import metadata as records
from tests.balancer.controller_model import DIRECTORY, Model, partition, spread

MIB = 1 << 20


def register(model, rack, *broker_ids):
    for one in broker_ids:
        model.apply(records.RegisterBrokerRecord(broker_id=one, broker_epoch=1, fenced=False, log_dirs=[DIRECTORY], rack=rack))


def rack_counts(model):
    return {len({model.image.cluster.brokers[one].rack for one in row}) for row in model.rows}


@pytest.mark.parametrize("failover_step", [None, *range(2, 10)])
def test_partitions_span_all_racks_again_after_a_rack_returns(failover_step):
    model = Model((), [(one, 3 + other, 5 + last) for one in (1, 2) for other in (0, 1) for last in (0, 1)] * 4)
    for rack, broker_ids in {"a": (1, 2), "b": (3, 4), "c": (5, 6)}.items():
        register(model, rack, *broker_ids)
    model.fence(5, 6)
    model.run(30)
    assert rack_counts(model) == {2}

    model.unfence(5)
    model.unfence(6)
    if failover_step:
        model.run(failover_step)
        model.fail_over()
    model.run(30)

    assert rack_counts(model) == {3}
    assert model.run(150) == []


def test_only_broker_of_a_new_rack_gets_replicas():
    model = Model((), spread((1, 4, 2, 5, 3, 6), 24, 3))
    register(model, "a", 1, 2, 3)
    register(model, "b", 4, 5, 6)
    assert model.run(5) == []

    register(model, "c", 7)
    model.run(30)

    assert rack_counts(model) == {3}
    assert model.run(150) == []


@pytest.mark.parametrize("is_converging", [False, True])
def test_rebuild_that_is_slower_than_the_writes_is_reported_and_continues(is_converging):
    model = Model((1, 2, 3), [(1, 2)])
    model.frozen = {3}
    model.unregister(2)
    obstacles = set()
    for step in range(60):
        size = (1_000 + (40 if is_converging else 60) * step) * MIB
        disks = {1: [Disk("/data", {partition(0): size})], 3: [Disk("/data", {partition(0): 50 * step * MIB})]}
        model.load = Load({partition(0): size}, disks=disks)
        obstacles.add(model.step().obstacle)

    expected = "broker 3 copies orders-0 no faster than it is written; raise the throttle"
    assert obstacles == ({None} if is_converging else {None, expected})
    assert model.states[0].adding_replicas == (3,)

    model.frozen.clear()
    model.catch_up()
    assert model.step().obstacle is None


@pytest.mark.parametrize(("down", "removed"), [(2, 3), (3, 2)])
def test_only_spare_broker_replaces_the_unregistered_one(down, removed):
    model = Model((1, 2, 3, 4), [(1, 2, 3), (1, 4)])
    model.frozen = {4}
    model.set_isr(1, [1])
    model.fence(2, 3)
    assert model.run(15) == []

    model.unregister(removed)
    model.frozen.clear()
    model.run(3)

    assert set(model.rows[0]) == {1, down, 4}
