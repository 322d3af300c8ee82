"""Finds a compiled glibc locale and reads its collation table. This needs no glibc, so the file can come from the database's host."""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from odradek.base.path_checks import path_exists
from odradek.sql.language.collations.glibc import Table, TableLevel

_SYSTEM_FOLDER: Final = Path("/usr/lib/locale")
_NAME: Final = re.compile(r"(?P<language>\w+)(?P<codeset>\.[\w-]+)?(?P<modifier>@\w+)?", re.ASCII)
_ARCHIVE_MAGIC: Final = 0xDE020109
_COLLATE_MAGIC: Final = 0x20051017
_COLLATE_CATEGORY: Final = 3
_BACKWARD: Final = 2
_POSITION: Final = 4
# An entry has the number of a rule set in its top byte, and the position of its weights below.
_RULE_SHIFT: Final = 24
# Weights are encoded like UTF-8, with up to six bytes.
_WEIGHT: Final = re.compile(rb"[\x00-\x7f]|[\xc0-\xff][\x80-\xbf]*")


def installed_table(locale: str) -> Table | None:
    """Search as glibc does: in LOCPATH, in the locale archive, and in the system's folder. None if no readable locale has this name."""
    parts = _NAME.fullmatch(locale)
    if parts is None:
        return None
    names = [f"{parts['language']}{codeset}{parts['modifier'] or ''}" for codeset in (".UTF-8", ".utf8", "")]
    folders = [Path(folder) for folder in os.environ.get("LOCPATH", "").split(os.pathsep) if folder]
    for folder in (*folders, _SYSTEM_FOLDER):
        for name in names:
            with suppress(OSError, ValueError, IndexError, struct.error):
                path = folder / name / "LC_COLLATE"
                return read_table(path.read_bytes() if path_exists(path) else _archived(folder / "locale-archive", name))
    return None


def _archived(path: Path, name: str) -> bytes:
    with path.open("rb") as archive:

        def read(position: int, size: int) -> bytes:
            archive.seek(position)
            return archive.read(size)

        magic, _, names_position, _, slot_count = struct.unpack("=5I", read(0, 20))
        if magic != _ARCHIVE_MAGIC:
            raise ValueError("it is not a locale archive")
        wanted = name.encode() + b"\0"
        for _, name_position, record_position in struct.iter_unpack("=3I", read(names_position, 12 * slot_count)):
            if record_position and read(name_position, len(wanted)) == wanted:
                return read(*struct.unpack("=2I", read(record_position + 4 + 8 * _COLLATE_CATEGORY, 8)))
    raise FileNotFoundError(name)


def read_table(data: bytes) -> Table:
    """Read an LC_COLLATE file of a UTF-8 locale. Raises ValueError, IndexError or struct.error if it is none."""
    return _CollateFile(data).table()


@final
class _CollateFile:
    def __init__(self, data: bytes) -> None:
        self._data = data
        magic, _, rule_count, self._rules, self._first_bytes, self._weights, self._sequences, self._ranges = struct.unpack_from("=8I", data)
        self._level_count = self._integer(rule_count)
        if magic != _COLLATE_MAGIC or not self._level_count:
            raise ValueError("it has no collation table")

    def table(self) -> Table:
        entries = {"": 0}
        for sequence, entry in self._entries():
            # A first byte has an entry for the characters that are not listed.
            with suppress(UnicodeDecodeError):
                entries.setdefault(sequence.decode(), entry)
        elements = sorted(entries)
        weights = [self._weights_of(entries[element]) for element in elements]
        rule_sets = [self._rules + (entries[element] >> _RULE_SHIFT) * self._level_count for element in elements]
        levels = []
        for level in range(self._level_count):
            ranks = {weight: rank for rank, weight in enumerate(sorted({weight for found in weights for weight in found[level]}))}
            rules = [self._data[rule_set + level] for rule_set in rule_sets]
            directions = "".join("b" if rule & _BACKWARD else "f" for rule in rules)
            ranked = [[ranks[weight] for weight in found[level]] for found in weights]
            levels.append(TableLevel(ranked, directions, bool(rules[0] & _POSITION)))
        return Table(elements, levels)

    def _entries(self) -> Iterator[tuple[bytes, int]]:
        for byte in range(1, 256):
            entry = self._integer(self._first_bytes + 4 * byte)
            if entry >= 0:
                yield bytes([byte]), entry
            else:
                yield from self._sequences_after(bytes([byte]), self._sequences - entry)

    def _sequences_after(self, first_byte: bytes, position: int) -> Iterator[tuple[bytes, int]]:
        """The list has single sequences, and ranges that differ in their last byte. It ends with the first byte alone."""
        while True:
            entry, length = self._integer(position), self._data[position + 4]
            position += 5
            rest = self._data[position : position + length]
            if entry >= 0:
                yield first_byte + rest, entry
                if not length:
                    return
            else:
                position += length
                for index, last_byte in enumerate(range(rest[-1], self._data[position + length - 1] + 1)):
                    yield first_byte + rest[:-1] + bytes([last_byte]), self._integer(self._ranges + 4 * (index - entry))
            position += length
            position += -position % 4

    def _weights_of(self, entry: int) -> list[list[bytes]]:
        position = self._weights + entry % (1 << _RULE_SHIFT)
        levels = []
        for _ in range(self._level_count):
            end = position + 1 + self._data[position]
            levels.append(_WEIGHT.findall(self._data, position + 1, end))
            position = end
        return levels

    def _integer(self, position: int) -> int:
        return int(struct.unpack_from("=i", self._data, position)[0])
