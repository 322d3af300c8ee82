"""The keys in which the Redis sink stores its positions, in the transaction of the records."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final, final

from odradek.connect.connectors.redis.commands import TOPIC, Command, Layout
from odradek.connect.connectors.redis.server import is_record_error
from odradek.connect.connectors.redis.writer import RedisWriter, without_errors
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.positions import Move, PositionMoved, Slot, TargetPosition, check_expected

log = logging.getLogger("odradek.connect")

_PREFIX: Final = "odradek:connect:"
# The offset up to which the task has seen the results of its commands, and has reported the rejected records.
_CHECKED: Final = ":checked"
_HASH_TAG: Final = re.compile(r"[^{]*\{([^}]+)\}")
# The arguments are the expected position, the new one, and each command after its length. It returns nil if the position has moved, and
# otherwise the index and the error of each rejected command. The position comes first, because a full server rejects only the first write.
_WRITE: Final = """
    if (redis.call('GET', KEYS[1]) or '') ~= ARGV[1] then return false end
    redis.call('SET', KEYS[1], ARGV[2])
    if ARGV[1] == '' then redis.call('SET', KEYS[2], 0) end
    local errors, index, start = {}, 0, 3
    while start <= #ARGV do
        local length = tonumber(ARGV[start])
        local reply = length > 7000 and redis.error_reply('ERR the number of fields exceeds maximum allowed size')
            or redis.pcall(unpack(ARGV, start + 1, start + length))
        if type(reply) == 'table' and reply.err then table.insert(errors, {index, reply}) end
        index, start = index + 1, start + length + 1
    end
    return errors"""


@final
class PositionKeys:
    """One key for each run. Its methods raise RetriableError and ConnectError."""

    def __init__(self, writer: RedisWriter, connector: str, layout: Layout) -> None:
        self._writer, self._connector, self._layout = writer, connector, layout
        # Whether `write` takes the commands of only one partition.
        self.needs_scripts = writer.is_cluster and not layout.is_idempotent

    async def read(self, slots: Collection[Slot]) -> dict[Slot, TargetPosition]:
        keys = [self._key(slot) for slot in slots]
        values = await self._writer.send(("GET", key + suffix) for suffix in ("", _CHECKED) for key in keys)
        found = _parsed(slots, values[: len(keys)])
        for slot, checked in zip(slots, values[len(keys) :], strict=True):
            if slot in found and checked is not None and int(checked) < found[slot].offset:
                await self._warn_of_lost_results(slot, range(int(checked), found[slot].offset))
        return found

    async def write(self, commands: Sequence[Command], moves: Sequence[Move]) -> list[Any]:
        """Return a reply for each command, which is an exception if Redis has rejected it.

        Raises PositionMoved or RetriableError if another task, or a delayed earlier attempt, has written first.
        """
        if self.needs_scripts:
            (move,) = moves
            return await self._run_script(commands, move)
        slots = [move.slot for move in moves]
        keys = [self._key(slot) for slot in slots]
        async with self._writer.batch(is_atomic=True) as batch:
            if self._writer.is_cluster:
                check_expected(moves, _parsed(slots, await self._writer.send(("GET", key) for key in keys)))
                replies = await batch.send(commands)
                without_errors([reply for reply in replies if isinstance(reply, Exception) and not is_record_error(reply)])
                await self._writer.send(self.commands(moves))
                return replies
            check_expected(moves, _parsed(slots, await batch.read_watched(keys, ("MGET", *keys))))
            return (await batch.send([*commands, *self.commands(moves)]))[: len(commands)]

    async def _run_script(self, commands: Sequence[Command], move: Move) -> list[Any]:
        key, data_keys = self._key(move.slot), {command[1] for command in commands}
        for data_key in data_keys:
            if self._writer.client.keyslot(data_key) != self._writer.client.keyslot(key):
                raise ConnectError(
                    f"In a Redis Cluster, the sink stores its offsets in the hash slot of the topic's key, but {data_key!r} is in another "
                    f"slot. Give redis.key a hash tag, as in {{{self._connector}}}{TOPIC}. To accept repeats after a crash, set "
                    "redis.multiexec=false"
                )
        keys = [key, key + _CHECKED, *data_keys]
        expected = "" if move.expected is None else move.expected.text
        arguments = [part for command in commands for part in (len(command), *command)]
        errors = await self._writer.call("EVAL", _WRITE, len(keys), *keys, expected, move.new.text, *arguments)
        if errors is None:
            raise PositionMoved
        return list(map(dict(errors).get, range(len(commands))))

    def commands(self, moves: Sequence[Move]) -> list[Command]:
        unchecked: list[Command] = [("SET", self._key(move.slot) + _CHECKED, 0) for move in moves if move.expected is None]
        return [*(("SET", self._key(move.slot), move.new.text) for move in moves), *unchecked]

    def checked_commands(self, moves: Iterable[Move]) -> list[Command]:
        """Send them once the rejected records of these moves have been reported."""
        return [("SET", self._key(move.slot) + _CHECKED, move.new.offset) for move in moves]

    async def adopt(self, slot: Slot) -> bool:
        """Data formats up to 10 have a key without a run, whose value is only the offset."""
        offset = await self._writer.call("GET", self._key(slot).rpartition(":")[0])
        if offset is not None:
            await self._writer.call("SET", self._key(slot), TargetPosition(int(offset)).text)
        return offset is not None

    async def missing_permission(self) -> str | None:
        """What Redis denies, with the command that grants it. This changes nothing."""
        key = f"{_PREFIX}{self._connector}:check"
        commands: list[Command] = [("GET", key), ("SET", key, "", "XX"), ("TYPE", key)]
        if self.needs_scripts:
            commands.append(("EVAL", "return 0", 1, key))
        try:
            async with self._writer.batch(is_atomic=True) as batch:
                await batch.read_watched([key], ("MGET", key))
                without_errors(await batch.send(commands))
        except ConnectError as error:
            if "permission" not in str(error):
                raise
            needed = "+@transaction +get +mget +set +type" + (" +eval" if self.needs_scripts else "")
            return (
                f"The sink stores its offsets in the keys {_PREFIX}*, so that a crash repeats no record, but Redis denies that: {error}. "
                f"Run ACL SETUSER {self._writer.user} ~{_PREFIX}* {needed}"
            )
        return None

    async def _warn_of_lost_results(self, slot: Slot, offsets: range) -> None:
        log.warning(
            "the results of a Redis transaction were lost; any record that Redis rejected in it is missing from the DLQ",
            extra={
                "key": self._key(slot),
                "first_offset": offsets.start,
                "last_offset": offsets.stop - 1,
                "help": "check that Redis has the records from first_offset to last_offset",
            },
        )
        await self._writer.call("SET", self._key(slot) + _CHECKED, offsets.stop)

    def _key(self, slot: Slot) -> str:
        name = f"{self._connector}:{slot.partition.topic}:{slot.partition.partition}:{slot.run_id}"
        if not self._writer.is_cluster:
            return _PREFIX + name
        topic_key = self._layout.keyspace.replace(TOPIC, slot.partition.topic)
        tag = _HASH_TAG.match(topic_key)
        return f"{_PREFIX}{{{tag[1] if tag else topic_key}}}:{name}"


def _parsed(slots: Iterable[Slot], values: Iterable[Any]) -> dict[Slot, TargetPosition]:
    return {slot: TargetPosition.parse(value) for slot, value in zip(slots, values, strict=True) if value is not None}
