"""The control plane of a large cluster: Odradek and Apache Kafka in turns, as ratios.

    python -m benchmarks.scale [--partitions 1000000] [--brokers 100] [--topics 1000] [--rows snapshot,failover,create] [--runs 3]

Dedicated controllers of both products start from the same generated snapshot. Its brokers exist only as registrations, whose heartbeats
the benchmark sends. Topics have ten partitions with three replicas and varied epochs. Apache Kafka's heap may grow from 1 GB to 4 GB.
The row `create` uses a combined node, which creates the logs too.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from benchmarks import command, topics
from benchmarks.brokers import processes
from benchmarks.brokers.candidates import START_SECONDS_MAX
from benchmarks.brokers.clusters import CLUSTER_ID, ClusterCandidate, ClusterNode, cluster_of
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.report.comparison import less
from benchmarks.rows.row import MEBIBYTE, ONE_CONNECTION, Row
from benchmarks.rows.table import chosen_rows
from odradek.base.identifiers import random_uuid
from odradek.controller.activation import bootstrap_records
from odradek.controller.placement import UsableBroker, place_replicas
from odradek.metadata.feature_levels import METADATA_VERSION_LATEST, SUPPORTED_FEATURES
from odradek.metadata.record_codec import MetadataRecord, encode_metadata_records
from odradek.protocol.internal_records.metadata import BrokerEndpoint, BrokerFeature, PartitionRecord, RegisterBrokerRecord, TopicRecord
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.raft.snapshot_files import SnapshotId, encode_snapshot, snapshot_name
from tests.support.odradek_node import free_port
from tests.support.wire_client import WireClient

PARTITIONS_PER_TOPIC: Final = 10
RACKS: Final = 3
FIRST_BROKER_ID: Final = 100
BROKER_EPOCH: Final = 1
SNAPSHOT_ID: Final = SnapshotId(1_000, 1)
CREATED_COUNT: Final = 50
FENCED_COUNT: Final = 5
FAILOVER_ATTEMPTS_MAX: Final = 5
POLL_S: Final = 0.005
SETTINGS: Final = {
    "process.roles": "controller",
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT",
    # The brokers send no regular heartbeats.
    "broker.session.timeout.ms": "3600000",
}


@dataclass(frozen=True, slots=True)
class Size:
    partitions: int
    brokers: int


def main() -> int:
    return command.run_rows("benchmarks.scale", __doc__, _add_arguments, _rows)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--partitions", type=int, default=1_000_000, metavar="N", help="in the row snapshot; default: 1000000")
    parser.add_argument("--failover-partitions", type=int, default=100_000, metavar="N", help="in the row failover; default: 100000")
    parser.add_argument("--brokers", type=int, default=100, metavar="N", help="at least 10; default: 100")
    parser.add_argument("--topics", type=int, default=1_000, metavar="N", help="in the request of the row create; default: 1000")
    parser.add_argument("--rows", metavar="NAME,NAME", help="only these of snapshot, failover, create")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    if options.brokers < 2 * FENCED_COUNT:
        raise NotMeasurable(f"--brokers must be at least {2 * FENCED_COUNT}")
    snapshot = Row(
        name="snapshot",
        title=f"One controller with {options.partitions:,} partitions on {options.brokers} brokers",
        load=f"{ONE_CONNECTION}; medians of {CREATED_COUNT} creations and {FENCED_COUNT} fenced brokers",
        metrics=(
            *(less("start", "s"), less("start CPU", "s"), less("memory", "MiB")),
            *(less(name, "ms") for name in ("create a topic", "create CPU", "fence", "fence CPU")),
        ),
        measure=partial(_measure_snapshot, size=Size(options.partitions, options.brokers)),
        starts=True,
    )
    failover = Row(
        name="failover",
        title=f"Three controllers with {options.failover_partitions:,} partitions: fencing, and kill -9 of the active one",
        load=(
            f"{ONE_CONNECTION}; {FENCED_COUNT} fenced brokers, with the active controller's CPU time; a failover lasts until another "
            "controller accepts a heartbeat and has committed a new topic"
        ),
        metrics=(less("fence", "ms"), less("fence CPU", "ms"), less("failover", "s")),
        measure=partial(_measure_failover, size=Size(options.failover_partitions, options.brokers)),
        starts=True,
    )
    create = Row(
        name="create",
        title=f"CreateTopics with {options.topics:,} topics on a combined node",
        load=f"{ONE_CONNECTION}, until the last topic is served; another one sends ApiVersions every {POLL_S * 1000:.0f} ms",
        metrics=(less("creation", "s"), less("CPU", "s"), less("longest stall", "ms")),
        measure=partial(_measure_creation, count=options.topics),
    )
    return chosen_rows(options.rows, (snapshot, failover, create))


def snapshot_records(size: Size, port: int) -> Iterator[MetadataRecord]:
    """Yield the metadata of a cluster whose brokers all advertise `port` on this machine."""
    rng = random.Random(1)
    yield from bootstrap_records()
    brokers = [UsableBroker(FIRST_BROKER_ID + number, f"rack-{number % RACKS}", False) for number in range(size.brokers)]
    directories = {broker.id: random_uuid(rng) for broker in brokers}
    for broker in brokers:
        yield RegisterBrokerRecord(
            broker_id=broker.id,
            incarnation_id=random_uuid(rng),
            broker_epoch=BROKER_EPOCH,
            end_points=[BrokerEndpoint(name="PLAINTEXT", host="127.0.0.1", port=port, security_protocol=0)],
            features=[BrokerFeature(name, levels.minimum, levels.maximum) for name, levels in SUPPORTED_FEATURES.items()],
            rack=broker.rack,
            fenced=False,
            log_dirs=[directories[broker.id]],
        )
    for number, replicas in enumerate(place_replicas(size.partitions, 3, brokers, rng)):
        if number % PARTITIONS_PER_TOPIC == 0:
            topic_id = random_uuid(rng)
            yield TopicRecord(name=f"topic-{number // PARTITIONS_PER_TOPIC}", topic_id=topic_id)
        yield PartitionRecord(
            partition_id=number % PARTITIONS_PER_TOPIC,
            topic_id=topic_id,
            replicas=list(replicas),
            isr=list(replicas),
            leader=replicas[0],
            leader_epoch=rng.randrange(50),
            partition_epoch=50 + rng.randrange(100),
            directories=[directories[replica] for replica in replicas],
        )


def _product(session: Session) -> ClusterCandidate:
    product = cluster_of(session.candidate)
    # Only Apache Kafka's command has a heap size.
    return replace(product, start_command=lambda file: ["-Xmx4G" if word == "-Xmx1G" else word for word in product.start_command(file)])


@contextmanager
def _controllers(session: Session, size: Size, count: int) -> Iterator[list[ClusterNode]]:
    """Yield formatted controllers that hold the snapshot and have not started yet."""
    product, directory = _product(session), session.directory / session.fresh_name("controllers")
    directory.mkdir(parents=True)
    nodes: list[ClusterNode] = []
    # Odradek's controller connects to the brokers, and fences one whose port is closed.
    with socket.create_server(("127.0.0.1", 0), backlog=4096) as brokers:
        values = encode_metadata_records(snapshot_records(size, brokers.getsockname()[1]), METADATA_VERSION_LATEST)
        now_ms = int(time.time() * 1000)
        snapshot = b"".join(encode_snapshot(values, epoch=SNAPSHOT_ID.epoch, last_contained_log_timestamp_ms=now_ms, now_ms=now_ms))
        ports = {node_id: free_port() for node_id in range(1, count + 1)}
        voters = ",".join(f"{node_id}@127.0.0.1:{port}" for node_id, port in ports.items())
        try:
            for node_id, port in ports.items():
                data, file = directory / f"data-{node_id}", directory / f"node-{node_id}.properties"
                own = {"node.id": node_id, "listeners": f"CONTROLLER://127.0.0.1:{port}", "controller.quorum.voters": voters}
                file.write_text("".join(f"{name}={value}\n" for name, value in {**SETTINGS, **own, "log.dirs": data}.items()))
                done = subprocess.run(product.format_command(file), capture_output=True, text=True, check=False, env=product.environment)
                if done.returncode != 0:
                    raise NotMeasurable(f"a controller of cluster {CLUSTER_ID} could not be formatted: {done.stderr[-1000:]}")
                metadata = data / "__cluster_metadata-0"
                metadata.mkdir(exist_ok=True)
                (metadata / snapshot_name(SNAPSHOT_ID)).write_bytes(snapshot)
                start, log = product.start_command(file), directory / f"node-{node_id}.log"
                nodes.append(ClusterNode(node_id=node_id, port=port, command=start, environment=product.environment, log=log))
            yield nodes
        finally:
            for node in nodes:
                node.end(signal.SIGKILL)
            shutil.rmtree(directory, ignore_errors=True)


def _heartbeat(client: WireClient, broker_id: int, *, want_fence: bool = False) -> BrokerHeartbeatResponse:
    request = BrokerHeartbeatRequest(
        broker_id=broker_id, broker_epoch=BROKER_EPOCH, current_metadata_offset=SNAPSHOT_ID.end_offset, want_fence=want_fence
    )
    return client.request(request, BrokerHeartbeatResponse, 0)


def _await_active(nodes: Sequence[ClusterNode]) -> ClusterNode:
    """Return the first controller that accepts the heartbeat of a broker in the snapshot."""
    until = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < until:
        for node in nodes:
            if node.as_broker().has_ended:
                raise NotMeasurable(f"a controller has exited: {node.log.read_text()[-1500:]}")
            with suppress(OSError), closing(node.as_broker().client()) as client:
                if _heartbeat(client, FIRST_BROKER_ID).error_code == 0:
                    return node
        time.sleep(4 * POLL_S)
    raise NotMeasurable("no controller became active")


def _create_ms(client: WireClient, name: str) -> float:
    request = CreateTopicsRequest(topics=[CreatableTopic(name=name, num_partitions=1, replication_factor=3)], timeout_ms=60_000)
    started = time.perf_counter()
    result = client.request(request, CreateTopicsResponse, topics.CREATE_VERSION).topics[0]
    if result.error_code != 0:
        raise NotMeasurable(f"{name} was not created: {result.error_message}")
    return (time.perf_counter() - started) * 1000


def _fence_ms(client: WireClient, broker_id: int) -> float:
    started = time.perf_counter()
    response = _heartbeat(client, broker_id, want_fence=True)
    if response.error_code != 0 or not response.is_fenced:
        raise NotMeasurable(f"broker {broker_id} was not fenced")
    return (time.perf_counter() - started) * 1000


def _measure_fencing(node: ClusterNode) -> dict[str, float]:
    assert node.process is not None
    with closing(node.as_broker().client()) as client:
        cpu_s = processes.cpu_s(node.process.pid)
        fence_ms = statistics.median(_fence_ms(client, FIRST_BROKER_ID + 1 + number) for number in range(FENCED_COUNT))
        return {"fence": fence_ms, "fence CPU": (processes.cpu_s(node.process.pid) - cpu_s) * 1000 / FENCED_COUNT}


def _measure_snapshot(session: Session, *, size: Size) -> Mapping[str, float]:
    with _controllers(session, size, 1) as (node,):
        started = time.perf_counter()
        node.start()
        _await_active([node])
        assert node.process is not None
        figures = {
            "start": time.perf_counter() - started,
            "start CPU": processes.cpu_s(node.process.pid),
            "memory": processes.resident_bytes(node.process.pid) / MEBIBYTE,
        }
        with closing(node.as_broker().client()) as client:
            figures["create a topic"] = statistics.median(_create_ms(client, f"new-{number}") for number in range(CREATED_COUNT))
            figures["create CPU"] = (processes.cpu_s(node.process.pid) - figures["start CPU"]) * 1000 / CREATED_COUNT
        return figures | _measure_fencing(node)


def _measure_failover(session: Session, *, size: Size) -> Mapping[str, float]:
    with _controllers(session, size, 3) as nodes:
        for node in nodes:
            node.start()
        _await_active(nodes)
        # A controller responds once it has loaded the snapshot.
        for node in nodes:
            node.as_broker().await_response()
        time.sleep(session.effort.seconds(4))
        fencing = _measure_fencing(_await_active(nodes))
        # The standby controllers are still replaying the fencing.
        time.sleep(session.effort.seconds(2))
        active = _await_active(nodes)
        started = time.perf_counter()
        active.end(signal.SIGKILL)
        for attempt in range(FAILOVER_ATTEMPTS_MAX):
            successor = _await_active([node for node in nodes if node is not active])
            # On a busy machine the successor can lose its leadership before it has committed anything.
            with suppress(NotMeasurable), closing(successor.as_broker().client()) as client:
                _create_ms(client, f"after-failover-{attempt}")
                return fencing | {"failover": time.perf_counter() - started}
        raise NotMeasurable("no controller created a topic after the failover")


def _measure_creation(session: Session, *, count: int) -> Mapping[str, float]:
    broker = session.cold_broker()
    topics.create_topic(broker, session.fresh_name("first"), 1)
    names = [session.fresh_name("created") for _ in range(count)]

    def create() -> float:
        started = time.perf_counter()
        topics.create_topics(broker, names, 1)
        topics.await_leaders(broker, names[-1], 1)
        return time.perf_counter() - started

    stall_s, cpu_s = 0.0, broker.cpu_s()
    with closing(broker.client()) as client, ThreadPoolExecutor(1) as pool:
        client.request(ApiVersionsRequest(), ApiVersionsResponse, 0)
        creation = pool.submit(create)
        while not creation.done():
            started = time.perf_counter()
            client.request(ApiVersionsRequest(), ApiVersionsResponse, 0)
            stall_s = max(stall_s, time.perf_counter() - started)
            time.sleep(POLL_S)
    figures = {"creation": creation.result(), "CPU": broker.cpu_s() - cpu_s, "longest stall": stall_s * 1000}
    topics.delete_topics(broker, names)
    return figures


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
