"""Keeps the restore of a secured cluster from serving its records to anyone.

A backup has the users and ACLs, but the settings that enforce them are the nodes'. With `--data`, the restore creates `DIR.security` from
the cluster secret before it writes a record, and `odradek up` never starts without security next to that folder. With `-c`, the
`server.properties` must require authentication.
"""

from __future__ import annotations

import argparse
import os
import stat
from collections.abc import Collection

from odradek.backup.format import Origin
from odradek.base.path_checks import path_exists
from odradek.cli.backup.restore_target import ConfiguredNode, Target
from odradek.cli.node.secured_node import reached_by
from odradek.cli.node.security_folder import complete_folder, current_secret, import_secret, read_secret, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import broker_listeners, requires_authentication
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME

_NEW_SECRET = "--new-secret creates another one, with a new certificate authority and admin password; SCRAM users keep their passwords"


def check_security(options: argparse.Namespace, target: Target, origin: Origin, accepted_ids: Collection[str], *, has_acls: bool) -> None:
    """`accepted_ids` are the ids of the secrets that the restored cluster may have. If there are none, it may have any.

    Raises:
        CommandFailed: the restored cluster would be open, or the secret is wrong.
    """
    if isinstance(target, ConfiguredNode):
        _check_settings(options, target, origin, has_acls=has_acls)
        return
    folder = security_folder_of(target.path)
    existing_id = current_secret(folder).id if path_exists(folder.authority) else None
    given_id = None if options.secret is None else read_secret(options.secret).id
    if existing_id is not None and given_id not in (None, existing_id):
        raise CommandFailed(f"{folder.directory} has another secret than {options.secret}", help_line="move that folder away")
    if options.new_secret:
        return
    secret_id = given_id or existing_id
    if secret_id is None and (origin.is_secured or accepted_ids):
        raise CommandFailed(
            "the cluster was secured, so its restore needs the cluster secret",
            help_line=f"add --secret with a copy of DATA.security/cluster.secret. If you have none, {_NEW_SECRET}",
            code=ExitCode.WRONG_USAGE,
        )
    if accepted_ids and secret_id not in accepted_ids:
        raise CommandFailed(
            f"{options.secret or folder.directory} has secret {secret_id}, but the restore needs {' or '.join(sorted(accepted_ids))}",
            why="the secret belongs to another cluster, or `odradek cluster secret` has rotated it",
            help_line=f"pass the cluster.secret of that time, or the latest one. If both are lost, {_NEW_SECRET}",
        )


def install_secret(options: argparse.Namespace, target: Target, origin: Origin) -> str:
    """Create the security folder if there is to be one, and return the id of its secret, or an empty string."""
    secret_id = ""
    if not isinstance(target, ConfiguredNode):
        folder = security_folder_of(target.path)
        if options.secret is not None:
            import_secret(folder, options.secret)
        elif options.new_secret:
            complete_folder(folder, reached_by(None))
        secret_id = current_secret(folder).id if path_exists(folder.authority) else ""
    if secret_id or origin.is_secured:
        # A reader of the files would bypass the ACLs.
        private = stat.S_IRWXG | stat.S_IRWXO
        os.umask(os.umask(private) | private)
    return secret_id


def _check_settings(options: argparse.Namespace, node: ConfiguredNode, origin: Origin, *, has_acls: bool) -> None:
    if not origin.is_secured:
        if options.secret is not None or options.new_secret:
            raise CommandFailed("a secret applies only to --data; with -c, the file configures the security", code=ExitCode.WRONG_USAGE)
        return
    settings = node.settings
    has_authorizer = bool(settings[AUTHORIZER_CLASS_NAME])
    is_closed = all(requires_authentication(settings, listener) for listener in broker_listeners(settings))
    if not has_authorizer and (has_acls or not is_closed):
        raise CommandFailed(
            f"the cluster was secured, but with {options.config} it would not enforce that",
            help_line="set authorizer.class.name and the listeners as the original had them (docs/security.md)",
            code=ExitCode.WRONG_USAGE,
        )
