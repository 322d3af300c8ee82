"""`kafka-consumer-groups --reset-offsets` and `--delete-offsets`. `odradek.client.admin.core.offset_plan` computes the new offsets."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.durations import duration_ms, timestamp_ms
from odradek.cli.common.partition_arguments import PartitionSelection, partition_selection
from odradek.cli.group.reset_file import plan_line, read_plan
from odradek.cli.kafka_scripts.common.kafka_wording import exception, sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options
from odradek.cli.kafka_scripts.groups.group_descriptions import print_table
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.offset_plan import ResetTarget, ShiftBy, ToCurrent, ToEarliest, ToGiven, ToLatest, ToOffset, ToTimestamp
from odradek.client.errors import BrokerError, ClientError

_TARGETS: Final[Mapping[str, ResetTarget]] = {"to-earliest": ToEarliest(), "to-latest": ToLatest(), "to-current": ToCurrent()}
_UNKNOWN_PARTITION: Final = -1
Plan = dict[str, dict[TopicPartition, int]]


async def reset(admin: AdminClient, group_ids: Sequence[str], options: Options) -> None:
    """Print the groups' new offsets, and commit them with `--execute`. Raises ClientError or OptionMistake."""
    described = await admin.describe_groups(group_ids)
    plan: Plan = {}
    for group_id in group_ids:
        refusal = described.refused.get(group_id)
        # A missing group is fine, because the first commit creates it.
        if refusal is not None and not (isinstance(refusal, BrokerError) and refusal.code == ErrorCode.GROUP_ID_NOT_FOUND):
            raise refusal
        group = described.done.get(group_id)
        plan[group_id] = {}
        if group is not None and group.has_members:
            state = f"but the current state is {group.state}."
            print(f"\nError: Assignments can only be reset if the group '{group_id}' is inactive, {state}")
            continue
        plan[group_id] = await _planned(admin, group_id, group_ids, options)
        if options.has("execute"):
            for error in (await admin.commit_offsets(group_id, plan[group_id])).values():
                if error is not None:
                    raise error
    if options.has("export"):
        for line in csv_lines(plan):
            print(line)
        print()
    else:
        rows = [
            {"GROUP": group_id, "TOPIC": partition.topic, "PARTITION": partition.partition, "NEW-OFFSET": offset}
            for group_id, offsets in plan.items()
            for partition, offset in offsets.items()
        ]
        print_table({"GROUP": 15, "TOPIC": 15, "PARTITION": 10, "NEW-OFFSET": 0}, rows, growing=("GROUP", "TOPIC"))


def csv_lines(plan: Plan) -> list[str]:
    """Return the lines of `--export`. They name the group only if there are several."""
    if len(plan) == 1:
        (offsets,) = plan.values()
        return [f"{partition.topic},{partition.partition},{offset}" for partition, offset in offsets.items()]
    return [plan_line(group_id, partition, plan[group_id][partition]) for group_id in sorted(plan) for partition in plan[group_id]]


async def _planned(admin: AdminClient, group_id: str, group_ids: Sequence[str], options: Options) -> dict[TopicPartition, int]:
    committed = (await admin.committed_offsets([group_id])).single()
    target = reset_target(options, group_id, group_ids)
    if isinstance(target, ToGiven):
        partitions = list(target.offsets)
    elif options.has("all-topics"):
        partitions = list(committed)
    else:
        partitions, missing = await selected_partitions(admin, options.values("topic"))
        if missing:
            raise BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    found = await admin.plan_offsets(target, partitions, committed)
    for warning in found.warnings:
        print(f"warning: {warning}", file=sys.stderr)
    return found.offsets


def reset_target(options: Options, group_id: str, group_ids: Sequence[str]) -> ResetTarget:
    """Return the reset target that the options specify. Raises OptionMistake."""
    for name, target in _TARGETS.items():
        if options.has(name):
            return target
    offset, count = options.number("to-offset"), options.number("shift-by")
    if offset is not None:
        return ToOffset(offset)
    if count is not None:
        return ShiftBy(count)
    if options.has("to-datetime"):
        # ListOffsets has no times before 1970: -1 and -2 mean latest and earliest.
        return ToTimestamp(max(_span(timestamp_ms, options.value("to-datetime")), 0))
    if options.has("by-duration"):
        return ToTimestamp(max(time.time_ns() // 1_000_000 - _span(duration_ms, options.value("by-duration")), 0))
    try:
        return ToGiven(read_plan(Path(options.value("from-file") or ""), group_ids).get(group_id, {}))
    except CommandFailed as failure:
        raise OptionMistake(failure.what, failure.why) from failure


def _span(read: Callable[[str], int], text: str | None) -> int:
    try:
        return read(text or "")
    except argparse.ArgumentTypeError as error:
        raise OptionMistake(str(error)) from error


async def selected_partitions(admin: AdminClient, topics: Sequence[str]) -> tuple[list[TopicPartition], list[str]]:
    """Resolve `TOPIC` and `TOPIC:0,1` to partitions, and also return the missing topics. Raises OptionMistake."""
    try:
        selections: list[PartitionSelection] = [partition_selection(text) for text in topics]
    except argparse.ArgumentTypeError as error:
        raise OptionMistake(str(error)) from error
    whole = [one.topic for one in selections if one.partitions is None]
    known = (await admin.describe_topics(whole)).topics if whole else {}
    missing = [name for name in whole if name not in known or known[name].error_code != ErrorCode.NONE]
    numbers = {name: tuple(topic.partitions) for name, topic in known.items()}
    found = [TopicPartition(one.topic, number) for one in selections for number in one.partitions or numbers.get(one.topic, ())]
    return list(dict.fromkeys(found)), missing


async def delete_offsets(admin: AdminClient, group_id: str, topics: Sequence[str]) -> None:
    """Delete the committed offsets of topics, and print each partition's result. Raises ClientError or OptionMistake."""
    partitions, missing = await selected_partitions(admin, topics)
    errors: dict[TopicPartition, ClientError | None] = {
        TopicPartition(name, _UNKNOWN_PARTITION): BrokerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) for name in missing
    }
    refusal: ClientError | None = None
    try:
        errors |= await admin.delete_offsets(group_id, partitions)
    except BrokerError as error:
        refusal = error
        errors |= dict.fromkeys(partitions, error)
    if refusal is not None:
        print(f"\nError: {sentence(refusal)}")
    elif any(errors.values()):
        print("\nError: Encountered some partition-level error, see the follow-up details.")
    else:
        print(f"Request succeeded for deleting offsets from group {group_id}.")
    rows = [
        {
            "TOPIC": partition.topic,
            "PARTITION": partition.partition if partition.partition != _UNKNOWN_PARTITION else "Not Provided",
            "STATUS": "Successful" if error is None else f"Error: {exception(error)}",
        }
        for partition, error in sorted(errors.items(), key=lambda item: item[0])
    ]
    print_table({"TOPIC": 15, "PARTITION": 10, "STATUS": 15}, rows, growing=("TOPIC",))
