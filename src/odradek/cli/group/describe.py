"""`odradek group describe`: shows the state of groups and their lag per partition (`kafka-consumer-groups --describe`)."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, broker_data, broker_name, glance
from odradek.cli.group.arguments import add_group_arguments, described_groups
from odradek.cli.output.table import JSON, flowing_lines, table_lines, terminal_width
from odradek.client.admin.any_type import group_lags, omitted_partitions
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.group_description import SHARE, GroupDescription
from odradek.client.admin.core.group_lag import PartitionLag, omission_notes, total_lag

_COLUMNS: Final = ("topic", "partition", "current_offset", "log_end_offset", "lag", "member", "client_id", "host")
_SHARE_COLUMNS: Final = ("topic", "partition", "start_offset", "log_end_offset", "lag")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_group_arguments(parser, is_any_type=True)
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        groups, described = await described_groups(cluster, options)
        if not groups and not described.failures and options.output != JSON:
            described.notes.append("none: no consumer groups")
        lags = await group_lags(cluster, groups)
        described.notes += omission_notes(await omitted_partitions(cluster, lags))
        for number, group in enumerate(groups):
            rows = lags[group.group_id]
            if options.output == JSON:
                described.lines.append(json.dumps(_as_data(cluster, group, rows), ensure_ascii=False))
            else:
                described.lines += ([""] if number else []) + _as_lines(cluster, group, rows)
        return described

    return glance(options, report)


def _as_data(cluster: ClusterView, group: GroupDescription, rows: Sequence[PartitionLag]) -> dict[str, object]:
    return {
        "group": group.group_id,
        "type": group.type,
        "protocol": group.protocol_type or None,
        "state": group.state,
        "assignor": group.assignor or None,
        "epoch": group.epoch,
        "assignment_epoch": group.assignment_epoch,
        "members": len(group.members),
        "lag": total_lag(row.lag for row in rows),
        **({"skipped": _total_skipped(rows)} if group.type == SHARE else {}),
        **broker_data(cluster, group.coordinator_id),
        "partitions": [_share_row(row) if group.type == SHARE else _row(row) for row in rows],
    }


def _as_lines(cluster: ClusterView, group: GroupDescription, rows: Sequence[PartitionLag]) -> list[str]:
    facts = {
        "state": group.state,
        "type": group.type,
        "assignor": group.assignor or None,
        "epoch": group.epoch,
        "assignment epoch": group.assignment_epoch,
        "members": len(group.members),
        "lag": total_lag(row.lag for row in rows),
        "coordinator": broker_name(cluster, group.coordinator_id),
    }
    width = terminal_width()
    lines = [f"group {group.group_id}"]
    lines += flowing_lines((f"{name} {value}" for name, value in facts.items() if value is not None), width=width)
    if not rows:
        return [*lines, "nothing is assigned, and nothing is committed"]
    if group.type == SHARE:
        # The members share the partitions, and `group members` shows which ones each reads.
        shared = [{**_share_row(row), "start_offset": _row(row)["current_offset"]} for row in rows]
        skipped_count = _total_skipped(rows)
        if not skipped_count:
            return [*lines, *table_lines(_SHARE_COLUMNS, shared, width=width)]
        return [
            *lines,
            *table_lines((*_SHARE_COLUMNS, "skipped"), shared, width=width),
            f"offsets that were deleted before the group had finished them: {skipped_count:,}",
        ]
    # A narrow terminal can drop the member columns, because `group members` also shows the assignments.
    return [*lines, *table_lines(_COLUMNS, [_row(row) for row in rows], dispensable=("member", "host", "client_id"), width=width)]


def _total_skipped(rows: Sequence[PartitionLag]) -> int | None:
    """Return None if no partition has a count, as on Apache Kafka."""
    counts = [row.skipped_count for row in rows if row.skipped_count is not None]
    return sum(counts) if counts else None


def _share_row(row: PartitionLag) -> dict[str, object]:
    return {**_row(row), "skipped": row.skipped_count}


def _row(row: PartitionLag) -> dict[str, object]:
    return {
        "topic": row.partition.topic,
        "partition": row.partition.partition,
        "current_offset": row.committed.offset if row.committed is not None else None,
        "leader_epoch": row.committed.leader_epoch if row.committed is not None else None,
        "log_end_offset": row.log_end_offset,
        "lag": row.lag,
        "member": row.member.member_id if row.member is not None else None,
        "client_id": row.member.client_id if row.member is not None else None,
        "host": row.member.host if row.member is not None else None,
    }
