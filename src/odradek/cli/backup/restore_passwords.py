"""Finds the keys that decrypt the connectors' passwords in a secured cluster's backup. A restore never drops them silently."""

from __future__ import annotations

import argparse
import time
from contextlib import suppress
from typing import Final

from odradek.backup.batches import retrying
from odradek.backup.errors import DamagedObject
from odradek.backup.passwords import data_keys
from odradek.backup.reader import ClusterState, HistoryReader
from odradek.base.path_checks import path_exists
from odradek.cli.backup.restore_target import ConfiguredNode, Target
from odradek.cli.node.security_folder import current_secret, read_secret, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.security_settings import DELEGATION_TOKEN_SECRET_KEY
from odradek.security.backup_keys import backup_key

OMITTED_PASSWORDS: Final = (
    "the connectors are restored with [hidden] in place of their passwords. "
    "Enter them again with `odradek connect`, `odradek apply` or CREATE OR REPLACE"
)


def unlock_passwords(options: argparse.Namespace, target: Target | None, reader: HistoryReader, state: ClusterState) -> bool:
    """Give `reader` the keys for this point, and return whether it can read the passwords. `target` is None for a single topic.

    Raises:
        CommandFailed: the passwords are encrypted, and the options neither have their key nor allow their loss.
    """
    passwords = state.entry.passwords
    if passwords is None or not passwords.partitions:
        return True
    if not passwords.keys:
        return False
    cluster_keys = [backup_key(secret) for secret in _secrets(options, target)]
    keys = data_keys([passwords], cluster_keys)
    if not keys:
        with suppress(DamagedObject):
            latest = retrying(reader.state_at, time.sleep)(reader.history.points[-1])
            keys = data_keys([latest.entry.passwords], cluster_keys)
    if bytes.fromhex(passwords.key_id) in keys:
        reader.data_keys = keys
        return True
    if options.new_secret:
        return False
    remedy = "add --secret with the cluster.secret of that time"
    if not state.origin.secret_id:
        remedy = f"restore the cluster with -c and the original's {DELEGATION_TOKEN_SECRET_KEY.name}"
    raise CommandFailed(
        "the connectors' passwords in this backup are encrypted, and the restore lacks their key",
        help_line=f"{remedy}. If that is lost, --new-secret restores the connectors without their passwords",
        code=ExitCode.WRONG_USAGE,
    )


def _secrets(options: argparse.Namespace, target: Target | None) -> list[str]:
    secrets = [] if options.secret is None else [read_secret(options.secret).node_password]
    if isinstance(target, ConfiguredNode):
        if token_key := target.settings[DELEGATION_TOKEN_SECRET_KEY]:
            secrets.append(token_key)
    elif target is not None and path_exists(security_folder_of(target.path).authority):
        secrets.append(current_secret(security_folder_of(target.path)).node_password)
    return secrets
