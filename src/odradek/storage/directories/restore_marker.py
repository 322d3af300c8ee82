"""The file that `odradek storage restore` leaves in a log directory. It is empty during the copy, and then has the restore's generation.

`odradek backup restore` stores its token in the file instead, and removes the file when the directory is complete.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.base.errors import StartRefused
from odradek.base.restored_history import GENERATION_MAX
from odradek.storage.files.filesystem import FileSystem

RESTORE_MARKER: Final = "odradek-restore"
_TOKEN_PREFIX: Final = b"backup "


def mark_restoring(filesystem: FileSystem, directory: str) -> None:
    filesystem.replace(f"{directory}/{RESTORE_MARKER}", b"", sync=True)


def mark_restored(filesystem: FileSystem, directory: str, generation: int) -> None:
    filesystem.replace(f"{directory}/{RESTORE_MARKER}", b"%d\n" % generation, sync=True)


def mark_downloading(filesystem: FileSystem, directory: str, token: str) -> None:
    filesystem.replace(f"{directory}/{RESTORE_MARKER}", _TOKEN_PREFIX + f"{token}\n".encode(), sync=True)


def unmark(filesystem: FileSystem, directory: str) -> None:
    filesystem.unlink(f"{directory}/{RESTORE_MARKER}")
    filesystem.fsync_directory(directory)


def unfinished_token(filesystem: FileSystem, directory: str) -> str | None:
    """The token of the `odradek backup restore` that has not finished in this directory, if there is one."""
    path = f"{directory}/{RESTORE_MARKER}"
    text = filesystem.read_bytes(path).strip() if filesystem.is_directory(directory) and filesystem.exists(path) else b""
    return text.removeprefix(_TOKEN_PREFIX).decode(errors="replace") if text.startswith(_TOKEN_PREFIX) else None


def restored_generation(filesystem: FileSystem, directory: str) -> int:
    """The generation of the latest restore, or 0. Raises StartRefused if that restore did not finish, or the disk fails."""
    path = f"{directory}/{RESTORE_MARKER}"
    try:
        if not filesystem.exists(path):
            return 0
        text = filesystem.read_bytes(path).strip()
    except OSError as error:
        raise StartRefused(f"cannot read {path}: {error.strerror}") from error
    if text.startswith(_TOKEN_PREFIX):
        raise StartRefused(f"the restore of {directory} did not finish; run `odradek backup restore` again, which continues it")
    if not text.isdigit() or int(text) > GENERATION_MAX:
        raise StartRefused(f"the restore of {directory} did not finish; run `odradek storage restore` again")
    return int(text)


def require_finished_restores(filesystem: FileSystem, directories: Iterable[str]) -> None:
    """Raises StartRefused if a restore was interrupted. An unreadable directory is skipped, because it goes offline when it is opened."""
    for directory in directories:
        try:
            restored_generation(filesystem, directory)
        except StartRefused as refused:
            if not isinstance(refused.__cause__, OSError):
                raise
