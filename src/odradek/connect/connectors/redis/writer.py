"""Writes to Redis, for `redis-sink` and for the copies of `CREATE SINK`. Its methods raise RetriableError and ConnectError.

A batch is one pipeline. Both users fence a replaced task in the same way: they watch the keys that store their progress, check those, and
store the new progress in the batch's transaction.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, final
from urllib.parse import urlsplit

from odradek.changes.row_text import encode_json
from odradek.connect.connectors.redis.commands import Command, hash_commands
from odradek.connect.connectors.redis.server import RedisServerSettings, failure_of, redis_client
from odradek.connect.plugin.errors import ConnectError

# It returns the keys that are not hashes. Its first argument is a JSON array of the fields to remove.
_REPLACE: Final = """
    local removed, others = cjson.decode(ARGV[1]), {}
    local function replace(key, fields)
        local reply = redis.pcall('HDEL', key, unpack(removed))
        if type(reply) == 'table' then
            if not string.find(reply.err, 'WRONGTYPE') then error(reply) end
            table.insert(others, key)
        elseif #fields > 0 then
            redis.call('HSET', key, unpack(fields))
        end
    end
    %s
    return others"""
_REPLACE_IN_HASH: Final = _REPLACE % "replace(KEYS[1], {unpack(ARGV, 2)})"
_REPLACE_IN_HASHES: Final = _REPLACE % "for i, fields in ipairs(cjson.decode(ARGV[2])) do replace(KEYS[i], fields) end"


@final
class RedisWriter:
    """It connects on first use. Sequential calls use the same connection."""

    def __init__(self, settings: RedisServerSettings, config: Mapping[str, str]) -> None:
        self.client = redis_client(settings, config)
        self.is_cluster = settings.is_cluster
        self.user = settings.redis_username or urlsplit(settings.redis_uri).username or "default"
        self._has_scripts: bool | None = None

    async def close(self) -> None:
        await self.client.aclose()

    async def call(self, *command: bytes | str | int | float) -> Any:
        return await answered(self.client.execute_command(*command))

    @asynccontextmanager
    async def batch(self, *, is_atomic: bool) -> AsyncIterator[Batch]:
        """A cluster has no transactions over several keys, so its batches are never atomic."""
        is_atomic = is_atomic and not self.is_cluster
        async with self.client.pipeline(transaction=is_atomic) as pipeline:
            yield Batch(self.client, pipeline, is_atomic=is_atomic)

    async def send(self, commands: Iterable[Command]) -> list[Any]:
        """Return the replies of a batch that is not atomic, or raise its first error."""
        async with self.batch(is_atomic=False) as batch:
            return without_errors(await batch.send(commands))

    async def replacements(
        self, keys: Sequence[bytes], hashes: Sequence[Sequence[str]], removed: Sequence[str], *, is_binary: bool
    ) -> list[Command]:
        """The commands of an atomic batch that remove these fields from each hash, and then set its new ones. Any other field stays.

        Each of the `hashes` alternates names and values, in the form that `raw` takes, and can be empty. `other_types` reads the replies.
        The client spends more on a command than on a hash, so a single server gets all hashes as one JSON argument of a script. JSON has
        no bytes, and a user may lack EVAL. Then each hash has separate commands.
        """
        removed_json = encode_json(removed)
        if self.is_cluster:
            return [("EVAL", _REPLACE_IN_HASH, 1, key, removed_json, *map(raw, fields)) for key, fields in zip(keys, hashes, strict=True)]
        if not is_binary and await self._can_run_scripts():
            return [("EVAL", _REPLACE_IN_HASHES, len(keys), *keys, removed_json, encode_json(hashes))]
        commands: list[Command] = []
        for key, fields in zip(keys, hashes, strict=True):
            absent = set(removed).difference(fields[::2])
            commands += hash_commands(key, list(map(raw, fields)), list(map(raw, absent)))
        return commands

    async def _can_run_scripts(self) -> bool:
        if self._has_scripts is None:
            try:
                self._has_scripts = await self.call("EVAL", "return #cjson.decode('[0]')", 0) == 1
            except ConnectError:
                self._has_scripts = False
        return self._has_scripts


@final
class Batch:
    def __init__(self, client: Any, pipeline: Any, *, is_atomic: bool) -> None:
        self._client, self._pipeline, self._is_atomic = client, pipeline, is_atomic

    async def read_watched(self, keys: Iterable[str], command: Command) -> Any:
        """Return the reply to a read. An atomic batch then fails with RetriableError if one of the keys changes before it is applied."""
        if not self._is_atomic:
            return await answered(self._client.execute_command(*command))
        await answered(self._pipeline.watch(*keys))
        reply = await answered(self._pipeline.execute_command(*command))
        self._pipeline.multi()
        return reply

    async def send(self, commands: Iterable[Command]) -> list[Any]:
        """The reply to a command that Redis has rejected is its exception."""
        for command in commands:
            self._pipeline.execute_command(*command)
        replies: list[Any] = await answered(self._pipeline.execute(raise_on_error=False))
        return replies


def other_types(commands: Sequence[Command], replies: Sequence[Any]) -> set[Any]:
    """The keys that `replacements` has left unchanged, because they are not hashes. Raises any other error."""
    keys: set[Any] = set()
    for command, reply in zip(commands, replies, strict=True):
        if isinstance(reply, Exception):
            if "WRONGTYPE" not in str(reply):
                raise failure_of(reply)
            keys.add(command[1])
        elif command[0] == "EVAL":
            keys.update(reply)
    return keys


def without_errors(replies: list[Any]) -> list[Any]:
    """Raise the first error among the replies. The client's own error would quote the command with its values."""
    for reply in replies:
        if isinstance(reply, Exception):
            raise failure_of(reply)
    return replies


def raw(text: str) -> bytes:
    """Bytes that are not UTF-8 are surrogate escapes in the text."""
    return text.encode(errors="surrogateescape")


async def answered(request: Awaitable[Any]) -> Any:
    try:
        return await request
    except Exception as error:  # a redis library error
        raise failure_of(error) from error
