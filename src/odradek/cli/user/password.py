"""`odradek user password`: changes an existing user's password. Brokers close the connections of the old one."""

from __future__ import annotations

import argparse
import shlex
from pathlib import Path

from odradek.base.path_checks import path_exists
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.node.security_folder import USER, change_user_password, security_folder_of
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.user.arguments import COLUMNS, add_mechanism_argument, chosen_mechanisms, credential_rows, user_name
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.credential_calls import ITERATIONS_DEFAULT


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("user", type=user_name, metavar="USER")
    add_password_arguments(parser)
    add_mechanism_argument(parser)
    parser.add_argument("--data", type=Path, metavar="DIR", help=f"for {USER} of `up --secure`: the node's data directory")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    name = options.user
    if options.data is not None:
        return _change_in_folder(options)

    async def effect(admin: AdminClient) -> Report:
        present = (await admin.users.list([name])).get(name)
        if present is None:
            help_line = f"`odradek user create {shlex.quote(name)}` creates the user"
            if name == USER:
                help_line = f"for the {USER} of `odradek up --secure`, run this on each node with --data DIR"
            return Report(failures=[CommandFailed(f"user {name} has no SCRAM credentials", help_line=help_line)])
        # By default, change only the mechanisms that the user already has.
        mechanisms = [one for one in chosen_mechanisms(options) if one in present or options.mechanism is not None]
        if not options.dry_run:
            password = given_password(options, name)
            if not is_wanted(options, f"Clients of {name} with the old password will lose their connections. Change it?"):
                return not_wanted()
            await admin.users.set_password(name, password, mechanism=mechanisms)
        rows = credential_rows(name, dict.fromkeys(mechanisms, ITERATIONS_DEFAULT), "would be changed" if options.dry_run else "changed")
        return Report(lines_of(options.output, (*COLUMNS, "result"), rows))

    return change(options, effect)


def _change_in_folder(options: argparse.Namespace) -> int:
    """The password of `up --secure` is in each node's files, so that it also works while the quorum is down."""
    folder = security_folder_of(options.data.absolute())
    if options.user != USER or options.mechanism is not None:
        raise CommandFailed(f"--data changes only the PLAIN password of {USER}", code=ExitCode.WRONG_USAGE)
    if not path_exists(folder.properties):
        raise CommandFailed(f"{folder.properties} does not exist", help_line="pass the --data directory of `odradek up --secure`")
    notes = []
    if not options.dry_run:
        password = given_password(options, USER)
        if not is_wanted(options, f"Change the password in {folder.directory}?"):
            raise CommandFailed("nothing was changed", help_line="confirm the change, or add --yes")
        change_user_password(folder, password)
        notes = [f"note: the old password works until this node restarts. Then give clients and contexts the new {folder.properties}"]
    row = {"user": USER, "mechanism": "PLAIN", "result": "would be changed" if options.dry_run else "changed"}
    Report(lines_of(options.output, tuple(row), [row]), notes=notes).show()
    return ExitCode.DONE
