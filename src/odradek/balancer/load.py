"""The measured load of a cluster: the size and write rate of each partition, and the disks of each broker.

Every figure is optional. A partition without a size counts only as a replica, and a broker without a known capacity is never full.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.identifiers import TopicPartition

# A disk is relieved above the first ratio, down to the second, and never filled beyond the second. The gap prevents oscillation.
FULL_RATIO: Final = 0.9
FILL_RATIO_MAX: Final = 0.8
# Uneven traffic is lasting if each of these periods has it. A period averages many measurements, because producers write in bursts.
LASTING_PERIODS: Final = 4
MEASUREMENTS_PER_PERIOD: Final = 10


@final
@dataclass(frozen=True, slots=True)
class Disk:
    """An online log directory with the sizes of its replicas. Brokers before Kafka 3.3 do not report the capacity."""

    path: str
    replicas: Mapping[TopicPartition, int] = field(default_factory=dict)
    total_bytes: int | None = None
    usable_bytes: int | None = None
    is_cordoned: bool = False

    @property
    def used_ratio(self) -> float | None:
        """The part of the file system that is in use, including files that are not Kafka's."""
        if not self.total_bytes or self.usable_bytes is None:
            return None
        return 1 - self.usable_bytes / self.total_bytes

    @property
    def is_full(self) -> bool:
        return (self.used_ratio or 0) > FULL_RATIO

    def headroom_bytes(self, fill_ratio: float = FILL_RATIO_MAX) -> float:
        """The bytes that fit before the disk is filled to `fill_ratio`. It is negative above that, and infinite without a capacity."""
        if not self.total_bytes or self.usable_bytes is None:
            return float("inf")
        return self.usable_bytes - (1 - fill_ratio) * self.total_bytes


@final
@dataclass(frozen=True, slots=True)
class Load:
    """`sizes` is in bytes and `traffic` in bytes per second, both for one replica. `disks` is by broker id."""

    sizes: Mapping[TopicPartition, int] = field(default_factory=dict)
    traffic: Mapping[TopicPartition, int] = field(default_factory=dict)
    disks: Mapping[int, Sequence[Disk]] = field(default_factory=dict)


NO_LOAD: Final = Load()


def measured_load(disks: Mapping[int, Sequence[Disk]], earlier: Load = NO_LOAD, elapsed_ms: int = 0) -> Load:
    """The load that `disks` show. A partition's size is that of its largest replica, which a new replica will reach.

    Traffic is the growth since `earlier`, because Kafka's protocol has no request for it. A partition that has shrunk through retention or
    compaction keeps its earlier rate.
    """
    sizes: dict[TopicPartition, int] = {}
    for of_broker in disks.values():
        for disk in of_broker:
            for partition, size in disk.replicas.items():
                if size >= sizes.get(partition, 0):
                    sizes[partition] = size
    traffic = {}
    for partition, before in earlier.sizes.items() if elapsed_ms > 0 else ():
        growth = sizes.get(partition, before) - before
        if rate := growth * 1_000 // elapsed_ms if growth >= 0 else earlier.traffic.get(partition, 0):
            traffic[partition] = rate
    return Load(sizes, traffic, disks)


@final
class TrafficHistory:
    """The write rates of the last `LASTING_PERIODS`."""

    def __init__(self) -> None:
        self._periods: deque[Mapping[TopicPartition, int]] = deque(maxlen=LASTING_PERIODS)
        self._sums = Counter[TopicPartition]()
        self._measurements_count = 0

    def add(self, traffic: Mapping[TopicPartition, int]) -> None:
        self._sums.update(traffic)
        self._measurements_count += 1
        if self._measurements_count % MEASUREMENTS_PER_PERIOD == 0:
            self._periods.append({partition: total // MEASUREMENTS_PER_PERIOD for partition, total in self._sums.items()})
            self._sums.clear()

    @property
    def periods(self) -> Sequence[Mapping[TopicPartition, int]]:
        """The rates of each period, or nothing until all have passed."""
        return self._periods if len(self._periods) == LASTING_PERIODS else ()

    def average(self) -> dict[TopicPartition, int]:
        """The rates over the complete periods."""
        sums = Counter[TopicPartition]()
        for rates in self._periods:
            sums.update(rates)
        return {partition: total // len(self._periods) for partition, total in sums.items()}


def size_text(size_bytes: float) -> str:
    """A size for the explanation of a move."""
    for power, unit in ((40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")):
        if size_bytes >= 1 << power:
            return f"{size_bytes / (1 << power):.1f} {unit}"
    return f"{size_bytes:.0f} B"
