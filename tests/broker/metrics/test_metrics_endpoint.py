"""Metrics of a whole node, read as Prometheus reads them, and what the endpoint makes of those who ask otherwise."""

from __future__ import annotations

import gzip
import json
import os
import re
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.base.errors import StartRefused
from odradek.base.prometheus import Metric, escaped
from odradek.broker.metrics import endpoint as metrics_endpoint
from odradek.broker.metrics import lag as lag_metrics
from odradek.broker.metrics.address import MetricsAddress
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.support.cluster_work import ClusterWork, member_name
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.raw_produce import produce
from tests.support.wire_client import WireClient

Labels = tuple[str, ...]
ANYWHERE = MetricsAddress("127.0.0.1", 0)
DASHBOARD = Path(__file__).parents[3] / "deploy/monitoring" / "grafana-dashboard.json"


@pytest.fixture(scope="module")
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess({"offsets.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}, metrics=ANYWHERE) as node:
        work = ClusterWork("127.0.0.1", node.port)
        work.create_topic("orders", 2)
        work.create_topic("users", 1)
        work.write("orders", 0, 10)
        work.write("orders", 1, 4)
        work.commit("readers", "orders", {0: 7, 1: 4})
        work.commit("readers", "users", {0: 0})
        work.commit('a "group" with \\ and\nmore', "orders", {0: 1})
        work.join_consumer("modern", ["orders"], member_name(1))
        yield node
        work.close()


def scraped(node: NodeInProcess) -> dict[str, dict[Labels, float]]:
    """Every metric by name: the values by their labels."""
    assert node.report is not None
    assert node.report.metrics_address is not None
    with urllib.request.urlopen(node.report.metrics_address, timeout=20) as response:
        assert response.headers["Content-Type"].startswith("text/plain; version=0.0.4")
        text = response.read().decode()
    families = list(text_string_to_metric_families(text))
    assert len({family.name for family in families}) == len(families), "a metric is there twice"
    assert all(family.type in ("gauge", "counter", "histogram") and family.documentation for family in families)
    metrics: dict[str, dict[Labels, float]] = {name: {} for name in re.findall(r"^# TYPE (\S+)", text, re.MULTILINE)}
    for family in families:
        for sample in family.samples:
            metrics.setdefault(sample.name, {})[tuple(sample.labels.values())] = sample.value
    return metrics


def test_lag_is_reported_by_partition_and_by_topic(node: NodeInProcess) -> None:
    metrics = scraped(node)

    strange = 'a "group" with \\ and\nmore'
    assert metrics["kafka_consumergroup_current_offset"] == {
        ("readers", "orders", "0"): 7,
        ("readers", "orders", "1"): 4,
        ("readers", "users", "0"): 0,
        (strange, "orders", "0"): 1,
    }
    assert metrics["kafka_consumergroup_lag"] == {
        ("readers", "orders", "0"): 3,
        ("readers", "orders", "1"): 0,
        ("readers", "users", "0"): 0,
        (strange, "orders", "0"): 9,
    }
    assert metrics["kafka_consumergroup_current_offset_sum"] == {("readers", "orders"): 11, ("readers", "users"): 0, (strange, "orders"): 1}
    assert metrics["kafka_consumergroup_lag_sum"] == {("readers", "orders"): 3, ("readers", "users"): 0, (strange, "orders"): 9}
    assert metrics["kafka_consumergroup_members"] == {("readers",): 0, (strange,): 0, ("modern",): 1}
    assert metrics["odradek_consumergroup_partitions_omitted"] == {(): 0}


def test_ends_of_partitions_are_reported(node: NodeInProcess) -> None:
    metrics = scraped(node)

    ends = metrics["kafka_topic_partition_current_offset"]
    assert {labels: value for labels, value in ends.items() if labels[0] != "__consumer_offsets"} == {
        ("orders", "0"): 10,
        ("orders", "1"): 4,
        ("users", "0"): 0,
    }
    assert metrics["kafka_topic_partition_oldest_offset"][("orders", "0")] == 0
    assert ends.keys() == metrics["kafka_topic_partition_oldest_offset"].keys()


def test_traffic_of_topics_is_counted(node: NodeInProcess) -> None:
    work = ClusterWork("127.0.0.1", node.port)
    work.create_topic("traffic", 2)
    work.write("traffic", 0, 3)
    work.write("traffic", 1, 4)
    work.close()

    metrics = scraped(node)

    assert metrics["kafka_server_brokertopicmetrics_messagesin_total"][("traffic",)] == 7
    size = sum(metrics["kafka_log_log_size"][("traffic", index)] for index in ("0", "1"))
    assert metrics["kafka_server_brokertopicmetrics_bytesin_total"][("traffic",)] == size > 0
    assert metrics["kafka_server_brokertopicmetrics_bytesout_total"][("traffic",)] == 0
    assert metrics["kafka_network_requestmetrics_requests_total"][("Produce",)] >= 2
    assert 0 < metrics["kafka_network_requestmetrics_totaltimems"][("Produce", "0.50")] < 60_000


def test_cluster_of_one_is_reported_as_whole(node: NodeInProcess) -> None:
    metrics = scraped(node)

    def value(name: str) -> float:
        return metrics[name][()]

    assert value("kafka_controller_kafkacontroller_activecontrollercount") == 1
    assert value("kafka_controller_kafkacontroller_offlinepartitionscount") == 0
    assert value("kafka_server_replicamanager_underreplicatedpartitions") == 0
    assert value("kafka_server_replicamanager_leadercount") == value("kafka_server_replicamanager_partitioncount") >= 3
    assert value("kafka_controller_kafkacontroller_activebrokercount") == 1
    assert set(metrics["kafka_cluster_partition_underminisr"].values()) == {0}
    assert metrics["kafka_server_raftmetrics_current_state"] == {("leader",): 1}


# What the panels and alerts ask for that people import, by the names of the JMX exporter and of kafka_exporter.
KNOWN_ELSEWHERE = (
    "kafka_broker_info",
    "kafka_brokers",
    "kafka_cluster_partition_atminisr",
    "kafka_cluster_partition_replicascount",
    "kafka_cluster_partition_underminisr",
    "kafka_consumergroup_current_offset",
    "kafka_consumergroup_lag",
    "kafka_controller_kafkacontroller_activecontrollercount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_log_log_size",
    "kafka_log_logmanager_offlinelogdirectorycount",
    "kafka_network_socketserver_networkprocessoravgidle_percent",
    "kafka_server_brokertopicmetrics_bytesin_total",
    "kafka_server_brokertopicmetrics_bytesout_total",
    "kafka_server_brokertopicmetrics_messagesin_total",
    "kafka_server_brokertopicmetrics_totalfetchrequests_total",
    "kafka_server_brokertopicmetrics_totalproducerequests_total",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    "kafka_server_raftmetrics_current_epoch",
    "kafka_server_raftmetrics_current_leader",
    "kafka_server_raftmetrics_current_state",
    "kafka_server_raftmetrics_high_watermark",
    "kafka_server_raftmetrics_log_end_offset",
    "kafka_server_replicamanager_leadercount",
    "kafka_server_replicamanager_partitioncount",
    "kafka_server_replicamanager_underminisrpartitioncount",
    "kafka_server_replicamanager_underreplicatedpartitions",
    "kafka_server_socket_server_metrics_connection_count",
    "kafka_topic_partition_current_offset",
    "kafka_topic_partition_in_sync_replica",
    "kafka_topic_partition_leader_is_preferred",
    "kafka_topic_partition_oldest_offset",
    "kafka_topic_partition_replicas",
    "kafka_topic_partition_under_replicated_partition",
    "kafka_topic_partitions",
    "process_cpu_seconds_total",
)


def test_names_that_common_dashboards_ask_for_have_values(node: NodeInProcess) -> None:
    metrics = scraped(node)

    assert [name for name in KNOWN_ELSEWHERE if not metrics.get(name)] == []
    assert metrics["kafka_topic_partitions"][("orders",)] == 2
    assert metrics["kafka_topic_partition_leader_is_preferred"][("orders", "0")] == 1
    assert metrics["kafka_broker_info"] == {("1", f"127.0.0.1:{node.port}"): 1}
    assert 0 <= metrics["kafka_network_socketserver_networkprocessoravgidle_percent"][()] <= 1
    assert metrics["kafka_server_socket_server_metrics_connection_count"][("PLAINTEXT",)] >= 1


def test_dashboard_asks_only_for_metrics_that_are_there(node: NodeInProcess) -> None:
    dashboard = json.loads(DASHBOARD.read_text())

    asked = set(re.findall(r"\b(?:kafka|odradek|process)_\w+", " ".join(_expressions(dashboard))))

    assert asked
    assert asked <= scraped(node).keys()


def _expressions(part: object) -> Iterator[str]:
    if isinstance(part, dict):
        yield from (value for key, value in part.items() if key == "expr")
        part = list(part.values())
    if isinstance(part, list):
        for each in part:
            yield from _expressions(each)


def test_lag_follows_what_is_written_and_committed(node: NodeInProcess) -> None:
    work = ClusterWork("127.0.0.1", node.port)
    work.create_topic("moving", 1)
    work.commit("movers", "moving", {0: 0})
    work.write("moving", 0, 5)
    assert scraped(node)["kafka_consumergroup_lag"][("movers", "moving", "0")] == 5
    work.commit("movers", "moving", {0: 4})
    assert scraped(node)["kafka_consumergroup_lag"][("movers", "moving", "0")] == 1

    work.delete_topic("moving")

    wait_until(lambda: not any(labels[1] == "moving" for labels in scraped(node)["kafka_consumergroup_current_offset"]))
    work.close()


def test_partitions_beyond_the_limit_are_in_the_sums_only(node: NodeInProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = scraped(node)
    monkeypatch.setattr(lag_metrics, "GROUP_PARTITIONS_MAX", 2)
    monkeypatch.setattr(lag_metrics, "VALUES_PER_SLICE", 1)

    metrics = scraped(node)

    shown = len(metrics["kafka_consumergroup_lag"])
    assert shown <= 2
    omitted = metrics["odradek_consumergroup_partitions_omitted"][()]
    assert shown + omitted == len(whole["kafka_consumergroup_lag"])
    assert metrics["kafka_consumergroup_lag_sum"] == whole["kafka_consumergroup_lag_sum"]


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", b"404 Not Found"),
        (b"POST /metrics HTTP/1.1\r\nContent-Length: 0\r\n\r\n", b"405 Method Not Allowed"),
        (b"GET /metrics?name=x HTTP/1.1\r\nHost: x\r\n\r\n", b"200 OK"),
        (b"HEAD /metrics HTTP/1.1\r\n\r\n", b"200 OK"),
        (b"hello\r\n\r\n", b"400 Bad Request"),
        (b"GET /metrics HTTP/1.1\r\nHost: kafka-0.example:9404\r\nUser-Agent: Prometheus/3.0\r\n\r\n", b"200 OK"),
        (b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: document\r\n\r\n", b"200 OK"),
        (b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nOrigin: https://other.example\r\n\r\n", b"403 Forbidden"),
        (b"GET /metrics HTTP/1.1\r\nHost: other.example\r\nUser-Agent: Mozilla/5.0\r\nAccept-Language: en\r\n\r\n", b"403 Forbidden"),
        (b"GET /metrics HTTP/1.1\r\nX: " + b"x" * 10_000 + b"\r\n\r\n", b"431 Request Header Fields Too Large"),
    ],
)
def test_every_request_gets_its_status_and_then_the_connection_ends(node: NodeInProcess, request_bytes: bytes, status: bytes) -> None:
    with connection_to(node) as client:
        client.sendall(request_bytes)
        response = read_to_end(client)

    head, _, body = response.partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 " + status)
    assert bool(body) is not request_bytes.startswith(b"HEAD")


def test_half_a_request_is_refused_when_no_more_comes(node: NodeInProcess) -> None:
    with connection_to(node) as client:
        client.sendall(b"GET /metr")
        client.shutdown(socket.SHUT_WR)

        assert read_to_end(client).startswith(b"HTTP/1.1 400 ")


def test_silent_connection_is_closed_after_a_while(node: NodeInProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metrics_endpoint, "EXCHANGE_S_MAX", 0.05)
    with connection_to(node) as client:
        assert read_to_end(client) == b""


def test_too_many_requests_at_once_get_503(node: NodeInProcess) -> None:
    silent = [connection_to(node) for _ in range(metrics_endpoint.SCRAPES_MAX)]
    try:
        assert node.report is not None
        assert node.report.metrics_address is not None
        host_port = node.report.metrics_address.removeprefix("http://").partition("/")[0]
        asking = HTTPConnection(host_port, timeout=20)
        asking.request("GET", "/metrics")
        assert asking.getresponse().status == 503
        silent += [connection_to(node) for _ in range(metrics_endpoint.CONNECTIONS_MAX - len(silent))]
        with connection_to(node) as one_too_many:
            assert read_to_end(one_too_many) == b""
    finally:
        for connection in silent:
            connection.close()


def test_address_that_is_taken_refuses_the_start() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]

        with pytest.raises(StartRefused, match=f"cannot listen on 127.0.0.1:{port} for metrics: address already in use"):
            NodeInProcess(metrics=MetricsAddress("127.0.0.1", port)).__enter__()


def test_metrics_end_with_the_node_even_while_somebody_is_connected(monkeypatch) -> None:
    # A stop that waited for the connection would now hang.
    monkeypatch.setattr(metrics_endpoint, "EXCHANGE_S_MAX", 3600)
    with NodeInProcess(metrics=ANYWHERE) as node:
        client = connection_to(node)
        # Connections are taken in their order: the node has the first once it responds to the second.
        with connection_to(node) as other:
            other.sendall(b"HEAD /metrics HTTP/1.1\r\n\r\n")
            assert read_to_end(other)
    assert read_to_end(client) == b""
    client.close()


def test_node_without_metrics_says_nothing_of_them() -> None:
    with NodeInProcess() as node:
        assert node.report is not None
        assert node.report.metrics_address is None


def test_node_that_may_have_metrics_does_not_load_them_before_they_are_wanted() -> None:
    program = "import sys, odradek.broker.main; print([name for name in sys.modules if 'metrics' in name or 'prometheus' in name])"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}

    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, env=environment)

    assert "odradek.broker.metrics.address" in done.stdout
    assert "endpoint" not in done.stdout
    assert "lag" not in done.stdout
    assert "prometheus" not in done.stdout


