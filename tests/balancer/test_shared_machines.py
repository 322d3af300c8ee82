"""Where brokers share machines, neither the controller nor a plan puts two replicas of a partition on one machine."""

import random
from collections import Counter

import pytest

from odradek.balancer.balance import plan_balance
from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import plan_drain
from odradek.balancer.load import Disk, Load
from odradek.base.machines import shared_machines
from odradek.controller.placement import UsableBroker, place_replicas
from tests.balancer.test_drain_and_balance import replicas_of

GIB = 1 << 30
RACKS = {"none": {}, "one": dict.fromkeys("abcd", "x"), "two": dict(zip("abcd", "xxyy", strict=True)), "some": {"a": "a"}}
EACH_LAYOUT = pytest.mark.parametrize("hosts", ["aaaabbbbcccc", "abcabcabc", "aaaabc", "aabbbcdd"])
EACH_RACKS = pytest.mark.parametrize("racks", RACKS.values(), ids=RACKS)


def brokers_on(hosts, racks):
    return Brokers.on_hosts(
        {broker_id: racks.get(host) for broker_id, host in enumerate(hosts)}, dict(enumerate(hosts)), frozenset(), frozenset()
    )


def placed(hosts, racks, count, fenced=()):
    brokers = [UsableBroker(broker_id, racks.get(host), host in fenced, host) for broker_id, host in enumerate(hosts)]
    return place_replicas(count, 3, brokers, random.Random(1))


def spreads(rows, hosts):
    return {len({hosts[broker_id] for broker_id in row}) for row in rows}


def test_machines_matter_only_if_there_are_several_and_one_is_shared():
    assert shared_machines({1: "localhost", 2: "127.0.0.1", 3: "127.0.0.1"}) == shared_machines({1: "a", 2: "b"}) == {}
    assert shared_machines({1: "a", 2: "A", 3: "b"}) == {1: "a", 2: "a", 3: "b"}


@EACH_LAYOUT
@EACH_RACKS
def test_new_partitions_span_three_machines_and_all_racks(hosts, racks):
    rows = placed(hosts, racks, 5 * len(hosts))

    assert spreads(rows, hosts) == spreads(placed(hosts, racks, 20, fenced="c"), hosts) == {3}
    assert Counter(row[0] for row in rows) == dict.fromkeys(range(len(hosts)), 5)
    if len(racks) > 1:
        assert spreads(rows, [racks[host] for host in hosts]) == {len(set(racks.values()))}


def test_equal_machines_replicate_in_fixed_groups():
    rows = placed("aaaabbbbcccc", {}, 36)

    assert Counter(tuple(sorted(row)) for row in rows) == {(broker_id, broker_id + 4, broker_id + 8): 9 for broker_id in range(4)}


@EACH_LAYOUT
@EACH_RACKS
def test_balance_separates_replicas_that_share_a_machine(hosts, racks):
    rng = random.Random(1)
    replicas = replicas_of(*(tuple(rng.sample(range(len(hosts)), 3)) for _ in range(40)))

    replicas |= {move.partition: move.after for move in plan_balance(replicas, brokers_on(hosts, racks))}

    assert spreads(replicas.values(), hosts) == {3}


@EACH_RACKS
def test_replacement_machine_takes_all_replicas(racks):
    replicas = replicas_of(*placed("aabbcc", racks, 12))

    moves = plan_drain(replicas, brokers_on("aabbccdd", racks), {0, 1}, replacement=[6, 7])

    assert Counter(broker_id for move in moves for broker_id in move.added_ids) == {6: 6, 7: 6}


def test_free_space_of_a_shared_disk_counts_once():
    replicas = replicas_of((0,), (0,))
    load = Load(
        dict.fromkeys(replicas, 6 * GIB), disks={broker_id: [Disk(f"/data/{broker_id}", {}, 10 * GIB, 10 * GIB)] for broker_id in (1, 2)}
    )

    assert sorted(move.after for move in plan_drain(replicas, brokers_on("abb", {}), {0}, load=load)) == [(0,), (1,)]
