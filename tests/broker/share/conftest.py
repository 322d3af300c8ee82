"""The fixture of the tests that run a share group on a whole node."""

from contextlib import ExitStack

import pytest

from odradek.testing import Kafka
from tests.broker.share.test_share_fetch import SETTINGS, Queue


@pytest.fixture
def make():
    with ExitStack() as stack:

        def make_queue(group_settings=None, node_settings=None):
            kafka = stack.enter_context(Kafka(SETTINGS | (node_settings or {})))
            kafka.create_topic("jobs")
            return Queue(stack, kafka, group_settings or {})

        yield make_queue
