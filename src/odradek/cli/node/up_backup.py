"""`odradek up --backup-to URL`: runs `odradek backup run` alongside the nodes, with a node's credentials."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from odradek.base.install_hint import install_command
from odradek.broker.authentication.own_clients import own_client_settings
from odradek.cli.backup.bucket_options import backup_url, folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.settings import Settings
from odradek.supervisor.server_kinds import BACKUP
from odradek.supervisor.servers import BackupProcess, ServerBeside, ServerPlan

WINDOW_MS_MIN: Final = 60_000


def check_backup(options: argparse.Namespace, data_directories: Iterable[Path]) -> None:
    """Validate the options before anything is written, and normalize the URL. This does not contact the store."""
    if options.backup_to is None:
        raise CommandFailed("--backup-window applies only to --backup-to", code=ExitCode.WRONG_USAGE)
    try:
        options.backup_to = backup_url(options.backup_to)
    except argparse.ArgumentTypeError as error:
        raise CommandFailed(f"--backup-to: {error}", code=ExitCode.WRONG_USAGE) from error
    if options.backup_window is not None and options.backup_window < WINDOW_MS_MIN:
        raise CommandFailed("--backup-window must be at least 1m", code=ExitCode.WRONG_USAGE)
    folder = folder_of(options.backup_to)
    if folder is None:
        if find_spec("obstore") is None:
            raise CommandFailed(f"--backup-to {options.backup_to} needs the library obstore", help_line=install_command("tiered"))
        return
    for directory in data_directories:
        if folder.resolve().is_relative_to(directory.resolve()) or directory.resolve().is_relative_to(folder.resolve()):
            raise CommandFailed(
                f"the backup's folder {folder} and the data directory {directory} must not contain each other",
                help_line="choose a folder on another disk, or a bucket",
                code=ExitCode.WRONG_USAGE,
            )


def backup_process(options: argparse.Namespace, settings: Settings, data: Path) -> BackupProcess:
    words = [options.backup_to, "--log-format", options.log_format]
    words += [word for level in options.log_level for word in ("--log-level", level)]
    if options.backup_window is not None:
        words += ["--window", f"{options.backup_window}ms"]
    plan = ServerPlan(BACKUP, words, own_client_settings(settings), options.backup_to)
    condition = "" if options.standby_of is None else " whenever this cluster is the primary"
    return BackupProcess(ServerBeside(plan, str(data)), f"{BACKUP.ready_text} {options.backup_to}{condition}")
