import pytest

from odradek.testing import Kafka


@pytest.fixture(scope="module")
def cluster():
    with Kafka({"group.initial.rebalance.delay.ms": 0}) as kafka:
        yield kafka


@pytest.fixture
def orders(cluster):
    """A new topic. The test's group has the same name."""
    return cluster.create_topic()