def test_labels_and_sentences_are_escaped() -> None:
    metric = Metric("m", ("l",), "one\ntwo \\ three")

    assert metric.heading() == "# HELP m one\\ntwo \\\\ three\n# TYPE m gauge\n"
    assert list(metric.lines([((escaped('a"b\\c\nd%s'),), 5)])) == ['m{l="a\\"b\\\\c\\nd%s"} 5\n']


def connection_to(node: NodeInProcess) -> socket.socket:
    assert node.report is not None
    assert node.report.metrics_address is not None
    port = int(node.report.metrics_address.rpartition(":")[2].partition("/")[0])
    return socket.create_connection(("127.0.0.1", port), timeout=20)


def read_to_end(client: socket.socket) -> bytes:
    received = bytearray()
    try:
        while data := client.recv(65_536):
            received += data
    except ConnectionResetError:
        return b""
    return bytes(received)


def test_errors_are_counted_once_on_the_fast_paths_and_in_handlers():
    with NodeInProcess({"offsets.topic.num.partitions": "1"}, metrics=ANYWHERE) as node:
        work, client = ClusterWork("127.0.0.1", node.port), WireClient("127.0.0.1", node.port)
        work.create_topic("users", 1)
        work.set_topic("users", "cleanup.policy", "compact")
        work.commit("readers", "users", {0: 0})
        before = Counter(scraped(node)["kafka_network_requestmetrics_errors_total"])

        produce(client, "users", 0, encode_batch([Record(0, 1, None, b"no key")]))
        produce(client, "unknown", 0, encode_batch([Record(0, 1, None, b"value")]))
        beyond = FetchTopic(topic="users", partitions=[FetchPartition(partition=0, fetch_offset=9)])
        client.request(FetchRequest(topics=[beyond]), FetchResponse, 11)
        client.request(DeleteTopicsRequest(topic_names=["one", "two"], timeout_ms=30_000), DeleteTopicsResponse, 5)
        offset = OffsetCommitRequestTopic(name="users", partitions=[OffsetCommitRequestPartition(committed_metadata="x" * 5000)])
        client.request(OffsetCommitRequest(group_id="readers", topics=[offset]), OffsetCommitResponse, 8)
        metrics = scraped(node)
        work.close()
        client.close()

    assert Counter(metrics["kafka_network_requestmetrics_errors_total"]) - before == {
        ("Produce", "INVALID_RECORD"): 1,
        ("Produce", "UNKNOWN_TOPIC_OR_PARTITION"): 1,
        ("Fetch", "OFFSET_OUT_OF_RANGE"): 1,
        ("DeleteTopics", "UNKNOWN_TOPIC_OR_PARTITION"): 2,
        ("OffsetCommit", "OFFSET_METADATA_TOO_LARGE"): 1,
    }
    assert metrics["kafka_server_brokertopicmetrics_failedproducerequests_total"] == {("users",): 1, ("__consumer_offsets",): 0}
    assert metrics["kafka_server_raftmetrics_append_records_rate"][()] > 0


