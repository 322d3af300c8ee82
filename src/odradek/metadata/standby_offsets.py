"""The offsets that standby clusters store in the metadata: a standby's consistent point, and the leases of a primary's standbys.

A key holds up to `PARTITIONS_PER_KEY` partitions of one topic, so that a new point rewrites only the parts that have changed.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import compress, count
from operator import ne
from typing import Final, NamedTuple
from zlib import crc32

from odradek.base.identifiers import Uuid
from odradek.metadata.backup_leases import backup_leases
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.standby_state import (
    LATER_POINT,
    POINT_MS,
    STANDBY_SERVERS,
    removal_records,
    standby_state,
    standby_values,
    value_record,
)
from odradek.protocol.internal_records.metadata import ConfigRecord

POINT_BROKER: Final = -3
LEASE_BROKER: Final = -4
LATER_POINT_BROKER: Final = -5
# With offsets of 19 digits, a value has at most 15 kB.
PARTITIONS_PER_KEY: Final = 200
VALUE_LENGTH_MAX: Final = 16_000
LEASE: Final = "lease."
# The id of the lease that a promoted cluster gives its predecessor.
PROMOTION_LEASE: Final = "promotion"


class PartitionPoint(NamedTuple):
    """The log start offset, last stable offset and high watermark of a partition at one instant, and the epoch of its last record."""

    start: int
    stable: int
    end: int
    epoch: int

    @property
    def is_empty(self) -> bool:
        return self.start >= self.end


EMPTY_POINT: Final = PartitionPoint(0, 0, 0, -1)
# By topic id, in the order of the partitions.
PointOffsets = Mapping[Uuid, Sequence[PartitionPoint]]


class Lease(NamedTuple):
    """A primary's promise to keep the tombstones and markers that a standby has not copied. Switches up to `cancelled_switch` are void."""

    id: str
    renewed_ms: int
    cancelled_switch: int = 0

    @property
    def is_attached(self) -> bool:
        """False for the lease of a predecessor that has not rejoined."""
        return self.id not in ("", PROMOTION_LEASE)

    def record(self, cluster_id: str) -> ConfigRecord:
        return value_record(f"{LEASE}{cluster_id}", json.dumps(self._asdict()))


class LaterPoint(NamedTuple):
    """A point that may lack records of some partitions (`standby/later_point.py`). `incomplete` names the first of them."""

    point_ms: int
    incomplete: tuple[str, ...]
    incomplete_count: int

    def record(self) -> ConfigRecord:
        return value_record(LATER_POINT, json.dumps(self))


def later_point(image: MetadataImage) -> LaterPoint | None:
    """A standby's later point, or the one to which a promoted cluster has returned."""
    values = standby_values(image)
    if LATER_POINT not in values or not standby_state(image).has_point:
        return None
    point_ms, incomplete, incomplete_count = json.loads(values[LATER_POINT])
    return LaterPoint(point_ms, tuple(incomplete), incomplete_count) if point_ms >= int(values[POINT_MS]) else None


def later_point_removal_records(image: MetadataImage) -> list[ConfigRecord]:
    if LATER_POINT not in standby_values(image):
        return []
    return [value_record(LATER_POINT, None), *removal_records(image, ("",), LATER_POINT_BROKER)]


def chosen_point_broker(image: MetadataImage) -> int:
    """Where the offsets are stored to which a requested promotion returns."""
    return LATER_POINT_BROKER if standby_state(image).uses_later_point else POINT_BROKER


def point_of(image: MetadataImage, topic_id: Uuid, index: int, broker: int = POINT_BROKER) -> PartitionPoint | None:
    """None for a partition that is newer than the point."""
    row = _row(image.configs.of_broker(broker), topic_id.hex(), index)
    return None if row is None else PartitionPoint(*row)


def stored_point(image: MetadataImage, broker: int = POINT_BROKER) -> dict[Uuid, list[PartitionPoint]]:
    """The point's offsets of the topics that still exist."""
    found = {}
    for topic in image.topics.by_id.values():
        points = [point for index in range(len(topic.partitions)) if (point := point_of(image, topic.id, index, broker)) is not None]
        if points:
            found[topic.id] = points
    return found


def recorded_point(image: MetadataImage) -> dict[tuple[Uuid, int], PartitionPoint]:
    """The consistent point by topic id and partition index. Empty if the cluster has none."""
    offsets = stored_point(image) if standby_state(image).has_point else {}
    return {(topic_id, index): point for topic_id, points in offsets.items() for index, point in enumerate(points)}


def point_records(image: MetadataImage, offsets: PointOffsets, broker: int = POINT_BROKER) -> list[ConfigRecord]:
    """The records that replace the stored point."""
    wanted = {key: text for topic_id, points in offsets.items() for key, text in _texts(topic_id.hex(), points)}
    return _replacing(image, broker, "", wanted)


