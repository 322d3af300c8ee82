"""`odradek standby promote`: makes a standby the primary.

The cluster stores the request and carries it out, so the command can be repeated. A planned switch keeps the primary read-only, so the
command cancels it when it fails or is interrupted.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
from typing import Final

from odradek.base.units import age_text, time_text
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.standby.role import required_status, wait_for
from odradek.cli.standby.status import halted
from odradek.cli.standby.status_text import incomplete_text, is_predecessor_running, peer_text
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import ClientError
from odradek.protocol.standby import StandbyStatus

_PLANNED_HELP: Final = "repeat the command, perhaps with a longer --timeout. If the primary is lost, add --force"
_CANCEL_HELP: Final = (
    "the standby keeps trying. To resume the primary's writes without it, run `odradek standby promote --force` on the primary"
)
_FORCED_HELP: Final = "the promotion continues. Repeat the command to wait, and check `odradek cluster status`"
# A standby whose point is younger has just had a response from its primary.
_RECENT_POINT_MS: Final = 10_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    how = parser.add_mutually_exclusive_group()
    how.add_argument(
        "--force", action="store_true", help="the primary is lost: return to the consistent point, and stop the primary if it runs"
    )
    how.add_argument("--detach", action="store_true", help="like --force, but the primary keeps running, as in a drill")
    how.add_argument("--cancel", action="store_true", help="cancel a promotion that is waiting, and resume the primary's writes")
    parser.add_argument("--allow-inconsistent", action="store_true", help="with --force: accept a standby that has no point yet")
    parser.add_argument(
        "--later-point", action="store_true", help="with --force: use the later point, which may lack some partitions' records"
    )
    parser.add_argument("--discard-unsaved", action="store_true", help="with --force: do not save the records after the point in files")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    forced_options = {
        "--allow-inconsistent": options.allow_inconsistent,
        "--later-point": options.later_point,
        "--discard-unsaved": options.discard_unsaved,
    }
    for name, is_given in forced_options.items():
        if is_given and not (options.force or options.detach):
            raise CommandFailed(f"{name} applies only to --force and --detach", code=ExitCode.WRONG_USAGE)
    return change(options, lambda admin: (_cancel if options.cancel else _promote)(admin, options))


async def _promote(admin: AdminClient, options: argparse.Namespace) -> Report:
    before = await required_status(admin)
    if before.accepts_writes:
        if before.promoted_ms is None:
            raise CommandFailed("this cluster is a primary, and has never been a standby", help_line="select the standby with --context")
        return _outcome(before, options)
    is_forced = options.force or options.detach
    plan = _plan(before, options)
    if options.dry_run:
        return Report(notes=[plan, "dry run: nothing was changed"])
    if not is_wanted(options, f"{plan}\nPromote this cluster?"):
        return not_wanted()
    if options.yes and is_forced and before.role == "standby" and options.output != JSON:
        print(plan, file=sys.stderr)
    if before.request == "cancel" and not is_forced:
        await _until_cancelled(admin, options.timeout)
    try:
        after = await _carry_out(admin, options)
    except CommandFailed, asyncio.CancelledError:
        if not is_forced:
            await _abandon_switch(admin)
        raise
    if before.role == "stopped":
        line = (
            json.dumps(after.to_json(), ensure_ascii=False)
            if options.output == JSON
            else f"cluster {after.cluster_id} accepts writes again"
        )
        return Report([line], notes=[f"warning: {_two_primaries(before)}"])
    return _outcome(after, options)


async def _carry_out(admin: AdminClient, options: argparse.Namespace) -> StandbyStatus:
    is_forced = options.force or options.detach
    await admin.standby.promote(
        force=is_forced,
        detach=options.detach,
        allow_inconsistent=options.allow_inconsistent,
        later_point=options.later_point,
        discard_unsaved=options.discard_unsaved,
    )
    has_started = False

    def is_done(status: StandbyStatus) -> bool:
        nonlocal has_started
        if status.role == "standby":
            if status.is_halted and status.request != "forced":
                raise CommandFailed(
                    "the planned switch cannot finish", why=status.problem, help_line="`odradek standby status` shows the choices"
                )
            if status.request == "cancel" or (has_started and not status.request):
                raise CommandFailed("the promotion was cancelled", why=status.problem or None)
            has_started |= bool(status.request)
        return status.accepts_writes

    help_line = _FORCED_HELP if is_forced else _PLANNED_HELP
    return await wait_for(admin, is_done, _step, stall_ms=options.timeout, unfinished_help=help_line)


async def _abandon_switch(admin: AdminClient) -> None:
    try:
        # Another operator may have forced the promotion meanwhile.
        if (await required_status(admin)).request == "planned":
            await admin.standby.cancel_promotion()
            print("the switch is cancelled; the primary accepts writes as soon as the standby has reached it", file=sys.stderr)
    except ClientError as error:
        print(f"the switch could not be cancelled, so check `odradek standby status`: {error}", file=sys.stderr)


async def _until_cancelled(admin: AdminClient, stall_ms: int) -> StandbyStatus:
    step = "resuming the primary's writes"
    return await wait_for(admin, lambda status: not status.request, lambda _: step, stall_ms=stall_ms, unfinished_help=_CANCEL_HELP)


def _plan(status: StandbyStatus, options: argparse.Namespace) -> str:
    """What the promotion will do. Raises CommandFailed if it is not possible."""
    is_forced = options.force or options.detach
    if status.role == "promoting" or (status.request == "forced" and not is_forced):
        return "A promotion is already in progress."
    if status.role == "stopped":
        if not is_forced:
            raise CommandFailed(
                f"this cluster was stopped for its standby {status.peer_id}, which may be accepting writes",
                help_line="make it a standby with `odradek standby rejoin`. If the other cluster is lost, add --force",
            )
        return f"This cluster accepts writes again, but {_two_primaries(status)}."
    if not is_forced:
        if status.is_halted:
            raise halted(status)
        return f"The primary, {peer_text(status)}, becomes read-only. This cluster copies the remaining records, and takes over."
    return " ".join(filter(None, (_point_plan(status, options), _primary_plan(status, options))))


def _point_plan(status: StandbyStatus, options: argparse.Namespace) -> str:
    """Which records a forced promotion keeps."""
    if options.later_point and status.later_point_ms is None:
        raise CommandFailed(
            "this standby has no later point",
            why="it records one only while some partitions hold its consistent point back",
            help_line="omit --later-point",
        )
    if status.point_ms is None or status.point_age_ms is None:
        if not options.allow_inconsistent:
            raise CommandFailed(
                "this standby has no consistent point yet",
                why="it has not finished its first copy, so it can have parts of transactions, and offsets without their records",
                help_line="add --allow-inconsistent to promote it anyway",
            )
        return "This cluster has no consistent point, and takes over with the records that it has."
    fate = "discarded" if options.discard_unsaved else "saved in files"
    loss = f"It loses what the primary has accepted since. The later records that it has copied are {fate}."
    if status.trimmed_topics:
        loss += f" A disk was full, so it also lacks what the primary has deleted since, as in {', '.join(status.trimmed_topics)}."
    point = f"consistent point of {time_text(status.point_ms)}, which is {age_text(status.point_age_ms)} old"
    if status.later_point_ms is None:
        return f"This cluster returns to its {point}. {loss}"
    later_age = age_text(max(0, status.point_ms + status.point_age_ms - status.later_point_ms))
    later = f"later point of {time_text(status.later_point_ms)}, which is {later_age} old and {incomplete_text(status)}"
    if not options.later_point:
        return f"This cluster returns to its {point}. {loss} With --later-point, it would return to its {later}."
    return (
        f"This cluster returns to its {later}. Transactions and committed offsets that involve those partitions can be incomplete. "
        f"Settings, users, ACLs and deleted topics return to the {point}. {loss}"
    )


def _primary_plan(status: StandbyStatus, options: argparse.Namespace) -> str:
    """What a forced promotion does to the primary."""
    if not status.peer_id:
        return ""
    if options.detach or status.is_halted:
        return f"The primary, {peer_text(status)}, is not stopped. If it runs, both clusters accept writes."
    plan = f"The primary, {peer_text(status)}, becomes read-only as soon as this cluster reaches it; --detach would leave it running."
    if status.point_ms is not None and status.point_age_ms is not None:
        silent_ms = status.point_ms + status.point_age_ms - (status.later_point_ms or status.point_ms)
        if silent_ms < _RECENT_POINT_MS:
            plan += f" It responded {age_text(max(0, silent_ms))} ago, so it may be healthy."
    return plan


def _two_primaries(stopped: StandbyStatus) -> str:
    return f"nothing stops cluster {stopped.peer_id}. If it was promoted and still runs, there are two primaries, and their topics diverge"


def _step(status: StandbyStatus) -> str:
    if status.role != "standby":
        return "starting a new history"
    if status.unsaved_partitions_count:
        return f"saving the records after the point, with {status.unsaved_partitions_count:,} partitions left"
    if status.request != "planned":
        return "checking that the brokers have the point"
    return f"copying the last {status.lag_records:,} records" if status.lag_records else "stopping the primary's writes"


def _outcome(status: StandbyStatus, options: argparse.Namespace) -> Report:
    if options.output == JSON:
        return Report([json.dumps(status.to_json(), ensure_ascii=False)])
    if status.was_planned:
        result = "no record was lost"
    elif status.point_ms is None or status.point_age_ms is None:
        result = "it had no consistent point"
    elif status.later_point_ms is not None:
        age = age_text(status.point_age_ms)
        result = f"it returned to the later point of {time_text(status.point_ms)}, which was {age} old and {incomplete_text(status)}"
    else:
        result = f"it returned to the consistent point of {time_text(status.point_ms)}, which was {age_text(status.point_age_ms)} old"
    notes = [f"warning: {warning}" for warning in status.warnings]
    if status.saved_records_count:
        notes.append(f"It has saved the {status.saved_records_count:,} records after the point. `odradek standby saved` lists the files.")
    if status.later_point_ms is not None:
        notes.append("A transaction in those partitions may have lost its marker. Check with `odradek transaction find-hanging`.")
    if is_predecessor_running(status):
        notes.append(f"The old primary at {status.peer_servers} becomes read-only as soon as this cluster can reach it.")
    if status.was_planned or status.is_predecessor_stopped or is_predecessor_running(status):
        notes.append("Next: restart the applications with this cluster's address, and run `odradek standby rejoin` for the old primary.")
    return Report([f"cluster {status.cluster_id} is the primary; {result}"], notes=notes)


async def _cancel(admin: AdminClient, options: argparse.Namespace) -> Report:
    status = await required_status(admin)
    if status.role != "standby":
        raise CommandFailed("there is no promotion to cancel", why="this cluster is not a standby, or has started to truncate its logs")
    if options.dry_run:
        return Report(notes=["The primary accepts writes again.", "dry run: nothing was changed"])
    if not is_wanted(options, "Cancel the switch, and resume the primary's writes?"):
        return not_wanted()
    await admin.standby.cancel_promotion()
    status = await _until_cancelled(admin, options.timeout)
    if options.output == JSON:
        return Report([json.dumps(status.to_json(), ensure_ascii=False)])
    return Report([f"cluster {status.cluster_id} stays a standby"])
