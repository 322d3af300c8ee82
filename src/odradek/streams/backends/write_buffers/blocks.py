"""The table of blocks. A block has consecutive writes of one buffer, usually those of one commit."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Final, final

import msgspec

from odradek.streams.backends.sorted_runs.database import RunsDatabase

type Entries = dict[bytes, bytes | None]

encode_entries: Final = msgspec.msgpack.Encoder().encode
_decode_block: Final = msgspec.msgpack.Decoder(list[dict[bytes, bytes | None]]).decode


def stored_prefixes(database: RunsDatabase, store: str) -> list[bytes]:
    """Return the prefixes of the store's buffers that have blocks."""
    if not database.has_table("blocks"):
        return []
    return [prefix for (prefix,) in database.query("SELECT DISTINCT prefix FROM blocks WHERE store = ?", store)]


@final
class Blocks:
    """The blocks of one buffer, in the order of their ids. They commit and roll back with the rest of the database."""

    def __init__(self, database: RunsDatabase, store: str, prefix: bytes) -> None:
        self._database = database
        self._owner = store, prefix
        self._ids: list[int] = []

    def __len__(self) -> int:
        return len(self._ids)

    def load(self) -> Iterator[tuple[list[Entries], int]]:
        """Yield the writes of each stored block, and its size."""
        self._ids = []
        if self._database.has_table("blocks"):
            rows = self._database.query("SELECT id FROM blocks WHERE store = ? AND prefix = ? ORDER BY id", *self._owner)
            self._ids = [block_id for (block_id,) in rows]
        for block_id in self._ids:
            ((data,),) = self._database.query("SELECT data FROM blocks WHERE id = ?", block_id)
            try:
                yield _decode_block(data), len(data)
            except msgspec.DecodeError as error:
                raise self._database.damage(f"a block of writes is invalid: {error}") from error

    def append(self, writes: Sequence[bytes]) -> None:
        """Store the results of `encode_entries` as one block."""
        if not self._ids:
            self._database.query("CREATE TABLE IF NOT EXISTS blocks (id INTEGER PRIMARY KEY, store TEXT, prefix BLOB, data BLOB NOT NULL)")
            self._database.deter_plain_readers()
        data = encode_entries(list(map(msgspec.Raw, writes)))
        ((block_id,),) = self._database.query("INSERT INTO blocks VALUES (NULL, ?, ?, ?) RETURNING id", *self._owner, data)
        self._ids.append(block_id)

    def clear(self) -> None:
        if self._ids:
            self._database.query("DELETE FROM blocks WHERE id IN (SELECT value FROM json_each(?))", json.dumps(self._ids))
            self._ids = []
