"""The directory of one table's copy: immutable Arrow files, and a checkpoint that lists them.

A file is deleted when nothing refers to its `BlockFile` any more, neither the checkpoint nor a reader. Its checksum is verified before its
first use in a process, and again if its size or modification time has changed.
"""

from __future__ import annotations

import os
import secrets
import shutil
import sys
import tempfile
import threading
import weakref
import zlib
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, final

import pyarrow as pa

from odradek.sql.engines.columnar.block_rows import BlockRows
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.errors import SqlError
from odradek.storage.errors import is_shortage

CHECKPOINT: Final = "checkpoint"
# A cache must not take the last space from a broker or a view on the same disk. The smaller reserve applies.
RESERVED_BYTES: Final = 2 << 30
RESERVED_FRACTION: Final = 0.05
# A smaller block stays in memory until the next checkpoint.
FILE_BYTES_MIN: Final = 128 << 10
# A smaller block of an index stays in memory until the next checkpoint.
INDEX_FILE_BYTES_MIN: Final = 128 << 10
# Indexes give way to tables. They stop at this share of the tables' limit, and at this multiple of the reserve.
_INDEX_LIMIT_RATIO: Final = 0.75
_INDEX_RESERVE_FACTOR: Final = 2
_TABLE_SUFFIX: Final = ".arrows"
_INDEX_SUFFIX: Final = ".index"
# Such files do not count against the tables' limit: a hard link to a file of another directory, and the state of a view.
LINK_SUFFIX: Final = ".link"
_STATE_SUFFIX: Final = ".state"
_MAPPINGS_MAX: Final = 4_096
_CHECKSUM_BYTES: Final = 4


class DamagedCopy(SqlError):
    """A file of a copy is missing, or differs from what was written."""

    def __init__(self, path: Path, reason: object) -> None:
        super().__init__(f"The file {path.name} of a table's copy is damaged: {reason}.", hint="Run the query again, which rebuilds it.")


@final
class FileBudget:
    """The limits that the files of all tables share. Mapped pages count as the process's memory, so only some files stay mapped."""

    def __init__(self, mapped_bytes_max: int, disk_bytes_max: int | None = None, index_bytes_max: int = sys.maxsize) -> None:
        self.mapped_bytes_max = mapped_bytes_max
        self.disk_bytes_max = disk_bytes_max
        self.index_bytes_max = index_bytes_max
        self.mapped_bytes = 0
        self.disk_bytes = 0
        # The part of `disk_bytes` that belongs to indexes.
        self.index_bytes = 0
        # The batch and the size of each file. The oldest is first.
        self._mapped: dict[Path, tuple[BlockRows, int]] = {}
        # Freeing a file takes the lock, and can happen in a thread that holds it.
        self._lock = threading.RLock()

    def mapped(self, path: Path) -> BlockRows | None:
        return self._mapped.get(path, (None, 0))[0]

    def keep(self, path: Path, rows: BlockRows, size_bytes: int) -> None:
        with self._lock:
            self.unmap(path)
            self._mapped[path] = rows, size_bytes
            self.mapped_bytes += size_bytes
            while self.mapped_bytes > self.mapped_bytes_max or len(self._mapped) > _MAPPINGS_MAX:
                self.unmap(next(iter(self._mapped)))

    def unmap(self, path: Path) -> None:
        with self._lock:
            _, size_bytes = self._mapped.pop(path, (None, 0))
            self.mapped_bytes -= size_bytes

    def count_disk(self, path: Path, size_bytes: int) -> None:
        if path.suffix in (LINK_SUFFIX, _STATE_SUFFIX):
            return
        with self._lock:
            self.disk_bytes += size_bytes
            if path.suffix == _INDEX_SUFFIX:
                self.index_bytes += size_bytes

    def check_index_space(self, size_bytes: int) -> None:
        """Raises NoSpace unless the indexes may grow by this much."""
        if self.index_bytes + size_bytes > self.index_bytes_max:
            limit_mib = self.index_bytes_max / (1 << 20)
            raise NoSpace(f"The indexes need more than their {limit_mib:g} MiB.", hint="Increase ksql.query.copies.max.index.bytes.")
        if self.disk_bytes_max is not None and self.disk_bytes + size_bytes > _INDEX_LIMIT_RATIO * self.disk_bytes_max:
            raise NoSpace("The copies of tables are close to their limit.", hint="Increase or remove ksql.query.copies.max.spill.bytes.")


