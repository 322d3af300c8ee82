"""Keeps copies in Redis. Each row is a hash named PREFIX:KEY, which has a field for each column that is not NULL.

An application can use the same prefix. The sink changes only its own fields, so it never deletes a key that has anything else.
A key is not a row if it is not a hash, has none of those fields, or has a name that no row can have.

A copy's state is in the hash `odradek:sink:PREFIX`, together with the last target that wrote the copy. Each batch is a transaction that
watches this hash, so a replaced task writes nothing, and a flushed or rolled-back server is noticed. A cluster has no transactions over
several keys: it is checked before each batch, and a script replaces each row.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, final
from uuid import uuid4

from odradek.changes.row_text import converted_columns, encode_json, json_conversion
from odradek.changes.rows import Key, Row, RowBatch, RowType, Table, TableChange, TableName
from odradek.connect.connectors.redis.commands import Command
from odradek.connect.connectors.redis.server import RedisServerSettings, failure_of
from odradek.connect.connectors.redis.writer import RedisWriter, answered, other_types, raw, without_errors
from odradek.connect.connectors.targets.key_text import KeyText, StrayKey, has_same_keys
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle
from odradek.connect.plugin.row_target import CannotAlter, RebuildLoss, Rejection, RowTarget, StoredCopy
from odradek.values.conversion import Convert, nullable

STATE_PREFIX: Final = "odradek:sink:"
# A transaction blocks the server's other clients.
TRANSACTION_ROWS_MAX: Final = 1_000
_SCAN_COUNT: Final = 1_000
_GLOB_CHARACTER: Final = re.compile(r"[\\*?\[\]]")
# Redis has no empty hash, and no column has an empty name.
_ALL_NULL: Final = ("", "")
_OTHER_TYPE: Final = "its Redis key exists, and is not a hash. Rename or delete that key"
_CROSS_SLOT: Final = re.compile(r"CROSSSLOT|same slot")
_SHARDED_REMEDY: Final = (
    "For a Redis Cluster, or a managed database with the OSS cluster API, add ?cluster=true to the URL. Otherwise use a database without "
    "clustering, or keep one table's keys in one slot with a hash tag, such as ?prefix={orders}"
)


@final
@dataclass(slots=True)
class _Copy:
    """`stored` has the state and the writer that the server must have."""

    prefix: str
    stored: list[bytes | None]
    # A hash that existed, which spares `inspect` a scan of all keys. It is empty if there was none, and None if that is unknown.
    witness: bytes | None = None


@final
class RedisTarget(RowTarget):
    finds_rows = True

    def __init__(self, settings: RedisServerSettings) -> None:
        self._settings = settings
        self._id = uuid4().hex.encode()
        self._copies: dict[str, _Copy] = {}

    async def open(self) -> None:
        self._writer = RedisWriter(self._settings, {})
        self._client = self._writer.client

    async def close(self) -> None:
        if hasattr(self, "_writer"):
            await self._writer.close()

    def location(self, name: TableName) -> str:
        return str(name).removesuffix(":")

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        try:
            await answered(self._client.ping())
        except (ConnectError, RetriableError) as error:
            return [Obstacle(str(error).rstrip("."), "Check the host, the port, the user and the password, and rediss:// for TLS")]
        prefixes = [self.location(table.name) for table in tables]
        probes = [f"{prefix}:odradek-check-{uuid4().hex}" for prefix in (*prefixes, STATE_PREFIX[:-1])]
        try:
            # These commands need the same permissions as a write, and change nothing.
            await self._writer.send([command for key in probes for command in (("UNLINK", key), ("HDEL", key, ""), ("HGETALL", key))])
            for prefix in prefixes:
                await self._try_transaction(prefix)
            taken = await self._prefixes()
        except (ConnectError, RetriableError) as error:
            if _CROSS_SLOT.search(str(error)):
                return [Obstacle("The Redis database is sharded, and rejects a transaction with keys in several slots", _SHARDED_REMEDY)]
            remedy = f"Use the primary, with a user who may read and write the copies' keys and {STATE_PREFIX}*"
            return [Obstacle(str(error).rstrip("."), remedy)]
        overlaps = [obstacle for prefix in prefixes if (obstacle := _overlap(prefix, [*taken, *prefixes]))]
        return overlaps + await self._evictions()

    async def _try_transaction(self, prefix: str) -> None:
        """Sharded Redis Enterprise looks like a single server until a transaction has keys in several slots. This one changes nothing."""
        probe = f"{prefix}:odradek-check-{uuid4().hex}"
        state_key = STATE_PREFIX + probe
        async with self._writer.batch(is_atomic=True) as batch:
            await batch.read_watched([state_key], ("HMGET", state_key, "state"))
            without_errors(await batch.send([("HDEL", key, "") for key in (state_key, f"{probe}-1", f"{probe}-2")]))

    async def _evictions(self) -> list[Obstacle]:
        """The sink would not notice an evicted row. A user who may not run INFO is trusted."""
        try:
            memory = await answered(self._client.info("memory"))
        except ConnectError:
            return []
        policy = str(memory.get("maxmemory_policy"))
        if not (memory.get("maxmemory") and policy.startswith("allkeys")):
            return []
        return [Obstacle(f"Redis would evict rows, because its maxmemory-policy is {policy}", "Set noeviction, or a volatile-* policy")]

    async def inspect(self, name: TableName) -> StoredCopy | None:
        prefix = self.location(name)
        state, writer = await answered(self._client.hmget(STATE_PREFIX + prefix, "state", "writer"))
        if state is None:
            return StoredCopy(None, has_rows=True) if await self._any_key(prefix) else None
        copy = self._copies.setdefault(prefix, _Copy(prefix, [state, writer]))
        if copy.witness is None or (copy.witness and not await answered(self._client.exists(copy.witness))):
            copy.witness = await self._any_key(prefix)
        return StoredCopy(state.decode(), has_rows=bool(copy.witness))

    async def create(self, table: Table, state: str) -> None:
        if await answered(self._client.exists(STATE_PREFIX + self.location(table.name))):
            raise RetriableError(f"another task has created the Redis keys {self.location(table.name)}:*")
        await self.take_over(table, state)

    async def take_over(self, table: Table, state: str) -> None:
        prefix = self.location(table.name)
        if obstacle := _overlap(prefix, await self._prefixes()):
            raise ConnectError(str(obstacle))
        await answered(self._client.hset(STATE_PREFIX + prefix, mapping={"state": state, "writer": self._id}))
        self._copies[prefix] = _Copy(prefix, [state.encode(), self._id])

    async def alter(self, change: TableChange, state: str) -> None:
        """Only a change that leaves every hash as it is."""
        keeps_text = all(old.type == new.type or old.type.kind == new.type.kind == "int" for old, new in change.retyped)
        if change.renamed or change.dropped or not keeps_text or self.location(change.old.name) != self.location(change.new.name):
            raise CannotAlter("the hashes have to be written again")
        await self.commit({change.new.name: state})

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        """The fields that an application has added stay under their former keys."""
        return None if self._keeps_names(change) else RebuildLoss(change.old)

    def _keeps_names(self, change: TableChange) -> bool:
        return self.location(change.old.name) == self.location(change.new.name) and has_same_keys(change)

    async def rebuild(self, change: TableChange, state: str) -> None:
        """The hashes stay readable, unless their names change."""
        copy, prefix = await self._copy(change.old.name), self.location(change.new.name)
        if prefix != copy.prefix and await self.inspect(change.new.name) is not None:
            raise ConnectError(f"the Redis keys {copy.prefix}:* cannot become {prefix}:*, which exist. Delete those, or use another name")
        if not self._keeps_names(change):
            async for keys in self.scan_keys(change.old):
                await self.write(RowBatch(change.old, (), keys, change.former_fields))
            copy.witness = None
        if prefix == copy.prefix:
            await self.commit({change.new.name: state})
        else:
            await answered(self._client.unlink(STATE_PREFIX + copy.prefix))
            del self._copies[copy.prefix]
            await self.create(change.new, state)

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        copy = await self._copy(batch.table.name)
        table, keys = batch.table, [*batch.upserted_keys, *batch.deletes]
        is_binary = any(column.type.kind == "bytes" for column in table.columns)
        names = [raw(f"{copy.prefix}:{text}") for text in KeyText(table).texts(keys)]
        hashes = [*_hashes(table, batch.upserts), *[()] * len(batch.deletes)]
        removed = [*_own_fields(table), *batch.former_fields]
        skipped: set[bytes] = set()
        for start in range(0, len(names), TRANSACTION_ROWS_MAX):
            part = slice(start, start + TRANSACTION_ROWS_MAX)
            commands = await self._writer.replacements(names[part], hashes[part], removed, is_binary=is_binary)
            skipped |= other_types(commands, await self._apply(copy, commands))
        upserted = names[: len(batch.upserts)]
        copy.witness = next((name for name in upserted if name not in skipped), copy.witness)
        return [Rejection(key, _OTHER_TYPE) for key, name in zip(keys, upserted, strict=False) if name in skipped]

    async def commit(self, states: Mapping[TableName, str]) -> None:
        for name, state in states.items():
            copy = await self._copy(name)
            if state.encode() != copy.stored[0]:
                await self._apply(copy, state=state.encode())

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        async for names in self._key_pages(f"{self.location(table.name)}:"):
            yield await self._read_hashes(table, names)

    async def find(self, table: Table, keys: Sequence[Key]) -> Sequence[tuple[Key, Any]]:
        return await self._read_hashes(table, [raw(f"{self.location(table.name)}:{text}") for text in KeyText(table).texts(keys)])

    async def _read_hashes(self, table: Table, names: Sequence[bytes]) -> list[tuple[Key, Any]]:
        prefix, keys = f"{self.location(table.name)}:", KeyText(table)
        async with self._writer.batch(is_atomic=False) as reads:
            replies = await reads.send(("HGETALL", name) for name in names)
        found: list[tuple[Key, Any]] = []
        own_fields = set(map(raw, _own_fields(table)))
        for name, reply in zip(names, replies, strict=True):
            if isinstance(reply, Exception) and "WRONGTYPE" not in str(reply):
                raise failure_of(reply)
            key = keys.key(name.decode(errors="surrogateescape").removeprefix(prefix))
            if isinstance(reply, Exception) or isinstance(key[0], StrayKey):
                continue
            if fields := {field: value for field, value in reply.items() if field in own_fields}:
                found.append((key, fields))
        return found

    def stored_form(self, table: Table) -> Callable[[Row], Any]:
        def form(row: Row) -> dict[bytes, bytes]:
            fields = list(map(raw, _hashes(table, [row])[0]))
            return dict(zip(fields[::2], fields[1::2], strict=True))

        return form

    async def _copy(self, name: TableName) -> _Copy:
        prefix = self.location(name)
        if prefix not in self._copies:
            await self.inspect(name)
        if prefix not in self._copies:
            raise RetriableError(f"the Redis key {STATE_PREFIX}{prefix} was deleted")
        return self._copies[prefix]

    async def _apply(self, copy: _Copy, commands: Sequence[Command] = (), state: bytes | None = None) -> list[Any]:
        """Return the replies to the commands, which can be errors."""
        state_key, stored = STATE_PREFIX + copy.prefix, [state or copy.stored[0], self._id]
        async with self._writer.batch(is_atomic=True) as batch:
            if await batch.read_watched([state_key], ("HMGET", state_key, "state", "writer")) != copy.stored:
                raise RetriableError(f"another task has written the Redis keys {copy.prefix}:*, or the server has lost its latest writes")
            replies = await batch.send([("HSET", state_key, "state", stored[0] or b"", "writer", self._id), *commands])
        without_errors(replies[:1])
        copy.stored = stored
        return replies[1:]

    async def _key_pages(self, prefix: str) -> AsyncGenerator[list[bytes]]:
        """Only hashes. A key can occur twice."""
        names = self._client.scan_iter(match=_GLOB_CHARACTER.sub(r"\\\g<0>", prefix) + "*", count=_SCAN_COUNT, _type="hash")
        page = []
        while (name := await answered(anext(names, None))) is not None:
            page.append(name)
            if len(page) == _SCAN_COUNT:
                yield page
                page = []
        if page:
            yield page

    async def _any_key(self, prefix: str) -> bytes:
        async for names in self._key_pages(f"{prefix}:"):
            return names[0]
        return b""

    async def _prefixes(self) -> list[str]:
        """Of all copies in the database."""
        return [name.decode(errors="replace").removeprefix(STATE_PREFIX) async for names in self._key_pages(STATE_PREFIX) for name in names]


def _overlap(prefix: str, others: Sequence[str]) -> Obstacle | None:
    """One sink would take the rows of the other for its own."""
    for other in (*others, STATE_PREFIX + "PREFIX"):
        if other.startswith(f"{prefix}:") or prefix.startswith((f"{other}:", STATE_PREFIX)):
            return Obstacle(f"The Redis keys {prefix}:* overlap with {other}:*, which a sink uses", "Give the copy another name")
    return None


def _own_fields(table: Table) -> list[str]:
    """Any other field of a hash belongs to the target's owner."""
    return [_ALL_NULL[0], *(column.name for column in table.columns)]


def _hashes(table: Table, rows: Sequence[Row]) -> list[Sequence[str]]:
    """The arguments of HSET for each row, before `raw`."""
    texts = converted_columns(rows, [_value_text(column.type) for column in table.columns])
    parts = [part for column, values in zip(table.columns, texts, strict=True) for part in ([column.name] * len(rows), values)]
    return [_without_nulls(fields) if None in fields else fields for fields in zip(*parts, strict=True)]


def _without_nulls(fields: Sequence[Any]) -> Sequence[str]:
    pairs = zip(fields[::2], fields[1::2], strict=True)
    return [part for pair in pairs if pair[1] is not None for part in pair] or _ALL_NULL


def _value_text(row_type: RowType) -> Convert | None:
    """Text, JSON and bytes stay as they are. Any other value has its JSON text, without quotes."""
    match row_type.kind:
        case "string" | "uuid" | "json" | "interval":
            return None
        case "bytes":
            return lambda data: data.decode(errors="surrogateescape")
        case "int":
            return str
        case "decimal":
            return "{:f}".format
        case "date" | "time" | "timestamp" | "timestamptz":
            return json_conversion(row_type)
    convert = nullable(json_conversion(row_type))
    return lambda value: encode_json(convert(value)).decode().strip('"')
