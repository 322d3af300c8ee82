"""Publishes Redis keys to a topic when they change, with the configuration of `com.redis.kafka.connect.RedisKeysSourceConnector`.

A keyspace notification only names the key, and the task then reads the current value, so rapid changes are coalesced. Redis notifies only
connected subscribers, so after a disconnect the task compares all keys with its topic, unless `mode=LIVEONLY`. It publishes the keys that
differ, and deletes those that are gone. It also compares them after a FLUSHDB, FLUSHALL or SWAPDB. Those send no notification, so it
watches their counts in INFO.
"""

from __future__ import annotations

import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import blake2b
from typing import Any, ClassVar, Final, final

from odradek.connect.connectors.redis.server import INERT, UNSUPPORTED, RedisServerSettings, failure_of, redis_client
from odradek.connect.connectors.redis.stream_source import text_of
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import FLOAT64, INT64, OPTIONAL_STRING, STRING, array_of, map_of, struct_of
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import setting

# The schema of Redis' connector, except for sorted sets, where that schema allows only one member per score.
VALUE_SCHEMA: Final = struct_of(
    {
        "key": STRING, "ttl": INT64.as_optional(), "type": STRING, "hash": map_of(STRING, STRING, is_optional=True),
        "string": OPTIONAL_STRING, "json": OPTIONAL_STRING, "list": array_of(STRING, is_optional=True),
        "set": array_of(STRING, is_optional=True), "zset": map_of(STRING, FLOAT64, is_optional=True),
    },
    name="com.redis.kafka.connect.keys.Value",
)  # fmt: skip
_WAIT_S: Final = 0.5
# What TYPE and PEXPIRETIME return for a missing key.
_DELETED: Final = "none"
_NO_SUCH_KEY: Final = -2
_EVENTS: Final = "notify-keyspace-events"
_FLUSH_STATISTICS: Final = ("cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb")
_FLUSH_CHECK_S: Final = 1.0


@dataclass(frozen=True, kw_only=True)
class RedisKeysSettings(RedisServerSettings):
    """The server needs `notify-keyspace-events=KEA`."""

    topic: str = setting("The topic to write to.", default="rediskeys")
    redis_keys_pattern: str = setting("The glob pattern of the keys to capture, such as user:*.", default="*")
    mode: str = setting(
        "LIVE also publishes the existing keys; LIVEONLY publishes only changes.", default="LIVE", one_of=("LIVE", "LIVEONLY")
    )
    batch_size: int = setting("The maximum number of records per poll.", default=500, minimum=1)


