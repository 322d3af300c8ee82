"""`odradek group delete-offsets`: deletes a group's committed offsets of topics that no member reads
(`kafka-consumer-groups --delete-offsets`).
"""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.common.partition_arguments import compact, partition_selection, selected
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.protection import add_force_argument, check_group_change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_groups, share_starts
from odradek.client.admin.core.group_description import SHARE
from odradek.client.errors import BrokerError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("group", metavar="GROUP")
    parser.add_argument(
        "--topic", type=partition_selection, action="append", required=True, metavar="TOPIC[:P,...]", help="can be repeated"
    )
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        await check_group_change(admin, options, [options.group], "delete the offsets of")
        whole = [selection.topic for selection in options.topic if selection.partitions is None]
        partitions = selected(options.topic, await admin.describe_topics(whole))
        group = (await describe_groups(admin, [options.group])).done.get(options.group)
        is_share_group = group is not None and group.type == SHARE
        if not is_share_group:
            committed = (await admin.committed_offsets([options.group])).single()
        elif len(whole) == len(options.topic):
            committed = (await share_starts(admin, [options.group]))[options.group]
        else:
            raise CommandFailed("a share group's offsets are deleted for whole topics; omit the partitions", code=ExitCode.WRONG_USAGE)
        rows: list[dict[str, object]] = [
            {
                "group": options.group,
                "topic": one.topic,
                "partition": one.partition,
                "current_offset": committed[one].offset if one in committed else None,
            }
            for one in partitions
        ]
        columns = ("group", "topic", "partition", "current_offset")
        if options.dry_run:
            return Report(lines_of(options.output, columns, rows))
        if not is_wanted(options, f"Delete the committed offsets of {options.group} for {compact(partitions)}?"):
            return not_wanted()
        try:
            if is_share_group:
                error_by_topic = await admin.share_groups.forget_topics(options.group, set(whole))
                errors = {one: error_by_topic.get(one.topic) for one in partitions}
            else:
                errors = await admin.delete_offsets(options.group, partitions)
        except BrokerError as error:
            raise failed(f'cannot delete the offsets of group "{options.group}"', error) from error
        done = [row for row, partition in zip(rows, partitions, strict=True) if errors.get(partition) is None]
        report = Report(lines_of(options.output, columns, done) if done else [], done_count=len(done))
        # Most errors apply to a whole topic, so report each distinct error once.
        refusals = {str(refusal): refusal for refusal in errors.values() if refusal is not None}
        for text, refusal in refusals.items():
            alike = compact(partition for partition, other in errors.items() if str(other) == text)
            report.failures.append(failed(f"cannot delete the committed offsets of {options.group} for {alike}", refusal))
        return report

    return change(options, effect)
