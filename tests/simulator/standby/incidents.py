"""Events that a standby has to get over between two switches, each with the guarantee that it checks.

For example, `fill_disk` leaves the standby too little space for both its point and the next one, and then requires a new point.
No other fault is in progress during an incident, but the applications keep running.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Sequence
from enum import Enum
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.credential_calls import ScramMechanism
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import standby_state
from odradek.protocol.standby import StandbyStatus
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.machine.disk import CAPACITY_BYTES_DEFAULT, CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY, SimulatedNode
from tests.simulator.machine.world import World
from tests.simulator.standby import checks
from tests.simulator.standby.faults import Faults
from tests.simulator.standby.region import PAUSE_S, Region
from tests.simulator.standby.shared_settings import add_link_user, administer, link_settings, link_user
from tests.simulator.standby.workload import ORDERS, PARTITIONS, STATE, create_all

RESERVE_BYTES: Final = 200_000
BULK: Final = TopicPartition("bulk", 0)
BULK_VALUE: Final = "x" * 20_000
BULK_COUNT: Final = 15
# The standby has this much space beyond its reserve, which is half of what the primary writes to BULK.
FREE_BYTES: Final = 150_000
# A connected standby renews its lease every 10 seconds, and a request to a node that has just stopped can take as long.
RENEWAL_S_MAX: Final = 35


class Incident(Enum):
    FULL_DISK = "full disks"
    # It needs a primary with three nodes.
    OFFLINE_PARTITION = "offline partitions"
    # It needs a secured link.
    ROTATION = "rotations"
    STANDBY_POWER_LOSS = "power losses of a whole standby"


class Incidents:
    """`counts` gets an incident only once its event has been observed."""

    def __init__(self, world: World, faults: Faults, counts: Counter[str]) -> None:
        self._world = world
        self._faults = faults
        self._counts = counts
        self._rng: random.Random = world.rng_for("incidents")
        self.rotations_count = 0

    async def fill_disk(self, primary: Region, follower: Region) -> None:
        """The standby is cut off for one retention period of BULK."""
        await create_all(primary, {BULK.topic: NewTopic(1, settings={"internal.segment.bytes": "45000"})})
        await _write(primary, BULK, [BULK_VALUE] * BULK_COUNT)
        old_end_offset = (await primary.ends(BULK))[2]
        await follower.catch_up()
        self._faults.separate()
        for node in follower.nodes:
            node.disk.capacity_bytes = node.disk.used_bytes + RESERVE_BYTES + FREE_BYTES
        await _write(primary, BULK, [BULK_VALUE] * BULK_COUNT)
        await administer(primary, lambda admin: _delete_records(admin, old_end_offset))
        connected_ms = self._world.around.clock.now_ms()
        self._faults.connect()
        was_trimmed = False

        def has_new_point(status: StandbyStatus) -> bool:
            nonlocal was_trimmed
            was_trimmed |= BULK.topic in standby_state(follower.image).trimmed_topics
            return (status.point_ms or 0) > connected_ms

        await follower.until("free space for a new point", has_new_point, guarantee=checks.RECOVERS)
        self._counts[Incident.FULL_DISK.value] += was_trimmed
        for node in follower.nodes:
            node.disk.capacity_bytes = CAPACITY_BYTES_DEFAULT
        await administer(primary, lambda admin: _delete_records(admin, -1))
        await follower.until_whole()

    async def take_partition_offline(self, primary: Region, follower: Region, era: int, *, stays_offline: bool) -> None:
        """Stop the node that has the only replica of a new topic, until the standby has renewed its lease without a new point."""
        node_id, name = self._rng.randint(1, primary.size), f"single-{era}"
        await create_all(primary, {name: NewTopic(assignments=[[node_id]])})
        await follower.catch_up()
        await primary.nodes[node_id - 1].stop()
        await follower.until("name the offline partition", lambda status: f"{name}-0" in status.problem)
        reported_ms = self._world.around.clock.now_ms()
        deadline_s = self._world.around.loop.time() + RENEWAL_S_MAX
        while leases_of(primary.image)[follower.cluster_id].renewed_ms <= reported_ms:
            if self._world.around.loop.time() > deadline_s:
                raise BrokenPromise(checks.LEASE_LASTS, f"{follower.name} has not renewed its lease for {RENEWAL_S_MAX} s")
            await asyncio.sleep(PAUSE_S)
        self._counts[Incident.OFFLINE_PARTITION.value] += 1
        if not stays_offline:
            await primary.start()
            await primary.until_whole()

    async def rotate(self, primary: Region, followers: Sequence[Region]) -> None:
        """Give the links a new user, and delete the old one."""
        retired_user = link_user(self.rotations_count)
        self.rotations_count += 1
        await add_link_user(primary, self.rotations_count)
        for follower in followers:
            await follower.follow(primary, link_settings(self.rotations_count))
        await administer(primary, lambda admin: _delete_user(admin, retired_user))
        for follower in followers:
            # Its connections have to authenticate again.
            await follower.stop()
            await follower.start()
            await follower.catch_up()
            if any(key.user == retired_user for key in follower.image.scram.credentials):
                raise BrokenPromise(checks.ROTATION_COVERS, f"{follower.name} still accepts the password of {retired_user}")
            await follower.until_whole()
        self._counts[Incident.ROTATION.value] += 1

    async def cut_power_of_standby(self, follower: Region) -> None:
        await asyncio.gather(*(node.crash(CrashKind.POWER) for node in follower.nodes))
        await follower.start()
        await follower.catch_up()
        await follower.until_whole()
        self._counts[Incident.STANDBY_POWER_LOSS.value] += 1

    async def cut_power_of_primary(self, primary: Region, followers: Sequence[Region], settings: dict[str, str]) -> None:
        """A single node can lose committed records, after which its standbys halt and rejoin. No application may be running."""
        partitions = (ORDERS[0], STATE)
        for partition in partitions:
            await _write(primary, partition, [f"unflushed-{number}" for number in range(3)])
        for follower in followers:
            await follower.catch_up()
        before = {partition: await primary.read(partition) for partition in partitions}
        await primary.nodes[0].crash(CrashKind.POWER)
        if not primary.store and self._rng.random() < 0.5:
            _lose_earlier_segment(primary.nodes[0], self._rng.choice(partitions), self._rng)
        await primary.start()
        started_ms = self._world.around.clock.now_ms()
        after = {partition: await primary.read(partition) for partition in partitions}
        self._counts["gaps in a followed primary"] += any(map(primary.has_accepted_gap, PARTITIONS))
        for follower in followers:
            status = await follower.until("halt or continue", lambda status: status.is_halted or (status.point_ms or 0) > started_ms)
            if status.is_halted:
                self._counts["halts after the primary lost power"] += 1
                await follower.follow(primary, settings)
            await follower.catch_up()
            await checks.check_lost_by_primary_saved(follower, before, after)
            await checks.check_equal(primary, follower)
        self._counts["power losses of a followed single node"] += 1


def _lose_earlier_segment(node: SimulatedNode, partition: TopicPartition, rng: random.Random) -> None:
    """Leave the disk as a power loss does that comes before the flush of a rolled segment. Few seeds would hit that moment."""
    filesystem, directory = node.disk.mount(), f"{LOG_DIRECTORY}/{partition}"
    segments = sorted(name for name in filesystem.list_names(directory) if name.endswith(".log"))
    if len(segments) < 2:
        return
    name = rng.choice(segments[:-1])
    filesystem.unlink(f"{directory}/{name}")
    path = f"{LOG_DIRECTORY}/recovery-point-offset-checkpoint"
    lines = filesystem.read_bytes(path).decode().splitlines()[2:] if filesystem.exists(path) else []
    prefix = f"{partition.topic} {partition.partition} "
    entries = [*(line for line in lines if not line.startswith(prefix)), f"{prefix}{int(name.removesuffix('.log'))}"]
    filesystem.write_bytes(path, "\n".join(["0", str(len(entries)), *entries, ""]).encode(), sync=True)


async def _write(region: Region, partition: TopicPartition, values: Sequence[str]) -> None:
    async with region.producer() as producer:
        for number, value in enumerate(values):
            await producer.send(partition.topic, value, key=f"incident-{number}", partition=partition.partition)


async def _delete_records(admin: Admin, before_offset: int) -> None:
    (await admin.delete_records({BULK: before_offset})).all()


async def _delete_user(admin: Admin, user: str) -> None:
    if user in await admin.users.list():
        await admin.users.delete_password(user, ScramMechanism.SHA_512)
