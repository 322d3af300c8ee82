"""The user data that members of a classic Kafka Streams group exchange (`SubscriptionInfo.java` and `AssignmentInfo.java`).

Versions 7 to 11 are supported, which covers Kafka Streams 2.6 and later. Named topologies are not.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import groupby
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.streams.assignment.partitions import AssignmentError
from odradek.streams.assignment.task_id import HostInfo, TaskId, parse_host

OLDEST_VERSION: Final = 7
LATEST_VERSION: Final = 11
_UNIQUE_FIELD_SINCE: Final = 8
_ERROR_CODE_SINCE: Final = 9
_NAMED_TOPOLOGY_SINCE: Final = 10
_TAGS_SINCE: Final = 11
# Offset sums with a special meaning: the member runs the task, or it has state of unknown age.
RUNNING: Final = -2
UNKNOWN_OFFSET_SUM: Final = -3
NO_REBALANCE: Final = (1 << 63) - 1
# The client tag of a member that publishes watermarks.
WATERMARKS_TAG: Final = "odradek.watermarks"
# Follows the assignment if all members have that tag, so no other implementation ever receives it.
_WATERMARKS_SUFFIX: Final = b"W"

PartitionsByHost = Mapping[HostInfo, frozenset[TopicPartition]]


class AssignorError(IntEnum):
    """The error codes in subscriptions and assignments."""

    NONE = 0
    INCOMPLETE_SOURCE_TOPIC_METADATA = 1
    VERSION_PROBING = 2
    ASSIGNMENT_ERROR = 3
    SHUTDOWN_REQUESTED = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class SubscriptionInfo:
    """What a member sends to the leader. `unique` changes with each join, so that the coordinator always starts a rebalance."""

    version: int = LATEST_VERSION
    latest_supported_version: int = LATEST_VERSION
    process_id: bytes = bytes(16)
    endpoint: HostInfo | None = None
    offset_sums: Mapping[TaskId, int] = field(default_factory=dict)
    unique: int = 0
    error_code: int = AssignorError.NONE
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignmentInfo:
    """What the leader sends to a member. `active` has the task of each assigned partition, in the order of the sorted partitions."""

    version: int = LATEST_VERSION
    commonly_supported_version: int = LATEST_VERSION
    active: Sequence[TaskId] = ()
    standby: Mapping[TaskId, frozenset[TopicPartition]] = field(default_factory=dict)
    active_by_host: PartitionsByHost = field(default_factory=dict)
    standby_by_host: PartitionsByHost = field(default_factory=dict)
    error_code: int = AssignorError.NONE
    next_rebalance_ms: int = NO_REBALANCE
    has_watermarks: bool = False


def encode_subscription(info: SubscriptionInfo) -> bytes:
    """Encode `info` in its own version."""
    parts = [_int32(info.version), _int32(info.latest_supported_version), info.process_id, _sized(str(info.endpoint or ""))]
    sums = sorted(info.offset_sums.items())
    if info.version >= _NAMED_TOPOLOGY_SINCE:
        parts += [_int32(len(sums)), *(struct.pack(">iiqh", *task, offset_sum, -1) for task, offset_sum in sums)]
    else:
        groups = [(subtopology, list(found)) for subtopology, found in groupby(sums, key=lambda item: item[0].subtopology)]
        parts.append(_int32(len(groups)))
        for subtopology, found in groups:
            parts += [struct.pack(">ii", subtopology, len(found)), *(struct.pack(">iq", task.partition, total) for task, total in found)]
    if info.version >= _UNIQUE_FIELD_SINCE:
        parts.append(bytes([info.unique & 0xFF]))
    if info.version >= _ERROR_CODE_SINCE:
        parts.append(_int32(info.error_code))
    if info.version >= _TAGS_SINCE:
        parts += [_int32(len(info.tags)), *(_sized(key) + _sized(value) for key, value in info.tags.items())]
    return b"".join(parts)


def decode_subscription(data: bytes) -> SubscriptionInfo:
    """Of a version later than `LATEST_VERSION`, only the two version numbers are read. Raises AssignmentError."""
    reader = _Reader(data, "subscription")
    version, latest_supported_version = reader.version(), reader.int32()
    if version > LATEST_VERSION:
        return SubscriptionInfo(version=version, latest_supported_version=latest_supported_version)
    process_id, endpoint = reader.take(16), reader.text(reader.int32())
    sums: dict[TaskId, int] = {}
    for _ in reader.array():
        subtopology = reader.int32()
        if version >= _NAMED_TOPOLOGY_SINCE:
            task = TaskId(subtopology, reader.int32())
            sums[task] = reader.integer(8)
            reader.no_topology_name(reader.integer(2))
        else:
            sums |= {TaskId(subtopology, reader.int32()): reader.integer(8) for _ in reader.array()}
    return SubscriptionInfo(
        version=version,
        latest_supported_version=latest_supported_version,
        process_id=process_id,
        endpoint=parse_host(endpoint),
        offset_sums=sums,
        unique=reader.take(1)[0] if version >= _UNIQUE_FIELD_SINCE else 0,
        error_code=reader.int32() if version >= _ERROR_CODE_SINCE else AssignorError.NONE,
        tags={reader.text(reader.int32()): reader.text(reader.int32()) for _ in reader.array()} if version >= _TAGS_SINCE else {},
    )


def encode_assignment(info: AssignmentInfo) -> bytes:
    """Encode `info` in its own version."""
    no_name = _int32(0) if info.version >= _NAMED_TOPOLOGY_SINCE else b""
    parts = [struct.pack(">iii", info.version, info.commonly_supported_version, len(info.active))]
    parts += [struct.pack(">ii", *task) + no_name for task in info.active]
    parts.append(_int32(len(info.standby)))
    for task, partitions in sorted(info.standby.items()):
        parts += [struct.pack(">ii", *task), no_name, _int32(len(partitions))]
        parts += [_utf(topic) + _int32(index) for topic, index in sorted(partitions)]
    by_host = (info.active_by_host, info.standby_by_host)
    topics = sorted({one.topic for hosts in by_host for partitions in hosts.values() for one in partitions})
    numbers = {topic: number for number, topic in enumerate(topics)}
    parts += [_int32(len(topics)), *(_int32(number) + _utf(topic) for topic, number in numbers.items())]
    for hosts in by_host:
        parts.append(_int32(len(hosts)))
        for host, partitions in sorted(hosts.items()):
            parts += [_utf(host.host), struct.pack(">ii", host.port, len(partitions))]
            parts += [struct.pack(">ii", numbers[topic], index) for topic, index in sorted(partitions)]
    parts.append(struct.pack(">iq", info.error_code, info.next_rebalance_ms))
    if info.has_watermarks:
        parts.append(_WATERMARKS_SUFFIX)
    return b"".join(parts)


def decode_assignment(data: bytes) -> AssignmentInfo:
    """Raises AssignmentError if the data is malformed or its version is not supported."""
    reader = _Reader(data, "assignment")
    version, commonly_supported_version = reader.version(), reader.int32()
    if version > LATEST_VERSION:
        raise AssignmentError(f"the group leader sent an assignment of version {version}; the latest supported is {LATEST_VERSION}")

    def task() -> TaskId:
        found = TaskId(reader.int32(), reader.int32())
        if version >= _NAMED_TOPOLOGY_SINCE:
            reader.no_topology_name(reader.int32())
        return found

    active = [task() for _ in reader.array()]
    standby = {task(): frozenset(TopicPartition(reader.utf(), reader.int32()) for _ in reader.array()) for _ in reader.array()}
    topics = {reader.int32(): reader.utf() for _ in reader.array()}

    def partition() -> TopicPartition:
        if (topic := topics.get(reader.int32())) is None:
            raise reader.malformed()
        return TopicPartition(topic, reader.int32())

    def by_host() -> PartitionsByHost:
        return {HostInfo(reader.utf(), reader.int32()): frozenset(partition() for _ in reader.array()) for _ in reader.array()}

    return AssignmentInfo(
        version=version,
        commonly_supported_version=commonly_supported_version,
        active=active,
        standby=standby,
        active_by_host=by_host(),
        standby_by_host=by_host(),
        error_code=reader.int32(),
        next_rebalance_ms=reader.integer(8),
        has_watermarks=reader.rest() == _WATERMARKS_SUFFIX,
    )


def active_tasks_of(info: AssignmentInfo, partitions: Collection[TopicPartition]) -> dict[TaskId, frozenset[TopicPartition]]:
    """Group a member's assigned partitions by task. Raises AssignmentError if `info` does not match them."""
    if len(partitions) != len(info.active):
        raise AssignmentError(f"the group leader assigned {len(partitions)} partitions, but named the tasks of {len(info.active)}")
    found: dict[TaskId, frozenset[TopicPartition]] = {}
    for task, partition in zip(info.active, sorted(partitions), strict=True):
        found[task] = found.get(task, frozenset()) | {partition}
    return found


