"""`odradek role delete`: deletes a role, its memberships and its ACLs, unless it owns SQL definitions or connectors."""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Sequence
from typing import Final

from odradek.cli.acl.arguments import entries_report, of_authorizer
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed
from odradek.cli.role.arguments import add_role_argument, failure_of
from odradek.cli.user.reassignment import Reassignment
from odradek.cli.user.stopped_work import stopped_work
from odradek.client.admin.admin_client import AdminClient
from odradek.security.acl import Acl
from odradek.security.role_changes import RoleMistake, deletion_filters, entries_of_role, require_nothing_owned, require_role
from odradek.security.roles import Memberships, role_principal
from odradek.security.sentences import sentence, who

_RETRY_HELP: Final = "fix that and run the command again; `odradek role unassign` ends a member's access meanwhile"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_role_argument(parser)
    parser.add_argument(
        "--reassign-to", type=role_principal, metavar="ROLE", help="first give its SQL definitions and connectors to this role"
    )
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def effect(admin: AdminClient) -> Report:
        acls = await of_authorizer(admin.acls.list())
        try:
            entries = entries_of_role(acls, options.role)
            reassignment = _reassignment(options, acls)
            notes = await asyncio.to_thread(_check_owned_work, options, reassignment)
        except RoleMistake as mistake:
            raise failure_of(mistake) from mistake
        for note in notes:
            print(note, file=sys.stderr)
        if options.dry_run:
            return entries_report(options.output, entries, result="would delete", none="")
        if not is_wanted(options, "\n".join([*map(sentence, entries), "Delete this?"])):
            return not_wanted()
        if reassignment is not None:
            await asyncio.to_thread(reassignment.run)
        deleted = [acl for matching in deletion_filters(options.role) for acl in await admin.acls.delete(matching)]
        return entries_report(options.output, deleted, result="deleted", none="")

    return change(options, effect)


def _reassignment(options: argparse.Namespace, acls: Sequence[Acl]) -> Reassignment | None:
    if options.reassign_to is None:
        return None
    if options.reassign_to == options.role:
        raise RoleMistake("--reassign-to needs another role")
    require_role(Memberships(acls), options.reassign_to)
    return Reassignment(options, options.role, options.reassign_to, _RETRY_HELP)


def _check_owned_work(options: argparse.Namespace, reassignment: Reassignment | None) -> list[str]:
    """Return the lines that show what happens to the role's work. Raises RoleMistake or CommandFailed."""
    if reassignment is not None:
        given = [f"gives {work} to {who(reassignment.role)}" for work in reassignment.plan()]
        return [*given, *reassignment.notes]
    stopped = stopped_work(options, options.role)
    owned = [str(work) for work in stopped.found if work.owner == options.role]
    require_nothing_owned(options.role, owned, "drop them first, or add --reassign-to ROLE")
    if stopped.failures:
        raise CommandFailed(f"cannot check what {who(options.role)} owns: {stopped.failures[0]}", help_line=_RETRY_HELP)
    return stopped.unchecked
