"""The state of one view. It is in memory while it is small, and then in a temporary SQLite file. Nothing survives a restart."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, final

from odradek.sql.engines.views.encoding import END, pack
from odradek.sql.engines.views.state import Section
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.stores.backend import Backend, MemoryBackend

_STORE: Final = "scratch"
# What Python needs for an entry in addition to its bytes.
_ENTRY_BYTES: Final = 150
# A commit lets SQLite reuse its write-ahead log.
_BYTES_PER_COMMIT: Final = 64 << 20


@final
class Scratch:
    def __init__(self, directory: Path, memory_bytes_max: int) -> None:
        self._directory = directory
        self._memory_bytes_max = memory_bytes_max
        self._sections: dict[Section, _Entries] = {}
        self._section_count = 0
        self._memory_bytes = 0
        self._uncommitted_bytes = 0
        self._folder: Path | None = None
        self._database: SqliteDatabase | None = None

    @property
    def is_on_disk(self) -> bool:
        return self._database is not None

    def section(self) -> Section:
        self._section_count += 1
        entries = _Entries(self, _Memory() if self._database is None else self._database.backend(_STORE))
        section = Section(pack(self._section_count), entries)
        self._sections[section] = entries
        return section

    def drop(self, section: Section) -> None:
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
        if self._uncommitted_bytes > _BYTES_PER_COMMIT:
            self._uncommitted_bytes = 0
            self._database.commit(b"")

    def _move_to_disk(self) -> None:
        self._directory.mkdir(parents=True, exist_ok=True)
        self._folder = Path(tempfile.mkdtemp(prefix="state-", dir=self._directory))
        self._database = SqliteDatabase(self._folder, [_STORE])
        stored = self._database.backend(_STORE)
        for entries in self._sections.values():
            assert isinstance(entries.backend, _Memory)
            stored.write(entries.backend.items())
            entries.backend = stored

    def close(self) -> None:
        self._sections.clear()
        if self._database is not None:
            self._database.close()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)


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