@final
class BlockFile:
    """Any thread may read it. The methods raise DamagedCopy."""

    def __init__(self, directory: CopyDirectory, name: str, size_bytes: int, checksum: int, *, is_new: bool = False) -> None:
        self.path = directory.path / name
        # Each read checks the file, and a `Path` would double the cost of that.
        self._path_text = str(self.path)
        self.size_bytes = size_bytes
        self.checksum = checksum
        self._budget = directory.budget
        self._verified_state = self._state() if is_new else None
        self._budget.count_disk(self.path, size_bytes)
        weakref.finalize(self, directory.release, self.path, size_bytes).atexit = False

    @property
    def identity(self) -> tuple[str, int, int]:
        """A link has that of its original."""
        name = self.path.stem.partition("-")[2] if self.path.suffix == LINK_SUFFIX else self.path.name
        return name, self.size_bytes, self.checksum

    @property
    def was_verified(self) -> bool:
        return self._verified_state is not None

    def verify(self) -> None:
        state = self._state()
        if state != self._verified_state:
            self._verified_state = None
            self._budget.unmap(self.path)
            if zlib.crc32(self._map()) != self.checksum:
                raise DamagedCopy(self.path, "its checksum is wrong")
            self._verified_state = state

    def open(self) -> BlockRows:
        self.verify()
        rows = self._budget.mapped(self.path)
        if rows is None:
            rows = BlockRows(pa.ipc.open_stream(self._map()).read_next_batch())
            self._budget.keep(self.path, rows, self.size_bytes)
        return rows

    def _state(self) -> tuple[int, int]:
        try:
            status = os.stat(self._path_text)
        except OSError as error:
            raise DamagedCopy(self.path, error.strerror) from None
        return status.st_size, status.st_mtime_ns

    def _map(self) -> pa.Buffer:
        try:
            with pa.memory_map(str(self.path)) as mapping:
                return mapping.read_buffer()
        except OSError as error:
            if is_shortage(error):
                raise SqlError(f"The copy of a table cannot be opened: {error}.", hint="Raise the server's limit, or retry.") from error
            raise DamagedCopy(self.path, error) from None


