"""Plans spread each topic and the leaders, and copy little."""

from collections import Counter

import pytest

from odradek.balancer.balance import plan_balance
from odradek.balancer.brokers import Brokers
from odradek.balancer.drain import plan_drain
from odradek.balancer.load import Load
from tests.balancer.controller_model import spread
from tests.balancer.generated_clusters import results
from tests.balancer.test_drain_and_balance import held, one_rack, replicas_of


@pytest.mark.parametrize("is_growth", [True, False], ids=["growth", "drain"])
@pytest.mark.parametrize("seed", range(20))
def test_leaders_are_even_and_little_is_copied(seed, is_growth):
    found = results(seed, is_growth=is_growth)

    assert found["leaders"] <= 1
    assert found["copied"] <= (1.2 if is_growth else 1)


def counts_of(replicas, topic, positions=None):
    counts = Counter(broker_id for partition, row in replicas.items() if partition.topic == topic for broker_id in row[:positions])
    return sorted(counts.values())


def test_new_broker_gets_its_share_of_every_topic():
    sizes = {f"topic-{number}": 1 << (24 + number) for number in range(8)}
    before = {}
    for topic in sizes:
        before |= replicas_of(*spread(range(6), 24, 3), topic=topic)

    after = held(before, plan_balance(before, one_rack(*range(7)), Load({partition: sizes[partition.topic] for partition in before})))

    for topic in sizes:
        assert counts_of(after, topic) == [10] * 5 + [11] * 2
        assert counts_of(after, topic, 1) == [3] * 4 + [4] * 3


def test_topics_on_separate_brokers_are_mixed_although_the_totals_are_even():
    before = replicas_of(*spread((1, 2, 3), 24, 3)) | replicas_of(*spread((4, 5, 6), 24, 3), topic="users")

    after = held(before, plan_balance(before, one_rack(*range(1, 7))))

    assert counts_of(after, "orders") == counts_of(after, "users") == [12] * 6
    assert counts_of(after, "orders", 1) == [4] * 6


def test_drain_spreads_the_leaders_although_racks_dictate_the_replicas():
    before = replicas_of(*[(1, 2, 3), (4, 2, 3), (5, 3, 2), (2, 3, 4), (3, 5, 2)] * 6)

    after = held(before, plan_drain(before, Brokers({1: "a", 2: "b", 3: "c", 4: "a", 5: "a"}), {4, 5}))

    assert counts_of(after, "orders", 1) == [10, 10, 10]
