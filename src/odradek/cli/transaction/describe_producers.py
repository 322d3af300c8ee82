"""`odradek transaction describe-producers`: lists the active producers of a partition (`kafka-transactions describe-producers`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, failed, listing, look
from odradek.cli.common.durations import iso_text, local_text
from odradek.cli.common.partition_arguments import refuse_missing
from odradek.cli.output.table import JSON
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.transaction_calls import ProducerDescription
from odradek.client.errors import BrokerError

_COLUMNS: Final = ("producer_id", "producer_epoch", "coordinator_epoch", "last_sequence", "last_time", "transaction_start_offset")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topic", required=True)
    parser.add_argument("--partition", type=int, required=True)
    parser.add_argument("--broker-id", type=int, metavar="ID", help="query this broker instead of the partition leader")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    partition = TopicPartition(options.topic, options.partition)

    async def report(admin: AdminClient) -> Report:
        try:
            producers = (await admin.describe_producers([partition], broker_id=options.broker_id)).single()
        except BrokerError as error:
            await refuse_missing(admin, partition, error)
            raise failed(f"the producers of {partition} cannot be described", error) from error
        is_json = options.output == JSON
        rows = [producer_row(producer, is_json=is_json) for producer in producers]
        return listing(options.output, _COLUMNS, rows, none=f"no idempotent producer has written to {partition} recently")

    return look(options, report)


def producer_row(producer: ProducerDescription, *, is_json: bool) -> dict[str, object]:
    """Return the output row for a producer."""
    last_ms = producer.last_timestamp_ms
    return {
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
        "coordinator_epoch": producer.coordinator_epoch,
        "last_sequence": producer.last_sequence,
        "last_time": None if last_ms < 0 else iso_text(last_ms) if is_json else local_text(last_ms),
        "transaction_start_offset": producer.transaction_start_offset,
    }