def partial_point_records(offsets: PointOffsets, changed: Iterable[tuple[Uuid, int]]) -> list[ConfigRecord]:
    """The same as `point_records`, if the stored point has the same partitions, and differs only in those that have `changed`."""
    records = []
    for topic_id, part in dict.fromkeys((topic_id, index // PARTITIONS_PER_KEY) for topic_id, index in changed):
        first = part * PARTITIONS_PER_KEY
        text = _text(offsets[topic_id][first : first + PARTITIONS_PER_KEY])
        records.append(value_record(f"{topic_id.hex()}.{part}", text, POINT_BROKER))
    return records


def changed_points(before: PointOffsets, after: PointOffsets) -> list[tuple[Uuid, int]] | None:
    """The partitions whose offsets differ, or None if the two do not have the same partitions."""
    if len(before) != len(after):
        return None
    changed = []
    for topic_id, points in after.items():
        earlier = before.get(topic_id)
        if earlier != points:
            if earlier is None or len(earlier) != len(points):
                return None
            changed += [(topic_id, index) for index in _differing_positions(earlier, points)]
    return changed


def changed_in_texts(before: Mapping[str, str], after: Mapping[str, str]) -> list[tuple[Uuid, int]] | None:
    """Like `changed_points`, for two results of `point_texts`."""
    if before is after:
        return []
    if before.keys() != after.keys():
        return None
    changed = []
    for name in compress(after, map(ne, after.values(), map(before.get, after))):
        earlier, rows = before[name].split(), after[name].split()
        if len(earlier) != len(rows):
            return None
        topic_text, part = name.split(".")
        topic_id, first = Uuid(bytes.fromhex(topic_text)), int(part) * PARTITIONS_PER_KEY
        changed += [(topic_id, first + position) for position in _differing_positions(earlier, rows)]
    return changed


def _differing_positions(before: Sequence[object], after: Sequence[object]) -> Iterator[int]:
    return compress(count(), map(ne, before, after))


def point_texts(image: MetadataImage) -> Mapping[str, str]:
    """The stored point as it is encoded, including the topics that have since been deleted."""
    return image.configs.of_broker(POINT_BROKER)


def point_text_records(image: MetadataImage, texts: Mapping[str, str]) -> list[ConfigRecord]:
    """The records that replace the stored point with another cluster's `point_texts`. Raises ValueError if those are malformed."""
    for text in texts.values():
        if len(text) > VALUE_LENGTH_MAX or any(len(row) != len(EMPTY_POINT) for row in _rows(text)):
            raise ValueError("the offsets of a point")
    return _replacing(image, POINT_BROKER, "", texts)


def leases_of(image: MetadataImage) -> dict[str, Lease]:
    """By the cluster id of the standby."""
    values = standby_values(image)
    return {name.removeprefix(LEASE): Lease(**json.loads(text)) for name, text in values.items() if name.startswith(LEASE)}


def lease_offset_records(image: MetadataImage, cluster_id: str, ends: Mapping[Uuid, Sequence[int]]) -> list[ConfigRecord]:
    """The records that store how far a standby has copied each compacted partition, and where its replicas were at that time."""
    prefix = f"{cluster_id}/"
    stored = image.configs.of_broker(LEASE_BROKER)
    wanted: dict[str, str] = {}
    for topic_id, offsets in ends.items():
        topic = image.topics.by_id.get(topic_id)
        if topic is None:
            continue
        rows = []
        for index, end in enumerate(offsets[: len(topic.partitions)]):
            earlier = _row(stored, prefix + topic_id.hex(), index)
            # A standby renews its lease while its point is held back, and the replicas may have moved since that point.
            rows.append(earlier if earlier is not None and earlier[0] == end else (end, _placement(topic.partitions[index])))
        wanted.update(_texts(prefix + topic_id.hex(), rows))
    return _replacing(image, LEASE_BROKER, prefix, wanted)


def has_same_replicas(image: MetadataImage, cluster_id: str, topic_id: Uuid, index: int) -> bool:
    """Whether a compacted partition is in the same log directories as when that standby first reported its present offset."""
    row = _row(image.configs.of_broker(LEASE_BROKER), f"{cluster_id}/{topic_id.hex()}", index)
    return row is not None and row[1] == _placement(image.topics.by_id[topic_id].partitions[index])


def _placement(registration: PartitionRegistration) -> int:
    return crc32(repr(sorted(zip(registration.replicas, registration.directories, strict=True))).encode())


def lease_removal_records(image: MetadataImage, cluster_id: str) -> list[ConfigRecord]:
    keys = [f"{LEASE}{cluster_id}", f"{STANDBY_SERVERS}{cluster_id}"]
    return [*(value_record(key, None) for key in keys), *lease_offset_records(image, cluster_id, {})]


def copied_by_standbys(image: MetadataImage, topic_id: Uuid, index: int) -> int | None:
    """The offset below which every standby and backup has a compacted partition, or None if the cluster has neither."""
    stored = image.configs.of_broker(LEASE_BROKER)
    holders = [*leases_of(image), *(key for key, lease in backup_leases(image).items() if not lease.is_expired)]
    rows = [_row(stored, f"{holder}/{topic_id.hex()}", index) for holder in holders]
    return min((0 if row is None else row[0] for row in rows), default=None)


def _row(stored: Mapping[str, str], name: str, index: int) -> tuple[int, ...] | None:
    part, position = divmod(index, PARTITIONS_PER_KEY)
    text = stored.get(f"{name}.{part}")
    rows = () if text is None else _rows(text)
    return rows[position] if position < len(rows) else None


@lru_cache(maxsize=64)
def _rows(text: str) -> tuple[tuple[int, ...], ...]:
    return tuple(tuple(map(int, row.split(","))) for row in text.split())


def _texts(name: str, rows: Sequence[Sequence[int]]) -> Iterator[tuple[str, str]]:
    for part, first in enumerate(range(0, len(rows), PARTITIONS_PER_KEY)):
        yield f"{name}.{part}", _text(rows[first : first + PARTITIONS_PER_KEY])


def _text(rows: Sequence[Sequence[int]]) -> str:
    return " ".join(",".join(map(str, row)) for row in rows)


def _replacing(image: MetadataImage, broker: int, prefix: str, wanted: Mapping[str, str]) -> list[ConfigRecord]:
    stored = image.configs.of_broker(broker)
    removed = [value_record(key, None, broker) for key in stored if key.startswith(prefix) and key not in wanted]
    return removed + [value_record(key, text, broker) for key, text in wanted.items() if stored.get(key) != text]