@final
class CopyDirectory:
    """Any thread may write blocks, and one at a time the checkpoint. Writes raise NoSpace."""

    def __init__(self, path: Path, budget: FileBudget) -> None:
        self.path = path
        self.budget = budget
        self._listed: Collection[BlockFile] = ()
        self._keeps_files = False
        self._links: weakref.WeakKeyDictionary[BlockFile, BlockFile] = weakref.WeakKeyDictionary()
        self.has_checkpoint = False

    def store_index(self, batch: pa.RecordBatch) -> pa.RecordBatch | BlockFile:
        return batch if batch.nbytes < INDEX_FILE_BYTES_MIN else self.write(batch, is_index=True)

    def write(self, batch: pa.RecordBatch, *, is_index: bool = False) -> BlockFile:
        with self._writing():
            if is_index:
                self.budget.check_index_space(batch.nbytes)
            self._check_space(batch.nbytes, _INDEX_RESERVE_FACTOR if is_index else 1)
            return self._write_file(_INDEX_SUFFIX if is_index else _TABLE_SUFFIX, (batch.schema.serialize(), batch.serialize()))

    def write_chunks(self, chunks: Iterable[bytes]) -> BlockFile:
        """Write a file that has no rows. Like an index, it gives way to the tables."""

        def checked_chunks() -> Iterator[bytes]:
            for chunk in chunks:
                self._check_space(0, _INDEX_RESERVE_FACTOR)
                yield chunk

        with self._writing():
            return self._write_file(_STATE_SUFFIX, checked_chunks())

    def _write_file(self, suffix: str, chunks: Iterable[bytes | pa.Buffer]) -> BlockFile:
        descriptor, name = tempfile.mkstemp(suffix, "", self.path)
        path = Path(name)
        checksum = 0
        try:
            with os.fdopen(descriptor, "wb") as file:
                for chunk in chunks:
                    file.write(chunk)
                    checksum = zlib.crc32(chunk, checksum)
                size_bytes = file.tell()
        except BaseException:
            path.unlink()
            raise
        return BlockFile(self, path.name, size_bytes, checksum, is_new=True)

    def own(self, file: BlockFile) -> BlockFile:
        """Return the file if it is in this directory, and otherwise a hard link to it. Raises DamagedCopy."""
        if file.path.parent == self.path:
            return file
        if file not in self._links:
            file.verify()
            name = f"{secrets.token_hex(4)}-{file.path.name}{LINK_SUFFIX}"
            with self._writing():
                os.link(file.path, self.path / name)
            self._links[file] = BlockFile(self, name, file.size_bytes, file.checksum, is_new=True)
        return self._links[file]

    def _check_space(self, size_bytes: int, reserve_factor: int) -> None:
        limit = self.budget.disk_bytes_max
        if limit is not None and self.budget.disk_bytes + size_bytes > limit:
            raise NoSpace(
                f"The copies of tables need more than their {limit / (1 << 20):g} MiB of disk space.",
                hint="Increase or remove ksql.query.copies.max.spill.bytes.",
            )
        usage = shutil.disk_usage(self.path)
        if usage.free - size_bytes < reserve_factor * min(RESERVED_BYTES, RESERVED_FRACTION * usage.total):
            raise OSError(f"its disk has only {usage.free >> 20:,} MiB left")

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            self.path.mkdir(0o700, parents=True, exist_ok=True)
            yield
        except OSError as error:
            raise NoSpace(f"The copy of a table cannot be written: {error}.", hint="Free space in the server's state.dir.") from error

    def write_checkpoint(self, data: bytes, files: Collection[BlockFile]) -> None:
        """Replace the checkpoint durably. Its files stay until the next one."""
        draft = self.path / f"{CHECKPOINT}.new"
        with self._writing():
            draft.write_bytes(zlib.crc32(data).to_bytes(_CHECKSUM_BYTES) + data)
            for file in set(files).difference(self._listed):
                file.verify()
                _sync(file.path)
            _sync(draft)
            draft.replace(self.path / CHECKPOINT)
            _sync(self.path)
        self._listed, self.has_checkpoint = files, True

    def read_checkpoint(self) -> bytes | None:
        """Raises DamagedCopy."""
        path = self.path / CHECKPOINT
        try:
            stored = path.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise DamagedCopy(path, error.strerror) from None
        data = stored[_CHECKSUM_BYTES:]
        if zlib.crc32(data).to_bytes(_CHECKSUM_BYTES) != stored[:_CHECKSUM_BYTES]:
            raise DamagedCopy(path, "its checksum is wrong")
        self.has_checkpoint = True
        return data

    def adopt(self, files: Collection[BlockFile]) -> None:
        """Take the files of the stored checkpoint, and delete those that an earlier process wrote after it."""
        self._listed = files
        self.remove_unlisted()

    def remove_unlisted(self) -> None:
        """Delete the files that the checkpoint does not list, even if something still refers to them. Call `adopt` first."""
        with suppress(OSError):
            for path in set(self.path.iterdir()) - {self.path / CHECKPOINT, *(file.path for file in self._listed)}:
                path.unlink()

    def remove_checkpoint(self) -> None:
        with suppress(OSError):
            (self.path / CHECKPOINT).unlink()
        self._listed, self.has_checkpoint = (), False

    def release(self, path: Path, size_bytes: int) -> None:
        self.budget.unmap(path)
        self.budget.count_disk(path, -size_bytes)
        if not self._keeps_files:
            # The next process deletes what remains.
            with suppress(OSError):
                path.unlink()

    def close(self) -> None:
        """Leave the files to the next process."""
        self._keeps_files = True
        self._listed = ()


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
