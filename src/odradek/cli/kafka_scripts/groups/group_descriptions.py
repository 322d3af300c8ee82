"""The tables of `kafka-consumer-groups --describe`: offsets, members or states."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.script_options import Options
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import DEAD, EMPTY, GroupDescription

MISSING: Final = "-"
_REBALANCING: Final = ("PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling")
Cells = Mapping[str, object]


async def describe(admin: AdminClient, group_ids: Sequence[str], options: Options) -> None:
    """Print the selected view of these groups. Raises ClientError if a group cannot be described."""
    groups = sorted((await admin.describe_groups(group_ids)).all().values(), key=lambda group: group.group_id)
    is_verbose = options.has("verbose")
    if options.has("members"):
        for group in groups:
            if _is_shown(group):
                _print_members(group, is_verbose=is_verbose)
    elif options.has("state"):
        for group in groups:
            if _is_shown(group):
                _print_state(admin, group, is_verbose=is_verbose)
    else:
        lags = await admin.group_lags(groups)
        for group in groups:
            rows: list[Cells] = [
                {
                    "GROUP": group.group_id,
                    "TOPIC": one.partition.topic,
                    "PARTITION": one.partition.partition,
                    "LEADER-EPOCH": None if one.committed is None else one.committed.leader_epoch,
                    "CURRENT-OFFSET": None if one.committed is None else one.committed.offset,
                    "LOG-END-OFFSET": one.log_end_offset,
                    "LAG": one.lag,
                    "CONSUMER-ID": None if one.member is None else one.member.member_id,
                    "HOST": None if one.member is None else one.member.host,
                    "CLIENT-ID": None if one.member is None else one.member.client_id,
                }
                for one in lags[group.group_id]
            ]
            if _is_shown(group) and rows:
                _print_offsets(rows, is_verbose=is_verbose)


def _is_shown(group: GroupDescription) -> bool:
    """Print any notice about the group's state, and return whether the group exists."""
    if group.state == DEAD:
        print(f"\nError: Consumer group '{group.group_id}' does not exist.")
        return False
    if group.state == EMPTY:
        print(f"\nConsumer group '{group.group_id}' has no active members.", file=sys.stderr)
    elif group.state in _REBALANCING:
        print(f"\nWarning: Consumer group '{group.group_id}' is rebalancing.", file=sys.stderr)
    return True


def _print_offsets(rows: Sequence[Cells], *, is_verbose: bool) -> None:
    widths = {"GROUP": 15, "TOPIC": 15, "PARTITION": 10, "LEADER-EPOCH": 15, "CURRENT-OFFSET": 15, "LOG-END-OFFSET": 15, "LAG": 15}
    widths |= {"CONSUMER-ID": 15, "HOST": 15, "CLIENT-ID": 0}
    if not is_verbose:
        del widths["LEADER-EPOCH"]
    print_table(widths, rows, growing=("GROUP", "TOPIC", "CONSUMER-ID", "HOST"))


def _print_members(group: GroupDescription, *, is_verbose: bool) -> None:
    widths = {"GROUP": 15, "CONSUMER-ID": 15, "GROUP-INSTANCE-ID": 17, "HOST": 15, "CLIENT-ID": 15, "#PARTITIONS": 15}
    if not any(member.instance_id for member in group.members):
        del widths["GROUP-INSTANCE-ID"]
    growing = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID"]
    if is_verbose:
        widths |= {"CURRENT-EPOCH": 15, "CURRENT-ASSIGNMENT": 20, "TARGET-EPOCH": 15, "TARGET-ASSIGNMENT": 20}
        growing += ["CURRENT-ASSIGNMENT", "TARGET-ASSIGNMENT"]
    else:
        # Kafka ends these lines with a space.
        widths[""] = 0
    rows: list[Cells] = [
        {
            "GROUP": group.group_id,
            "CONSUMER-ID": member.member_id,
            "GROUP-INSTANCE-ID": member.instance_id or "",
            "HOST": member.host,
            "CLIENT-ID": member.client_id,
            "#PARTITIONS": len(member.assignment),
            "CURRENT-EPOCH": member.epoch,
            "CURRENT-ASSIGNMENT": partitions_text(member.assignment),
            "TARGET-EPOCH": group.assignment_epoch,
            "TARGET-ASSIGNMENT": None if member.target_assignment is None else partitions_text(member.target_assignment),
            "": "",
        }
        for member in group.members
    ]
    print_table(widths, rows, growing=growing)


def partitions_text(partitions: Iterable[TopicPartition]) -> str | None:
    """Format partitions as `orders:0,1;customers:0`, or return None if there are none."""
    topics = groupby(sorted(partitions), key=lambda one: one.topic)
    return ";".join(f"{topic}:{','.join(str(one.partition) for one in members)}" for topic, members in topics) or None


def _print_state(admin: AdminClient, group: GroupDescription, *, is_verbose: bool) -> None:
    broker = admin.broker(group.coordinator_id)
    address = MISSING if broker is None else str(broker.address)
    widths = {"GROUP": 15, "COORDINATOR (ID)": 25, "ASSIGNMENT-STRATEGY": 20, "STATE": 20}
    widths |= {"GROUP-EPOCH": 15, "TARGET-ASSIGNMENT-EPOCH": 25} if is_verbose else {}
    row: Cells = {
        "GROUP": group.group_id,
        "COORDINATOR (ID)": f"{address}  ({group.coordinator_id})",
        "ASSIGNMENT-STRATEGY": group.assignor or None,
        "STATE": group.state,
        "GROUP-EPOCH": group.epoch,
        "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    print_table({**widths, "#MEMBERS": 0}, [row], growing=("GROUP", "COORDINATOR (ID)"))


def print_table(widths: Mapping[str, int], rows: Sequence[Cells], *, growing: Sequence[str] = (), is_set_off: bool = True) -> None:
    """Print a blank line if `is_set_off`, the headings and the rows. The `growing` columns widen to fit their cells."""
    texts = [{name: MISSING if row[name] is None else str(row[name]) for name in widths} for row in rows]
    sizes = {name: max([width, *(len(row[name]) for row in texts if name in growing)]) for name, width in widths.items()}
    if is_set_off:
        print()
    for row in ({name: name for name in widths}, *texts):
        print(" ".join(f"{row[name]:<{size}}" for name, size in sizes.items()))
