"""Keeps root from creating files in another user's log directories."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from odradek.base.path_checks import is_directory
from odradek.cli.problems import CommandFailed


def check_user(paths: Sequence[str]) -> None:
    """Reject root if the directories belong to another user, because the node could not write the files that root creates."""
    foreign = [path for path in paths if os.geteuid() == 0 and is_directory(Path(path)) and Path(path).stat().st_uid != 0]
    if foreign:
        raise CommandFailed(f"{foreign[0]} does not belong to root", help_line="run the command as the user that runs the broker")
