"""`cluster status`, `doctor` and the metrics name what keeps a broker from doing its work."""

import asyncio
import errno
import logging
import socket
from contextlib import closing
from types import SimpleNamespace

import httpx
import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.broker.background import report_failed_callback
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.metrics.endpoint import MetricsEndpoint
from odradek.client.admin.broker_problems import broker_problems
from odradek.client.admin.core.cluster_calls import QuorumDescription, QuorumReplica
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.protocol.node_problems import PROBLEMS_KEY, controller_probe_key
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.raw_produce import batch_of, produce
from tests.support.shell_line import run_line
from tests.support.wire_client import WireClient

NOW_MS = 100_000


def test_full_disk_is_announced_named_and_cleared():
    settings = {
        "odradek.log.dir.reserve.bytes": "1000000",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.replication.factor": "1",
    }
    with NodeInProcess(settings, metrics=MetricsAddress("127.0.0.1", 0)) as node, httpx.Client(timeout=60, trust_env=False) as client:
        ample_bytes = node.filesystem.usable

        def run(command):
            return run_line(f"odradek {command} -b 127.0.0.1:{node.port}")

        node.filesystem.usable = 1_500_000
        wait_until(lambda: "warning: the log directory /data of broker 1 is almost full" in run("cluster status").out)
        assert run("doctor").code == 0

        node.filesystem.usable = 900_000
        wait_until(lambda: "problem: the log directory /data of broker 1 is full" in run("cluster status").out)
        assert run("topic create orders").code == 0
        with closing(WireClient("127.0.0.1", node.port)) as producer:
            rejected = produce(producer, "orders", 0, batch_of([b"a"], timestamp_ms=NOW_MS))
        assert "odradek.log.dir.reserve.bytes" in rejected.error_message
        doctor = run("doctor")
        assert (doctor.code, "/data of broker 1 is full" in doctor.out) == (1, True)
        assert 'odradek_log_directory_full{directory="/data"} 1' in client.get(node.report.metrics_address).text

        node.filesystem.usable = ample_bytes
        wait_until(lambda: "log directory" not in run("cluster status").out)


@pytest.mark.parametrize(
    ("silent_ms", "behind_ms", "error", "expected"),
    [
        (0, 20_000, None, ["broker 2 is running, but its metadata is stale"]),
        (0, 0, OperationTimedOut("no response"), ["broker 2 is not fenced, but does not respond to a new connection"]),
        (0, 0, BrokerError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED), []),
        (20_000, 20_000, OperationTimedOut("no response"), []),
    ],
)
def test_problem_of_a_broker_that_cannot_report_is_inferred_from_the_quorum(silent_ms, behind_ms, error, expected):
    async def each_prompt(call, keys):
        return Outcomes(refused=dict.fromkeys(keys, error))

    voters = {
        1: QuorumReplica(1, ZERO_UUID, 500, NOW_MS, NOW_MS),
        2: QuorumReplica(2, ZERO_UUID, 500 - behind_ms // 500, NOW_MS - silent_ms, NOW_MS - behind_ms),
    }
    listing = SimpleNamespace(brokers={2: SimpleNamespace(is_fenced=error is None, address="b:9092")})

    found = asyncio.run(broker_problems(SimpleNamespace(each_prompt=each_prompt), listing, QuorumDescription(1, 1, 500, voters, {}, {})))

    assert [problem.what for problem in found] == expected


@pytest.mark.parametrize(
    ("errors", "silent_ms", "expected"),
    [
        (["new:9093: timed out"] * 2, 0, ["broker 1 cannot reach controller 2 at new:9093: timed out"]),
        (["new:9093: timed out", ""], 0, []),
        ([], 20_000, []),
    ],
    ids=["lasting", "once", "stopped"],
)
def test_running_voter_that_a_broker_cannot_reach_is_a_problem(errors, silent_ms, expected):
    remaining = list(errors)

    async def each_prompt(call, keys):
        keys = list(keys)
        asked = [key for ask in call.asks(keys) for resource in ask.request.resources for key in resource.configuration_keys]
        values = {PROBLEMS_KEY: ""}
        if controller_probe_key(2) in asked:
            values = {controller_probe_key(2): remaining.pop(0)}
        return Outcomes(done={key: {name: SimpleNamespace(value=value) for name, value in values.items()} for key in keys})

    voters = {1: QuorumReplica(1, ZERO_UUID, 500, NOW_MS, NOW_MS), 2: QuorumReplica(2, ZERO_UUID, 500, NOW_MS - silent_ms, NOW_MS)}
    listing = SimpleNamespace(brokers={1: SimpleNamespace(is_fenced=False, address="a:9092")})

    found = asyncio.run(broker_problems(SimpleNamespace(each_prompt=each_prompt), listing, QuorumDescription(1, 1, 500, voters, {}, {})))

    assert ([problem.what for problem in found], remaining) == (expected, [])


def test_address_that_several_serving_brokers_advertise_is_a_problem():
    async def each_prompt(call, keys):
        return Outcomes()

    addresses = {1: "nat:9092", 2: "nat:9093", 3: "nat:9092", 4: "nat:9093"}
    brokers = {node_id: SimpleNamespace(is_fenced=node_id == 4, address=address) for node_id, address in addresses.items()}

    found = asyncio.run(broker_problems(SimpleNamespace(each_prompt=each_prompt), SimpleNamespace(brokers=brokers), None))

    assert [problem.what for problem in found] == ["brokers 1, 3 all advertise nat:9092, so clients can reach only one of them"]


def test_scrape_without_a_free_descriptor_is_retried_once_and_logs_no_error(monkeypatch, caplog):
    accept = socket.socket.accept
    failures = []

    def fail_in_this_turn(listener):
        failures.append(listener)
        asyncio.get_running_loop().call_soon(monkeypatch.setattr, socket.socket, "accept", accept)
        raise OSError(errno.EMFILE, "Too many open files")

    async def scrape():
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(report_failed_callback)
        with closing(MetricsEndpoint(MetricsAddress("127.0.0.1", 0), {"/metrics": lambda: None})) as endpoint:
            await endpoint.open(loop)
            monkeypatch.setattr(socket.socket, "accept", fail_in_this_turn)
            async with httpx.AsyncClient(timeout=60, trust_env=False) as client:
                return await client.get(endpoint.url)

    assert asyncio.run(scrape()).text == "ok\n"
    assert len(failures) == 1
    assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []
