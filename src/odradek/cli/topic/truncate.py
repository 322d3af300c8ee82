"""`odradek topic truncate`: deletes all records of a topic, or those before an offset or time (`kafka-delete-records`)."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.common.partition_arguments import partition_selection, refuse_unusable, selected
from odradek.cli.topic.arguments import refused, results
from odradek.cli.topic.protection import add_force_argument, check_removal
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, END


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "topics", metavar="TOPIC[:P,...]", nargs="+", type=partition_selection, help="one or more topics, or some partitions"
    )
    parser.add_argument(
        "--before",
        type=offset_argument,
        default=END,
        metavar="WHEN",
        help="keep records from this point on: an offset, -10, 7d; default: delete all",
    )
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    print_zone_notes(options.before)
    # `-10` keeps ten committed records, and any open transaction after them. Other positions can be inside an open transaction.
    isolation_level = IsolationLevel.READ_COMMITTED if options.before.count_from_end else IsolationLevel.READ_UNCOMMITTED

    async def effect(admin: AdminClient) -> Report:
        cluster = await admin.describe_topics({one.topic for one in options.topics})
        partitions = selected(options.topics, cluster)
        refuse_unusable(partitions, cluster)
        await check_removal(admin, options, sorted({partition.topic for partition in partitions}), "truncate")
        finder = OffsetFinder(admin.requester, options.timeout / 1_000, isolation_level)
        begins, offsets = await finder.offsets(BEGINNING, partitions), await finder.offsets(options.before, partitions)
        number = sum(offset - begins[partition] for partition, offset in offsets.items())
        if number and not options.dry_run and not is_wanted(options, f"Delete {number:,} offsets of records in {len(offsets)} partitions?"):
            return not_wanted()
        refusals = {} if options.dry_run else (await admin.delete_records(offsets)).refused
        rows: list[dict[str, object]] = [
            {
                "topic": partition.topic,
                "partition": partition.partition,
                "begins_at": offset,
                "deleted": offset - begins[partition],
                "result": "would be deleted" if options.dry_run else "deleted",
            }
            for partition, offset in sorted(offsets.items())
            if partition not in refusals
        ]
        return results(options.output, rows, [refused(str(one), "cannot be truncated", error) for one, error in refusals.items()])

    return change(options, effect)