def _int32(number: int) -> bytes:
    return number.to_bytes(4, "big", signed=True)


def _sized(text: str) -> bytes:
    data = text.encode()
    return _int32(len(data)) + data


def _utf(text: str) -> bytes:
    """Java's modified UTF-8 equals UTF-8 for the characters that topic and host names can have."""
    data = text.encode()
    return len(data).to_bytes(2, "big") + data


@final
class _Reader:
    def __init__(self, data: bytes, what: str) -> None:
        self._data = data
        self._what = what
        self._position = 0

    def malformed(self) -> AssignmentError:
        return AssignmentError(f"a member of the group sent a malformed {self._what}; check that only this application uses the group id")

    def take(self, size: int) -> bytes:
        start, self._position = self._position, self._position + size
        if size < 0 or self._position > len(self._data):
            raise self.malformed()
        return self._data[start : self._position]

    def rest(self) -> bytes:
        return self._data[self._position :]

    def integer(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big", signed=True)

    def int32(self) -> int:
        return self.integer(4)

    def array(self) -> range:
        if (count := self.int32()) < 0:
            raise self.malformed()
        return range(count)

    def text(self, size: int) -> str:
        return self.take(size).decode(errors="replace")

    def utf(self) -> str:
        return self.text(int.from_bytes(self.take(2), "big"))

    def version(self) -> int:
        if (version := self.int32()) < OLDEST_VERSION:
            raise AssignmentError(
                f"a member of the group sent a {self._what} of version {version}; upgrade it to Kafka Streams 2.6 or later"
            )
        return version

    def no_topology_name(self, length: int) -> None:
        if length > 0:
            raise AssignmentError("a member of the group uses named topologies, which are not supported")
