"""Logs a state entry that exceeds the size of a record as several records.

The pieces of its key and value come first, and then a head with their number and checksum. Their record keys have a hash of the entry's
key, so compaction treats them like any entry. The backend has the entry and its head.
It has pieces only between two batches of a restoration, because SQLite reads a whole large entry for each comparison with it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import blake2b
from typing import Final, final
from zlib import crc32

from odradek.sql.engines.views.encoding import END, pack, unpack
from odradek.streams.backends.external_sort import Write
from odradek.streams.stores.backend import Backend, iterate, prefix_end

PIECE_BYTES: Final = 64 << 10
# No section's prefix starts with END.
_HEAD: Final = END + b"h"
_PIECE: Final = END + b"p"
_PIECES_END: Final = END + b"q"
# The entry's key, which a restoration needs in order to delete it. This is not logged.
_KEY: Final = END + b"k"


def pieces_of(data: bytes) -> list[bytes]:
    return [data[start : start + PIECE_BYTES] for start in range(0, len(data), PIECE_BYTES)]


def _piece_key(digest: bytes, index: int) -> bytes:
    return _PIECE + digest + index.to_bytes(4)


def restore(backend: Backend, records: Iterable[Write]) -> None:
    """Apply changelog records."""
    writes: list[Write] = []
    pieces: dict[bytes, bytes] = {}
    for key, value in records:
        if key < END:
            writes.append((key, value))
        elif key.startswith(_HEAD):
            backend.write([*writes, (key, value)])
            _restore_head(backend, key.removeprefix(_HEAD), value, pieces)
            writes, pieces = [], {}
        elif value is not None:
            pieces[key] = value
    backend.write([*writes, *pieces.items()])


def _restore_head(backend: Backend, digest: bytes, head: bytes | None, latest_pieces: Mapping[bytes, bytes]) -> None:
    """Create or delete an entry. Its pieces directly precede its head, so no others are needed any more."""
    earlier_pieces = dict(iterate(backend, _PIECE, _PIECES_END))
    if earlier_pieces:
        backend.delete_range(_PIECE, _PIECES_END)
    if head is None:
        if (key := backend.get(_KEY + digest)) is not None:
            backend.write([(key, None), (_KEY + digest, None)])
        return
    (count, key_length, checksum), pieces = unpack(head), {**earlier_pieces, **latest_pieces}
    data = b"".join(pieces.get(_piece_key(digest, index), b"") for index in range(count))
    # Otherwise compaction has removed some pieces, and a newer head follows.
    if crc32(data) == checksum:
        backend.write([(data[:key_length], data[key_length:]), (_KEY + digest, data[:key_length])])


@final
class LargeEntries:
    """Create it after the restoration. `bytes_max` limits the key and the value of a record together."""

    def __init__(self, backend: Backend, bytes_max: int) -> None:
        self._backend, self._bytes_max = backend, bytes_max
        self._piece_counts = {key.removeprefix(_HEAD): unpack(head)[0] for key, head in iterate(backend, _HEAD, prefix_end(_HEAD))}

    def records(self, writes: Mapping[bytes, bytes | None]) -> Iterator[Write]:
        """Return the changelog records of these writes."""
        largest = max(map(len, writes), default=0) + max(map(len, filter(None, writes.values())), default=0)
        if largest <= self._bytes_max and not self._piece_counts:
            return iter(writes.items())
        return (record for key, value in writes.items() for record in self._records_of(key, value))

    def _records_of(self, key: bytes, value: bytes | None) -> list[Write]:
        digest = blake2b(key, digest_size=16).digest()
        old_count = self._piece_counts.pop(digest, 0)
        is_key_small = len(key) <= self._bytes_max
        if value is None or len(key) + len(value) <= self._bytes_max:
            removals = self._replace(digest, old_count, None, b"") if old_count else []
            return [*removals, (key, value)] if is_key_small else removals
        records = self._replace(digest, old_count, key, key + value)
        return [(key, None), *records] if is_key_small and not old_count else records

    def _replace(self, digest: bytes, old_count: int, key: bytes | None, data: bytes) -> list[Write]:
        """Return the pieces and the head. Without a key, they are deleted."""
        pieces, head = pieces_of(data), None
        records: list[Write] = [(_piece_key(digest, index), piece) for index, piece in enumerate(pieces)]
        records += [(_piece_key(digest, index), None) for index in range(len(pieces), old_count)]
        if key is not None:
            head = pack((len(pieces), len(key), crc32(data)))
            self._piece_counts[digest] = len(pieces)
        records.append((_HEAD + digest, head))
        self._backend.write([records[-1], (_KEY + digest, key)])
        return records
