"""The member metadata and assignments of a worker group, in the format of version 2 of Kafka's `connect` protocol.

The protocol name differs from Kafka's so that the coordinator keeps Java and Python workers out of the same group: neither can run the
other's connectors (`IncrementalCooperativeConnectProtocol.java`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby
from struct import Struct, error
from typing import Final, final

from odradek.base.errors import ProtocolViolation
from odradek.connect.core.configs import TaskId
from odradek.wire.reading import read_string

PROTOCOL_TYPE: Final = "connect"
PROTOCOL: Final = "odradek"
VERSION: Final = 2

_METADATA: Final = Struct(">q")
_TWO_SHORTS: Final = Struct(">hh")
_SHORT: Final = Struct(">h")
_INT: Final = Struct(">i")
_NULL: Final = -1


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Assignment:
    """A member's assignment. It must stop `revoked` first and then run `work`. All members rejoin after `delay_ms`."""

    leader_id: str = ""
    leader_url: str = ""
    config_offset: int = -1
    work: frozenset[TaskId] = frozenset()
    revoked: frozenset[TaskId] = frozenset()
    delay_ms: int = 0

    def encode(self) -> bytes:
        return b"".join(
            (
                _TWO_SHORTS.pack(VERSION, 0),
                _text(self.leader_id),
                _text(self.leader_url),
                _METADATA.pack(self.config_offset),
                _tasks(self.work),
                _tasks(self.revoked),
                _INT.pack(self.delay_ms),
            )
        )

    @classmethod
    def read(cls, data: bytes) -> Assignment:
        """Raises ProtocolViolation."""
        try:
            position = _TWO_SHORTS.size
            leader_id, position = read_string(data, position)
            leader_url, position = read_string(data, position)
            (config_offset,) = _METADATA.unpack_from(data, position)
            work, position = _read_tasks(data, position + _METADATA.size)
            revoked, position = _read_tasks(data, position)
            (delay_ms,) = _INT.unpack_from(data, position)
        except (error, UnicodeDecodeError) as problem:
            raise ProtocolViolation(f"an assignment cannot be read: {problem}") from None
        return cls(leader_id=leader_id, leader_url=leader_url, config_offset=config_offset, work=work, revoked=revoked, delay_ms=delay_ms)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """A member's JoinGroup metadata: its URL, its config topic offset, and the connectors and tasks that it runs."""

    url: str
    config_offset: int = -1
    work: frozenset[TaskId] = frozenset()

    def encode(self) -> bytes:
        current = Assignment(config_offset=self.config_offset, work=self.work).encode()
        return b"".join((_SHORT.pack(VERSION), _text(self.url), _METADATA.pack(self.config_offset), _INT.pack(len(current)), current))

    @classmethod
    def read(cls, data: bytes) -> Claim:
        """Raises ProtocolViolation."""
        try:
            url, position = read_string(data, _SHORT.size)
            (config_offset,) = _METADATA.unpack_from(data, position)
            (size,) = _INT.unpack_from(data, position + _METADATA.size)
        except (error, UnicodeDecodeError) as problem:
            raise ProtocolViolation(f"a member's metadata cannot be read: {problem}") from None
        begin = position + _METADATA.size + _INT.size
        work = frozenset[TaskId]() if size == _NULL else Assignment.read(data[begin : begin + size]).work
        return cls(url=url, config_offset=config_offset, work=work)


def _text(text: str) -> bytes:
    encoded = text.encode()
    return _SHORT.pack(len(encoded)) + encoded


def _tasks(tasks: Iterable[TaskId]) -> bytes:
    by_connector = [(name, [one.task for one in found]) for name, found in groupby(sorted(tasks), key=lambda one: one.connector)]
    return _INT.pack(len(by_connector)) + b"".join(_text(name) + _numbers(found) for name, found in by_connector)


def _numbers(numbers: Sequence[int]) -> bytes:
    return _INT.pack(len(numbers)) + b"".join(map(_INT.pack, numbers))


def _read_tasks(data: bytes, position: int) -> tuple[frozenset[TaskId], int]:
    (count,) = _INT.unpack_from(data, position)
    position += _INT.size
    found: list[TaskId] = []
    for _ in range(count):
        name, position = read_string(data, position)
        (task_count,) = _INT.unpack_from(data, position)
        position += _INT.size
        for _ in range(task_count):
            (number,) = _INT.unpack_from(data, position)
            found.append(TaskId(name, number))
            position += _INT.size
    return frozenset(found), position
