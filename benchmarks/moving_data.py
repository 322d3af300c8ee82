"""Moves all data off one of three brokers: Odradek with `odradek broker drain`, Apache Kafka with `kafka-reassign-partitions`.

    python -m benchmarks.moving_data [--gigabytes 5] [--runs 3] [--json FILE]

The time runs from the start of the tool until it has exited, the controller lists no reassignment and no partition is assigned to the old
broker. The same observer polls both clusters. There is no throttle and no other load, and both use the default fetch settings.

Kafka's tool gets a ready plan and its result is polled, so its `--generate` and `--verify` steps cost nothing. `drain` has to plan, and
checks the result before it exits. Each cluster first makes one unmeasured move of up to 1 GB, so that the JVM has compiled the copy path.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from benchmarks import command, topics
from benchmarks.brokers.candidates import KAFKA_NAME
from benchmarks.brokers.clusters import Cluster, ClusterNode
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session, settle
from benchmarks.clusters import CLUSTERS
from benchmarks.report.comparison import less
from benchmarks.rows.row import GIGABYTE, Row
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.producer.producer import Producer
from tests.support.reference_kafka import java_command

PARTITIONS: Final = 16
VALUE_BYTES: Final = 500_000
SECONDS_MAX: Final = 900
POLL_S: Final = 0.05
WARM_UP_RECORDS_MAX: Final = GIGABYTE // VALUE_BYTES


def main() -> int:
    return command.run_rows("benchmarks.moving_data", __doc__, _add_arguments, _rows, CLUSTERS)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--gigabytes", type=float, default=5, help="how much data to move; default: 5")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    return [
        Row(
            name="cluster-move",
            title=f"Moving {options.gigabytes:g} GB off a broker",
            load=f"none: {PARTITIONS} partitions with one replica move to two other brokers, with each product's own tool",
            metrics=(less("duration", "s"),),
            measure=lambda session: _measured(session, round(options.gigabytes * GIGABYTE / VALUE_BYTES)),
        )
    ]


def _measured(session: Session, record_count: int) -> Mapping[str, float]:
    session.cold_broker()
    session.prepared("warm-up move", lambda: _moved(session, min(record_count, WARM_UP_RECORDS_MAX)))
    return _moved(session, record_count)


def _moved(session: Session, record_count: int) -> Mapping[str, float]:
    cluster = session.cold_broker()
    assert isinstance(cluster, Cluster)
    source, *targets = cluster.nodes
    topic = session.fresh_name("moved")
    topics.create_topic(source.as_broker([source.node_id]), topic, PARTITIONS)
    try:
        asyncio.run(_fill(cluster.address, topic, record_count))
        # Writing the filled logs back, and deleting those of the previous run, must not compete with the move.
        settle([cluster])
        with tempfile.TemporaryDirectory() as directory:
            if session.name == KAFKA_NAME:
                plan = Path(directory) / "plan.json"
                moves = [{"topic": topic, "partition": index, "replicas": [targets[index % 2].node_id]} for index in range(PARTITIONS)]
                plan.write_text(json.dumps({"version": 1, "partitions": moves}))
                arguments = ["--bootstrap-server", cluster.address, "--execute", "--reassignment-json-file", str(plan)]
                tool = java_command(["-Xmx256m"], "WARN", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", arguments)
            else:
                program = source.command[source.command.index("start") - 1]
                tool = [program, "broker", "drain", str(source.node_id), "--yes", "-b", cluster.address]
            return {"duration": asyncio.run(_duration_s(tool, cluster.address, topic, source, record_count))}
    finally:
        topics.delete_topics(cluster, [topic])


async def _fill(address: str, topic: str, record_count: int) -> None:
    value = os.urandom(VALUE_BYTES)
    async with Producer(address) as producer:
        for first in range(0, record_count, PARTITIONS):
            for partition in range(min(PARTITIONS, record_count - first)):
                await producer.send(topic, value, partition=partition)
            await producer.flush()


async def _duration_s(tool: Sequence[str], address: str, topic: str, source: ClusterNode, record_count: int) -> float:
    """Run the tool, wait for the end of the move, and check that every record has arrived."""
    async with Admin(address) as admin, asyncio.timeout(SECONDS_MAX):

        async def has_moved() -> bool:
            partitions = (await admin.describe_topics([topic])).topics[topic].partitions.values()
            return not any(source.node_id in one.replica_ids for one in partitions) and not await admin.reassignments()

        await has_moved()
        started_s = time.perf_counter()
        process = await asyncio.create_subprocess_exec(*tool, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=source.environment)
        exited = asyncio.create_task(process.communicate())
        try:
            while not process.returncode and not await has_moved():
                await asyncio.sleep(POLL_S)
            output, _ = await exited
        finally:
            if process.returncode is None:
                process.kill()
        duration_s = time.perf_counter() - started_s
        if process.returncode:
            raise NotMeasurable(f"the tool failed: {output.decode(errors='replace')[-1000:]}")
        found = sum((await admin.log_end_offsets([TopicPartition(topic, index) for index in range(PARTITIONS)])).values())
    if found != record_count:
        raise NotMeasurable(f"{found} of {record_count} records arrived")
    return duration_s


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
