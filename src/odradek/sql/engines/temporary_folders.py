"""A process that is killed leaves its folders in TMPDIR, and a push query's can have gigabytes.

    folder = TemporaryFolder()       # /tmp/odradek-sql-temp-k3x9, locked by this process
    folder.remove()
    remove_abandoned_folders()       # at the next start, after a kill

The operating system releases the lock of a process that has ended, so a folder without a lock has no user.
"""

from __future__ import annotations

import os
import shutil
import stat
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from odradek.streams.runtime.state.state_directory import LockedDirectory, try_lock

# Earlier releases have other prefixes, and do not lock their folders.
_PREFIX: Final = "odradek-sql-temp-"


@final
class TemporaryFolder:
    def __init__(self) -> None:
        locked = None
        # Another process can take a new folder for an abandoned one.
        while locked is None:
            locked = try_lock(Path(tempfile.mkdtemp(prefix=_PREFIX)))
        self._locked = locked
        self.path = locked.path

    def remove(self) -> None:
        _remove(self._locked)


def remove_abandoned_folders() -> None:
    """Remove this user's folders whose process has ended."""
    for path in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*"):
        with suppress(OSError):
            found = path.lstat()
            if stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and (locked := try_lock(path)) is not None:
                _remove(locked)


def _remove(locked: LockedDirectory) -> None:
    shutil.rmtree(locked.path, ignore_errors=True)
    locked.release()
