"""Replaces a file of keys, certificates or passwords while other processes read it."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.base.path_checks import path_exists

PRIVATE: Final = 0o600
PUBLIC: Final = 0o644


def replace_credentials(path: Path, text: str, mode: int = PRIVATE) -> None:
    """Write `path` atomically and durably. An existing file keeps its mode, and a symbolic link its target. Raises OSError."""
    path = path.resolve()
    exists = path_exists(path)
    model = (path if exists else path.parent).stat()
    # Several nodes of one machine can renew the same file.
    temporary = path.with_name(f".{path.name}.{os.urandom(8).hex()}")
    try:
        with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, PRIVATE), "w", encoding="utf-8") as file:
            if os.geteuid() == 0:
                # The node's user must still be able to read what an administrator writes.
                with suppress(PermissionError):
                    os.fchown(file.fileno(), model.st_uid, model.st_gid)
            os.fchmod(file.fileno(), model.st_mode & 0o777 if exists else mode)
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    _sync_directory(path.parent)


def remove_credentials(path: Path) -> None:
    """Delete `path` durably, so that a power loss cannot revive it. Raises OSError."""
    path.unlink(missing_ok=True)
    _sync_directory(path.parent)


def _sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
