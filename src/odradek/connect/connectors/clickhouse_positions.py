"""The table in which the ClickHouse sink stores its positions.

ClickHouse has no transactions, so the sink stores the range of each insert before it sends the rows. After a crash, it sends the same rows
with the same deduplication token, and ClickHouse drops them if the first insert has succeeded.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from hashlib import md5
from itertools import batched
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.clickhouse_settings import ClickHouseSettings
from odradek.connect.connectors.clickhouse_writer import ClickHouseWriter, literal, quoted
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.positions import Move, PositionMoved, Slot, TargetPosition

# The Java connector's table has the first four columns. `state` has the whole position, and the offsets repeat it for a reader.
_COLUMNS: Final = "(key String, minOffset Int64, maxOffset Int64, state String)"
_WITHOUT_KEEPER: Final = ("KeeperMap is disabled", "Unknown table engine")
UNKNOWN: Final = -1
# A statement must stay below the server's max_query_size of 256 KiB.
_SLOTS_PER_STATEMENT_MAX: Final = 32
_LATEST: Final = {"final": "1"}
_FORMER_DONE: Final = "AFTER_PROCESSING"


class Insert(NamedTuple):
    """The last insert that was started for a table. The table has all earlier rows of the partition."""

    first: int
    last: int
    token: str
    # When it started, and how many blocks the table had got by then; see `clickhouse_window`.
    time_s: int = UNKNOWN
    block_count: int = UNKNOWN


def is_denial(error: Exception) -> bool:
    return "ACCESS_DENIED" in str(error) or "Not enough privileges" in str(error)


def note_of(inserts: Mapping[str, Insert]) -> str:
    """`inserts` is by table."""
    return json.dumps(inserts, separators=(",", ":"))


def inserts_in(note: str) -> dict[str, Insert]:
    return {table: Insert(*fields) for table, fields in json.loads(note or "{}").items()}


@final
class PositionTable:
    """One row for each run. Its methods raise ConnectError, or RetriableError while the server is unavailable."""

    def __init__(self, writer: ClickHouseWriter, settings: ClickHouseSettings, *, has_transforms: bool) -> None:
        self._writer, self._settings, self._has_transforms = writer, settings, has_transforms
        self._table = quoted(settings.database, settings.zkDatabase)
        self._exists = False

    async def read(self, slots: Collection[Slot]) -> dict[Slot, TargetPosition]:
        await self.create()
        found: dict[Slot, TargetPosition] = {}
        for some in batched(slots, _SLOTS_PER_STATEMENT_MAX, strict=False):
            by_key = {_key(slot): slot for slot in some}
            found |= {by_key[row["key"]]: TargetPosition.parse(row["state"]) for row in await self._rows(_is_key_of(some))}
        return found

    async def store(self, moves: Sequence[Move]) -> None:
        """Raises PositionMoved. Some of the moves may have been stored then."""
        await self.create()
        for some in batched(moves, _SLOTS_PER_STATEMENT_MAX, strict=False):
            slots = [move.slot for move in some]
            expected = sorted(_digest(move.slot, move.expected) for move in some if move.expected is not None)
            digests = "arrayStringConcat(arraySort(groupArray(lower(hex(MD5(concat(key, state)))))))"
            is_expected = f"(SELECT {digests} FROM {self._table} WHERE {_is_key_of(slots)}) = '{''.join(expected)}'"
            rows = ", ".join(
                f"({literal(_key(slot))}, {new.offset}, {max(new.offset, new.end)}, {literal(new.text)})" for slot, _, new in some
            )
            values = f"SELECT * FROM values('{_COLUMNS[1:-1]}', {rows}) WHERE {is_expected}"
            options = {"insert_deduplicate": "0", "async_insert": "0", **_LATEST}
            await self._run(f"INSERT INTO {self._table} (key, minOffset, maxOffset, state) {values}", options)
            if await self.read(slots) != {move.slot: move.new for move in some}:
                raise PositionMoved

    async def adopt(self, slot: Slot) -> bool:
        """Data formats up to 10 have a row for each table and partition, with the key TABLE/TOPIC-PARTITION."""
        await self.create()
        partition = f"{slot.partition.topic}-{slot.partition.partition}"
        inserts = {}
        for row in await self._rows(f"endsWith(key, {literal(f'/{partition}')})"):
            first, last, newest_ms = int(row["minOffset"]), int(row["maxOffset"]), int(row.get("maxTimestamp", -1))
            token = f"{partition}-{first}-{last}{f'-{newest_ms}' if newest_ms >= 0 else ''}"
            inserts[row["key"].rpartition("/")[0]] = Insert(last + 1 if row["state"] == _FORMER_DONE else first, last, token)
        if not inserts:
            return False
        # A transformation can have routed earlier records to a table that has no row yet.
        offset = 0 if self._has_transforms else min(insert.first for insert in inserts.values())
        end = max(insert.last for insert in inserts.values()) + 1
        await self.store([Move(slot, None, TargetPosition(offset, "", end, note_of(inserts)))])
        return True

    async def create(self) -> None:
        """A user who may not create the table can use an existing one."""
        if self._exists:
            return
        if (await self._run(f"EXISTS TABLE {self._table}", {})).strip() != b"1":
            await self._create_table()
        self._exists = True

    async def _create_table(self) -> None:
        settings = self._settings
        cluster = f" ON CLUSTER {quoted(settings.keeperOnCluster)}" if settings.keeperOnCluster else ""
        create = f"CREATE TABLE IF NOT EXISTS {self._table}{cluster} {_COLUMNS} ENGINE = "
        path = f"{settings.zkPath}/{settings.database}".replace("\\", "\\\\").replace("'", "\\'")
        try:
            await self._run(f"{create}KeeperMap('{path}') PRIMARY KEY key", {})
        except (ConnectError, RetriableError) as error:
            if cluster or not any(text in str(error) for text in _WITHOUT_KEEPER):
                raise
            await self._run(f"{create}ReplacingMergeTree ORDER BY key", {})

    async def missing_permission(self) -> str | None:
        """What ClickHouse denies, with the statement that grants it. This creates the table, because a check needs version 24.12."""
        try:
            await self.create()
            await self._run(f"INSERT INTO {self._table} SELECT * FROM {self._table} WHERE 0", {})
        except (ConnectError, RetriableError) as error:
            if not is_denial(error):
                raise
            return (
                f"The sink stores its offsets in the table {self._table}, so that a crash repeats no row, but ClickHouse denies that: "
                f"{error}. Run GRANT CREATE TABLE, SELECT, INSERT ON {self._table} TO {quoted(self._settings.username)}"
            )
        return None

    async def _rows(self, condition: str) -> list[dict[str, Any]]:
        content = await self._run(f"SELECT * FROM {self._table} WHERE {condition} FORMAT JSONEachRow", _LATEST)
        return [json.loads(line) for line in content.splitlines()]

    async def _run(self, statement: str, options: Mapping[str, str]) -> bytes:
        """The statement is the request's body, because it can be too long for a URL."""
        return await self._writer.run("", options, statement.encode(), f"a request for the state table {self._table}")


def _key(slot: Slot) -> str:
    return f"{slot.partition.topic}-{slot.partition.partition}#{slot.run_id}"


def _is_key_of(slots: Iterable[Slot]) -> str:
    return f"key IN ({', '.join(literal(_key(slot)) for slot in slots)})"


def _digest(slot: Slot, position: TargetPosition) -> str:
    return md5((_key(slot) + position.text).encode(), usedforsecurity=False).hexdigest()
