"""`odradek user delete`: deletes SCRAM credentials, so that they can no longer authenticate. The user's ACLs are kept."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.user.arguments import COLUMNS, add_mechanism_argument, chosen_mechanisms, credential_rows, user_name
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("users", nargs="+", type=user_name, metavar="USER")
    add_mechanism_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    names = list(dict.fromkeys(options.users))

    async def effect(admin: AdminClient) -> Report:
        found = await admin.users.list(names)
        chosen = {
            name: {one: found[name][one] for one in chosen_mechanisms(options) if one in found[name]} for name in names if name in found
        }
        chosen = {name: credentials for name, credentials in chosen.items() if credentials}
        failures = [CommandFailed(f"user {name} has no such SCRAM credentials") for name in names if name not in chosen]
        if chosen and not options.dry_run and not is_wanted(options, f"Delete the credentials of {', '.join(chosen)}?"):
            return not_wanted()
        rows: list[dict[str, object]] = []
        for name, credentials in chosen.items():
            try:
                if not options.dry_run:
                    await admin.users.delete_password(name, list(credentials))
            except BrokerError as error:
                failures.append(failed(f"cannot delete user {name}", error))
                continue
            rows += credential_rows(name, credentials, "would be deleted" if options.dry_run else "deleted")
        lines = lines_of(options.output, (*COLUMNS, "result"), rows) if rows else []
        return Report(lines, failures, done_count=len(rows))

    return change(options, effect)
