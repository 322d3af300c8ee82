"""`odradek standby remove`: makes a primary forget a standby that will not return."""

from __future__ import annotations

import argparse
import json

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.cli.standby.role import required_status
from odradek.client.admin.admin_client import AdminClient


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("standby", metavar="CLUSTER_ID", help="the standby's cluster id, as `standby status` shows it on the primary")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def remove(admin: AdminClient) -> Report:
        status = await required_status(admin)
        predecessors = [status.peer_id] if status.watches_predecessor else []
        known = sorted({*status.renewals_ms, *predecessors, *(status.sibling_ids if status.accepts_writes else ())})
        if options.standby not in known:
            help_line = f"its standbys are {', '.join(known)}" if known else "it has none; select the primary with --context"
            raise CommandFailed(f"cluster {options.standby} is not a standby of cluster {status.cluster_id}", help_line=help_line)
        plan = (
            f"Cluster {status.cluster_id} no longer keeps tombstones for cluster {options.standby}, or waits for it after a restart. "
            "If that standby still runs, it stops following until you rejoin it, and its promotion does not stop this cluster."
        )
        if options.standby in status.sibling_ids:
            plan = f"Cluster {status.cluster_id} no longer checks whether cluster {options.standby} also accepts writes."
        if options.standby in predecessors:
            plan += " It was the primary before. If it accepts writes, this cluster no longer stops it, and neither cluster reports that."
        await admin.standby.remove(options.standby, is_dry_run=True)
        if options.dry_run:
            return Report(notes=[plan, "dry run: nothing was changed"])
        if not is_wanted(options, f"{plan}\nRemove it?"):
            return not_wanted()
        await admin.standby.remove(options.standby)
        line = json.dumps({"removed": options.standby}) if options.output == JSON else f"removed the standby {options.standby}"
        return Report([line], done_count=1)

    return change(options, remove)
