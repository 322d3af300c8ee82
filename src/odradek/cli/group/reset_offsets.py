"""`odradek group reset-offsets`: resets the committed offsets of groups without members (`kafka-consumer-groups --reset-offsets`).

The command shows the new offsets and commits them after confirmation or with `--yes` (Kafka's `--execute`). `--dry-run` only shows them. A
group with members is rejected, because the members would overwrite the new offsets with their next commit. For a share group,
the command sets the start offsets. A group that does not exist is created with the type that `--type` or its group settings specify.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.common.durations import span_type, timestamp_ms
from odradek.cli.common.partition_arguments import partition_selection, refuse_unusable, selected
from odradek.cli.group.arguments import add_group_arguments, named_groups, refused_for_members
from odradek.cli.group.reset_file import OffsetsByGroup, plan_line, read_plan
from odradek.cli.output.report import OUTPUTS
from odradek.cli.output.table import TABLE, lines_of, terminal_width
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.protection import add_force_argument, check_group_change
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.any_type import describe_groups, share_starts
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.group_description import SHARE
from odradek.client.admin.core.offset_calls import CommittedByPartition, ErrorByPartition
from odradek.client.admin.core.offset_plan import (
    OffsetPlan,
    ResetTarget,
    ShiftBy,
    ToCurrent,
    ToEarliest,
    ToGiven,
    ToLatest,
    ToOffset,
    ToTimestamp,
)
from odradek.client.errors import BrokerError, ClientError, NoBrokersAvailable, OperationTimedOut, UnsupportedByBroker
from odradek.config.resource_type import ConfigSource, ResourceType

CSV: Final = "csv"
_COLUMNS: Final = ("group", "topic", "partition", "current_offset", "new_offset")


@dataclass(slots=True)
class _GroupPlan:
    group_id: str
    committed: CommittedByPartition
    plan: OffsetPlan
    is_share_group: bool


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s GROUP... (--topic TOPIC[:P,...] | --all-topics) WHERE-TO [options]"
    add_group_arguments(parser)
    scope = parser.add_argument_group("which partitions").add_mutually_exclusive_group()
    scope.add_argument("--topic", type=partition_selection, action="append", default=[], metavar="TOPIC[:P,...]", help="can be repeated")
    scope.add_argument("--all-topics", action="store_true", help="every partition with a committed offset")
    where = parser.add_argument_group("target offset").add_mutually_exclusive_group(required=True)
    where.add_argument("--to-earliest", dest="target", action="store_const", const=ToEarliest(), help="the log start offset")
    where.add_argument("--to-latest", dest="target", action="store_const", const=ToLatest(), help="the end")
    where.add_argument("--to-current", dest="target", action="store_const", const=ToCurrent(), help="the committed offset, else the end")
    where.add_argument("--to-offset", dest="target", type=_to_offset, metavar="N", help="clamped to the available range")
    where.add_argument("--shift-by", dest="target", type=_shift_by, metavar="N", help="from the committed offset; may be negative")
    where.add_argument(
        "--to-datetime",
        dest="target",
        type=_to_datetime,
        metavar="TIME",
        help="ISO 8601, as in 2026-01-31T12:00Z",
    )
    where.add_argument("--by-duration", type=span_type(unit=None), metavar="SPAN", help="this long ago: 90m, 7d, PT2H")
    where.add_argument("--from-file", type=Path, metavar="FILE", help="CSV, as -o csv prints it")
    parser.add_argument(
        "--type",
        type=str.lower,
        choices=("consumer", "share"),
        metavar="TYPE",
        help="the type of a new group: consumer or share",
    )
    add_force_argument(parser)
    add_cluster_arguments(parser, outputs=(*OUTPUTS, CSV))
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    has_scope = bool(options.topic) or options.all_topics
    if not has_scope and options.from_file is None:
        raise CommandFailed("no partitions selected; add --topic TOPIC, TOPIC:0,1 or --all-topics", code=ExitCode.WRONG_USAGE)
    if has_scope and options.from_file is not None:
        raise CommandFailed("--from-file specifies the partitions; omit --topic and --all-topics", code=ExitCode.WRONG_USAGE)

    async def effect(admin: AdminClient) -> Report:
        group_ids = await named_groups(admin, options)
        if not group_ids:
            return Report(notes=["none: no consumer groups"])
        await check_group_change(admin, options, group_ids, "reset")
        given = read_plan(options.from_file, group_ids) if options.from_file is not None else None
        plans, failures = await _plans(admin, options, group_ids, given)
        if not options.dry_run and plans:
            if not options.yes:
                # Print the plan to stderr, like the prompt. stdout is for the result.
                for line in _lines(TABLE, plans, {}):
                    print(line, file=sys.stderr)
            if not is_wanted(options, "Commit these offsets?"):
                return not_wanted()
        report = await _carried_out(admin, options, plans)
        if not options.yes and not options.dry_run and options.output == TABLE and terminal_width() is not None and not report.failures:
            # The plan was already shown with the prompt.
            report.lines = ["committed"] if plans else []
        report.failures = failures + report.failures
        return report

    return change(options, effect)


def _to_offset(text: str) -> ToOffset:
    return ToOffset(_number(text))


def _shift_by(text: str) -> ShiftBy:
    return ShiftBy(_number(text))


def _to_datetime(text: str) -> ToTimestamp:
    return _to_moment(timestamp_ms(text))


def _to_moment(moment_ms: int) -> ToTimestamp:
    # ListOffsets has no times before 1970: -1 and -2 mean latest and earliest.
    return ToTimestamp(max(moment_ms, 0))


def _number(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number") from None


async def _plans(
    admin: AdminClient, options: argparse.Namespace, group_ids: Sequence[str], given: OffsetsByGroup | None
) -> tuple[list[_GroupPlan], list[CommandFailed]]:
    """Return the offsets to commit for each group, and the failures of rejected groups. Changes nothing."""
    described_groups = await describe_groups(admin, group_ids)
    shared = [group_id for group_id, group in described_groups.done.items() if group.type == SHARE]
    missing = [group_id for group_id, error in described_groups.refused.items() if _is_missing(error)]
    new_shared = await _new_share_groups(admin, missing, options.type)
    committed = (await admin.committed_offsets([group_id for group_id in group_ids if group_id not in shared])).all()
    # --all-topics includes a share group's partitions that have no start offset yet, unless the target is relative to that offset.
    is_absolute = not isinstance(options.target, ToCurrent | ShiftBy)
    # A partition whose start offset cannot be read must not look unused, because --to-current would move it to the end.
    committed |= await share_starts(admin, shared, include_unstarted=is_absolute, require_all=True)
    plans: list[_GroupPlan] = []
    failures: list[CommandFailed] = []
    for group_id in group_ids:
        try:
            refusal = described_groups.refused.get(group_id)
            # A missing group is fine, because storing its offsets creates it.
            if refusal is not None and not _is_missing(refusal):
                raise refusal
            if refusal is None and options.type is not None and (options.type == "share") != (group_id in shared):
                raise ClientError(f"it exists as a {described_groups.done[group_id].type.lower()} group; omit --type, or delete the group")
            if refusal is None and described_groups.done[group_id].has_members:
                group = described_groups.done[group_id]
                error = BrokerError(ErrorCode.NON_EMPTY_GROUP, f"it is {group.state}, and its members would overwrite the offsets")
                failures.append(await refused_for_members(admin, f'cannot reset group "{group_id}"', error, group))
                continue
            plan = await _plan(admin, options, group_id, committed[group_id], given)
            current = {partition: one for partition, one in committed[group_id].items() if one.offset >= 0}
            plans.append(_GroupPlan(group_id, current, plan, is_share_group=group_id in shared or group_id in new_shared))
        except OperationTimedOut, NoBrokersAvailable:
            raise
        except ClientError as error:
            failures.append(failed(f'cannot reset group "{group_id}"', error))
    for one in plans:
        for warning in one.plan.warnings:
            print(f"warning: {warning}", file=sys.stderr)
    return plans, failures


def _is_missing(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.GROUP_ID_NOT_FOUND


async def _new_share_groups(admin: AdminClient, missing: list[str], given_type: str | None) -> list[str]:
    """Return the missing groups that are to be created as share groups."""
    if given_type is not None or not missing:
        return missing if given_type == "share" else []
    # A group whose settings the user may not describe, or a broker without group settings, gets a consumer group.
    try:
        described = await admin.settings.describe([Resource(ResourceType.GROUP, group_id) for group_id in missing])
    except BrokerError, UnsupportedByBroker:
        return []
    return [
        resource.name
        for resource, settings in described.done.items()
        if any(name.startswith("share.") and value.source == ConfigSource.GROUP for name, value in settings.items())
    ]


async def _plan(
    admin: AdminClient, options: argparse.Namespace, group_id: str, committed: CommittedByPartition, given: OffsetsByGroup | None
) -> OffsetPlan:
    target = _target(options, group_id, given)
    if isinstance(target, ToGiven):
        names = {partition.topic for partition in target.offsets}
    else:
        names = {selection.topic for selection in options.topic} or {partition.topic for partition in committed}
    cluster = await admin.describe_topics(names)
    if isinstance(target, ToGiven):
        partitions = list(target.offsets)
    else:
        partitions = list(committed) if options.all_topics else selected(options.topic, cluster)
    if not partitions:
        raise ClientError("it has no committed offsets" if options.all_topics else "it is not in the file")
    refuse_unusable(partitions, cluster)
    return await admin.plan_offsets(target, partitions, committed)


def _target(options: argparse.Namespace, group_id: str, given: OffsetsByGroup | None) -> ResetTarget:
    if given is not None:
        return ToGiven(given.get(group_id, {}))
    if options.by_duration is not None:
        return _to_moment(time.time_ns() // 1_000_000 - options.by_duration)
    target: ResetTarget = options.target
    return target


async def _carried_out(admin: AdminClient, options: argparse.Namespace, plans: Sequence[_GroupPlan]) -> Report:
    """Commit the plans unless `--dry-run` is set, and report the committed offsets."""
    report = Report()
    errors_by_group: dict[str, ErrorByPartition] = {}
    done: list[_GroupPlan] = []
    for one in plans:
        if not options.dry_run:
            try:
                store = admin.share_groups.set_starts if one.is_share_group else admin.commit_offsets
                errors_by_group[one.group_id] = dict(await store(one.group_id, one.plan.offsets))
            except BrokerError as error:
                report.failures.append(failed(f'cannot reset group "{one.group_id}"', error))
                continue
        done.append(one)
    for group_id, errors in errors_by_group.items():
        report.failures += [
            failed(f'cannot reset {partition} of group "{group_id}"', error) for partition, error in errors.items() if error is not None
        ]
    report.lines = _lines(options.output, done, errors_by_group)
    report.done_count = sum(_is_done(errors_by_group, one.group_id, partition) for one in done for partition in one.plan.offsets)
    return report


def _is_done(errors_by_group: Mapping[str, ErrorByPartition], group_id: str, partition: TopicPartition) -> bool:
    return errors_by_group.get(group_id, {}).get(partition) is None


def _lines(output: str, plans: Sequence[_GroupPlan], errors_by_group: Mapping[str, ErrorByPartition]) -> list[str]:
    changes = [
        (one, partition, offset)
        for one in plans
        for partition, offset in one.plan.offsets.items()
        if _is_done(errors_by_group, one.group_id, partition)
    ]
    if output == CSV:
        return [plan_line(one.group_id, partition, offset) for one, partition, offset in changes]
    rows = [
        {
            "group": one.group_id,
            "topic": partition.topic,
            "partition": partition.partition,
            "current_offset": one.committed[partition].offset if partition in one.committed else None,
            "new_offset": offset,
        }
        for one, partition, offset in changes
    ]
    return lines_of(output, _COLUMNS, rows) if rows else []
