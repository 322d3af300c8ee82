"""Splits one file into lines, each with the source offset that follows it.

An offset identifies its file by content, which survives copying, compression and inode reuse. Kafka allows only flat offsets:

    position     the number of bytes read; the only field in offsets of Kafka, of release 0.4 and of users
    head, tail   CRC-32 of the first and of the last bytes before the position
    inode        distinguishes files with the same content
    modified_us  the file's modification time; rotated files that are older have been read
"""

from __future__ import annotations

from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE
from typing import Final, final
from zlib import crc32

from odradek.connect.connectors.log_files.generations import CHUNK_BYTES, OpenFile
from odradek.connect.plugin.connector import SourceOffset
from odradek.connect.plugin.errors import ConnectError

LINE_BYTES_MAX: Final = 64 * 1024 * 1024
# Stored offsets depend on these two sizes.
HEAD_BYTES: Final = 4096
TAIL_BYTES: Final = 256

Line = tuple[bytes, SourceOffset]


@final
class LineReader:
    def __init__(self, file: OpenFile, position: int) -> None:
        self.file = file
        self.position = position
        self._head, self._tail = self._ends(position)
        self._head_crc = crc32(self._head)
        self._rest = b""
        self._inode = str(file.generation.inode)  # it can exceed a Java long
        self._modified_us = file.generation.modified_ns // 1_000

    def _ends(self, position: int) -> tuple[bytes, bytes]:
        tail_bytes = min(position, TAIL_BYTES)
        return self.file.read(0, min(position, HEAD_BYTES)), self.file.read(position - tail_bytes, tail_bytes)

    @property
    def is_within_file(self) -> bool:
        return len(self._tail) == min(self.position, TAIL_BYTES)

    @property
    def is_at_line_start(self) -> bool:
        return self.is_within_file and self._tail.endswith(b"\n")

    def offset(self) -> SourceOffset:
        return {
            "position": self.position,
            "head": self._head_crc,
            "tail": crc32(self._tail),
            "inode": self._inode,
            "modified_us": self._modified_us,
        }

    def is_at(self, offset: SourceOffset) -> bool:
        return self.is_within_file and (self._head_crc, crc32(self._tail)) == (offset["head"], offset.get("tail"))

    def is_intact(self) -> bool:
        """Whether the file still has the bytes that were read."""
        if self.file.compression is not None:
            return True
        return self._ends(self.position) == (self._head, self._tail) and self.file.read(self.position, len(self._rest)) == self._rest

    def fill(self) -> None:
        """Buffer at least one complete line, or else the rest of the file."""
        chunks, size = [self._rest], len(self._rest)
        while b"\n" not in chunks[-1] and (data := self.file.read(self.position + size, CHUNK_BYTES)):
            if not size and data.startswith(b"\0") and not self._tail.strip(b"\0"):
                # A writer without O_APPEND keeps its position after a truncation, which leaves a gap of zeros.
                text = data.lstrip(b"\0")
                self._advance(data[: len(data) - len(text)])
                data = text
            chunks.append(data)
            size += len(data)
            if size > LINE_BYTES_MAX and b"\n" not in data:
                raise ConnectError(f"a line of {self.file.generation.path} is longer than {LINE_BYTES_MAX} bytes")
        self._rest = b"".join(chunks)
        self._modified_us = self.file.status().st_mtime_ns // 1_000
        if (self._head or self._rest).startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
            raise ConnectError(f"{self.file.generation.path} is UTF-16; save it as UTF-8")

    def take_lines(self) -> list[Line]:
        *lines, self._rest = self._rest.split(b"\n")
        return [self._line(text, b"\n") for text in lines]

    def take_unterminated(self) -> list[Line]:
        text, self._rest = self._rest, b""
        return [self._line(text, b"")] if text else []

    def _line(self, text: bytes, line_break: bytes) -> Line:
        value = text if self.position else text.removeprefix(BOM_UTF8)
        self._advance(text + line_break)
        return value, self.offset()

    def _advance(self, data: bytes) -> None:
        if self.position < HEAD_BYTES:
            self._head = (self._head + data)[:HEAD_BYTES]
            self._head_crc = crc32(self._head)
        self._tail = (self._tail + data)[-TAIL_BYTES:]
        self.position += len(data)
