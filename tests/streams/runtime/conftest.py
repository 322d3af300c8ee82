"""One node in this process for the runtime's tests. Each test has its own application id and topics."""

import itertools

import pytest

from tests.streams.runtime.harness import Harness
from tests.support.node_in_process import NodeInProcess
from tests.support.shared_broker import NO_RETENTION
from tests.support.ticking_clock import TickingClock

SETTINGS = {
    "auto.create.topics.enable": "false",
    **NO_RETENTION,
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.heartbeat.interval.ms": "200",
    "group.streams.min.heartbeat.interval.ms": "200",
    "group.streams.session.timeout.ms": "3000",
    "group.streams.min.session.timeout.ms": "3000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "100",
}
_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def node():
    with TickingClock() as clock, NodeInProcess(SETTINGS, clock=clock) as started:
        yield started


@pytest.fixture
def kafka(node, tmp_path):
    return Harness(f"127.0.0.1:{node.port}", f"app{next(_NUMBERS)}", tmp_path)
