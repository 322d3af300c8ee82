"""On macOS an fsync leaves data in the cache of the drive; `F_FULLFSYNC` is what reaches the medium, where a file system knows it."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from odradek.storage.files.filesystem import RealFileSystem, SystemCalls, sync_to_medium

FULL_SYNC = 51


class Control:
    """Stands in for `fcntl.fcntl`: notes the commands, and refuses them with `error_number` if there is one."""

    def __init__(self, error_number: int | None = None) -> None:
        self.commands: list[int] = []
        self._error_number = error_number

    def __call__(self, descriptor: int, command: int) -> int:
        self.commands.append(command)
        if self._error_number is not None:
            raise OSError(self._error_number, os.strerror(self._error_number))
        return 0


@pytest.mark.parametrize(
    ("full_sync", "error_number", "is_plain"),
    [(FULL_SYNC, None, False), (FULL_SYNC, errno.ENOTSUP, True), (FULL_SYNC, errno.EINVAL, True), (None, None, True)],
)
def test_sync_reaches_the_medium_when_the_system_has_a_command_for_it(
    monkeypatch: pytest.MonkeyPatch, full_sync: int | None, error_number: int | None, is_plain: bool
) -> None:
    plain: list[int] = []
    monkeypatch.setattr(os, "fsync", plain.append)
    control = Control(error_number)

    sync_to_medium(7, full_sync, control)

    assert control.commands == ([] if full_sync is None else [full_sync])
    assert plain == ([7] if is_plain else [])


def test_sync_fails_when_the_medium_does() -> None:
    with pytest.raises(OSError, match="Input/output error"):
        sync_to_medium(7, FULL_SYNC, Control(errno.EIO))


def test_every_way_to_sync_a_file_is_the_same(tmp_path: Path) -> None:
    synced: list[int] = []
    filesystem = RealFileSystem(calls=SystemCalls(sync=synced.append))

    filesystem.write_bytes(f"{tmp_path}/a", b"x", sync=True)
    filesystem.open(f"{tmp_path}/a").fsync()
    filesystem.fsync(f"{tmp_path}/a")

    assert len(synced) == 3
