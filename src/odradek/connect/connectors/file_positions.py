"""Appends the file sink's batches exactly once, with a SQLite database in the folder `.odradek` next to the file. Every call blocks.

A batch and its positions are stored in one synced transaction, and a second one appends the batch and syncs the file. After a crash or a
power loss between the two, the next task appends whatever the file lacks of that batch. The file is never truncated, because other
programs may append to it too.

The database has fingerprints of the sink's first line in the file, and of its last batch. A file without the first line was rotated. One
that has it, but lacks the last batch, was restored or truncated.
"""

from __future__ import annotations

import os
import secrets
import sqlite3
import stat
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from io import FileIO
from pathlib import Path
from typing import Final, NamedTuple, final

from odradek.base.path_checks import is_directory, is_regular_file, path_exists
from odradek.connect.core.sink_runs import RUN_ID_BITS
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.positions import Move, PositionMoved, Run, Slot, TargetPosition, check_expected

FOLDER: Final = ".odradek"
_LOCK_WAIT_S: Final = 5.0
_FINGERPRINT_BYTES: Final = 4_096
_CHUNK_BYTES: Final = 1 << 20
_SETUP: Final = """
    PRAGMA journal_mode = WAL;
    PRAGMA fullfsync = ON;
    CREATE TABLE IF NOT EXISTS identity (id INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS positions (run_id INTEGER PRIMARY KEY, position TEXT NOT NULL, is_lost INTEGER NOT NULL DEFAULT 0);
    CREATE TABLE IF NOT EXISTS fingerprints (name TEXT PRIMARY KEY, start INTEGER NOT NULL, size INTEGER NOT NULL, crc INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS unfinished (
        inode TEXT NOT NULL, modified_ns INTEGER NOT NULL, start INTEGER NOT NULL, content BLOB NOT NULL
    );
"""


class _Batch(NamedTuple):
    """The first three fields describe the file before the batch."""

    inode: str
    modified_ns: int
    start: int
    content: bytes


def append(output: FileIO, content: bytes) -> None:
    rest = memoryview(content)
    while rest:
        rest = rest[output.write(rest) :]


def can_have_positions(file: str) -> bool:
    """Pipes and devices cannot be read back, even if /dev/stdout leads to a file."""
    path = Path(os.path.abspath(file))
    return (is_regular_file(path) or not path_exists(path)) and not str(path).startswith(("/dev/std", "/dev/fd/", "/proc/"))


def missing_permission(file: str) -> str | None:
    """What the worker's user may not do on this machine, with the command that allows it. This changes nothing."""
    folder = Path(os.path.abspath(file)).parent / FOLDER
    if not is_directory(folder.parent) or os.access(folder if path_exists(folder) else folder.parent, os.W_OK | os.X_OK):
        return None
    return (
        f"The sink stores its offsets in {folder}, so that a crash repeats no line, but the worker may not write there. "
        f"Run install -d -o {os.geteuid()} '{folder}'"
    )


