"""`odradek user password`: changes an existing user's password. Authenticated connections stay open."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.cli.user.arguments import COLUMNS, add_mechanism_argument, chosen_mechanisms, credential_rows, user_name
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.credential_calls import ITERATIONS_DEFAULT


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("user", type=user_name, metavar="USER")
    add_password_arguments(parser)
    add_mechanism_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    name = options.user

    async def effect(admin: AdminClient) -> Report:
        present = (await admin.users.list([name])).get(name)
        if present is None:
            help_line = f"`odradek user create {name}` creates the user"
            return Report(failures=[CommandFailed(f"user {name} has no SCRAM credentials", help_line=help_line)])
        # By default, change only the mechanisms that the user already has.
        mechanisms = [one for one in chosen_mechanisms(options) if one in present or options.mechanism is not None]
        if not options.dry_run:
            password = given_password(options, name)
            if not is_wanted(options, f"Clients of {name} will no longer be able to authenticate with the old password. Change it?"):
                return not_wanted()
            await admin.users.set_password(name, password, mechanism=mechanisms)
        rows = credential_rows(name, dict.fromkeys(mechanisms, ITERATIONS_DEFAULT), "would be changed" if options.dry_run else "changed")
        return Report(lines_of(options.output, (*COLUMNS, "result"), rows))

    return change(options, effect)
