"""Writes topics to Redis, with the configuration of `com.redis.kafka.connect.RedisSinkConnector`.

A batch and its offsets are written in one Redis transaction, so each record is applied exactly once, even after a crash. A Redis Cluster
has transactions only within a hash slot. There, the offsets share the slot of the topic's stream or list, and a script writes both. A
command that can be repeated needs no transaction, so its offsets follow the batch.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, ClassVar, Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.redis.commands import APPENDING, COMMAND_BY_TYPE, COMMANDS, TOPIC, Command, Layout, commands_of
from odradek.connect.connectors.redis.positions import PositionKeys
from odradek.connect.connectors.redis.server import (
    CACHE_CLASS,
    INERT,
    UNSUPPORTED,
    RedisServerSettings,
    failure_of,
    is_record_error,
    uses_cache_defaults,
)
from odradek.connect.connectors.redis.writer import RedisWriter
from odradek.connect.data.deletes import RecentDeletes, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.positions import IfLost, Move, TargetPositions, partition_of
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.change_rows import ChangeRows, DecodingSettings

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget

# The type that a command's key must have, if it exists.
_KEY_TYPES: Final = {
    "XADD": b"stream", "LPUSH": b"list", "RPUSH": b"list", "HSET": b"hash", "SADD": b"set", "ZADD": b"zset", "JSONSET": b"ReJSON-RL",
    "TSADD": b"TSDB-TYPE",
}  # fmt: skip
_CHECK_TIMEOUT_S: Final = 15
# Other clients wait for a transaction, which takes Redis a few milliseconds at this size.
_POLL_RECORDS_MAX: Final = 2_000


@dataclass(frozen=True, kw_only=True)
class RedisSinkSettings(DecodingSettings, RedisServerSettings):
    """`redis.type` and `redis.keyspace` are newer alternatives to `redis.command` and `redis.key`."""

    redis_command: str = setting(
        "The command for each record. The default is XADD, or SET with the class name of Jeremy Custenborder's connector.",
        default="", one_of=("", *COMMANDS),
    )  # fmt: skip
    redis_type: str = setting("An alternative to redis.command that names the data type.", default="", one_of=("", *COMMAND_BY_TYPE))
    redis_key: str = setting("The Redis key, or the prefix of the record key. ${topic} is replaced; empty means no prefix.", default=TOPIC)
    redis_keyspace: str | None = setting("The newer name of redis.key.", default=None)
    redis_separator: str = setting("The separator between the prefix and the record key.", default=":")
    redis_key_ttl: int = setting("The time to live of keys in seconds; -1 disables expiry.", default=-1, minimum=-1)
    redis_charset: str = setting("The character encoding of strings.", default="UTF-8")
    redis_multiexec: bool = setting("Store the offsets with each batch, so that a crash repeats no record.", default=True)
    redis_wait_replicas: int = setting("The number of replicas that must acknowledge a batch.", default=0, minimum=0)
    redis_wait_timeout: int = setting("How long to wait for the replicas, in milliseconds.", default=1_000, minimum=0)


@final
class RedisSink(SinkConnector[RedisSinkSettings]):
    """Writes records to strings, hashes, streams, lists, sets, sorted sets, JSON documents and time series."""

    aliases = ("com.redis.kafka.connect.RedisSinkConnector", "com.redislabs.kafka.connect.RedisSinkConnector", CACHE_CLASS)
    ignored_settings: ClassVar[Mapping[str, str]] = {**INERT, "redis.offset.namespace": "offset keys contain the connector's name"}
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED

    @classmethod
    async def validate(cls, settings: RedisSinkSettings) -> Mapping[str, str]:
        """Check the charset, and reject settings that a Redis Cluster does not support."""
        problems = {}
        try:
            "".encode(settings.redis_charset)
        except LookupError as error:
            problems["redis.charset"] = str(error)
        if settings.is_cluster and settings.redis_wait_replicas:
            problems["redis.wait.replicas"] = "a Redis Cluster has no common replicas to wait for"
        return problems

    @classmethod
    async def check_target(cls, settings: RedisSinkSettings, config: Mapping[str, str]) -> Mapping[str, str]:
        """Check that the user may store the sink's offsets. The task reports a server that cannot be reached."""
        if not settings.redis_multiexec:
            return {}
        writer = RedisWriter(replace(settings, redis_timeout=min(settings.redis_timeout, _CHECK_TIMEOUT_S)), config)
        try:
            problem = await PositionKeys(writer, config.get("name", ""), layout_of(settings, config)).missing_permission()
        except OdradekError:
            return {}
        finally:
            await writer.close()
        return {} if problem is None else {"redis.multiexec": problem}

    @classmethod
    def row_target(cls, settings: RedisSinkSettings) -> RowTarget:
        """A copy has a hash for each row."""
        from odradek.connect.connectors.targets.redis import RedisTarget

        return RedisTarget(settings)

    async def open(self) -> None:
        """Connect."""
        self._layout = layout_of(self.settings, self.context.config)
        self.keeps_rows = self._layout.command not in APPENDING
        self._rows = ChangeRows(is_enabled=self.settings.decode_debezium_types)
        self._deletes = RecentDeletes()
        self._writer = RedisWriter(self.settings, self.context.config)
        self._keys = PositionKeys(self._writer, self.context.connector, self._layout)
        if self.settings.redis_multiexec:
            self.positions = TargetPositions(
                self._keys.read, if_lost=_if_lost(self._layout), adopt=self._keys.adopt, poll_records_max=_POLL_RECORDS_MAX
            )
        await self._writer.call("PING")

    async def close(self) -> None:
        """Close the connection."""
        if hasattr(self, "_writer"):
            await self._writer.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Send the commands for all records in one pipeline, or in a cluster those for each partition in one script."""
        if self.positions is None or not self.positions.runs or not self._keys.needs_scripts:
            await self._write_batch(records)
            return
        by_partition: dict[TopicPartition, list[ConnectRecord]] = {}
        for record in records:
            by_partition.setdefault(partition_of(record), []).append(record)
        for batch in by_partition.values():
            await self._write_batch(batch)

    async def _write_batch(self, records: Sequence[ConnectRecord]) -> None:
        positions = self.positions
        # A retry stores them even if no record is new, so that its WAIT covers what the replicas have not acknowledged yet.
        moves = [] if positions is None else positions.moves(records)
        records = records if positions is None else positions.unwritten(records)
        writes = await self._writes(records, checks_types=bool(moves))
        commands = [command for _, command in writes]
        if moves:
            results = await self._keys.write(commands, moves)
        else:
            async with self._writer.batch(is_atomic=self.settings.redis_multiexec) as batch:
                results = await batch.send(commands)
        if positions is not None:
            positions.on_stored(moves)
        # Several commands of one record can fail.
        rejected = {id(record): (record, one) for (record, _), one in zip(writes, results, strict=True) if isinstance(one, Exception)}
        await self._report(list(rejected.values()), moves)
        await self._mark_checked(moves)
        if self.settings.redis_wait_replicas and (results or moves):
            await self._wait()

    async def _writes(self, records: Sequence[ConnectRecord], *, checks_types: bool) -> list[tuple[ConnectRecord, Command]]:
        """Return each command with its record, and report the records that cannot be written.

        Redis continues a transaction after an error, so it stores the offset of a rejected record too. A crash before the report would
        lose that record, so keys of the wrong type are found and reported before the transaction.
        """
        planned = []
        for record in records:
            try:
                if commands := self._commands(record):
                    planned.append((record, commands))
            except DataError as error:
                await self.context.report(record, error)
        needed = _KEY_TYPES.get(self._layout.command) if checks_types else None
        types = await self._types({commands[0][1] for _, commands in planned}) if needed else {}
        writes = []
        for record, commands in planned:
            name, key = commands[0][:2]
            if name == "DEL":
                types.pop(key, None)
            if needed and types.get(key, needed) not in (needed, b"none"):
                reason = f"the Redis key {key!r} holds a {types[key].decode()} instead of a {needed.decode()}"
                await self.context.report(record, DataError(reason))
            else:
                writes += [(record, command) for command in commands]
        return writes

    def _commands(self, record: ConnectRecord) -> list[Command]:
        """The record key stays as it is, because it names Redis keys that exist."""
        if not self.keeps_rows and not self._deletes.is_repeat(record) and record.value is None:
            report_skipped_delete(record, "Set redis.command to HSET, SET or JSONSET, or drop tombstones with the Filter transformation.")
        value = self._rows.value(record)
        return commands_of(record if value is record.value else record.with_value(value), self._layout)

    async def _types(self, keys: Collection[Any]) -> dict[object, bytes]:
        return dict(zip(keys, await self._writer.send(("TYPE", key) for key in keys), strict=True))

    async def _report(self, rejected: Sequence[tuple[ConnectRecord, Exception]], moves: Sequence[Move]) -> None:
        """Report the records that Redis rejected. Raises RetriableError or ConnectError if the server is at fault, not the record."""
        for index, (record, error) in enumerate(rejected):
            try:
                if isinstance(failure := failure_of(error), RetriableError) or not is_record_error(error):
                    raise failure
                await self.context.report(record, failure)
            except Exception:
                if self.positions is not None and moves:
                    # The transaction has marked these records as written, so rewind each partition to the first of them.
                    firsts = {partition_of(unwritten): unwritten.offset or 0 for unwritten, _ in reversed(rejected[index:])}
                    rewinds = [self.positions.move(partition, offset) for partition, offset in firsts.items()]
                    await self._writer.send(self._keys.commands(rewinds))
                    self.positions.on_stored(rewinds)
                    await self._mark_checked(moves)
                raise

    async def _mark_checked(self, moves: Sequence[Move]) -> None:
        if moves:
            await self._writer.send(self._keys.checked_commands(moves))

    async def _wait(self) -> None:
        """Send WAIT on the connection that wrote the batch, because WAIT covers only the writes of its own connection."""
        wanted = self.settings.redis_wait_replicas
        found = await self._writer.call("WAIT", wanted, self.settings.redis_wait_timeout)
        if found < wanted:
            raise RetriableError(f"only {found} of {wanted} Redis replicas acknowledged the records")


def _if_lost(layout: Layout) -> IfLost:
    """Redis loses a position when it evicts the key, or restarts without persistence. Writing expired keys again would revive them."""
    if layout.ttl_s > 0:
        return IfLost.CONTINUE
    return IfLost.REPLAY if layout.is_idempotent else IfLost.FAIL


def layout_of(settings: RedisSinkSettings, config: Mapping[str, str]) -> Layout:
    """Build the key layout from the settings, with the defaults of the configured connector class."""
    is_cache = uses_cache_defaults(config)
    command = settings.redis_command.upper() or COMMAND_BY_TYPE.get(settings.redis_type.upper()) or ("SET" if is_cache else "XADD")
    keyspace = settings.redis_key if settings.redis_keyspace is None else settings.redis_keyspace
    return Layout(
        command=command,
        keyspace="" if is_cache and not {"redis.key", "redis.keyspace"} & config.keys() else keyspace,
        separator=settings.redis_separator,
        charset=settings.redis_charset,
        ttl_s=settings.redis_key_ttl,
    )
