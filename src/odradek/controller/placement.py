"""Rack-aware replica placement for new partitions (`StripedReplicaPlacer.java`).

Racks are used round-robin, as are the brokers within a rack, and each partition starts one position later than the previous one. Replicas
and leaders are spread evenly. Replicas of a partition never share a broker, and share a rack only if there are fewer racks than replicas.
The first replica, the preferred leader, is never a fenced broker; fenced brokers are used only when a rack has no others left. Placement is
not part of the protocol, so clients do not depend on this algorithm. `machine_placement` replaces it where brokers share machines.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from odradek.base.identifiers import UNASSIGNED_DIRECTORY, Uuid
from odradek.base.machines import shared_machines
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.log_settings import ALL_LOG_DIRS, CORDONED_LOG_DIRS
from odradek.controller.machine_placement import place_on_machines
from odradek.metadata.cluster import BrokerRegistration, ClusterImage
from odradek.metadata.feature_levels import CORDONED_DIRECTORIES_SINCE
from odradek.metadata.image import MetadataImage


@dataclass(frozen=True, slots=True)
class UsableBroker:
    """A broker that can be assigned replicas. `machine` is set only if brokers share machines."""

    id: int
    rack: str | None
    is_fenced: bool
    machine: str | None = None


class PlacementRefused(Exception):
    """The replication factor cannot be satisfied. Used only within the controller."""


def usable_brokers(image: MetadataImage) -> list[UsableBroker]:
    """Return the brokers that have an uncordoned log directory and are not shutting down.

    A broker that has finished its controlled shutdown keeps the flag, but is fenced, and counts like any other stopped broker.
    """
    brokers = image.cluster.brokers.values()
    machines = shared_machines({broker.node_id: broker.host for broker in brokers})
    return [
        UsableBroker(broker.node_id, broker.rack, broker.is_fenced, machines.get(broker.node_id))
        for broker in brokers
        if (broker.is_fenced or not broker.in_controlled_shutdown) and has_uncordoned_directory(image, broker)
    ]


def has_uncordoned_directory(image: MetadataImage, broker: BrokerRegistration) -> bool:
    """Whether new replicas can be put on the broker."""
    # The registration changes only with the broker's next heartbeat. A config for all directories or none needs no knowledge of its paths.
    configured = image.configs.of_broker(broker.node_id).get(CORDONED_LOG_DIRS.name)
    if configured is not None and image.features.metadata_version_or_minimum >= CORDONED_DIRECTORIES_SINCE:
        if configured.strip() == ALL_LOG_DIRS:
            return False
        if not configured.strip():
            return True
    if not broker.directories or broker.cordoned_directories is None:
        return True
    return not set(broker.directories) <= set(broker.cordoned_directories)


def directory_for_new_replica(cluster: ClusterImage, broker_id: int) -> Uuid:
    """Return the broker's only directory, or UNASSIGNED if it has several and reports its own choice later (KIP-858)."""
    broker = cluster.brokers.get(broker_id)
    return broker.directories[0] if broker is not None and len(broker.directories) == 1 else UNASSIGNED_DIRECTORY


def place_replicas(
    partition_count: int, replication_factor: int, brokers: Sequence[UsableBroker], rng: random.Random
) -> list[tuple[int, ...]]:
    """The replicas of each new partition, preferred leader first.

    Raises:
        PlacementRefused: there are too few brokers.
    """
    if replication_factor <= 0:
        raise PlacementRefused(f"Invalid replication factor {replication_factor}: the replication factor must be positive.")
    if all(broker.is_fenced for broker in brokers):
        raise PlacementRefused("All brokers are currently fenced, or have all their log directories cordoned.")
    if replication_factor > len(brokers):
        raise PlacementRefused(
            f"The target replication factor of {replication_factor} cannot be reached because only {len(brokers)} "
            "broker(s) are registered or some brokers have all their log directories cordoned."
        )
    if brokers[0].machine is not None:
        return place_on_machines(partition_count, replication_factor, brokers, rng)
    stripes = _Stripes(brokers, rng)
    return [stripes.next(replication_factor) for _ in range(partition_count)]


class _Ring:
    """A round-robin list of brokers. Each partition starts one broker later."""

    __slots__ = ("_broker_ids", "_start", "_taken", "_turn")

    def __init__(self, broker_ids: list[int], rng: random.Random) -> None:
        self._broker_ids = sorted(broker_ids)
        self._start = rng.randrange(len(broker_ids)) if broker_ids else 0
        self._taken = 0
        self._turn = 0

    def next(self, turn: int) -> int | None:
        """Return the next broker for partition number `turn`, or None if all have been used."""
        if self._turn != turn:
            self._turn = turn
            self._taken = 0
            self._start += 1
        if self._taken >= len(self._broker_ids):
            return None
        broker_id = self._broker_ids[(self._start + self._taken) % len(self._broker_ids)]
        self._taken += 1
        return broker_id

    def shuffle(self, rng: random.Random) -> None:
        rng.shuffle(self._broker_ids)


class _Rack:
    """The brokers of one rack, unfenced ones first."""

    __slots__ = ("fenced", "in_service")

    def __init__(self, brokers: Sequence[UsableBroker], rng: random.Random) -> None:
        self.in_service = _Ring([broker.id for broker in brokers if not broker.is_fenced], rng)
        self.fenced = _Ring([broker.id for broker in brokers if broker.is_fenced], rng)

    def next(self, turn: int) -> int | None:
        broker_id = self.in_service.next(turn)
        return self.fenced.next(turn) if broker_id is None else broker_id


class _Stripes:
    """A round-robin list of racks."""

    __slots__ = ("_in_service_count", "_offset", "_racks", "_rng", "_turn", "_turns_until_shuffle")

    def __init__(self, brokers: Sequence[UsableBroker], rng: random.Random) -> None:
        names = sorted({broker.rack for broker in brokers}, key=lambda rack: (rack is not None, rack or ""))
        self._racks = [_Rack([broker for broker in brokers if broker.rack == name], rng) for name in names]
        self._rng = rng
        self._in_service_count = sum(not broker.is_fenced for broker in brokers)
        self._turns_until_shuffle = self._in_service_count
        self._turn = 0
        self._offset = rng.randrange(len(self._racks))

    def next(self, replication_factor: int) -> tuple[int, ...]:
        self._shuffle_when_all_had_a_turn()
        rack_count = len(self._racks)
        rack_of_leader = self._offset
        while (leader := self._racks[rack_of_leader].in_service.next(self._turn)) is None:
            rack_of_leader = (rack_of_leader + 1) % rack_count
        replicas = [leader]
        rack_index = self._offset
        rack_to_skip: int | None = rack_of_leader
        while len(replicas) < replication_factor:
            if rack_index == rack_to_skip:
                # The leader already represents its rack in the first round.
                rack_to_skip = None
            else:
                broker_id = self._racks[rack_index].next(self._turn)
                if broker_id is not None:
                    replicas.append(broker_id)
            rack_index = (rack_index + 1) % rack_count
        self._turn += 1
        self._offset = (self._offset + 1) % rack_count
        return tuple(replicas)

    def _shuffle_when_all_had_a_turn(self) -> None:
        # Without shuffling, each broker would always have the same next replica, which would take all its load when it fails.
        if self._turns_until_shuffle == 0 and self._in_service_count > 1:
            self._rng.shuffle(self._racks)
            for rack in self._racks:
                rack.in_service.shuffle(self._rng)
                rack.fenced.shuffle(self._rng)
            self._turns_until_shuffle = self._in_service_count
        self._turns_until_shuffle -= 1
