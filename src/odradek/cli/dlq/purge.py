"""`odradek dlq purge`: deletes the records of each partition that precede its first open one. Kafka can delete only a log's start."""

from __future__ import annotations

import argparse
from contextlib import aclosing

from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_change_arguments, change, is_wanted, not_wanted
from odradek.cli.dlq.access import Action
from odradek.cli.dlq.arguments import add_connection_arguments
from odradek.cli.dlq.topic_scan import TopicScan, with_scan
from odradek.cli.topic.arguments import refused, results
from odradek.client.dead_letters.core.selection import IdRange, Selection
from odradek.client.grants import is_denial


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topic", metavar="TOPIC", help="the DLQ")
    add_change_arguments(parser)
    add_connection_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(scan: TopicScan) -> Report:
        starts = {partition: await _first_open_offset(scan, partition) for partition in scan.ranges}
        counts = {partition: start - scan.ranges[partition].first for partition, start in starts.items()}
        deletions = {partition: start for partition, start in starts.items() if counts[partition] and not options.dry_run}
        if deletions and not is_wanted(options, f"Delete {sum(counts.values()):,} offsets of resolved records from {options.topic}?"):
            return not_wanted()
        errors = (await scan.admin.delete_records(deletions)).refused if deletions else {}
        for denial in filter(is_denial, errors.values()):
            raise denial
        rows: list[dict[str, object]] = [
            {
                "topic": partition.topic,
                "partition": partition.partition,
                "begins_at": start,
                "deleted": counts[partition],
                "result": "would be deleted" if options.dry_run else "deleted",
            }
            for partition, start in starts.items()
            if partition not in errors
        ]
        return results(options.output, rows, [refused(str(partition), "cannot be purged", error) for partition, error in errors.items()])

    return change(options, with_scan(options, Action.PURGE, effect))


async def _first_open_offset(scan: TopicScan, partition: TopicPartition) -> int:
    """A record that any owner has not resolved is open. Without one, this is the end of the scanned range."""
    stored = scan.ranges[partition]
    async with aclosing(scan.pages(Selection(ids=[IdRange(partition.partition, range(stored.first, stored.until))]))) as pages:
        async for _, found in pages:
            if found:
                return found[0].letter.record.offset
    return stored.until
