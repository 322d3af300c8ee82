"""Reads the generations of one log as a single sequence of lines.

Only returning lines advances the offset. Lines are returned only if the file and its rotated files were unchanged during the read, so
a concurrent rotation causes a retry from the same offset.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import closing
from typing import Final, final

from odradek.connect.connectors.log_files.generations import Generation, OpenFile, RotationInProgress, generations
from odradek.connect.connectors.log_files.lines import HEAD_BYTES, Line, LineReader
from odradek.connect.connectors.log_files.names import COMPRESSION
from odradek.connect.plugin.connector import SourceOffset

# The time that copytruncate may take between the end of its copy and the truncation.
TRUNCATION_WAIT_S: Final = 60.0
BEFORE_ALL_FILES: Final[SourceOffset] = {"position": 0, "modified_us": -1}


@final
class Follower:
    """`path` is the active file's real path. `on_loss` receives the reason why lines may be missing."""

    def __init__(
        self,
        path: str,
        offset: SourceOffset,
        *,
        rotated_directory: str | None,
        wait_s: float,
        clock: Callable[[], float],
        on_loss: Callable[[str], None],
    ) -> None:
        self.path = path
        self.offset = offset
        self._rotated_directory = rotated_directory
        self._wait_s = wait_s
        self._clock = clock
        self._on_loss = on_loss
        self._reader: LineReader | None = None
        self._files: list[Generation] = []
        self._newer: list[Generation] = []
        self._opened: list[OpenFile] = []
        self._idle_version: tuple[int, int, int] | None = None
        # The previous generation, which is watched for late writes.
        self._finished: LineReader | None = None
        # The offset at which a missing file needs no report: it was reported, or read to its end.
        self._settled_offset: SourceOffset | None = None

    @property
    def has_files(self) -> bool:
        return bool(self._files) or self._reader is not None

    def read(self) -> list[Line]:
        """The next lines, if there are any."""
        self._check_late_writes()
        version = self._version()
        if version is not None and version == self._idle_version:
            return []
        try:
            lines = self._read()
        except RotationInProgress, FileNotFoundError:
            return []
        finally:
            self._close_unused()
        if lines:
            self.offset = lines[-1][1]
        elif self._reader is not None and self._files[-1:] == [self._reader.file.generation] and self._files[-1].is_active:
            # Timestamps are coarse, so a recent one can hide a second change.
            self._idle_version = version if self._age_s(self._reader) > 1 else None
        return lines

    def _version(self) -> tuple[int, int, int] | None:
        try:
            status = os.stat(self.path)
        except FileNotFoundError:
            return None
        return status.st_ino, status.st_size, status.st_ctime_ns

    def _read(self) -> list[Line]:
        files = generations(self.path, self._rotated_directory)
        if self._reader is not None and not (self._reader.position and self._reader.is_intact()):
            self._reader = None
        if self._reader is None or files != self._files:
            self._locate(files)
        reader, newer = (
            self._reader,
            [candidate for candidate in files if candidate in self._newer and (candidate.size or self._reader is None)],
        )
        previous = None
        while True:
            if reader is not None:
                is_complete = self._is_complete(reader, newer)
                reader.fill()
                self._require_unchanged(files)
                if not reader.is_intact():
                    raise RotationInProgress
                lines = reader.take_lines() or (reader.take_unterminated() if is_complete else [])
                if lines:
                    self._finished = previous or self._finished
                    self._reader, self._newer = reader, self._newer if reader is self._reader else _after(reader, files)
                    return lines
                if not is_complete:
                    return []
                if reader is self._reader and not reader.file.status().st_nlink:
                    self._reader, self._settled_offset = None, self.offset  # frees the disk space
            if not newer:
                return []
            previous, reader = reader, LineReader(self._open(newer.pop(0)), 0)

    def _is_complete(self, reader: LineReader, newer: list[Generation]) -> bool:
        """An application keeps writing to a renamed file until it reopens its log."""
        if self._age_s(reader) < self._wait_s:
            return False
        if not any(candidate.size for candidate in newer):
            return not reader.file.status().st_nlink
        may_be_copy = newer[0].is_active and not reader.file.generation.is_active and reader.file.compression is None
        return not (may_be_copy and self._age_s(reader) < TRUNCATION_WAIT_S and reader.file.is_prefix_of(self._open(newer[0])))

    def _age_s(self, reader: LineReader) -> float:
        return abs(self._clock() - reader.file.status().st_mtime)

    def _locate(self, files: list[Generation]) -> None:
        """Find the file that the offset refers to, and the files after it."""
        if "modified_us" not in self.offset:
            self._identify(files)
        found = self._find(files) if "head" in self.offset else None
        self._require_unchanged(files)
        newer = _after(found, files) if found else [candidate for candidate in files if candidate.is_active or self._is_unread(candidate)]
        if found is not None and not self._prefers_open_file(found.file.generation, files):
            self._reader = found
        self._files, self._newer = files, newer
        if self._reader is None and "head" in self.offset and self.offset is not self._settled_offset:
            self._settled_offset = self.offset
            position = self.offset["position"]
            self._on_loss(f"it was truncated, replaced or deleted, and no rotated file has what followed byte {position}")
        elif self._reader is not None and found is None and any(not candidate.is_active for candidate in newer):
            self._on_loss("the file being read was removed after further rotations, so later files may have been removed too")

    def _prefers_open_file(self, found: Generation, files: list[Generation]) -> bool:
        """A file that was deleted while it was open can have more lines than its compressed copy."""
        if self._reader is None or found.is_active:
            return False
        inode = self._reader.file.generation.inode
        return inode == found.inode or inode not in {candidate.inode for candidate in files}

    def _find(self, files: list[Generation]) -> LineReader | None:
        # Some compressors keep only the seconds of the modification time.
        modified_us = self.offset["modified_us"]
        whole_seconds_ns = modified_us // 1_000_000 * 1_000_000_000
        recent = [
            candidate
            for candidate in files
            if candidate.is_active or candidate.modified_ns // 1_000 >= modified_us or candidate.modified_ns == whole_seconds_ns
        ]
        found = [reader for candidate in recent if (reader := self._resumed(candidate)) is not None]
        if not found:
            # logrotate gives a compressed file the time that the log had before the rotation, which precedes a copy or a late write.
            older = [candidate for candidate in files if candidate not in recent]
            return self._resumed(older[-1]) if older and COMPRESSION.search(older[-1].path) else None
        same_inode = next((candidate for candidate in found if str(candidate.file.generation.inode) == self.offset.get("inode")), None)
        if same_inode is None:
            return found[0]
        # The inode may have been reused or truncated. An older match is the original, unless it is merely a copy.
        return next(candidate for candidate in found if candidate is same_inode or not candidate.file.is_prefix_of(same_inode.file))

    def _resumed(self, generation: Generation) -> LineReader | None:
        file = self._open(generation)
        if self._has_same_head(file) and (reader := LineReader(file, self.offset["position"])).is_at(self.offset):
            return reader
        self._opened.pop().close()
        return None

    def _has_same_head(self, file: OpenFile) -> bool:
        return bool(LineReader(file, min(self.offset["position"], HEAD_BYTES)).offset()["head"] == self.offset.get("head"))

    def _is_unread(self, rotated: Generation) -> bool:
        if rotated.modified_ns // 1_000 <= self.offset.get("modified_us", -1):
            return False
        if self.offset["position"] <= HEAD_BYTES:
            return True
        # Lines that were read between the copy and the truncation put the offset past the end of the copy.
        with closing(OpenFile(rotated)) as file:
            return not self._has_same_head(file) or LineReader(file, self.offset["position"]).is_within_file

    def _identify(self, files: list[Generation]) -> None:
        """Complete an offset that has only a position. It refers to the active file, unless only the last rotated file fits it."""
        position = self.offset["position"]
        if position and not files:
            return
        readers = [LineReader(self._open(candidate), position) for candidate in reversed(files[-2:])] if position else []
        fitting = [candidate for candidate in readers if candidate.is_at_line_start]
        # Kafka counts characters, so its position can be within a line.
        fitting += [candidate for candidate in readers if candidate.is_within_file and candidate.file.generation.is_active]
        self._require_unchanged(files)
        if fitting:
            self.offset = fitting[0].offset()
        else:
            self.offset = {
                "position": 0,
                "modified_us": max((candidate.modified_ns // 1_000 for candidate in files if not candidate.is_active), default=-1),
            }
        if position and not (fitting and fitting[0].file.generation.is_active):
            self._on_loss(f"the stored position {position} does not fit it, and does not identify a rotated file")

    def _check_late_writes(self) -> None:
        if self._finished is None:
            return
        status = self._finished.file.status()
        has_grown = self._finished.file.compression is None and status.st_size > self._finished.position
        if has_grown:
            self._on_loss("its rotated file was written to after the connector had finished it; raise rotate.wait.ms")
        if has_grown or not status.st_nlink:
            self._finished = None
            self._close_unused()

    def _require_unchanged(self, files: list[Generation]) -> None:
        if generations(self.path, self._rotated_directory) != files:
            raise RotationInProgress

    def _open(self, generation: Generation) -> OpenFile:
        self._opened.append(OpenFile(generation))
        return self._opened[-1]

    def _close_unused(self) -> None:
        used = {reader.file for reader in (self._reader, self._finished) if reader is not None}
        for file in set(self._opened) - used:
            file.close()
        self._opened = list(used)

    def close(self) -> None:
        self._reader = self._finished = None
        self._close_unused()


def _after(reader: LineReader, files: list[Generation]) -> list[Generation]:
    return files[files.index(reader.file.generation) + 1 :]
