"""`odradek transaction find-hanging`: lists open transactions that no coordinator will end (`kafka-transactions find-hanging`).

Such transactions block `read_committed` consumers.
"""

from __future__ import annotations

import argparse
import time
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.cli.common.durations import span_type
from odradek.cli.common.partition_arguments import refuse_undescribed
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.transaction.describe_producers import producer_row
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import Cluster
from odradek.client.errors import UnknownBroker

# The default of `transaction.max.timeout.ms`. A younger transaction may still be completed by its producer.
MAX_TRANSACTION_TIMEOUT_DEFAULT: Final = "15m"
_COLUMNS: Final = (
    "topic",
    "partition",
    "producer_id",
    "producer_epoch",
    "coordinator_epoch",
    "transaction_start_offset",
    "last_time",
    "duration_ms",
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topic", help="search only this topic")
    parser.add_argument("--partition", type=int, help="search only this partition of --topic")
    parser.add_argument("--broker-id", type=int, metavar="ID", help="search the replicas on this broker")
    parser.add_argument(
        "--max-transaction-timeout",
        # A bare number means minutes, as in Kafka's tool.
        type=span_type(unit="m"),
        default=MAX_TRANSACTION_TIMEOUT_DEFAULT,
        metavar="TIME",
        help=f"only transactions whose last record is older, in minutes or as 90s, 1h; default: {MAX_TRANSACTION_TIMEOUT_DEFAULT}",
    )
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    if options.topic is None and options.broker_id is None:
        raise CommandFailed("specify --topic or --broker-id", code=ExitCode.WRONG_USAGE)
    if options.partition is not None and options.topic is None:
        raise CommandFailed("--partition needs --topic", code=ExitCode.WRONG_USAGE)

    async def report(admin: AdminClient) -> Report:
        cluster = await admin.describe_topics(None if options.topic is None else [options.topic])
        now_ms = time.time_ns() // 1_000_000
        found = await admin.hanging_transactions(
            _partitions(options, cluster), older_than_ms=options.max_transaction_timeout, now_ms=now_ms, broker_id=options.broker_id
        )
        rows = [
            {"topic": one.partition.topic, "partition": one.partition.partition}
            | producer_row(one.producer, is_json=options.output == JSON)
            | {"duration_ms": now_ms - one.producer.last_timestamp_ms}
            for one in found
        ]
        where = f"broker {options.broker_id}" if options.topic is None else f"topic {options.topic}"
        return listing(options.output, _COLUMNS, rows, none=f"no hanging transactions in {where}")

    return look(options, report)


def _partitions(options: argparse.Namespace, cluster: Cluster) -> list[TopicPartition]:
    if options.broker_id is not None and options.broker_id not in cluster.brokers:
        raise UnknownBroker(options.broker_id, cluster.brokers)
    for topic in cluster.topics.values():
        refuse_undescribed(topic.name, topic.error_code)
    found = [
        TopicPartition(topic.name, partition.index)
        for topic in cluster.topics.values()
        for partition in topic.partitions.values()
        if options.partition in (None, partition.index) and (options.broker_id is None or options.broker_id in partition.replica_ids)
    ]
    if options.partition is not None and not found:
        where = "" if options.broker_id is None else f" on broker {options.broker_id}"
        raise CommandFailed(f"partition {TopicPartition(options.topic, options.partition)} does not exist{where}")
    return found
