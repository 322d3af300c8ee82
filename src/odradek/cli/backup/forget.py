"""`odradek backup forget`: makes a cluster forget a backup. A service that still runs then starts a new copy. The bucket is not changed."""

from __future__ import annotations

import argparse
import json

from odradek.base.error_codes import ErrorCode
from odradek.cli.backup.bucket_options import backup_url
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError
from odradek.metadata.backup_leases import BACKUP, lease_key
from odradek.protocol.standby import BACKUP_TAKEOVER_MS


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", type=backup_url, metavar="URL", help="as `odradek status` shows it")
    parser.add_argument("--force", action="store_true", help="also while its service runs, which starts a new copy")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def forget(admin: AdminClient) -> Report:
        status = await admin.standby.status()
        backups = () if status is None else status.backups or ()
        backup = next((backup for backup in backups if BACKUP + backup.id == lease_key(options.url)), None)
        if backup is None:
            urls = ", ".join(backup.url for backup in backups if backup.url)
            raise CommandFailed(f"this cluster has no backup at {options.url}", help_line=f"it backs up to {urls}" if urls else None)
        if backup.is_running and backup.silence_ms < BACKUP_TAKEOVER_MS and not options.force:
            help_line = "stop it first, or add --force to make it copy everything again"
            raise CommandFailed(f"a service still writes the backup at {options.url}", help_line=help_line)
        plan = (
            f"The cluster no longer reports the backup at {options.url}, or keeps tombstones for it. Its points stay in the bucket. "
            "A service for this URL, now or later, copies everything again and reuses no object."
        )
        await _check_request(admin, options)
        if options.dry_run:
            return Report(notes=[plan, "dry run: nothing was changed"])
        if not is_wanted(options, f"{plan}\nForget it?"):
            return not_wanted()
        await admin.standby.forget_backup(options.url, is_forced=options.force)
        line = json.dumps({"forgotten": options.url}) if options.output == JSON else f"forgot the backup at {options.url}"
        return Report([line], done_count=1)

    return change(options, forget)


async def _check_request(admin: AdminClient, options: argparse.Namespace) -> None:
    try:
        await admin.standby.forget_backup(options.url, is_forced=options.force, is_dry_run=True)
    except BrokerError as error:
        if error.code != ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        raise CommandFailed("only an administrator can forget a backup, with Alter and AlterConfigs on the cluster") from error
