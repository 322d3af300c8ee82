"""Writes topics to Redis, with the configuration of `com.redis.kafka.connect.RedisSinkConnector`.

Each batch is sent in one pipeline. Writes to strings, hashes and sets are idempotent; writes to streams and lists are not. With
`redis.multiexec=true`, a batch and its offsets are written in one Redis transaction and redelivered records are skipped, so each record is
applied exactly once, even after a crash.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final, final

from odradek.connect.connectors.redis.commands import APPENDING, COMMAND_BY_TYPE, COMMANDS, TOPIC, Command, Layout, commands_of
from odradek.connect.connectors.redis.server import (
    CACHE_CLASS,
    INERT,
    UNSUPPORTED,
    RedisServerSettings,
    failure_of,
    is_record_error,
    uses_cache_defaults,
)
from odradek.connect.connectors.redis.writer import Batch, RedisWriter
from odradek.connect.data.deletes import RecentDeletes, report_skipped_delete
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.change_rows import ChangeRows, DecodingSettings

if TYPE_CHECKING:
    from odradek.connect.plugin.row_target import RowTarget

# The type that a command's key must have, if it exists.
_KEY_TYPES: Final = {
    "XADD": b"stream", "LPUSH": b"list", "RPUSH": b"list", "HSET": b"hash", "SADD": b"set", "ZADD": b"zset", "JSONSET": b"ReJSON-RL",
    "TSADD": b"TSDB-TYPE",
}  # fmt: skip
_NEWEST: Final = ":timestamp"
# The offset up to which the task has seen the results of its commands, and has reported the rejected records.
_CHECKED: Final = ":checked"

log = logging.getLogger("odradek.connect")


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
    redis_multiexec: bool = setting(
        "Write each batch and its offsets in one transaction, for exactly-once delivery. After resetting the connector's offsets, "
        "also delete the keys odradek:connect:NAME:*.",
        default=False,
    )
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
        if settings.is_cluster and settings.redis_multiexec:
            problems["redis.multiexec"] = "a Redis Cluster has no transactions over several keys"
        if settings.is_cluster and settings.redis_wait_replicas:
            problems["redis.wait.replicas"] = "a Redis Cluster has no common replicas to wait for"
        return problems

    @classmethod
    def row_target(cls, settings: RedisSinkSettings) -> RowTarget:
        """A copy has a hash for each row."""
        from odradek.connect.connectors.targets.redis import RedisTarget

        return RedisTarget(settings)

    async def open(self) -> None:
        """Connect."""
        # A DLQ record is older than the stored offset. It must neither be skipped nor move that offset back.
        self._counts_once = self.settings.redis_multiexec and not self.context.is_dlq_retry
        self._layout = layout_of(self.settings, self.context.config)
        self.keeps_rows = self._layout.command not in APPENDING
        self._rows = ChangeRows(is_enabled=self.settings.decode_debezium_types)
        self._deletes = RecentDeletes()
        self._writer = RedisWriter(self.settings, self.context.config)
        await self._writer.call("PING")

    async def close(self) -> None:
        """Close the connection."""
        if hasattr(self, "_writer"):
            await self._writer.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Send the commands for all records in one pipeline."""
        async with self._writer.batch(is_atomic=self.settings.redis_multiexec) as batch:
            offsets: list[Command] = []
            if self._counts_once and records:
                records, offsets = await self._unwritten(batch, records)
            writes = await self._writes(records)
            results = await batch.send([*(command for _, command in writes), *offsets])
        # Several commands of one record can fail.
        rejected = {id(record): (record, one) for (record, _), one in zip(writes, results, strict=False) if isinstance(one, Exception)}
        await self._report(list(rejected.values()), records)
        if self._counts_once:
            await self._mark_checked(records)
        if self.settings.redis_wait_replicas and results:
            await self._wait()

    async def _unwritten(self, batch: Batch, records: Sequence[ConnectRecord]) -> tuple[list[ConnectRecord], list[Command]]:
        """Return the records past the stored offsets, and the commands that store the new offsets.

        The offsets are watched, so the transaction fails if another task or a delayed earlier attempt writes first. They are also written
        if no record is new, so that the WAIT of a retry covers the transaction that the replicas have not acknowledged yet.
        """
        keys = [self._offset_key(record) for record in records]
        partitions: dict[str, list[ConnectRecord]] = {}
        for key, record in zip(keys, records, strict=True):
            partitions.setdefault(key, []).append(record)
        names = [key + suffix for key in partitions for suffix in ("", _NEWEST, _CHECKED)]
        values = await batch.read_watched(partitions, ("MGET", *names))
        stored = {name: int(value) for name, value in zip(names, values, strict=True) if value is not None}
        commands: list[Command] = []
        for key, group in partitions.items():
            start, end, newest_ms = stored.get(key, 0), (group[-1].offset or 0) + 1, stored.get(key + _NEWEST)
            if newest_ms is not None and any((one.offset or 0) < start and (one.timestamp or -1) > newest_ms for one in group):
                raise ConnectError(
                    f"the partition has records before offset {start} that are newer than all written ones, so its topic was recreated "
                    f"or restored. Delete the Redis keys {key} and {key}{_NEWEST}."
                )
            if (checked := stored.get(key + _CHECKED, start)) < start:
                log.warning(
                    "the results of a Redis transaction were lost; any record that Redis rejected in it is missing from the DLQ",
                    extra={
                        "key": key,
                        "first_offset": checked,
                        "last_offset": start - 1,
                        "help": "check that Redis has the records from first_offset to last_offset",
                    },
                )
            commands += [("SET", key, max(start, end)), ("SET", key + _CHECKED, max(start, group[0].offset or 0))]
            if end >= start:
                commands.append(("SET", key + _NEWEST, max(newest_ms or -1, *(one.timestamp or -1 for one in group))))
        return [record for key, record in zip(keys, records, strict=True) if (record.offset or 0) >= stored.get(key, 0)], commands

    async def _writes(self, records: Sequence[ConnectRecord]) -> list[tuple[ConnectRecord, Command]]:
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
        needed = _KEY_TYPES.get(self._layout.command) if self._counts_once else None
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

    async def _report(self, rejected: Sequence[tuple[ConnectRecord, Exception]], records: Sequence[ConnectRecord]) -> None:
        """Report the `records` that Redis rejected. Raises RetriableError or ConnectError if the server is at fault, not the record."""
        for index, (record, error) in enumerate(rejected):
            try:
                if isinstance(failure := failure_of(error), RetriableError) or not is_record_error(error):
                    raise failure
                await self.context.report(record, failure)
            except Exception:
                if self._counts_once:
                    # The transaction has marked these records as written, so rewind each partition to the first of them.
                    firsts = {self._offset_key(one): one.offset or 0 for one, _ in reversed(rejected[index:])}
                    await self._writer.call("MSET", *(part for key, offset in firsts.items() for part in (key, str(offset))))
                    await self._mark_checked(records)
                raise

    async def _mark_checked(self, records: Sequence[ConnectRecord]) -> None:
        ends = {self._offset_key(record): (record.offset or 0) + 1 for record in records}
        await self._writer.send(("SET", key + _CHECKED, end) for key, end in ends.items())

    async def _wait(self) -> None:
        """Send WAIT on the connection that wrote the batch, because WAIT covers only the writes of its own connection."""
        wanted = self.settings.redis_wait_replicas
        found = await self._writer.call("WAIT", wanted, self.settings.redis_wait_timeout)
        if found < wanted:
            raise RetriableError(f"only {found} of {wanted} Redis replicas acknowledged the records")

    def _offset_key(self, record: ConnectRecord) -> str:
        return f"odradek:connect:{self.context.connector}:{record.original_topic}:{record.original_partition or 0}"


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