@final
class RedisKeysSource(SourceConnector[RedisKeysSettings]):
    """Runs one task. A deleted key has the type `none`."""

    aliases = ("com.redis.kafka.connect.RedisKeysSourceConnector",)
    ignored_settings: ClassVar[Mapping[str, str]] = {
        **INERT,
        "redis.keys.timeout": "the worker polls automatically",
        "redis.keys.queue.capacity": "changes are buffered in the connection",
    }
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED
    # The worker sets it; see `PublishedValues.read`.
    read_published: Callable[[str, Callable[[Any], None]], Awaitable[None]] | None = None

    async def open(self) -> None:
        """Check that keyspace notifications are enabled."""
        self._partition = {"keys": self.settings.redis_keys_pattern}
        self._listener: Any = None
        self._scan: AsyncIterator[bytes] | None = None
        # A digest of the topic's last value of each existing key that the scan has not reached yet.
        self._unseen: dict[str, bytes] = {}
        # The server's counts of the commands that send no notification, from before the last comparison.
        self._flush_counts: list[int] | None = None
        self._flush_check_due_s = 0.0
        self._comparison_problem = self._flush_problem = ""
        self._is_live_only = self.settings.mode.upper() != "LIVE"
        self._client = redis_client(self.settings, self.context.config)
        try:
            flags = (await self._client.config_get(_EVENTS)).get(_EVENTS, "KA")
        except Exception as error:  # a redis library error; managed servers often disable CONFIG
            if not _is_forbidden(error):
                raise failure_of(error) from error
            flags = "KA"
        if "K" not in flags:
            raise ConnectError(f"keyspace notifications are disabled on this Redis server; enable them with: CONFIG SET {_EVENTS} KEA")

    async def close(self) -> None:
        """Close the connections."""
        if getattr(self, "_listener", None) is not None:
            await self._listener.aclose()
        if hasattr(self, "_client"):
            await self._client.aclose()

    async def poll(self) -> Sequence[ConnectRecord]:
        """Return changed keys, and fill the batch from the scan of existing keys."""
        is_comparing = self._scan is not None or bool(self._unseen)
        flush_counts = self._flush_counts if is_comparing else await self._latest_flush_counts()
        was_flushed = self._flush_counts not in (None, flush_counts)
        starts_comparison = was_flushed or (self._listener is None and not self._is_live_only)
        if starts_comparison:
            await self._load_published()
        self._flush_counts = flush_counts
        self.notice = self._comparison_problem or self._flush_problem or None
        try:
            if starts_comparison:
                self._scan = self._keys_to_compare()
            if self._listener is None:
                await self._listen()
            if self._scan is None and self._unseen:
                return self._missed_deletes()
            keys = await self._changed(0 if self._scan else _WAIT_S)
            while self._scan is not None and len(keys) < self.settings.batch_size:
                key = await anext(self._scan, None)
                if key is None:
                    self._scan = None
                else:
                    keys[key] = None
            records = [record for key in keys if (record := await self._record(key)) is not None]
            return [record for record in records if not self._is_published(record)]
        except Exception as error:  # a redis library error
            if self._listener is not None:
                await self._listener.aclose()
            self._listener = None
            if self._is_live_only and (is_comparing or starts_comparison):
                # No counts equal these, so the next poll repeats the interrupted comparison.
                self._scan, self._unseen, self._flush_counts, self._flush_check_due_s = None, {}, [], 0.0
            raise failure_of(error) from error

    async def _latest_flush_counts(self) -> list[int] | None:
        """The counts include the server's other databases. Raises RetriableError and ConnectError."""
        if self._flush_problem or time.monotonic() < self._flush_check_due_s:
            return self._flush_counts
        try:
            statistics = await self._client.info("commandstats")
        except Exception as error:  # a redis library error
            if not _is_forbidden(error):
                raise failure_of(error) from error
            self._flush_problem = (
                "The keys that a FLUSHDB deletes stay in the topic until the task restarts, because its user may not run INFO. "
                "Grant +info with ACL SETUSER, and restart the task"
            )
            return self._flush_counts
        self._flush_check_due_s = time.monotonic() + _FLUSH_CHECK_S
        return [statistics.get(name, {}).get("calls", 0) for name in _FLUSH_STATISTICS]

    async def _keys_to_compare(self) -> AsyncIterator[bytes]:
        """The scan starts after the subscription, so that no change is missed in between."""
        async for key in self._client.scan_iter(match=self.settings.redis_keys_pattern, count=self.settings.batch_size):
            if not self._is_live_only or text_of(key) in self._unseen:
                yield key

    async def _load_published(self) -> None:
        """Raises RetriableError."""
        if self.read_published is None:
            return
        # An interrupted read must leave no keys in `_unseen`, where they would count as deleted.
        digests: dict[str, bytes] = {}
        self._unseen, self._comparison_problem = {}, ""
        try:
            await self.read_published(self.settings.topic, partial(_on_published, digests))
            self._unseen = digests
        except ConnectError as error:
            self._comparison_problem = (
                f"A key that is deleted while the task is not connected, or by FLUSHDB, stays in the topic, because {error}"
            )

    def _is_published(self, record: ConnectRecord) -> bool:
        published = self._unseen.pop(record.key, None)
        return published is not None and published == _digest(record.value)

    def _missed_deletes(self) -> list[ConnectRecord]:
        """A key that was created again since the scan has a notification, which a later poll reads."""
        count = min(len(self._unseen), self.settings.batch_size)
        return [self._record_of(self._unseen.popitem()[0], {"type": _DELETED, "ttl": _NO_SUCH_KEY}) for _ in range(count)]

    async def _listen(self) -> None:
        database = self._client.connection_pool.connection_kwargs.get("db") or 0
        listener = self._client.pubsub(ignore_subscribe_messages=True)
        await listener.psubscribe(f"__keyspace@{database}__:{self.settings.redis_keys_pattern}")
        self._listener = listener

    async def _changed(self, wait_s: float) -> dict[bytes, None]:
        keys: dict[bytes, None] = {}
        deadline_s = time.monotonic() + wait_s
        while len(keys) < self.settings.batch_size:
            message = await self._listener.get_message(timeout=0 if keys else max(deadline_s - time.monotonic(), 0))
            if message is not None:
                keys[message["channel"].partition(b"__:")[2]] = None
            elif keys or time.monotonic() >= deadline_s:
                break
        return keys

    async def _record(self, key: bytes) -> ConnectRecord | None:
        """None if the key changes its type while it is read. Redis sends another notification for that change."""
        kind = text_of(await self._client.type(key))
        ttl = await self._client.pexpiretime(key)
        try:
            content = await self._content(key, kind)
        except Exception as error:  # a redis library error
            if str(error).startswith("WRONGTYPE"):
                return None
            raise
        return self._record_of(text_of(key), {"type": kind, "ttl": ttl, **content})

    def _record_of(self, key: str, fields: Mapping[str, object]) -> ConnectRecord:
        value = {**dict.fromkeys(VALUE_SCHEMA.by_name), "key": key, **fields}
        return ConnectRecord(
            self.settings.topic, value, key, key_schema=STRING, value_schema=VALUE_SCHEMA,
            source_partition=self._partition, source_offset={"read_ms": int(time.time() * 1_000)},
        )  # fmt: skip

    async def _content(self, key: bytes, kind: str) -> dict[str, object]:
        client = self._client
        match kind:
            case "string":
                found = await client.get(key)
                return {"string": None if found is None else text_of(found)}
            case "hash":
                return {"hash": {text_of(name): text_of(one) for name, one in (await client.hgetall(key)).items()}}
            case "list":
                return {"list": [text_of(one) for one in await client.lrange(key, 0, -1)]}
            case "set":
                return {"set": sorted(text_of(one) for one in await client.smembers(key))}
            case "zset":
                return {"zset": {text_of(one): score for one, score in await client.zrange(key, 0, -1, withscores=True)}}
            case "ReJSON-RL":
                return {"json": text_of(await client.execute_command("JSON.GET", key))}
        return {}


def _on_published(digests: dict[str, bytes], value: object) -> None:
    if not (isinstance(value, dict) and isinstance(value.get("key"), str) and "type" in value):
        raise ConnectError("the topic has other values than those of keys")
    if value["type"] == _DELETED:
        digests.pop(value["key"], None)
    else:
        digests[value["key"]] = _digest(value)


def _is_forbidden(error: Exception) -> bool:
    """Whether the command is disabled, or denied to this user."""
    from redis.exceptions import NoPermissionError

    return isinstance(error, NoPermissionError) or "unknown command" in str(error).lower()


def _digest(value: object) -> bytes:
    return blake2b(json.dumps(value, sort_keys=True, default=str).encode(), digest_size=16).digest()
