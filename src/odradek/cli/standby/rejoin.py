"""`odradek standby rejoin`: makes the old primary a standby of the new one. On a standby, it updates the primary's address and credentials.

The cluster stores the request and carries it out. This command only shows the progress, so it can be interrupted and repeated.
"""

from __future__ import annotations

import argparse
import json

from odradek.base.units import age_text
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.cli.standby.primary import link_of, primary_status
from odradek.cli.standby.role import required_status, wait_for
from odradek.cli.standby.saved import saved_report
from odradek.cli.standby.status import copying_step, halted
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import CredentialsRejected
from odradek.protocol.standby import StandbyStatus


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("primary", metavar="PRIMARY", help="the context of the new primary, whose credentials this cluster stores")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    link = link_of(options.primary)

    async def rejoin(admin: AdminClient) -> Report:
        own, primary = await required_status(admin), await primary_status(options.primary, link)
        if primary.cluster_id == own.cluster_id:
            raise CommandFailed(f"context {options.primary} names this cluster itself", help_line="select the old primary with --context")
        is_following = own.role == "standby" and own.peer_id in ("", primary.cluster_id)
        if is_following:
            plan = f"This standby follows {link.servers} with the credentials of context {options.primary}."
        else:
            plan = f"Cluster {own.cluster_id} becomes a read-only standby of cluster {primary.cluster_id} at {link.servers}."
        if own.accepts_writes:
            plan += " It is a primary now, and will reject the writes of its clients."
        if is_following and own.is_full:
            plan += " Its disk is full, so it gives up its point, and copies the compacted topics again. It has no point until then."
        if not is_following or own.is_halted:
            plan += " The records that only this cluster has are moved from its topics to files."
        await admin.standby.follow(link.servers, link.settings, is_dry_run=True)
        if options.dry_run:
            return Report(notes=[plan, "dry run: nothing was changed"])
        if not is_wanted(options, f"{plan}\nRejoin?"):
            return not_wanted()
        # This connects to every broker while the command's password is still valid. The rejoin can replace it with the primary's.
        await saved_report(admin, options.output)
        await admin.standby.follow(link.servers, link.settings)
        help_line = "the rejoin continues. Repeat the command to wait, or watch `odradek standby status`"
        try:
            status = await wait_for(admin, _has_point, copying_step, stall_ms=options.timeout, unfinished_help=help_line)
            return await _outcome(admin, status, options.output)
        except CredentialsRejected as error:
            raise CommandFailed(
                "the rejoin continues, but this cluster no longer accepts the command's password",
                why="it has copied the primary's users and passwords",
                help_line="save this cluster's context with the password that the primary has, and repeat the command",
            ) from error

    return change(options, rejoin)


def _has_point(status: StandbyStatus) -> bool:
    if status.is_halted:
        raise halted(status)
    return status.role == "standby" and status.point_ms is not None and not status.is_rejoining and not status.problem


async def _outcome(admin: AdminClient, status: StandbyStatus, output: str) -> Report:
    report = await saved_report(admin, output)
    if output == JSON:
        report.lines = [json.dumps({**status.to_json(), "saved": list(map(json.loads, report.lines))}, ensure_ascii=False)]
    else:
        age = age_text(status.point_age_ms or 0)
        report.lines.insert(0, f"cluster {status.cluster_id} is a standby of cluster {status.peer_id}; its consistent point is {age} old")
    report.notes = [*report.notes, *(f"warning: {warning}" for warning in status.warnings)]
    report.done_count = 1
    return report
