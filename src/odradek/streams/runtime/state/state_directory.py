"""The local directories of an instance, and the locks that keep other processes out of them.

    <state.dir>/<application.id>/instance-<n>/process-id
    <state.dir>/<application.id>/instance-<n>/<task id>/

An instance takes the first `instance-<n>` that is not locked, so several instances can share `state.dir`, and a restarted one finds its
state again. The workers of an instance lock each task directory that they use. The operating system releases the locks of a killed
process.
"""

from __future__ import annotations

import fcntl
import os
import random
import shutil
import stat
import tempfile
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Final, final
from uuid import UUID

from odradek.base.errors import StartRefused
from odradek.base.path_checks import is_directory, path_exists
from odradek.streams.assignment.task_id import TaskId, parse_task_id
from odradek.streams.settings import ALLOW_GROUP_WRITE, STATE_DIR, StreamsSettings

_PROCESS_ID_FILE: Final = "process-id"
_CLEARING_FILE: Final = "clearing"
_USED_FILE: Final = "last-used"


@final
class LockedDirectory:
    """A directory that this process holds until `release`."""

    def __init__(self, path: Path, descriptor: int) -> None:
        self.path = path
        self._descriptor: int | None = descriptor

    def release(self) -> None:
        """In a forked child, this leaves the parent's lock in place."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def mark_used(self) -> None:
        """Record that a task uses the directory now. Reading its checkpoint also touches files, but does not count as a use."""
        (self.path / _USED_FILE).touch()

    def last_used_ms(self) -> int:
        """The time of the latest `mark_used`."""
        marker = self.path / _USED_FILE
        return marker.stat().st_mtime_ns // 1_000_000 if path_exists(marker) else 0

    def clear(self) -> None:
        """Delete the contents. If the process dies halfway, the next `try_lock` deletes the rest."""
        marker = self.path / _CLEARING_FILE
        marker.touch()
        for entry in self.path.iterdir():
            if is_directory(entry) and not entry.is_symlink():
                shutil.rmtree(entry)
            elif entry != marker:
                entry.unlink()
        marker.unlink()


def try_lock(path: Path, mode: int = 0o700) -> LockedDirectory | None:
    """Create and lock a directory. Return None if it is locked, or if its holder has just deleted it."""
    path.mkdir(mode, exist_ok=True)
    with suppress(FileNotFoundError):
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        locked = LockedDirectory(path, descriptor)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if os.path.samestat(os.fstat(descriptor), path.stat()):
                if path_exists(path / _CLEARING_FILE):
                    locked.clear()
                return locked
        except BlockingIOError, FileNotFoundError:
            pass
        locked.release()
    return None


def application_directory(settings: StreamsSettings) -> Path:
    """The directory that holds the instance directories. This creates nothing."""
    return (Path(settings[STATE_DIR]) if settings[STATE_DIR] else _default_root()) / settings.application_id


@final
class StateDirectory:
    """The locked directory of one instance. Its process id lets the group leader return tasks to the instance that has their state."""

    def __init__(self, settings: StreamsSettings, rng: random.Random) -> None:
        """Raises StartRefused if the directory cannot be used."""
        self._mode = 0o770 if settings[ALLOW_GROUP_WRITE] else 0o700
        root = application_directory(settings)
        try:
            if not settings[STATE_DIR]:
                _create_private(root.parent)
            root.mkdir(self._mode, parents=True, exist_ok=True)
            self._lock = next(filter(None, (try_lock(root / f"instance-{number}", self._mode) for number in count(1))))
            self.path = self._lock.path
            self.process_id = self._load_process_id(rng)
        except OSError as error:
            raise StartRefused(f"the state directory {root} cannot be used: {error}; set state.dir to a writable directory") from error

    def _load_process_id(self, rng: random.Random) -> UUID:
        path = self.path / _PROCESS_ID_FILE
        # A new id is always safe. It only makes the group treat this instance as a new one.
        with suppress(FileNotFoundError, ValueError):
            return UUID(path.read_text().strip())
        process_id = UUID(int=rng.getrandbits(128), version=4)
        path.write_text(f"{process_id}\n")
        return process_id

    def release(self) -> None:
        """Let another instance take the directory."""
        self._lock.release()

    def try_lock(self, name: TaskId | str) -> LockedDirectory | None:
        """Lock the directory of a task or of a worker's global stores. Return None if another worker holds it."""
        return try_lock(self.path / str(name), self._mode)

    def stored_tasks(self) -> list[TaskId]:
        """The tasks that have a directory."""
        return sorted(task for entry in self.path.iterdir() if (task := parse_task_id(entry.name)) is not None)

    def remove_unused(self, used_before_ms: int) -> list[TaskId]:
        """Delete the task directories that no worker holds and that were last used before this time. Return their tasks."""
        removed = []
        for task in self.stored_tasks():
            if (locked := self.try_lock(task)) is None:
                continue
            try:
                if locked.last_used_ms() < used_before_ms:
                    locked.clear()
                    locked.path.rmdir()
                    removed.append(task)
            finally:
                locked.release()
        return removed


def _default_root() -> Path:
    return Path(tempfile.gettempdir()) / f"odradek-streams-{os.getuid()}"


def _create_private(path: Path) -> None:
    """Any user can create a directory of this name in the temporary directory, and could then read or replace the state."""
    path.mkdir(0o700, exist_ok=True)
    found = path.lstat()
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.getuid() or found.st_mode & 0o022:
        raise StartRefused(f"{path} is not a private directory of this user; remove it, or set state.dir")
