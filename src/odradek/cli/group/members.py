"""`odradek group members`: the members of groups, with assignment, target assignment and subscription
(`kafka-consumer-groups --describe --members --verbose`).
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, glance
from odradek.cli.common.partition_arguments import as_data, compact
from odradek.cli.group.arguments import add_group_arguments, described_groups
from odradek.cli.output.table import JSON, lines_of, terminal_width
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.group_description import GroupDescription, MemberDescription

_COLUMNS: Final = ("group", "member", "client_id", "host", "partitions", "assignment")
# Only some groups have these columns. A table omits those that are empty in every row.
_FURTHER_COLUMNS: Final = ("target_assignment", "epoch", "assignment_epoch", "instance", "rack", "protocol", "subscription")
_TASK_COLUMNS: Final = ("active_tasks", "standby_tasks")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_group_arguments(parser, is_any_type=True)
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        groups, described = await described_groups(cluster, options)
        is_json = options.output == JSON
        rows = [_row(group, member, is_json=is_json) for group in groups for member in group.members]
        if rows or (groups and not is_json and terminal_width() is None):
            further = [name for name in (*_TASK_COLUMNS, *_FURTHER_COLUMNS) if any(row.get(name) is not None for row in rows)]
            described.lines += lines_of(
                options.output, [*_COLUMNS, *further], rows if is_json else [dict.fromkeys(further) | row for row in rows]
            )
        if not rows and not described.failures and not is_json:
            described.notes.append(f"none: no members in {', '.join(group.group_id for group in groups) or 'any group'}")
        return described

    return glance(options, report)


def _row(group: GroupDescription, member: MemberDescription, *, is_json: bool) -> dict[str, object]:
    shown = as_data if is_json else compact
    target = member.target_assignment
    roles = () if member.tasks is None else zip(_TASK_COLUMNS, (member.tasks.active, member.tasks.standby), strict=True)
    tasks = {column: _tasks(of_role, is_json=is_json) for column, of_role in roles}
    return {
        "group": group.group_id,
        "member": member.member_id,
        "instance": member.instance_id,
        "client_id": member.client_id,
        "host": member.host,
        "rack": member.rack_id,
        "protocol": None if member.is_classic is None else "classic" if member.is_classic else "consumer",
        "epoch": member.epoch,
        "assignment_epoch": group.assignment_epoch,
        "partitions": len(member.assignment),
        "assignment": shown(member.assignment),
        "target_assignment": None if target is None else shown(target),
        "subscription": list(member.subscribed_topics) if is_json else _subscription(member),
        "subscription_regex": member.subscribed_regex,
        **tasks,
    }


def _tasks(tasks: Iterable[tuple[str, int]], *, is_json: bool) -> list[str] | str | None:
    names = [f"{subtopology_id}_{partition}" for subtopology_id, partition in tasks]
    return names if is_json else ",".join(names) or None


def _subscription(member: MemberDescription) -> str | None:
    wanted = [*member.subscribed_topics, *([f"/{member.subscribed_regex}/"] if member.subscribed_regex else [])]
    return ",".join(wanted) or None