@final
class FilePositions:
    """`id` identifies the database, because each machine can have one. Its methods raise ConnectError, or RetriableError if it is busy."""

    def __init__(self, file: str) -> None:
        self._file = Path(file)
        self._path = self._file.parent / FOLDER / f"{self._file.name}.positions"
        with self._reporting_errors():
            self._output = FileIO(self._file, "a+")
            self._path.parent.mkdir(exist_ok=True)
            # The database has records, so it must not be easier to read than the file.
            self._path.touch(os.fstat(self._output.fileno()).st_mode & 0o666)
            self._database = sqlite3.connect(self._path, timeout=_LOCK_WAIT_S, isolation_level=None)
            self._database.executescript(_SETUP)
        with self._transaction():
            new_id = secrets.randbits(RUN_ID_BITS)
            self._database.execute("INSERT INTO identity SELECT ? WHERE NOT EXISTS (SELECT * FROM identity)", (new_id,))
            self.id: int = self._database.execute("SELECT id FROM identity").fetchone()[0]

    def close(self) -> None:
        self._database.close()
        self._output.close()

    def read(self, slots: Collection[Slot]) -> dict[Slot, TargetPosition]:
        with self._transaction():
            self._catch_up()
            return self._positions(slots)

    def has_lost(self, run: Run) -> bool:
        """Whether the file lacks lines of the run, as of the last `read` or `write`."""
        with self._reporting_errors():
            row = self._database.execute("SELECT position, is_lost FROM positions WHERE run_id = ?", (run.id,)).fetchone()
        offset = 0 if row is None else TargetPosition.parse(row[0]).offset
        is_restored_with_file = run.target == self.id and offset < run.stored
        return is_restored_with_file or (row is not None and bool(row[1]))

    def write(self, content: bytes, moves: Sequence[Move]) -> None:
        """Raises PositionMoved, also if the file has lost lines."""
        with self._transaction(is_synced=True):
            self._catch_up()
            check_expected(moves, self._positions([move.slot for move in moves]))
            if any(self.has_lost(Run(move.slot.run_id, 0)) for move in moves):
                raise PositionMoved
            rows = [(move.slot.run_id, move.new.text) for move in moves]
            self._database.executemany("REPLACE INTO positions (run_id, position) VALUES (?, ?)", rows)
            status = os.fstat(self._output.fileno())
            batch = _Batch(str(status.st_ino), status.st_mtime_ns, status.st_size, content)
            self._database.execute("INSERT INTO unfinished VALUES (?, ?, ?, ?)", batch)
        try:
            with self._transaction():
                self._finish(is_interrupted=False)
        except RetriableError:
            # The position has moved, so the task must read it instead of offering the batch again.
            raise PositionMoved from None

    def sync(self) -> None:
        """Without it, a power loss could bring back a batch that has been appended long ago."""
        with self._reporting_errors():
            self._database.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def _catch_up(self) -> None:
        if not path_exists(self._file) or not os.path.samestat(self._file.stat(), os.fstat(self._output.fileno())):
            rotated, self._output = self._output, FileIO(self._file, "a+")
            rotated.close()
        # In this order, a rotation between the two reads does not look like a loss.
        has_last_batch = self._has_fingerprint("last")
        has_first_line = self._has_fingerprint("first")
        if has_first_line and not has_last_batch:
            self._database.execute("UPDATE positions SET is_lost = 1")
        if not (has_first_line and has_last_batch):
            self._database.execute("DELETE FROM fingerprints")
        self._finish(is_interrupted=True)

    def _has_fingerprint(self, name: str) -> bool:
        rows = self._database.execute("SELECT start, size, crc FROM fingerprints WHERE name = ?", (name,)).fetchall()
        return any(zlib.crc32(os.pread(self._output.fileno(), size, start)) == crc for start, size, crc in rows)

    def _finish(self, *, is_interrupted: bool) -> None:
        """Append what the file lacks of the unfinished batch."""
        for batch in map(_Batch._make, self._database.execute("SELECT * FROM unfinished").fetchall()):
            content, descriptor = batch.content, self._output.fileno()
            is_same_file = batch.inode == str(os.fstat(descriptor).st_ino)
            written_bytes, end = _written_part(descriptor, batch) if is_same_file else (0, 0)
            if is_interrupted and not written_bytes:
                content = content[self._rotated_bytes(batch) :]
            if written_bytes < len(content):
                append(self._output, content[written_bytes:])
                end = self._output.tell()
            os.fsync(descriptor)
            if content:
                self._store_fingerprints(content, end)
            self._database.execute("DELETE FROM unfinished")

    def _store_fingerprints(self, content: bytes, end: int) -> None:
        first_line, tail = content[: content.index(b"\n") + 1][:_FINGERPRINT_BYTES], content[-_FINGERPRINT_BYTES:]
        first = "first", max(end - len(content), 0), len(first_line), zlib.crc32(first_line)
        last = "last", max(end - len(tail), 0), len(tail), zlib.crc32(tail)
        self._database.execute("INSERT OR IGNORE INTO fingerprints VALUES (?, ?, ?, ?)", first)
        self._database.execute("REPLACE INTO fingerprints VALUES (?, ?, ?, ?)", last)

    def _rotated_bytes(self, batch: _Batch) -> int:
        """The size of the batch's whole lines that are in a renamed file or a copy next to the file."""
        counts = [0]
        for path in self._file.parent.iterdir():
            # Another program can remove a file at any time, and can have files that the worker may not read.
            with suppress(FileNotFoundError, PermissionError):
                status = path.lstat()
                is_copy = path.name.startswith(self._file.name) and status.st_mtime_ns >= batch.modified_ns
                if path != self._file and stat.S_ISREG(status.st_mode) and (is_copy or str(status.st_ino) == batch.inode):
                    with FileIO(path) as rotated:
                        counts.append(_written_part(rotated.fileno(), batch)[0])
        return batch.content.rfind(b"\n", 0, max(counts)) + 1

    def _positions(self, slots: Collection[Slot]) -> dict[Slot, TargetPosition]:
        query = "SELECT position FROM positions WHERE run_id = ?"
        return {slot: TargetPosition.parse(text) for slot in slots for (text,) in self._database.execute(query, (slot.run_id,))}

    @contextmanager
    def _transaction(self, *, is_synced: bool = False) -> Iterator[None]:
        with self._reporting_errors(), self._database:
            self._database.execute(f"PRAGMA synchronous = {'FULL' if is_synced else 'NORMAL'}")
            self._database.execute("BEGIN IMMEDIATE")
            yield

    @contextmanager
    def _reporting_errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as error:
            if getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY:
                raise RetriableError(f"another task holds {self._path}") from error
            raise ConnectError(f"the sink cannot write its file, or its offsets in {self._path}: {error}") from error


def _written_part(descriptor: int, batch: _Batch) -> tuple[int, int]:
    """How many bytes of the batch a file has, and where they end.

    Lines of other programs can precede and follow a whole batch. An interrupted write leaves a part at the end of the file.
    """
    start, content, size = batch.start, batch.content, os.fstat(descriptor).st_size
    for position in range(start, size - len(content) + 1, _CHUNK_BYTES):
        before = os.pread(descriptor, 1, position - 1) if position > start else b"\n"
        index = (before + os.pread(descriptor, _CHUNK_BYTES + len(content), position)).find(b"\n" + content)
        if index >= 0:
            return len(content), position + index + len(content)
    written = os.pread(descriptor, len(content), start)
    is_torn = content.startswith(written) and start + len(written) == size
    return (len(written), size) if is_torn else (0, size)
