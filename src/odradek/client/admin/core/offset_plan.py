"""Plans an offset reset (`OffsetsUtils.java`, as used by `kafka-consumer-groups --reset-offsets`).

A requested offset is clamped to the partition's start and end offsets. A timestamp after the last record means the end offset.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET
from odradek.client.errors import ClientError


@final
@dataclass(frozen=True, slots=True)
class ToEarliest:
    """Reset to the log start offset."""


@final
@dataclass(frozen=True, slots=True)
class ToLatest:
    """Reset to the end offset, so that only new records are read."""


@final
@dataclass(frozen=True, slots=True)
class ToCurrent:
    """Keep the committed offset, or reset to the end offset if there is none."""


@final
@dataclass(frozen=True, slots=True)
class ToOffset:
    """The same offset in every partition."""

    offset: int


@final
@dataclass(frozen=True, slots=True)
class ShiftBy:
    """Shift the committed offset by `count`, which can be negative."""

    count: int


@final
@dataclass(frozen=True, slots=True)
class ToTimestamp:
    """To the first record of this time or later, in milliseconds since 1970."""

    timestamp_ms: int


@final
@dataclass(frozen=True, slots=True)
class ToGiven:
    """Reset each partition to a given offset, for example from a file."""

    offsets: Mapping[TopicPartition, int]


ResetTarget = ToEarliest | ToLatest | ToCurrent | ToOffset | ShiftBy | ToTimestamp | ToGiven


@final
@dataclass(frozen=True, slots=True)
class PartitionEnds:
    """A partition's offsets, from `earliest` up to but excluding `latest`. `at_time` is -1 if no record is recent enough."""

    earliest: int
    latest: int
    at_time: int = UNKNOWN_OFFSET


@final
@dataclass(slots=True)
class OffsetPlan:
    """The new offsets, with a warning for each that differs from the request."""

    offsets: dict[TopicPartition, int] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)


@final
class NothingToShift(ClientError):
    """A partition for which nothing is committed cannot be shifted."""


def plan_offsets(
    target: ResetTarget,
    partitions: Collection[TopicPartition],
    committed: Mapping[TopicPartition, int],
    ends: Mapping[TopicPartition, PartitionEnds],
) -> OffsetPlan:
    """Plan the reset of these partitions. `ends` must contain all of them.

    Raises:
        NothingToShift: a partition that is to be shifted has no committed offset.
    """
    plan = OffsetPlan()
    for partition in sorted(partitions):
        plan.offsets[partition] = _new_offset(target, partition, committed.get(partition), ends[partition], plan.warnings)
    return plan


def _new_offset(target: ResetTarget, partition: TopicPartition, committed: int | None, ends: PartitionEnds, warnings: list[str]) -> int:
    match target:
        case ToEarliest():
            return ends.earliest
        case ToLatest():
            return ends.latest
        case ToCurrent():
            return ends.latest if committed is None else committed
        case ToTimestamp():
            if ends.at_time == UNKNOWN_OFFSET:
                warnings.append(f"{partition} has no record at or after that time; using its end, {ends.latest}")
                return ends.latest
            return ends.at_time
        case ToOffset(wanted):
            return _within(wanted, partition, ends, warnings)
        case ToGiven(offsets):
            return _within(offsets[partition], partition, ends, warnings)
        case ShiftBy(count):
            if committed is None:
                raise NothingToShift(f"{partition} has no committed offset to shift from")
            return _within(committed + count, partition, ends, warnings)


def _within(wanted: int, partition: TopicPartition, ends: PartitionEnds, warnings: list[str]) -> int:
    if wanted > ends.latest:
        warnings.append(f"offset {wanted} is past the end of {partition}; using {ends.latest}")
        return ends.latest
    if wanted < ends.earliest:
        warnings.append(f"offset {wanted} is before the start of {partition}; using {ends.earliest}")
        return ends.earliest
    return wanted
