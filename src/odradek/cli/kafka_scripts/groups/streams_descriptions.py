"""The tables of `kafka-streams-groups --describe`: offsets, members or state."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from odradek.cli.kafka_scripts.common.script_options import Options
from odradek.cli.kafka_scripts.groups.group_descriptions import Cells, print_table
from odradek.cli.kafka_scripts.groups.typed_groups import coordinator_address
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_streams_groups
from odradek.client.admin.core.group_description import EMPTY
from odradek.client.admin.core.offset_plan import ToEarliest
from odradek.client.admin.core.streams_group_calls import StreamsGroupDescription, StreamsTasks


async def describe(admin: AdminClient, group_ids: Sequence[str], options: Options) -> None:
    """Print the selected view. As in Kafka, a group without members appears only with `--state`. Raises ClientError."""
    groups = (await admin.streams_groups.describe(group_ids)).all()
    is_verbose = options.has("verbose")
    for group in (groups[group_id] for group_id in group_ids):
        if options.has("state"):
            _print_state(admin, group, is_verbose=is_verbose)
        elif group.members and options.has("members"):
            _print_members(group, is_verbose=is_verbose)
        elif group.members:
            await _print_offsets(admin, group.group_id, is_verbose=is_verbose)


def _print_state(admin: AdminClient, group: StreamsGroupDescription, *, is_verbose: bool) -> None:
    if group.state == EMPTY:
        print(f"\nError: Streams group '{group.group_id}' has no active members.")
    widths = {
        "GROUP": 15,
        "COORDINATOR (ID)": 25,
        "ASSIGNOR": 15,
        "STATE": 25,
        **({"GROUP-EPOCH": 15, "TARGET-ASSIGNMENT-EPOCH": 25} if is_verbose else {}),
    }
    row: Cells = {
        "GROUP": group.group_id,
        "COORDINATOR (ID)": f"{coordinator_address(admin, group.coordinator_id)} ({group.coordinator_id})",
        "ASSIGNOR": group.assignor or "",
        "STATE": group.state,
        "GROUP-EPOCH": group.epoch,
        "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    print_table({**widths, "#MEMBERS": 0}, [row], growing=("GROUP", "COORDINATOR (ID)", "ASSIGNOR"), is_set_off=False)


def _print_members(group: StreamsGroupDescription, *, is_verbose: bool) -> None:
    widths = {"GROUP": 15, "MEMBER": 15}
    if is_verbose:
        widths = {"GROUP": 15, "TARGET-ASSIGNMENT-EPOCH": 25, "TOPOLOGY-EPOCH": 14, "MEMBER": 15, "MEMBER-PROTOCOL": 15, "MEMBER-EPOCH": 15}
    rows: list[Cells] = [
        {
            "GROUP": group.group_id,
            "TARGET-ASSIGNMENT-EPOCH": group.assignment_epoch,
            "TOPOLOGY-EPOCH": group.topology_epoch,
            "MEMBER": member.member_id,
            "MEMBER-PROTOCOL": "streams",
            "MEMBER-EPOCH": member.epoch,
            "PROCESS": member.process_id,
            "CLIENT-ID": member.client_id,
            "ASSIGNMENTS": _tasks_text(member.tasks, "") + (_tasks_text(member.target_tasks, "TARGET-") if is_verbose else ""),
        }
        for member in group.members
    ]
    widths |= {"PROCESS": 15, "CLIENT-ID": 15, "ASSIGNMENTS": 0}
    print_table(widths, rows, growing=("GROUP", "MEMBER", "PROCESS", "CLIENT-ID"), is_set_off=False)


def _tasks_text(tasks: StreamsTasks, prefix: str) -> str:
    """Format tasks as `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `."""
    text = ""
    for role, of_role in (("ACTIVE", tasks.active), ("STANDBY", tasks.standby), ("WARMUP", tasks.warmup)):
        text += f"{prefix}{role}: " if of_role else ""
        for subtopology_id, of_one in groupby(of_role, key=lambda task: task.subtopology_id):
            text += f"{subtopology_id}:[{','.join(str(task.partition) for task in of_one)}]; "
    return text


async def _print_offsets(admin: AdminClient, group_id: str, *, is_verbose: bool) -> None:
    """Print the input partitions of the active tasks. Without a committed offset, the lag counts from the log start offset."""
    groups, errors = await describe_streams_groups(admin, [group_id])
    if errors:
        raise errors[group_id]
    lags = [one for one in (await admin.group_lags(groups))[group_id] if one.member is not None]
    uncommitted = [one.partition for one in lags if one.committed is None and one.log_end_offset is not None]
    starts = (await admin.plan_offsets(ToEarliest(), uncommitted, {})).offsets
    rows: list[Cells] = [
        {
            "GROUP": group_id,
            "TOPIC": one.partition.topic,
            "PARTITION": one.partition.partition,
            "CURRENT-OFFSET": None if one.committed is None else one.committed.offset,
            "LEADER-EPOCH": None if one.committed is None else one.committed.leader_epoch,
            "LOG-END-OFFSET": one.log_end_offset,
            "OFFSET-LAG": (one.log_end_offset or 0) - starts[one.partition] if one.partition in starts else one.lag,
        }
        for one in lags
    ]
    more = dict.fromkeys(("CURRENT-OFFSET", "LEADER-EPOCH", "LOG-END-OFFSET", "OFFSET-LAG"), 15) if is_verbose else {"OFFSET-LAG": 0}
    print_table({"GROUP": 15, "TOPIC": 15, "PARTITION": 10, **more}, rows, growing=("GROUP", "TOPIC"), is_set_off=False)
