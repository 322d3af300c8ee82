"""`kafka-share-groups`: lists and describes share groups, and resets and deletes their start offsets (`ShareGroupCommand`).

Like Kafka's script, it exits with 0 when the cluster rejects a request, and prints the reason.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.cluster_access import ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception, sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.groups import typed_groups
from odradek.cli.kafka_scripts.groups.consumer_groups import known
from odradek.cli.kafka_scripts.groups.group_descriptions import Cells, partitions_text, print_table
from odradek.cli.kafka_scripts.groups.group_reset import csv_lines, reset_target, selected_partitions
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import EMPTY, SHARE
from odradek.client.admin.core.offset_calls import Committed, CommittedByPartition
from odradek.client.admin.core.offset_plan import ToGiven
from odradek.client.admin.core.share_group_calls import ShareGroupDescription, ShareStart
from odradek.client.errors import BrokerError

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
--timeout N  timeout per step in milliseconds

--list  print the share groups; --state adds a column
--state [STATE,...]  with --list: only groups in these states: empty, stable, dead

--describe  print the start offsets and lag of groups, or
--members  their members, or with --state their state and coordinator
--offsets  their start offsets and lag
--verbose  print more columns

--delete  delete groups without members
--delete-offsets  delete the offsets of --topic

--group ID  the group; can be repeated with --describe and --delete
--all-groups  every share group
--topic TOPIC[:0,1]  the topic, or with --reset-offsets some of its partitions; can be repeated
--all-topics  every topic that the group has offsets for

--reset-offsets  set the start offsets of a group without members; the target:
--to-earliest  the first record
--to-latest  the end
--to-current  the start offset
--to-offset N  this offset
--to-datetime TIME  the first record from 2026-01-31T12:00:00.000 on
--from-file FILE  the output of --export, also that of kafka-consumer-groups
--execute  set them
--dry-run  only print them
--export  print them as CSV
""")
SCENARIOS: Final = ("from-file", "to-current", "to-datetime", "to-earliest", "to-latest", "to-offset")
STATES: Final = ("Stable", "Dead", "Empty")


def run(options: Options) -> int:
    action = typed_groups.checked_action(options, SCENARIOS)
    options.refuse_with("topic", ["list", "describe", "delete", "all-topics"])
    if action == "delete-offsets" and not options.has("topic"):
        raise OptionMistake("Option [delete-offsets] takes the following options: [group], [topic]")
    if action == "reset-offsets":
        typed_groups.require_one_of(options, action, ("all-topics", "from-file", "topic"))
        options.refuse_with("from-file", ["all-topics", "topic"])
        if options.value("group") is None:
            raise OptionMistake("Option [reset-offsets] takes the option: [group]")
    states = known(options.value("state"), STATES, "state")

    async def work(cluster: ClusterAccess) -> int:
        admin = typed_groups.admin_of(cluster, options)
        try:
            if action == "list":
                await typed_groups.print_list(admin, options, SHARE, states)
                return 0
            groups = await typed_groups.selected_groups(admin, options, SHARE)
            if action == "describe":
                await _describe(admin, groups, options)
            elif action == "delete":
                await typed_groups.delete_groups(admin, groups, SHARE, "is not a share group")
            elif action == "delete-offsets":
                await _delete_offsets(admin, groups[0], options.values("topic"))
            else:
                return await _reset(admin, groups[0], options)
        except OdradekError as error:
            print(f"\nError: Executing share group command failed due to {exception(error) if action == 'describe' else sentence(error)}")
        return 0

    return on_cluster(options, work)


async def _describe(admin: AdminClient, group_ids: Sequence[str], options: Options) -> None:
    groups = (await admin.share_groups.describe(group_ids)).all()
    is_verbose = options.has("verbose")
    starts = {} if options.given(("members", "state")) else (await admin.share_groups.starts(group_ids, include_unstarted=True)).all()
    for group_id, group in sorted(groups.items()):
        if group_id in starts:
            _print_offsets(group_id, starts[group_id], is_verbose=is_verbose)
            continue
        if group.state == EMPTY:
            print(f"\nShare group '{group_id}' has no active members.", file=sys.stderr)
        if options.has("state"):
            _print_state(admin, group, is_verbose=is_verbose)
        elif group.members:
            _print_members(group, is_verbose=is_verbose)


def _print_offsets(group_id: str, starts: Mapping[TopicPartition, ShareStart], *, is_verbose: bool) -> None:
    if not starts:
        print(f"\nShare group '{group_id}' has no offset information.")
        return
    widths = {"GROUP": 15, "TOPIC": 15, "PARTITION": 10, **({"LEADER-EPOCH": 13} if is_verbose else {}), "START-OFFSET": 13, "LAG": 0}
    rows: list[Cells] = [
        {
            "GROUP": group_id,
            "TOPIC": partition.topic,
            "PARTITION": partition.partition,
            "LEADER-EPOCH": start.leader_epoch if start.offset >= 0 else None,
            "START-OFFSET": start.offset if start.offset >= 0 else None,
            "LAG": start.lag,
        }
        for partition, start in sorted(starts.items())
    ]
    print_table(widths, rows, growing=("GROUP", "TOPIC"))