def test_flushes_are_counted(node):
    work = ClusterWork("127.0.0.1", node.port)
    work.create_topic("flushed", 1)
    before = scraped(node)["kafka_log_logflushstats_logflushrateandtimems_count"][()]
    work.write("flushed", 0, 1)
    work.close()

    assert scraped(node)["kafka_log_logflushstats_logflushrateandtimems_count"][()] == before + 1


def test_scraper_can_request_gzip_and_omit_the_series_of_partitions(node: NodeInProcess) -> None:
    def series(query: str, encoding: str) -> set[str]:
        request = urllib.request.Request(node.report.metrics_address + query, headers={"Accept-Encoding": encoding})
        with urllib.request.urlopen(request, timeout=20) as response:
            assert response.headers["Content-Encoding"] == ("gzip" if encoding == "br, gzip" else None)
            body = gzip.decompress(response.read()) if encoding == "br, gzip" else response.read()
        return {line.rpartition(" ")[0] for line in body.decode().splitlines() if '"orders"' in line}

    whole = series("", "gzip;q=0")

    assert series("?partitions=true", "br, gzip") == whole
    assert series("?partitions=false", "identity") == {name for name in whole if '{topic="orders",partition=' not in name} != whole
    with pytest.raises(urllib.error.HTTPError, match="400"):
        series("?partitions=no", "identity")
