"""Follows every log that a path or a pattern names. Each log is a source partition, and the logs take turns."""

from __future__ import annotations

import asyncio
import logging
import os
import threading
import time
from collections import deque
from functools import partial
from pathlib import PurePath
from typing import Final, final

from odradek.connect.connectors.log_files.follower import BEFORE_ALL_FILES, Follower
from odradek.connect.connectors.log_files.lines import Line
from odradek.connect.connectors.log_files.names import is_pattern, matches, original_path, uncompressed
from odradek.connect.plugin.connector import SourceContext, SourceOffset, SourcePartition
from odradek.connect.plugin.errors import ConnectError, RetriableError

log = logging.getLogger("odradek.connect")

FILENAME: Final = "filename"
LOGS_MAX: Final = 1_000
WARNINGS_MAX: Final = 10
SCAN_INTERVAL_S: Final = 1.0


@final
class LogSet:
    def __init__(self, file: str, context: SourceContext, *, rotated_directory: str | None, wait_s: float, follow_symlinks: bool) -> None:
        self._file = file
        self._context = context
        self._follow_symlinks = follow_symlinks
        self._new_follower = partial(Follower, rotated_directory=rotated_directory, wait_s=wait_s, clock=time.time)
        self._is_pattern = False
        self._followers: dict[str, Follower] = {}
        # The offsets that the worker has, including those of logs that no longer exist.
        self._offsets: dict[str, SourceOffset] = {}
        self._scan_due_s = 0.0
        self._losses: deque[str] = deque(maxlen=WARNINGS_MAX)
        self._skipped: list[str] = []
        self._unreadable: dict[str, str] = {}
        # A cancelled poll leaves its thread running.
        self._lock = threading.Lock()

    @property
    def notice(self) -> str | None:
        return "\n".join([*self._losses, *sorted(self._unreadable.values())[:WARNINGS_MAX], *self._skipped]) or None

    async def open(self) -> None:
        self._is_pattern = is_pattern(self._file) and not os.path.lexists(self._file) and not await self._offset(self._file)
        if not self._is_pattern:
            await self._follow(self._file, {"position": 0})

    async def _offset(self, name: str) -> SourceOffset | None:
        return self._offsets.get(name) or await self._context.offset({FILENAME: name})

    async def _follow(self, name: str, start: SourceOffset) -> None:
        offset = self._offsets[name] = {"position": 0, **(await self._offset(name) or start)}
        self._followers[name] = self._new_follower(os.path.realpath(name), offset, on_loss=partial(self._on_loss, name))

    def _on_loss(self, name: str, reason: str) -> None:
        log.warning(
            "lines of a file may be lost",
            extra={
                "connector": self._context.connector,
                "file": name,
                "reason": reason,
                "help": "keep more rotated files, and check the method of rotation (docs/logs.md)",
            },
        )
        self._losses.append(f"lines of {name} may be lost: {reason}")

    async def _scan(self) -> None:
        try:
            paths, links = await asyncio.to_thread(matches, self._file, follow_symlinks=self._follow_symlinks)
        except FileNotFoundError:
            return  # a directory was removed during the scan
        names = {await self._log_of(path, paths) for path in paths}
        if len(names) > LOGS_MAX:
            raise ConnectError(f"{self._file} matches {len(names)} logs, but the limit is {LOGS_MAX}; divide them among connectors")
        for name in [name for name, follower in self._followers.items() if name not in names and not follower.has_files]:
            self._followers.pop(name).close()
            self._unreadable.pop(name, None)
        for name in sorted(names - self._followers.keys()):
            await self._follow(name, BEFORE_ALL_FILES)
        self._skipped = [f"the symbolic link {link} is skipped; set follow.symlinks=true" for link in sorted(links)[:WARNINGS_MAX]]
        if not self._followers:
            self._skipped.append(f"no file matches {self._file} yet")
        self._scan_due_s = time.monotonic() + SCAN_INTERVAL_S

    async def _log_of(self, path: str, paths: set[str]) -> str:
        """The log to which a matching file belongs. A name such as `10.0.0.1` only resembles that of a rotated file."""
        original = original_path(path)
        if original is not None:
            has_log_name = original.endswith("log") and path.startswith(original) and PurePath(original).match(PurePath(self._file).name)
            if has_log_name or original in paths or await self._offset(original):
                return original
        return uncompressed(path)

    async def read(self) -> tuple[SourcePartition, list[Line]]:
        """The next lines of one log, or no lines if every log is at its end."""
        if self._is_pattern and time.monotonic() >= self._scan_due_s:
            await self._scan()
        return await asyncio.to_thread(self._read)

    def _read(self) -> tuple[SourcePartition, list[Line]]:
        with self._lock:
            for name in list(self._followers):
                follower = self._followers[name] = self._followers.pop(name)  # its next turn is last
                if lines := self._read_match(name, follower) if self._is_pattern else self._read_named(follower):
                    self._offsets[name] = follower.offset
                    return {FILENAME: name}, lines
        return {}, []

    def _read_match(self, name: str, follower: Follower) -> list[Line]:
        """An unreadable log keeps its offset, and does not stop the other logs."""
        self._unreadable.pop(name, None)
        folder = os.path.dirname(follower.path)
        try:
            if os.path.realpath(folder) != folder and not self._follow_symlinks:
                raise ConnectError("its directory has become a symbolic link; set follow.symlinks=true")
            return follower.read()
        except (OSError, ConnectError) as error:
            self._unreadable[name] = f"{name} cannot be read: {error}"
            return []

    def _read_named(self, follower: Follower) -> list[Line]:
        follower.path = os.path.realpath(self._file)
        try:
            lines = follower.read()
        except PermissionError as error:
            if "head" not in follower.offset:
                raise
            # logrotate sets a new file's owner after creating it.
            raise RetriableError(f"{self._file} cannot be read: {error}", retry_s=1) from error
        if not lines and not follower.has_files and not os.path.exists(self._file):
            raise RetriableError(f"the file {self._file} does not exist yet", retry_s=1)
        return lines

    def take_idle_offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        """The offsets that have gained a file's identity without a new line. They let a restart detect a rotation."""
        changed = {name: one.offset for name, one in self._followers.items() if one.has_files and one.offset != self._offsets[name]}
        self._offsets |= changed
        return [({FILENAME: name}, offset) for name, offset in changed.items()]

    def close(self) -> None:
        with self._lock:
            while self._followers:
                self._followers.popitem()[1].close()
