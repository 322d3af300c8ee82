"""`odradek kafka-transactions` finds and ends a transaction that hangs, which no client of Apache Kafka's leaves behind on purpose."""

from __future__ import annotations

import time

import pytest

from odradek.cli.main import main
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess

HOUR_MS = 3_600_000
PRODUCER = (4712, 3)


def test_hanging_transaction_is_found_and_aborted(node: NodeInProcess, work: ClusterWork, capsys: pytest.CaptureFixture[str]) -> None:
    work.create_topic("kafka-hanging", 1)
    work.write_in_transaction("nobody", PRODUCER, "kafka-hanging", 0, timestamp_ms=time.time_ns() // 1_000_000 - HOUR_MS)

    def script(*words: str) -> list[list[str]]:
        assert main(["kafka-transactions", "--bootstrap-server", f"127.0.0.1:{node.port}", *words]) == 0
        return [line.split() for line in capsys.readouterr().out.splitlines()]

    (headings, found) = script("find-hanging", "--topic", "kafka-hanging")
    script("abort", "--topic", "kafka-hanging", "--partition", "0", "--start-offset", "0")

    assert dict(zip(headings, found, strict=True)) | {"LastTimestamp": "", "Duration(min)": ""} == {
        "Topic": "kafka-hanging",
        "Partition": "0",
        "ProducerId": "4712",
        "ProducerEpoch": "3",
        "CoordinatorEpoch": "-1",
        "StartOffset": "0",
        "LastTimestamp": "",
        "Duration(min)": "",
    }
    assert script("find-hanging", "--topic", "kafka-hanging") == [headings]
