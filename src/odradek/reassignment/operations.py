"""The operations that move replicas. Each reads the cluster and returns a `Plan` without changing anything."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar, Final, Protocol, final

from odradek.balancer.balance import plan_balance
from odradek.balancer.disks import plan_disks
from odradek.balancer.drain import Replacement, plan_drain, replacement_ids
from odradek.balancer.load import FILL_RATIO_MAX, Load
from odradek.balancer.moves import Move, partitions_matching
from odradek.balancer.placement import TOLERANCE_DEFAULT, Tolerance
from odradek.balancer.plan import Plan, plan_of
from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.replica_layout import ReplicaLayout
from odradek.client.connection.core.cluster import NO_LEADER
from odradek.config.broker.automatic_replication import MIN_ISR_NAME
from odradek.config.resource_type import ResourceType
from odradek.reassignment.checks import check_enough_brokers, check_known, check_no_hidden_topics
from odradek.reassignment.cluster_load import read_load
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.joining import layout_after_joins

SAMPLE_MS_DEFAULT: Final = 2_000
# New partitions reach the metadata of a broker within milliseconds.
CHECKS_MAX: Final = 50
PAUSE_S: Final = 0.1
NO_SPACE: Final = "no broker that could take it has enough free disk space"


class Operation(Protocol):
    """Something that `execution.execute` can run and plan again."""

    # Whether the operation is complete only when a new plan is empty.
    repeats: ClassVar[bool]

    async def plan(self, admin: AdminClient, stalled: Collection[TopicPartition] = ()) -> Plan:
        """Plan for the current state. The ongoing moves of `stalled` partitions get new targets in place of brokers that are down.

        Raises:
            OperationFailed: the cluster does not allow the operation.
            ClientError: a request failed.
        """


@final
@dataclass(frozen=True, slots=True)
class Balance:
    """Evens out bytes, traffic, replicas and leaders over the brokers and their disks. Traffic is measured for `sample_ms`."""

    sample_ms: int = SAMPLE_MS_DEFAULT
    tolerance: Tolerance = TOLERANCE_DEFAULT
    excluded_topics: Sequence[str] = ()
    repeats: ClassVar[bool] = False

    async def plan(self, admin: AdminClient, stalled: Collection[TopicPartition] = ()) -> Plan:
        layout = await layout_after_joins(admin)
        load = await read_load(admin, layout.brokers.live, sample_ms=self.sample_ms)
        # The plan includes the ongoing moves, so that repeating an interrupted command waits for them.
        ongoing = {move.partition: replace(move, reason="the reassignment is already in progress") for move in layout.ongoing}
        if redirected := ongoing.keys() & stalled:
            ongoing |= {
                move.partition: move for move in plan_drain(layout.replicas, layout.brokers, (), layout.ongoing, load, stalled=redirected)
            }
        replicas = {**layout.replicas, **{partition: move.after for partition, move in ongoing.items()}}
        excluded = partitions_matching(replicas, self.excluded_topics)
        disk_moves, evened = plan_disks(load, excluded.union(ongoing))
        pinned = excluded.union(_leaderless(layout))
        moves = plan_balance(replicas, layout.brokers, evened, list(ongoing.values()), pinned=pinned, tolerance=self.tolerance)
        moves += _preferred_elections(layout, pinned.union(ongoing, (move.partition for move in moves)))
        removed = {(move.partition, broker_id) for move in moves for broker_id in move.removed_ids}
        plan = await _plan(admin, layout, load, [*ongoing.values(), *moves])
        crowded = [
            f"broker {broker_id} receives no data, because its disks are more than {FILL_RATIO_MAX:.0%} full"
            for broker_id, disks in sorted(load.disks.items())
            if disks and all(disk.headroom_bytes() < 0 for disk in disks)
        ]
        cordoned = [
            f"broker {broker_id} receives no replicas, because it is cordoned; `odradek broker uncordon {broker_id}` changes that"
            for broker_id in sorted(layout.brokers.cordoned)
        ]
        unmatched = [
            f"no topic matches the excluded {pattern!r}" for pattern in self.excluded_topics if not partitions_matching(replicas, [pattern])
        ]
        kept = [move for move in disk_moves if (move.partition, move.broker_id) not in removed]
        return replace(plan, disk_moves=kept, warnings=[*plan.warnings, *crowded, *cordoned, *unmatched])


@final
@dataclass(frozen=True, slots=True)
class Drain:
    """Moves every replica off the brokers `leaving`, which may be down. `replacement` takes them over wherever it can."""

    leaving: Sequence[int]
    replacement: Replacement = None
    # The controller can place new topics on a broker while it is drained.
    repeats: ClassVar[bool] = True

    async def plan(self, admin: AdminClient, stalled: Collection[TopicPartition] = ()) -> Plan:
        layout = await layout_after_joins(admin)
        brokers, leaving = layout.brokers, frozenset(self.leaving)
        holders = {one for broker_ids in layout.replicas.values() for one in broker_ids}
        check_known(self.leaving, {*brokers.racks, *holders})
        for replacement in replacement_ids(self.replacement):
            check_known([replacement], brokers.racks)
            # If the replacement fails during the operation, other brokers take the rest.
            if replacement not in brokers.targets - leaving and not stalled and not leaving.isdisjoint(holders):
                raise OperationFailed(
                    f"broker {replacement} cannot be the replacement: it is down, cordoned, or the broker that is replaced",
                    help_line="`odradek broker list` shows the brokers",
                )
        # Only the other brokers can reveal the topics of one that is down.
        await check_no_hidden_topics(admin, layout.cluster, leaving if leaving <= brokers.live else brokers.live)
        blocked = {
            partition: f"it has no leader to replicate from; start broker {' or '.join(map(str, broker_ids))}, or delete the topic"
            for partition in _leaderless(layout)
            if not leaving.isdisjoint(broker_ids := layout.replicas[partition])
        }
        movable = {partition: broker_ids for partition, broker_ids in layout.replicas.items() if partition not in blocked}
        check_enough_brokers(self.leaving, movable, brokers)
        load = await read_load(admin, brokers.live)
        # A broker that a reassignment both adds and removes has a replica, but is neither an original nor a target.
        held = {
            move.partition
            for move in layout.ongoing
            if (found := layout.cluster.partition(move.partition)) is not None and not leaving.isdisjoint(found.replica_ids)
        }
        moves = plan_drain(movable, brokers, leaving, layout.ongoing, load, replacement=self.replacement, stalled={*stalled, *held})
        blocked |= {move.partition: NO_SPACE for move in moves if not leaving.isdisjoint(move.after)}
        return await _plan(admin, layout, load, [move for move in moves if move.partition not in blocked], blocked)


@final
@dataclass(frozen=True, slots=True)
class ChangeReplicationFactor:
    """Gives every partition of `topics` the same number of replicas.

    `partition_counts` has the topics that have just grown, so that a broker with stale metadata cannot hide their new partitions.
    """

    topics: Collection[str]
    replication_factor: int
    partition_counts: Mapping[str, int] = field(default_factory=dict)
    repeats: ClassVar[bool] = False

    async def _layout(self, admin: AdminClient) -> ReplicaLayout:
        for _ in range(CHECKS_MAX):
            layout = await layout_after_joins(admin)
            lagging = [name for name, count in self.partition_counts.items() if TopicPartition(name, count - 1) not in layout.replicas]
            if not lagging:
                return layout
            await asyncio.sleep(PAUSE_S)
        raise OperationFailed(
            f"{', '.join(lagging)}: the replication factor is unchanged, because the broker does not list the new partitions yet",
            help_line="repeat the command without --partitions",
        )

    async def plan(self, admin: AdminClient, stalled: Collection[TopicPartition] = ()) -> Plan:
        layout = await self._layout(admin)
        brokers, factor = layout.brokers, self.replication_factor
        origins = {move.partition: move.before for move in layout.ongoing}
        partitions = {}
        for partition, broker_ids in layout.replicas.items():
            if partition.topic in self.topics and (found := layout.cluster.partition(partition)) is not None:
                usable = [one for one in broker_ids if partition not in stalled or one in brokers.live or one in origins.get(partition, ())]
                partitions[partition] = replace(found, replica_ids=tuple(usable) or found.replica_ids)
        highest = highest_replication_factor(partitions, brokers)
        if factor > highest:
            count = f"{highest} broker{' that is' if highest == 1 else 's that are'} up{' and not cordoned' if brokers.cordoned else ''}"
            raise OperationFailed(
                f"{', '.join(self.topics)}: replication factor {factor} is more than the {count}",
                help_line="start more nodes first; `odradek cluster status` shows the current ones",
            )
        load = await read_load(admin, brokers.live)
        placed = place_replicas(partitions, brokers, factor, load, layout.replicas)
        moves = [
            Move(partition, origins.get(partition, layout.replicas[partition]), after, f"the replication factor becomes {factor}")
            for partition, after in placed.items()
            if len(after) == factor and (partition in origins or after != layout.replicas[partition])
        ]
        return await _plan(admin, layout, load, moves, {partition: NO_SPACE for partition, after in placed.items() if len(after) < factor})


def _preferred_elections(layout: ReplicaLayout, skipped: Collection[TopicPartition]) -> list[Move]:
    """Return leaderships to the preferred leaders, as after a restart. These moves keep their replicas, and end with an election."""
    targets = layout.brokers.targets
    return [
        Move(partition, row, row, f"broker {found.leader_id} leads it, but broker {row[0]} is its preferred leader")
        for partition, row in sorted(layout.replicas.items())
        if partition not in skipped and targets.issuperset(row)
        if (found := layout.cluster.partition(partition)) is not None and found.leader_id != row[0] and row[0] in found.in_sync_ids
    ]


def _leaderless(layout: ReplicaLayout) -> list[TopicPartition]:
    return [one for one in layout.replicas if (found := layout.cluster.partition(one)) is not None and found.leader_id == NO_LEADER]


async def _plan(
    admin: AdminClient, layout: ReplicaLayout, load: Load, moves: Sequence[Move], blocked: Mapping[TopicPartition, str] | None = None
) -> Plan:
    factors = {move.partition: len(move.after) for move in layout.ongoing}
    moves = [replace(move, ongoing_factor=factors[move.partition]) if move.partition in factors else move for move in moves]
    warnings = []
    if silent := sorted(layout.brokers.live - load.disks.keys()):
        warnings.append(
            f"the plan ignores the disk space of brokers that did not describe their log directories: {', '.join(map(str, silent))}"
        )
    if crowded := [move.partition for move in moves if _loses_rack(move, layout.brokers.racks)]:
        warnings.append(
            f"{len(crowded)} partition{'' if len(crowded) == 1 else 's'} will span fewer racks, such as {crowded[0]}; "
            "`odradek cluster balance` spreads replicas again when the other racks have brokers that can take them"
        )
    if topics := await _topics_below_min_isr(admin, moves):
        warnings.append(
            "on brokers of Apache Kafka, or of Odradek before 0.6, "
            f"these topics with one replica reject acks=all writes while it is copied: {', '.join(topics)}; "
            f"to avoid that: odradek topic alter TOPIC --set {MIN_ISR_NAME}=1"
        )
    return replace(plan_of(layout.replicas, layout.brokers.racks, load, moves), blocked=blocked or {}, warnings=warnings)


def _loses_rack(move: Move, racks: Mapping[int, str | None]) -> bool:
    """Whether the move leaves a partition in fewer racks, other than through a lower replication factor."""
    before, after = ({racks[one] for one in row if one in racks} for row in (move.before, move.after))
    return len(after) < min(len(before - {None}), sum(one in racks for one in move.after))


async def _topics_below_min_isr(admin: AdminClient, moves: Sequence[Move]) -> list[str]:
    """The topics that fall below their minimum ISR during the moves. Kafka caps it at the number of replicas, which a move raises."""
    topics = sorted({move.partition.topic for move in moves if len(move.before) == 1 and move.added_ids})
    described = (await admin.settings.describe([Resource(ResourceType.TOPIC, name) for name in topics], [MIN_ISR_NAME])).done
    return sorted(one.name for one, found in described.items() if MIN_ISR_NAME in found and int(found[MIN_ISR_NAME].value or 1) > 1)
