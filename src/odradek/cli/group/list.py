"""`odradek group list`: lists groups of every type, and their lag with `--lag` (`kafka-groups --list`)."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, broker_data, broker_name, glance, listing
from odradek.cli.common.one_of import OneOf
from odradek.cli.output.table import JSON
from odradek.client.admin.cluster_view import ClusterView

if TYPE_CHECKING:
    from odradek.client.admin.core.group_description import GroupDescription
    from odradek.client.admin.core.group_listing import GroupListing

# `GroupState.java`, `GroupType.java`.
STATES: Final = ("Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead")
TYPES: Final = ("Classic", "Consumer", "Share", "Streams")
_COLUMNS: Final = ("group", "type", "protocol", "state", "coordinator")
_OFFSETS_TOPIC: Final = "__consumer_offsets"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--state", type=OneOf(STATES), action="extend", default=[], metavar="STATE,...", help=f"of {', '.join(STATES)}")
    parser.add_argument("--type", type=OneOf(TYPES), action="extend", default=[], metavar="TYPE,...", help=f"of {', '.join(TYPES)}")
    parser.add_argument("--lag", action="store_true", help="also show the member count and the total lag of partitions with a commit")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    async def report(cluster: ClusterView) -> Report:
        groups = await cluster.list_groups(states=options.state, types=options.type)
        rows = [_row(cluster, group, options.output) for group in groups]
        columns = list(_COLUMNS)
        notes = []
        if options.lag:
            columns += ["members", "lag"]
            notes = await _add_lag(cluster, rows)
        none = "no group matches" if options.state or options.type else "no groups yet"
        if not groups and options.output != JSON and await _is_read_only(cluster):
            none = "this cluster is not a primary, so it has no coordinators; its groups appear after a promotion"
        listed = listing(options.output, columns, rows, none=none, dispensable=("coordinator", "protocol"))
        listed.notes += notes
        return listed

    return glance(options, report)


async def _is_read_only(cluster: ClusterView) -> bool:
    """Only a user who can see the offsets topic is told. A listing of all topics, unlike a request for that one, audits no denial."""
    described = await cluster.describe_topics(None)
    if _OFFSETS_TOPIC not in described.topics or not described.brokers:
        return False
    status = await cluster.standby_status(min(described.brokers))
    return status is not None and not status.accepts_writes


async def _add_lag(cluster: ClusterView, rows: list[dict[str, object]]) -> list[str]:
    """Return the notes about omitted partitions."""
    from odradek.client.admin.any_type import describe_groups, group_lags, omitted_partitions
    from odradek.client.admin.core.group_lag import omission_notes, total_lag

    # A group that was deleted meanwhile has no lag.
    described = (await describe_groups(cluster, [str(row["group"]) for row in rows])).done
    lags = await group_lags(cluster, described.values())
    for row in rows:
        group: GroupDescription | None = described.get(str(row["group"]))
        row["members"] = None if group is None else len(group.members)
        row["lag"] = None if group is None else total_lag(one.lag for one in lags[group.group_id])
    return omission_notes(await omitted_partitions(cluster, lags))


def _row(cluster: ClusterView, group: GroupListing, output: str) -> dict[str, object]:
    coordinator = (
        broker_data(cluster, group.coordinator_id) if output == JSON else {"coordinator": broker_name(cluster, group.coordinator_id)}
    )
    return {
        "group": group.group_id,
        "type": group.type or None,
        "protocol": group.protocol_type or None,
        "state": group.state or None,
        **coordinator,
    }
