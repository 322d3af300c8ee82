"""`odradek transaction abort`: aborts a hanging transaction in a partition (`kafka-transactions abort`).

The leader writes an abort marker without involving the coordinator. Aborting a transaction that the coordinator still tracks would break
its guarantee to the producer, so use this only on the results of `find-hanging`.
"""

from __future__ import annotations

import argparse

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.common.partition_arguments import refuse_missing
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError

_COLUMNS = ("topic", "partition", "producer_id", "producer_epoch", "coordinator_epoch", "result")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topic", required=True)
    parser.add_argument("--partition", type=int, required=True)
    parser.add_argument("--start-offset", type=int, metavar="OFFSET", help="first offset of the transaction, as find-hanging prints it")
    parser.add_argument("--producer-id", type=int, metavar="ID", help="instead of --start-offset, with both epochs")
    parser.add_argument("--producer-epoch", type=int, metavar="EPOCH")
    parser.add_argument("--coordinator-epoch", type=int, metavar="EPOCH")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    by_producer = [options.producer_id, options.producer_epoch, options.coordinator_epoch]
    is_by_producer = None not in by_producer
    if (options.start_offset is not None) == (by_producer != [None, None, None]) or (options.start_offset is None and not is_by_producer):
        raise CommandFailed(
            "no transaction selected; add --start-offset, or --producer-id with --producer-epoch and --coordinator-epoch",
            code=ExitCode.WRONG_USAGE,
        )
    partition = TopicPartition(options.topic, options.partition)

    async def effect(admin: AdminClient) -> Report:
        producer_id, producer_epoch, coordinator_epoch = (
            by_producer if is_by_producer else await _producer_at(admin, partition, options.start_offset)
        )
        row = {
            "topic": partition.topic,
            "partition": partition.partition,
            "producer_id": producer_id,
            "producer_epoch": producer_epoch,
            # The partition has no coordinator epoch before its first marker. Epoch 0 cannot fence any coordinator.
            "coordinator_epoch": max(coordinator_epoch, 0),
        }
        if options.dry_run:
            return Report(lines_of(options.output, _COLUMNS, [row | {"result": "would be aborted"}]))
        if not is_wanted(options, f"Abort the transaction of producer {producer_id} (epoch {producer_epoch}) in {partition}?"):
            return not_wanted()
        try:
            await admin.abort_transaction(
                partition,
                producer_id=producer_id,
                producer_epoch=producer_epoch,
                coordinator_epoch=max(coordinator_epoch, 0),
            )
        except BrokerError as error:
            raise failed(f"cannot abort the transaction of producer {producer_id} in {partition}", error) from error
        return Report(lines_of(options.output, _COLUMNS, [row | {"result": "aborted"}]))

    return change(options, effect)


async def _producer_at(admin: AdminClient, partition: TopicPartition, start_offset: int) -> tuple[int, int, int]:
    """Return the id, epoch and coordinator epoch (-1 if unknown) of the producer whose open transaction starts at the offset."""
    try:
        producers = (await admin.describe_producers([partition])).single()
    except BrokerError as error:
        await refuse_missing(admin, partition, error)
        raise failed(f"the producers of {partition} cannot be described", error) from error
    for producer in producers:
        if producer.transaction_start_offset == start_offset:
            coordinator_epoch = producer.coordinator_epoch
            return producer.producer_id, producer.producer_epoch, -1 if coordinator_epoch is None else coordinator_epoch
    raise CommandFailed(
        f"no open transaction in {partition} starts at offset {start_offset}",
        help_line=f"odradek transaction describe-producers --topic {partition.topic} --partition {partition.partition}",
    )
