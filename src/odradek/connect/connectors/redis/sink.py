"""Writes topics to Redis, with the configuration of `com.redis.kafka.connect.RedisSinkConnector`.

Each batch takes one round trip. Writes to strings, hashes and sets are idempotent; writes to streams and lists are not. With
`redis.multiexec=true`, a batch and its offsets are written in one Redis transaction and redelivered records are skipped, so each record is
applied exactly once, even after a crash.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, final

from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.redis.commands import COMMAND_BY_TYPE, COMMANDS, TOPIC, Command, Layout, commands_of
from odradek.connect.connectors.redis.server import (
    CACHE_CLASS,
    INERT,
    RedisServerSettings,
    failure_of,
    redis_client,
    uses_cache_defaults,
)
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError, ToleranceExceeded
from odradek.connect.plugin.settings import setting


@dataclass(frozen=True, kw_only=True)
class RedisSinkSettings(RedisServerSettings):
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
    ignored_settings: ClassVar[Mapping[str, str]] = INERT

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

    async def open(self) -> None:
        """Connect."""
        # A DLQ record is older than the stored offset. It must neither be skipped nor move that offset back.
        self._counts_once = self.settings.redis_multiexec and not self.context.is_dlq_retry
        self._layout = layout_of(self.settings, self.context.config)
        self._next_offsets: dict[TopicPartition, int] = {}
        self._client = redis_client(self.settings, self.context.config)
        await self._ask(("PING",))

    async def close(self) -> None:
        """Close the connection."""
        if hasattr(self, "_client"):
            await self._client.aclose()

    async def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        """Clear the cached offsets, because another task may have written the partitions in the meantime."""
        self._next_offsets.clear()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Send the commands for all records in one pipeline."""
        commands: list[Command] = []
        senders: list[ConnectRecord] = []
        ends: dict[TopicPartition, int] = {}
        for record in records:
            place, offset = TopicPartition(record.original_topic, record.original_partition or 0), record.offset or 0
            if self._counts_once and offset < await self._next_offset(place):
                continue
            ends[place] = offset + 1
            try:
                new = commands_of(record, self._layout)
            except DataError as error:
                await self.context.report(record, error)
                continue
            commands += new
            senders += [record] * len(new)
        if self._counts_once:
            commands += [("SET", self._offset_key(place), end) for place, end in ends.items()]
        if not commands:
            return
        results = await self._sent(commands)
        if self._counts_once:
            self._next_offsets |= ends
        await self._judge(senders, results)
        if self.settings.redis_wait_replicas:
            await self._wait()

    async def _next_offset(self, place: TopicPartition) -> int:
        if place not in self._next_offsets:
            self._next_offsets[place] = int(await self._ask(("GET", self._offset_key(place))) or 0)
        return self._next_offsets[place]

    async def _sent(self, commands: Sequence[Command]) -> list[Any]:
        pipeline = self._client.pipeline() if self.settings.is_cluster else self._client.pipeline(transaction=self.settings.redis_multiexec)
        for command in commands:
            pipeline.execute_command(*command)
        try:
            results: list[Any] = await pipeline.execute(raise_on_error=False)
        except Exception as error:  # a redis library error
            # The transaction may or may not have committed, so reread the offsets from the server.
            self._next_offsets.clear()
            raise failure_of(error) from error
        return results

    async def _judge(self, senders: Sequence[ConnectRecord], results: Sequence[Any]) -> None:
        """Report the records that Redis rejected. Raises RetriableError if the server is temporarily unable to write."""
        for record, result in zip(senders, results, strict=False):
            if not isinstance(result, Exception):
                continue
            if isinstance(failure := failure_of(result), RetriableError):
                await self._take_back(record)
                raise failure
            try:
                await self.context.report(record, failure)
            except ToleranceExceeded:
                await self._take_back(record)
                raise

    async def _take_back(self, record: ConnectRecord) -> None:
        """Rewind the stored offset to a rejected record, which the transaction has marked as written, so that its redelivery is not
        skipped.
        """
        if self._counts_once:
            place = TopicPartition(record.original_topic, record.original_partition or 0)
            self._next_offsets[place] = record.offset or 0
            await self._ask(("SET", self._offset_key(place), record.offset or 0))

    async def _wait(self) -> None:
        """Send WAIT on the connection that wrote the batch, because WAIT covers only the writes of its own connection."""
        wanted = self.settings.redis_wait_replicas
        found = await self._ask(("WAIT", wanted, self.settings.redis_wait_timeout))
        if found < wanted:
            raise RetriableError(f"only {found} of {wanted} Redis replicas acknowledged the records")

    async def _ask(self, command: Command) -> Any:
        try:
            return await self._client.execute_command(*command)
        except Exception as error:  # a redis library error
            raise failure_of(error) from error

    def _offset_key(self, place: TopicPartition) -> str:
        return f"odradek:connect:{self.context.connector}:{place.topic}:{place.partition}"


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
