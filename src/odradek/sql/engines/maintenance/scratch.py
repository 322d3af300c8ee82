"""The state of one view. It is in memory while it is small, and then in a temporary SQLite file. A restart needs a `ScratchImage`."""

from __future__ import annotations

import shutil
import tempfile
import threading
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import IO, Final, final

import msgspec

from odradek.sql.engines.maintenance.saved_state import ScratchState
from odradek.sql.engines.views.encoding import END, pack
from odradek.sql.engines.views.state import Section
from odradek.streams.backends.sqlite import FILE_NAME, SqliteDatabase
from odradek.streams.stores.backend import Backend, MemoryBackend

_STORE: Final = "scratch"
# What Python needs for an entry in addition to its bytes.
_ENTRY_BYTES: Final = 150
# A commit lets SQLite reuse its write-ahead log.
_BYTES_PER_COMMIT: Final = 64 << 20
_CHUNK_BYTES: Final = 1 << 20
_MEMORY_ENTRIES: Final = msgspec.msgpack.Decoder(dict[str, list[tuple[bytes, bytes]]])


@final
class ScratchImage:
    """The entries of a store at one time. Any thread may read them while the store changes, and must call `close` afterwards."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.closed = threading.Event()

    def chunks(self) -> Iterator[bytes]:
        return iter(partial(self._file.read, _CHUNK_BYTES), b"")

    def close(self) -> None:
        self._file.close()
        self.closed.set()


@final
class Scratch:
    def __init__(self, directory: Path, memory_bytes_max: int) -> None:
        self._directory = directory
        self._memory_bytes_max = memory_bytes_max
        self._sections: dict[Section, _Entries] = {}
        self._named: dict[str, Section] = {}
        self._section_count = 0
        self._memory_bytes = 0
        self._uncommitted_bytes = 0
        self._folder: Path | None = None
        self._database: SqliteDatabase | None = None
        self._image: ScratchImage | None = None

    @property
    def is_on_disk(self) -> bool:
        return self._database is not None

    def section(self, name: str) -> Section:
        """It is empty, unless it was restored. One tree gives its sections the same names in every process."""
        if name not in self._named:
            self._section_count += 1
            self._add_section(name, pack(self._section_count))
        return self._named[name]

    def _add_section(self, name: str, prefix: bytes) -> None:
        entries = _Entries(self, _Memory() if self._database is None else self._database.backend(_STORE))
        section = self._named[name] = Section(prefix, entries)
        self._sections[section] = entries

    def drop(self, section: Section) -> None:
        self._named = {name: other for name, other in self._named.items() if other is not section}
        backend = self._sections.pop(section).backend
        if isinstance(backend, _Memory):
            self._memory_bytes -= backend.size_bytes
        else:
            backend.delete_range(section.prefix, section.prefix + END)

    def on_write(self, grown_bytes: int, written_bytes: int) -> None:
        if self._database is None:
            self._memory_bytes += grown_bytes
            if self._memory_bytes > self._memory_bytes_max:
                self._move_to_disk()
            return
        self._uncommitted_bytes += written_bytes
        # Only a commit changes the database's main file, from which an image is read.
        if self._uncommitted_bytes > _BYTES_PER_COMMIT and (self._image is None or self._image.closed.is_set()):
            self._uncommitted_bytes = 0
            self._database.commit(b"")

    def _open_database(self, saved_file: Path | None = None) -> SqliteDatabase:
        self._directory.mkdir(parents=True, exist_ok=True)
        self._folder = Path(tempfile.mkdtemp(prefix="state-", dir=self._directory))
        if saved_file is not None:
            shutil.copyfile(saved_file, self._folder / FILE_NAME)
        self._database = SqliteDatabase(self._folder, [_STORE])
        _between_transactions(self._database, "PRAGMA synchronous=OFF")
        return self._database

    def _move_to_disk(self) -> None:
        stored = self._open_database().backend(_STORE)
        for entries in self._sections.values():
            assert isinstance(entries.backend, _Memory)
            stored.write(entries.backend.items())
            entries.backend = stored

    def save(self) -> tuple[ScratchState, ScratchImage]:
        """The previous image must be closed. Raises StoreError and OSError."""
        assert self._image is None or self._image.closed.is_set(), "a commit would change that image"
        for section in self._sections:
            section.synced()
        if self._database is None:
            backends = {name: self._sections[section].backend for name, section in self._named.items()}
            entries = {name: backend.items() for name, backend in backends.items() if isinstance(backend, _Memory)}
            self._image = ScratchImage(BytesIO(msgspec.msgpack.encode(entries)))
        else:
            _between_transactions(self._database, "PRAGMA wal_checkpoint(TRUNCATE)")
            self._uncommitted_bytes = 0
            self._image = ScratchImage((self._database.directory / FILE_NAME).open("rb"))
        prefixes = {name: section.prefix for name, section in self._named.items()}
        return ScratchState(is_database=self.is_on_disk, section_count=self._section_count, prefixes=prefixes), self._image

    def restore(self, state: ScratchState, file: Path) -> None:
        """Call this first. `file` has the chunks of an image, and stays unchanged. Raises StoreError and OSError."""
        if state.is_database:
            self._open_database(file)
        self._section_count = state.section_count
        for name, prefix in state.prefixes.items():
            self._add_section(name, prefix)
        if not state.is_database:
            for name, entries in _MEMORY_ENTRIES.decode(file.read_bytes()).items():
                self._named[name].synced().write(entries)

    def close(self) -> None:
        # The nodes are in reference cycles, which would keep their entries in memory until a full collection.
        for entries in self._sections.values():
            entries.backend = _Memory()
        self._sections.clear()
        self._named.clear()
        if self._database is not None:
            self._database.close()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)


def _between_transactions(database: SqliteDatabase, pragma: str) -> None:
    for statement in ("COMMIT", pragma, "BEGIN"):
        database.query(statement)


@final
class _Memory(MemoryBackend):
    def __init__(self) -> None:
        super().__init__()
        self._written_count = 0
        self._written_bytes = 0

    def items(self) -> list[tuple[bytes, bytes]]:
        return list(self._entries.items())

    def note(self, count: int, size_bytes: int) -> None:
        self._written_count += count
        self._written_bytes += size_bytes

    @property
    def size_bytes(self) -> int:
        """An estimate from the average size of the entries that were written."""
        return len(self._entries) * (_ENTRY_BYTES + self._written_bytes // max(self._written_count, 1))


@final
class _Entries(Backend):
    """The backend of one section. Operators keep it, so it stays the same object when its entries move."""

    def __init__(self, scratch: Scratch, backend: Backend) -> None:
        self.backend = backend
        self._scratch = scratch

    def get(self, key: bytes) -> bytes | None:
        return self.backend.get(key)

    def get_many(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        return self.backend.get_many(keys)

    def scan(self, start: bytes, end: bytes | None, limit: int, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        return self.backend.scan(start, end, limit, reverse)

    def scan_many(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[tuple[bytes, bytes]]:
        return self.backend.scan_many(ranges, limit)

    def scan_each(self, ranges: Sequence[tuple[bytes, bytes]], limit: int) -> list[list[tuple[bytes, bytes]]]:
        return self.backend.scan_each(ranges, limit)

    def put(self, key: bytes, value: bytes | None) -> None:
        self.write([(key, value)])

    def write(self, entries: Iterable[tuple[bytes, bytes | None]]) -> None:
        backend, listed = self.backend, list(entries)
        sizes = [len(key) + len(value) for key, value in listed if value is not None]
        grown_bytes = 0
        if isinstance(backend, _Memory):
            before_bytes = backend.size_bytes
            backend.note(len(sizes), sum(sizes))
            backend.write(listed)
            grown_bytes = backend.size_bytes - before_bytes
        else:
            backend.write(listed)
        self._scratch.on_write(grown_bytes, sum(sizes) + _ENTRY_BYTES * len(listed))

    def delete_range(self, start: bytes, end: bytes) -> None:
        self.backend.delete_range(start, end)
