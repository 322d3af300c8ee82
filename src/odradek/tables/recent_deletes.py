"""The latest deletes of a keyed table, so that an older row that is read later from another partition does not revive its key.

They are in a Parquet file, which a table property names and each commit that changes them replaces. It has hashes instead of the keys.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from hashlib import blake2b
from typing import Final, final
from uuid import uuid4

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyiceberg.table import Table

from odradek.tables.file_names import locations
from odradek.tables.snapshots import FileChanges

FILE_PROPERTY: Final = "odradek.recent-deletes.file"
# Record timestamps: of the newest delete, and of the newest one that is no longer in the file.
NEWEST_PROPERTY: Final = "odradek.recent-deletes.newest-ms"
FORGOTTEN_PROPERTY: Final = "odradek.recent-deletes.forgotten-ms"
DELETES_MAX: Final = 100_000

_HASH: Final = pa.binary(16)
_SCHEMA: Final = pa.schema({"hash": _HASH, "partition": pa.int32(), "timestamp_ms": pa.int64()})


@final
class RecentDeletes:
    """A delete with a timestamp up to `forgotten_ms` may be missing."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._path: str | None = table.properties.get(FILE_PROPERTY)
        self._rows = _SCHEMA.empty_table()
        self.forgotten_ms = int(table.properties.get(FORGOTTEN_PROPERTY, -1))
        if self._path is None:
            return
        try:
            with table.io.new_input(self._path).open() as stream:
                self._rows = pq.read_table(stream)
        except FileNotFoundError:
            # Another engine has removed it as an orphan, or a faster writer has replaced it and this commit will fail.
            self.forgotten_ms = int(table.properties[NEWEST_PROPERTY])

    def find(self, keys: Collection[bytes]) -> Iterator[tuple[bytes, int, int]]:
        """The key, partition and timestamp of each delete of one of `keys`."""
        by_hash = {_hash(key): key for key in keys} if len(self._rows) else {}
        for row in self._rows.filter(pc.is_in(self._rows["hash"], pa.array(list(by_hash), _HASH))).to_pylist():
            yield by_hash[row["hash"]], row["partition"], row["timestamp_ms"]

    def write(self, superseded: Collection[bytes], deletes: Mapping[bytes, tuple[int, int]], changes: FileChanges) -> None:
        """Add a new file to `changes`. `deletes` has the partition and timestamp of each newly deleted key."""
        if not superseded and not deletes:
            return
        kept = self._rows.filter(pc.invert(pc.is_in(self._rows["hash"], pa.array(map(_hash, superseded), _HASH))))
        columns = [list(map(_hash, deletes)), [one[0] for one in deletes.values()], [one[1] for one in deletes.values()]]
        rows = pa.concat_tables([pa.table(columns, schema=_SCHEMA), kept]).sort_by([("timestamp_ms", "descending")])
        output = self._table.io.new_output(locations(self._table).new_metadata_location(f"{uuid4()}-recent-deletes.parquet"))
        with output.create() as stream:
            pq.write_table(rows.slice(0, DELETES_MAX), stream, use_dictionary=["partition"])
        changes.properties[FILE_PROPERTY] = output.location
        for name, index in ((NEWEST_PROPERTY, 0), (FORGOTTEN_PROPERTY, DELETES_MAX)):
            changes.properties[name] = str(max(self.forgotten_ms, rows["timestamp_ms"][index].as_py() if index < len(rows) else -1))
        changes.new_paths.append(output.location)
        if self._path is not None and self._path.startswith(f"{output.location.rpartition('/')[0]}/"):
            changes.obsolete_paths.append(self._path)


def _hash(key: bytes) -> bytes:
    return blake2b(key, digest_size=_HASH.byte_width).digest()
