"""Makes local files and their names survive a power loss. Everything here blocks and raises OSError."""

from __future__ import annotations

import os
from pathlib import Path

from odradek.base.path_checks import is_directory


def fsync_path(path: Path) -> None:
    """Flush a file's content, or a directory's entries."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def make_directories(path: Path) -> None:
    """Create a directory and its missing parents."""
    if is_directory(path):
        return
    make_directories(path.parent)
    path.mkdir(exist_ok=True)
    fsync_path(path.parent)


def publish(partial: Path, path: Path) -> None:
    """Rename a finished file, so that `path` never names an incomplete one."""
    fsync_path(partial)
    partial.replace(path)
    fsync_path(path.parent)
