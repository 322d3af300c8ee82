"""Lists and opens the generations of a log: its rotated files, oldest first, and then the active file."""

from __future__ import annotations

import os
import stat
from contextlib import ExitStack
from dataclasses import dataclass, field
from importlib import import_module
from typing import BinaryIO, Final, final

from odradek.connect.connectors.log_files.names import COMPRESSION, rotation_number, uncompressed
from odradek.connect.plugin.errors import ConnectError

CHUNK_BYTES: Final = 256 * 1024
# Imported on demand, because Python can be built without some of them.
_DECOMPRESSORS: Final = {"gz": "gzip", "bz2": "bz2", "xz": "lzma", "zst": "zstandard"}


class RotationInProgress(Exception):
    """The files have changed since they were listed."""


@final
@dataclass(frozen=True)
class Generation:
    path: str
    inode: int
    is_active: bool
    size: int = field(compare=False)
    modified_ns: int = field(compare=False)


def generations(path: str, rotated_directory: str | None) -> list[Generation]:
    """Omits empty rotated files. A symbolic link is never a rotated file, or any writer of the directory could publish any file."""
    folder, log_name = os.path.split(path)
    rotated = []
    for directory in {folder, os.path.realpath(os.path.join(folder, rotated_directory or ""))}:
        try:
            names = set(os.listdir(directory))
        except FileNotFoundError, PermissionError:
            continue  # the follower reports a rotated file that it cannot find
        for name in names:
            number = rotation_number(name, log_name)
            # A compressed file is incomplete until its original is removed.
            if number is None or (name != uncompressed(name) and uncompressed(name) in names):
                continue
            rotated_path = os.path.join(directory, name)
            status = os.lstat(rotated_path)
            if stat.S_ISREG(status.st_mode) and status.st_size:
                rotated.append((status.st_mtime_ns, -number, rotated_path, status))
    found = [Generation(name, status.st_ino, False, status.st_size, modified_ns) for modified_ns, _, name, status in sorted(rotated)]
    try:
        status = os.lstat(path)
    except FileNotFoundError:
        return found
    if stat.S_ISLNK(status.st_mode):
        return found
    return [*found, Generation(path, status.st_ino, True, status.st_size, status.st_mtime_ns)]


@final
class OpenFile:
    """Reads a generation's uncompressed bytes. In a compressed file, only reading forward is cheap."""

    def __init__(self, generation: Generation) -> None:
        self.generation = generation
        compression = COMPRESSION.search(generation.path)
        self.compression = None if compression is None else compression[1]
        if self.compression is not None and self.compression not in _DECOMPRESSORS:
            raise ConnectError(f"{generation.path} has an unsupported compression; decompress it, and use gzip, bzip2, xz or zstd")
        self._descriptor = os.open(generation.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        self._streams = ExitStack()
        self._stream: BinaryIO | None = None
        if self.status().st_ino != generation.inode:
            self.close()
            raise RotationInProgress

    def status(self) -> os.stat_result:
        return os.fstat(self._descriptor)

    def read(self, position: int, size: int) -> bytes:
        if self.compression is None:
            return os.pread(self._descriptor, size, position)
        try:
            if self._stream is None or position < self._stream.tell():
                self._stream = self._rewound(self.compression)
            self._stream.seek(position)
            return self._stream.read(size)
        except Exception as error:  # each decompressor has its own errors
            raise ConnectError(f"{self.generation.path} cannot be decompressed ({error}); repair or remove it") from error

    def _rewound(self, compression: str) -> BinaryIO:
        self._streams.close()
        os.lseek(self._descriptor, 0, os.SEEK_SET)
        raw = self._streams.enter_context(os.fdopen(self._descriptor, "rb", closefd=False))
        stream: BinaryIO = self._streams.enter_context(import_module(_DECOMPRESSORS[compression]).open(raw, "rb"))
        return stream

    def is_prefix_of(self, other: OpenFile) -> bool:
        position = 0
        while data := self.read(position, CHUNK_BYTES):
            if other.read(position, len(data)) != data:
                return False
            position += len(data)
        return True

    def close(self) -> None:
        self._streams.close()
        os.close(self._descriptor)
