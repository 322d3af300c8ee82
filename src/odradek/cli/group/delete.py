"""`odradek group delete`: deletes groups without members, with their committed offsets (`kafka-consumer-groups --delete`)."""

from __future__ import annotations

import argparse

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.group.arguments import add_group_arguments, named_groups, refused_for_members
from odradek.cli.output.table import lines_of
from odradek.cli.topic.protection import add_force_argument, check_group_change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_groups
from odradek.client.errors import BrokerError, ClientError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_group_arguments(parser)
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        group_ids = await named_groups(admin, options)
        if not group_ids:
            return Report(notes=["none: no consumer groups"])
        await check_group_change(admin, options, group_ids, "delete")
        if options.dry_run:
            return await _preview(admin, group_ids, options.output)
        if not is_wanted(options, f"Delete {', '.join(group_ids)} with all committed offsets?"):
            return not_wanted()
        outcomes = await admin.delete_groups(group_ids)
        return await _report(admin, list(outcomes.done), outcomes.refused, "deleted", options.output)

    return change(options, effect)


async def _preview(admin: AdminClient, group_ids: list[str], output: str) -> Report:
    outcomes = await describe_groups(admin, group_ids)
    refused: dict[str, ClientError] = dict(outcomes.refused)
    for group_id, group in outcomes.done.items():
        if group.has_members:
            refused[group_id] = BrokerError(ErrorCode.NON_EMPTY_GROUP)
    return await _report(admin, [group_id for group_id in group_ids if group_id not in refused], refused, "would be deleted", output)


async def _report(admin: AdminClient, deleted: list[str], refused: dict[str, ClientError], result: str, output: str) -> Report:
    rows = [{"group": group_id, "result": result} for group_id in deleted]
    report = Report(lines_of(output, ("group", "result"), rows) if rows else [], done_count=len(rows))
    full = [group_id for group_id, error in refused.items() if isinstance(error, BrokerError) and error.code == ErrorCode.NON_EMPTY_GROUP]
    described = (await describe_groups(admin, full)).done
    for group_id, error in refused.items():
        what = f'cannot delete group "{group_id}"'
        if group_id in described and isinstance(error, BrokerError):
            report.failures.append(await refused_for_members(admin, what, error, described[group_id]))
        else:
            report.failures.append(failed(what, error))
    return report
