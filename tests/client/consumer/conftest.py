"""One node for the tests of this folder that need a real group coordinator."""

import pytest

from odradek.testing import Kafka


@pytest.fixture(scope="module")
def node():
    settings = {
        "group.initial.rebalance.delay.ms": "0",
        "group.consumer.min.heartbeat.interval.ms": "50",
        "group.consumer.heartbeat.interval.ms": "50",
        "group.consumer.assignment.interval.ms": "0",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
    }
    with Kafka(settings) as kafka:
        yield kafka
