"""Three nodes, replication factor 3, acks=all: what a record costs that several nodes keep, and how long the loss of one is felt.

One node leads all partitions that are measured, for both products, because a load is sent to one address.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.clusters import NODE_IDS, Cluster, ClusterNode
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.load.own_load import own_load_outcome
from benchmarks.load.request_frames import batch_of_size, single_record_batch
from benchmarks.report.comparison import less, more
from benchmarks.rows.idle_partitions import IDLE_PARTITIONS
from benchmarks.rows.paced import PACED_CONNECTIONS
from benchmarks.rows.produce import BATCH_BYTES, LARGE_BATCH_BYTES, SMALL_VALUE_BYTES, latencies, produced
from benchmarks.rows.row import LIBRDKAFKA, MEBIBYTE, MEGABYTE, ONE_CONNECTION, OWN_LOAD, Row
from odradek.protocol.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
    DescribeQuorumResponse,
)
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData

PACED_RATE: Final = 500.0
IDLE_AFTER_S: Final = 10.0
RESTARTED_PARTITIONS: Final = 12
WHOLE_SECONDS_MAX: Final = 120
ASK_INTERVAL_S: Final = 0.005
PRODUCE_VERSION: Final = 9


def _batches(session: Session, batch_bytes: int, in_flight: int) -> Mapping[str, float]:
    batch, count = batch_of_size(batch_bytes, SMALL_VALUE_BYTES)
    outcome = produced(session, session.broker(), batch, count, connections=2, in_flight=in_flight)
    return {
        "throughput": outcome.responses * len(batch) / outcome.measured_s / MEGABYTE,
        "p99": outcome.latencies.percentile_ns(99) / 1e6,
    }


def _single(session: Session) -> Mapping[str, float]:
    outcome = produced(session, session.broker(), single_record_batch(SMALL_VALUE_BYTES), 1, connections=10, in_flight=5)
    return {"requests": outcome.requests_per_s / 1000, "p99": outcome.latencies.percentile_ns(99) / 1e6}


def _paced(session: Session) -> Mapping[str, float]:
    figures = latencies(session, PACED_RATE)
    # The processor time would be that of the leader alone.
    return {name: figures[name] for name in ("p50", "p99")}


def _idle(session: Session) -> Mapping[str, float]:
    cluster = _cluster(session)
    session.prepared("idle", lambda: time.sleep(session.effort.seconds(IDLE_AFTER_S)))
    return {"memory": cluster.resident_bytes() / MEBIBYTE}


def _killed(session: Session, *, leads_quorum: bool) -> Mapping[str, float]:
    """Kill the leader of a partition, and try until the next leader acknowledges a record."""
    cluster = _cluster(session)
    quorum_leader = _quorum_leader(cluster)
    killed = next(node for node in cluster.nodes if (node.node_id == quorum_leader) is leads_quorum)
    others = [node for node in cluster.nodes if node is not killed]
    topic = session.fresh_name("killed")
    topics.create_topic(killed.as_broker([killed.node_id, *(node.node_id for node in others)]), topic, 1)
    _await_whole(cluster, topic, 1)
    if not _is_acknowledged(killed, topic):
        raise NotMeasurable(f"{session.name} does not acknowledge a record")
    assert killed.process is not None
    killed.process.kill()
    began = time.perf_counter()
    while not any(_is_acknowledged(node, topic) for node in others):
        if time.perf_counter() - began > WHOLE_SECONDS_MAX:
            raise NotMeasurable("no other node leads the partition")
        time.sleep(ASK_INTERVAL_S)
    elapsed_s = time.perf_counter() - began
    killed.process.wait()
    cluster.start_node(killed)
    _await_whole(cluster, topic, 1)
    return {"next acknowledgement": elapsed_s}


def _failover(session: Session) -> Mapping[str, float]:
    """Kill the leader of a partition under a stock client. The leader is not the active controller."""
    cluster = _cluster(session)
    quorum_leader = _quorum_leader(cluster)
    killed = next(node for node in cluster.nodes if node.node_id != quorum_leader)
    topic = session.fresh_name("failover")
    topics.create_topic(killed.as_broker([killed.node_id, *(node.node_id for node in cluster.nodes if node is not killed)]), topic, 1)
    _await_whole(cluster, topic, 1)
    assert killed.process is not None
    addresses = ",".join(node.as_broker().address for node in cluster.nodes)
    outcome = own_load_outcome("benchmarks.load.failover", addresses, topic, killed.process.pid, seconds_max=WHOLE_SECONDS_MAX)
    killed.process.wait()
    cluster.start_node(killed)
    _await_whole(cluster, topic, 1)
    return {"longest pause": outcome["pause_s"]}


def _restarted(session: Session) -> Mapping[str, float]:
    """Stop and start one node after the other, the next when every partition has all its replicas again."""
    cluster = _cluster(session)
    topic = session.fresh_name("restarted")
    topics.create_topics(cluster, [topic], RESTARTED_PARTITIONS)
    _await_whole(cluster, topic, RESTARTED_PARTITIONS)
    began = time.perf_counter()
    for node in cluster.nodes:
        node.end(signal.SIGTERM)
        cluster.start_node(node)
        _await_whole(cluster, topic, RESTARTED_PARTITIONS)
    return {"all sets full": time.perf_counter() - began}


def _cluster(session: Session) -> Cluster:
    cluster = session.cold_broker()
    assert isinstance(cluster, Cluster)
    return cluster


def _quorum_leader(cluster: Cluster) -> int:
    metadata = DescribeQuorumRequestTopicData("__cluster_metadata", [DescribeQuorumRequestPartitionData(0)])
    request = DescribeQuorumRequest(topics=[metadata])
    client = cluster.client()
    try:
        return client.request(request, DescribeQuorumResponse, 1).topics[0].partitions[0].leader_id
    finally:
        client.close()


def _is_acknowledged(node: ClusterNode, topic: str) -> bool:
    data = [PartitionProduceData(0, single_record_batch(SMALL_VALUE_BYTES))]
    request = ProduceRequest(acks=-1, timeout_ms=10_000, topic_data=[TopicProduceData(name=topic, partition_data=data)])
    client = node.as_broker().client()
    try:
        return client.request(request, ProduceResponse, PRODUCE_VERSION).responses[0].partition_responses[0].error_code == 0
    finally:
        client.close()


def _await_whole(cluster: Cluster, topic: str, partition_count: int) -> None:
    """Wait until every node says that all replicas are in sync."""
    until = time.monotonic() + WHOLE_SECONDS_MAX
    waiting = [node.as_broker() for node in cluster.nodes]
    while waiting:
        waiting = [broker for broker in waiting if not _is_whole(broker, topic, partition_count)]
        if time.monotonic() > until:
            raise NotMeasurable(f"not all replicas of {topic} are in sync after {WHOLE_SECONDS_MAX} s")
        time.sleep(ASK_INTERVAL_S)


def _is_whole(broker: Broker, topic: str, partition_count: int) -> bool:
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
    try:
        client = broker.client()
    except OSError:
        return False
    try:
        partitions = client.request(request, MetadataResponse, 12).topics[0].partitions
    except OSError, EOFError:
        return False
    finally:
        client.close()
    return len(partitions) == partition_count and all(len(partition.isr_nodes) == len(NODE_IDS) for partition in partitions)


ROWS: Final[Sequence[Row]] = (
    Row(
        name="cluster-idle",
        title="Memory of three idle nodes",
        load=f"none: {IDLE_AFTER_S:.0f} s after the start",
        metrics=(less("memory", "MiB"),),
        measure=_idle,
    ),
    Row(
        name="cluster-killed",
        title="Leader of a partition killed",
        load=f"{ONE_CONNECTION}, default settings: from kill -9 to the next acknowledged record",
        metrics=(less("next acknowledgement", "s"),),
        measure=lambda session: _killed(session, leads_quorum=False),
    ),
    Row(
        name="cluster-killed-quorum",
        title="Leader of a partition and of the quorum killed",
        load=f"{ONE_CONNECTION}, default settings: from kill -9 to the next acknowledged record",
        metrics=(less("next acknowledgement", "s"),),
        measure=lambda session: _killed(session, leads_quorum=True),
    ),
    Row(
        name="cluster-restarted",
        title="Rolling restart of three nodes",
        load=f"none: {RESTARTED_PARTITIONS} partitions; the next node stops when all replicas are in sync",
        metrics=(less("all sets full", "s"),),
        measure=_restarted,
    ),
    Row(
        name="cluster-produce-16k",
        title="Three replicas, 16 KiB batches of 100 B records",
        load=f"{OWN_LOAD}: 2 connections × 5 in flight, 4 partitions, acks=all",
        metrics=(more("throughput", "MB/s"), less("p99", "ms")),
        measure=lambda session: _batches(session, BATCH_BYTES, 5),
        warms_up=True,
    ),
    Row(
        name="cluster-produce-1m",
        title="Three replicas, 1 MB batches of 100 B records",
        load=f"{OWN_LOAD}: 2 connections × 2 in flight, 4 partitions, acks=all",
        metrics=(more("throughput", "MB/s"), less("p99", "ms")),
        measure=lambda session: _batches(session, LARGE_BATCH_BYTES, 2),
        warms_up=True,
    ),
    Row(
        name="cluster-produce-single",
        title="Three replicas, one 100 B record per request",
        load=f"{OWN_LOAD}: 10 connections × 5 in flight, 4 partitions, acks=all",
        metrics=(more("requests", "k/s"), less("p99", "ms")),
        measure=_single,
        warms_up=True,
    ),
    Row(
        name="cluster-latency",
        title="Three replicas, latency of 1 KiB records at 500 requests/s",
        load=f"{OWN_LOAD}: {PACED_CONNECTIONS} connections, 500 requests/s, the clock starts when a request is due",
        metrics=(less("p99", "ms"), less("p50", "ms")),
        measure=_paced,
        warms_up=True,
    ),
    Row(
        name="cluster-failover",
        title="A partition leader is killed while librdkafka produces",
        load=f"{LIBRDKAFKA} with default settings, one record at a time",
        metrics=(less("longest pause", "s"),),
        measure=_failover,
    ),
    IDLE_PARTITIONS,
)
