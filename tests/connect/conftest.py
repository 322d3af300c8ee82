"""One broker for the tests of a module."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from odradek.testing import Kafka
from tests.support.shared_broker import NO_RETENTION


@pytest.fixture(scope="module")
def broker() -> Iterator[Kafka]:
    with Kafka(NO_RETENTION | {"group.initial.rebalance.delay.ms": "0"}) as kafka:
        yield kafka
