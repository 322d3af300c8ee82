"""`odradek mirror failover`: fails consumer groups over to the target cluster, each at the record that it would have read next.

Single groups move while the flow keeps running. With `--all`, or if a source whose topic names are kept is lost, the flow is fenced first.
"""

from __future__ import annotations

import argparse
import asyncio
import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.mirror.file import add_flow_arguments, chosen_flow
from odradek.cli.mirror.status import last_contact, problem_notes
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.mirror.core.flow import Flow
    from odradek.mirror.failover import GroupMove, MovePlan
    from odradek.mirror.failover_log import FailoverLog
    from odradek.mirror.lag import TopicLag

COLUMNS = ("group", "copy", "partition", "source_offset", "committed", "new_offset")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("group", nargs="*", metavar="GROUP")
    parser.add_argument("--all", action="store_true", help="move every group that the flow selects, and stop the flow")
    parser.add_argument("--force", action="store_true", help="with --all: proceed although the source has lag or active groups")
    add_flow_arguments(parser, is_file_an_option=True)
    add_output_argument(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if not options.group and not options.all:
        raise CommandFailed("no group is specified", help_line="name the groups, or pass --all", code=ExitCode.WRONG_USAGE)
    if options.force and not options.all:
        raise CommandFailed("--force applies only to --all", code=ExitCode.WRONG_USAGE)
    return asyncio.run(_failover(chosen_flow(options), options)).show()


async def _failover(flow: Flow, options: argparse.Namespace) -> Report:
    from odradek.client.admin.admin import Admin
    from odradek.mirror.failover import plan_moves
    from odradek.mirror.failover_log import FailoverLog

    groups = list(dict.fromkeys(options.group))
    plan = await plan_moves(flow, groups, with_all=options.all)
    async with Admin(settings=flow.target.admin()) as target:
        failovers = FailoverLog(flow, target)
        await failovers.catch_up()
        report, lags = await _report(flow, plan, options)
        if options.all and not options.force and failovers.fenced_ms is None and (refusal := _refusal(flow, plan, lags)):
            report.failures, report.done_count = [*report.failures, refusal], 0
            return report
        # The source may return with records that are older than those that the clients have since written under the same names.
        is_fencing = options.all or (plan.is_outage and flow.naming.keeps_names and report.done_count > 0)
        if options.dry_run or not (is_fencing or report.done_count):
            report.notes += [f"note: this would stop the flow {flow}"] if is_fencing else []
            return report
        _confirm(flow, plan, report, options, is_fencing=is_fencing)
        if is_fencing:
            await failovers.fence()
            # The mirror may have copied more records until now.
            plan = await plan_moves(flow, groups, with_all=options.all, outage=plan.lost if plan.is_outage else None)
            report, _ = await _report(flow, plan, options)
            report.notes.append(f"note: the flow {flow} has failed over, and copies nothing until `odradek mirror resume`")
        await _move(target, failovers, plan, report)
    return report


async def _report(flow: Flow, plan: MovePlan, options: argparse.Namespace) -> tuple[Report, Sequence[TopicLag]]:
    """Also returns the lag of the affected topics, if the source is reachable."""
    from odradek.client.admin.admin_client import wall_clock_ms
    from odradek.mirror.failover_risks import group_risks, listed, missing_in_target, platform_risks, transaction_risk
    from odradek.mirror.lag import stored_lags, topic_lags

    rows = [row for move in plan.moves for row in _rows(move)]
    none = "every group has already moved" if plan.moved_before else "no group has committed offsets in a replicated topic"
    report = listing(options.output, COLUMNS, rows, none=none)
    report.failures += [failed for move in plan.moves if (failed := _obstacle(move, flow.target.alias)) is not None]
    report.done_count = sum(move.is_possible for move in plan.moves)
    consumed = {place.copy.topic for move in plan.moves for place in move.places}

    def is_affected(topic: str, copy: str) -> bool:
        return copy in consumed or (options.all and not flow.naming.is_heartbeats(topic))

    risks = [*plan.warnings, *group_risks(flow, plan.moves)]
    lags = []
    if plan.lost is None:
        lags = [entry for entry in await topic_lags(flow, wall_clock_ms()) if is_affected(entry.topic, entry.copy)]
        late = [entry for entry in lags if entry.lag and not entry.is_service_state]
        notes = [*problem_notes(lags), *(f"note: {entry.lag} offsets of {entry.topic} are not replicated yet" for entry in late)]
        copies = [entry.copy for entry in lags if not entry.is_service_state]
        risks += [transaction_risk(flow)] if late and options.all else []
    else:
        stored = await stored_lags(flow)
        affected = [entry for entry in stored if is_affected(entry.topic, entry.copy)]
        notes = [f"note: {flow.source.alias} is unreachable ({plan.lost}): these offsets are from the last checkpoints"]
        notes += [f"warning: {last_contact(stored)}", *problem_notes(affected)]
        notes += [f"warning: at least {entry.lag} offsets of {entry.topic} were not replicated" for entry in affected if entry.lag]
        copies = [entry.copy for entry in affected]
        risks.append(transaction_risk(flow))
    if options.all:
        risks += platform_risks(flow, plan, copies)
        risks += await missing_in_target(flow, [move.group for move in plan.moves]) if plan.lost is None else []
    if plan.moved_before:
        notes.append(f"note: these groups have already moved, and keep their offsets unless you name them: {listed(plan.moved_before)}")
    report.notes += [*(f"warning: {risk}" for risk in risks), *notes]
    return report, lags


def _refusal(flow: Flow, plan: MovePlan, lags: Sequence[TopicLag]) -> CommandFailed | None:
    """A planned failover must not leave behind what the source can still deliver."""
    from odradek.mirror.failover_risks import listed

    source, what = flow.source.alias, "nothing was changed, because the flow would stop"
    if late := [entry.topic for entry in lags if entry.lag and not entry.is_service_state]:
        help_line = f"stop the producers of {source} and wait until `odradek mirror status` shows no lag, or pass --force"
        return CommandFailed(f"{what} before it has copied {listed(late)}", help_line=help_line)
    if active := [move.group for move in plan.moves if source in move.used_in]:
        return CommandFailed(f"{what} while groups consume in {source}: {listed(active)}", help_line="stop them, or pass --force")
    return None


def _confirm(flow: Flow, plan: MovePlan, report: Report, options: argparse.Namespace, *, is_fencing: bool) -> None:
    from odradek.mirror.failover_risks import listed

    if not options.yes:
        # The user decides with the risks in view.
        Report(notes=report.notes).show()
        report.notes = []
    groups = listed([move.group for move in plan.moves if move.is_possible]) or "no group"
    stop = f", and stop the flow {flow}" if is_fencing else ""
    confirm(options, f"Fail over {groups} to {flow.target.alias}{stop}?")


async def _move(target: AdminClient, failovers: FailoverLog, plan: MovePlan, report: Report) -> None:
    from odradek.client.errors import ClientError
    from odradek.mirror.failover import move

    moved = {}
    for planned in filter(lambda move: move.is_possible, plan.moves):
        errors = await move(target, planned)
        report.failures += [CommandFailed(f"the group {planned.group} was not moved: {error}") for error in errors]
        if not errors:
            moved[planned.group] = {place.copy: place.source_offset for place in planned.places}
    if not moved:
        return
    try:
        await failovers.record_groups(moved)
    except ClientError as error:
        report.notes.append(f"warning: the failover was not recorded ({error}), so --all would move these groups again")


def _rows(planned: GroupMove) -> list[dict[str, object]]:
    return [
        {
            "group": planned.group,
            "copy": place.copy.topic,
            "partition": place.copy.partition,
            "source_offset": place.source_offset,
            "committed": planned.there[place.copy].offset if place.copy in planned.there else None,
            "new_offset": place.copy_offset,
        }
        for place in planned.places
    ]


def _obstacle(planned: GroupMove, target: str) -> CommandFailed | None:
    """Return the reason why a group cannot fail over now, if any."""
    if not planned.places:
        return CommandFailed(
            f"the group {planned.group} has no offsets to translate", why="it has no committed offsets in replicated topics"
        )
    if planned.used_in:
        used_in = " and ".join(planned.used_in)
        return CommandFailed(
            f"the group {planned.group} has members in {used_in}", help_line="stop its consumers first, and start them in the target"
        )
    if planned.missing:
        return CommandFailed(
            f"the group {planned.group} has read further in {', '.join(planned.missing)} than {target} reaches",
            why="the topic was truncated, deleted or recreated since it was copied",
            help_line=f"set its offsets with odradek group reset-offsets {shlex.quote(planned.group)}",
        )
    return None