def _print_state(admin: AdminClient, group: ShareGroupDescription, *, is_verbose: bool) -> None:
    widths = {"GROUP": 15, "COORDINATOR (ID)": 25, "STATE": 15, **({"GROUP-EPOCH": 12, "ASSIGNMENT-EPOCH": 17} if is_verbose else {})}
    row: Cells = {
        "GROUP": group.group_id,
        "COORDINATOR (ID)": f"{typed_groups.coordinator_address(admin, group.coordinator_id)}  ({group.coordinator_id})",
        "STATE": group.state,
        "GROUP-EPOCH": group.epoch,
        "ASSIGNMENT-EPOCH": group.assignment_epoch,
        "#MEMBERS": len(group.members),
    }
    print_table({**widths, "#MEMBERS": 0}, [row], growing=("GROUP", "COORDINATOR (ID)"))


def _print_members(group: ShareGroupDescription, *, is_verbose: bool) -> None:
    growing = ("GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID")
    widths = {**dict.fromkeys(growing, 15), "#PARTITIONS": 12, **({"MEMBER-EPOCH": 13} if is_verbose else {}), "ASSIGNMENT": 0}
    rows: list[Cells] = [
        {
            "GROUP": group.group_id,
            "CONSUMER-ID": member.member_id,
            "HOST": member.host,
            "CLIENT-ID": member.client_id,
            "#PARTITIONS": len(member.assignment),
            "MEMBER-EPOCH": member.epoch,
            "ASSIGNMENT": partitions_text(member.assignment) or "",
        }
        for member in sorted(group.members, key=lambda member: member.member_id)
    ]
    print_table(widths, rows, growing=growing)


async def _reset(admin: AdminClient, group_id: str, options: Options) -> int:
    described = await admin.share_groups.describe([group_id])
    error = described.refused.get(group_id)
    # A missing group is fine, because setting its offsets creates it.
    if error is not None and not (isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND):
        print(sentence(error), file=sys.stderr)
        return FAILED
    if error is None and described.done[group_id].members:
        print(f"Share group '{group_id}' is not empty.", file=sys.stderr)
        return FAILED
    target = reset_target(options, group_id, [group_id])
    if isinstance(target, ToGiven):
        partitions = list(target.offsets)
    elif options.has("topic"):
        partitions, missing = await selected_partitions(admin, options.values("topic"))
        if missing:
            raise BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    else:
        partitions = sorted((await admin.share_groups.starts([group_id], include_unstarted=True, require_all=True)).single())
    current: CommittedByPartition = {}
    if options.has("to-current"):
        starts = (await admin.share_groups.starts([group_id], require_all=True)).single()
        current = {partition: Committed(start.offset, None, "") for partition, start in starts.items()}
    plan = await admin.plan_offsets(target, partitions, current)
    for warning in plan.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    offsets = plan.offsets
    if options.has("execute") and offsets:
        for failure in (await admin.share_groups.set_starts(group_id, offsets)).values():
            if failure is not None:
                raise failure
    if options.has("export"):
        print(*csv_lines({group_id: offsets}), "", sep="\n")
        return 0
    rows = [{"GROUP": group_id, "TOPIC": one.topic, "PARTITION": one.partition, "NEW-OFFSET": offset} for one, offset in offsets.items()]
    print_table({"GROUP": 15, "TOPIC": 15, "PARTITION": 10, "NEW-OFFSET": 0}, rows, growing=("GROUP", "TOPIC"))
    return 0


async def _delete_offsets(admin: AdminClient, group_id: str, topics: Sequence[str]) -> None:
    errors: Mapping[str, BrokerError | None]
    try:
        errors = await admin.share_groups.forget_topics(group_id, set(topics))
    except BrokerError as error:
        print(f"\nError: {sentence(error)}")
        errors = dict.fromkeys(topics, error)
    rows = [
        {"TOPIC": topic, "STATUS": "Successful" if error is None else f"Error: {sentence(error)}"}
        for topic, error in sorted(errors.items())
    ]
    print_table({"TOPIC": 15, "STATUS": 0}, rows, growing=("TOPIC",))


SCRIPT: Final = Script(
    name="kafka-share-groups",
    summary="Lists and describes share groups, resets and deletes their offsets.",
    options=OPTIONS,
    examples=(
        "kafka-share-groups --bootstrap-server 127.0.0.1:9092 --list --state",
        "kafka-share-groups --bootstrap-server 127.0.0.1:9092 --reset-offsets --group workers --topic orders --to-earliest --execute",
    ),
    run=run,
)
