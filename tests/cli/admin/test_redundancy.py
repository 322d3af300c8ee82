"""The warnings of `odradek cluster status` about a cluster that is less redundant than its size suggests."""

import pytest

from odradek.client.admin.redundancy import DEFAULT, behind_gateways, machine_warnings, warnings_for
from odradek.client.connection.core.cluster import Cluster, PartitionDescription, TopicDescription


def cluster(**factors):
    def topic(name, factor):
        return TopicDescription(name, name.startswith("__"), 0, {0: PartitionDescription(0, 1, tuple(range(1, factor + 1)), 0)})

    return Cluster({}, {name: topic(name, factor) for name, factor in factors.items()})


@pytest.mark.parametrize(
    ("machines", "voters", "min_isr", "expected"),
    [
        ("abcabc", [4, 5, 6], 2, []),
        ("abcabc", [1, 4, 5], 2, ["losing one machine (a) would stop the controller quorum"]),
        ("aabbcc", [2, 4, 6], 2, ["losing one machine (a) would stop acks=all writes to orders"]),
        ("aabbcc", [2, 4, 6], 1, []),
        ("abc", [1, 2, 3], 3, ["losing one machine (a, b, c) would stop acks=all writes to orders"]),
    ],
)
def test_machine_whose_loss_would_stop_something_is_named(machines, voters, min_isr, expected):
    warnings = machine_warnings(dict(enumerate(machines, start=1)), voters, cluster(orders=3), {"orders": min_isr})

    assert [warning.partition(";")[0] for warning in warnings] == expected


def test_single_node_and_full_cluster_have_no_warning():
    assert warnings_for(1, 1, cluster(__consumer_offsets=1, orders=1), {}) == []
    assert warnings_for(3, 3, cluster(__consumer_offsets=3, orders=2), {DEFAULT: 2, "__consumer_offsets": 2, "orders": 1}) == []


@pytest.mark.parametrize(
    ("brokers_count", "voters_count", "factors", "min_isr", "expected"),
    [
        (3, 1, {}, {}, "quorum has 1 voter "),
        (2, 2, {}, {}, "quorum has 2 voters "),
        (3, 3, {"__consumer_offsets": 2, "_schemas": 1}, {}, "topic alter __consumer_offsets _schemas --replication-factor 3"),
        (3, 3, dict.fromkeys("abcde", 1), {}, "single replica: a, b, c and 2 more"),
        (3, 3, {"connect-offsets": 2}, {}, "topic alter connect-offsets --replication-factor 3"),
        (3, 3, {"orders": 2}, {"orders": 2}, "reject acks=all writes when one is down: orders;"),
        (3, 3, {}, {DEFAULT: 1}, "min.insync.replicas is 1"),
        (3, 3, {"__transaction_state": 3}, {"__transaction_state": 1}, "topic alter __transaction_state --set min.insync.replicas=2"),
    ],
)
def test_each_weakness_is_reported(brokers_count, voters_count, factors, min_isr, expected):
    (warning,) = warnings_for(brokers_count, voters_count, cluster(**factors), min_isr)

    assert expected in warning


def test_nodes_behind_one_gateway_are_told_apart_by_their_controller_hosts():
    advertised = {1: "nat", 2: "nat", 3: "nat", 4: "big", 5: "big", 6: "big"}
    internal = {1: "10.0.0.1", 2: "10.0.0.2", 4: "10.0.0.4", 5: "10.0.0.4"}

    assert behind_gateways(advertised, internal) == {1: "10.0.0.1", 2: "10.0.0.2", 3: "node 3", 4: "big", 5: "big", 6: "big"}
