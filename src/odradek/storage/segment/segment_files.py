"""The four files of one segment and its append state. Compiled by mypyc."""

from __future__ import annotations

from typing import final

from odradek.storage.files.names import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX
from odradek.storage.files.open_files import FileHandle, OpenFiles
from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.segment_end import SegmentEnd
from odradek.storage.segment.time_index import TimeIndex
from odradek.storage.segment.transaction_index import TransactionIndex


@final
class SegmentFiles:
    """The files whose paths start with `stem`. These objects take a kilobyte of memory, so a segment creates them on first use."""

    __slots__ = ("end", "log", "offset_index", "time_index", "transaction_index")

    def __init__(
        self, open_files: OpenFiles, stem: str, base_offset: int, size: int, *, created_ms: int, jitter_ms: int, is_new: bool
    ) -> None:
        self.log = FileHandle(open_files, stem, LOG_SUFFIX)
        self.offset_index = OffsetIndex(FileHandle(open_files, stem, OFFSET_INDEX_SUFFIX), base_offset, is_new=is_new)
        self.time_index = TimeIndex(FileHandle(open_files, stem, TIME_INDEX_SUFFIX), base_offset, is_new=is_new)
        self.transaction_index = TransactionIndex(FileHandle(open_files, stem, TRANSACTION_INDEX_SUFFIX), base_offset, is_new=is_new)
        self.end = SegmentEnd(base_offset, size, self.offset_index, self.time_index, created_ms, jitter_ms)

    def handles(self) -> tuple[FileHandle, ...]:
        return self.log, self.offset_index.entries.handle, self.time_index.entries.handle, self.transaction_index.handle
