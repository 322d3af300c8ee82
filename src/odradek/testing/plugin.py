"""The pytest plugin with the fixtures of `odradek.testing`. The broker is imported only when a test uses a fixture."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from odradek.testing import Kafka, KafkaCluster, Topic


@pytest.fixture
def kafka() -> Iterator[Kafka]:
    """A dedicated broker for each test. `kafka.bootstrap` is its address."""
    from odradek.testing import Kafka

    with Kafka() as kafka:
        yield kafka


@pytest.fixture
def kafka_cluster() -> Iterator[KafkaCluster]:
    """A cluster of three brokers with a replication factor of three."""
    from odradek.testing import KafkaCluster

    with KafkaCluster() as cluster:
        yield cluster


@pytest.fixture
def topic(kafka: Kafka) -> Topic:
    """A new single-partition topic in `kafka`. The object is a string that holds the topic's name."""
    return kafka.create_topic()
