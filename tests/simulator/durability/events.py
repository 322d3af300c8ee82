"""Draws the events of a durability run and keeps them within the fault budget.

The budget is what the documentation guarantees: a record that two replicas have survives the loss of any one node. So only one broker
may lose data (by a failed or a wiped disk) between two recoveries, and a single node never does. Everything that loses no data is
unlimited: any number of nodes may lose power, or be stopped, killed, isolated or started with different settings at the same time. Only
with `write.caching` does a power loss count as a loss of data.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence

from tests.simulator.durability.admin import Admin
from tests.simulator.durability.cluster import Cluster
from tests.simulator.durability.machines import DIFFERENCES, REMOTE_STORE_DIFFERENCES, Machine
from tests.simulator.durability.plan import Event
from tests.simulator.durability.transactions import Transactions
from tests.simulator.durability.verification import Verifier
from tests.simulator.durability.writer import Writer
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import Link, both_ways

PAUSES_MS = (0, 20, 100, 100, 600)
BATCHES_MAX = 4
LONG_TRAFFIC_ROUNDS = 8
LONG_TRAFFIC_PAUSE_S = 0.5
START_WAITS_S = (0.05, 3, 3, 3)
# How long the flush takes that a power loss may interrupt.
FLUSH_MS = 30
SLOW_DISK_MS = (0, 30, 150)
# How often a stop or a kill may choose the dedicated controller. Little else can happen while it is down.
CONTROLLER_RATIO = 0.1


class Events:
    """Applies one event after the other. An event that the state or the budget does not allow does nothing."""

    def __init__(self, cluster: Cluster, admin: Admin) -> None:
        self._cluster = cluster
        self._scene = cluster.scene
        self._rng = cluster.scene.rng_for("events")
        self._writer = Writer(cluster, "writer")
        self._transactions = Transactions(cluster)
        self._verifier = Verifier(cluster, self._transactions)
        # The broker that has lost data since the last recovery.
        self._damaged: Machine | None = None
        self._cut_links: list[Link] = []
        self._actions: Mapping[Event, Callable[[], Awaitable[None]]] = {
            Event.WRITE: self._write,
            Event.START: self._start,
            Event.STOP: self._stop,
            Event.KILL: self._kill,
            Event.RECOVER: self.recover,
            Event.POWER_LOSS: self._lose_power,
            Event.BLACKOUT: self._black_out,
            Event.WIPE_DISK: self._wipe_disk,
            Event.FAIL_DISK: self._fail_disk,
            Event.SLOW_DISK: self._slow_down_disk,
            Event.ISOLATE: self._isolate,
            Event.CHANGE_SETTINGS: self._change_settings,
            Event.REASSIGN: admin.reassign,
            Event.MOVE_LOG_DIRECTORY: admin.move_log_directory,
            Event.ELECT_LEADER: admin.elect_leader,
            Event.DELETE_RECORDS: admin.delete_records,
            Event.ALTER_TOPIC: admin.alter_topic,
            Event.REAPPLY_CONFIG: admin.reapply_configs,
            Event.ADD_PARTITIONS: admin.add_partitions,
            Event.TRANSACTIONS: self._transactions.step,
            Event.LONG_TRAFFIC: self._write_for_long,
        }

    async def run(self, count: int) -> None:
        """Write to every partition, then apply `count` random events. Stops early when a checker has objected."""
        await self._write()
        weights = self._cluster.plan.weights
        for event in self._rng.choices(list(weights), list(weights.values()), k=count):
            if not self._cluster.check():
                return
            self._verifier.check_strays()
            await self._actions[event]()
            await asyncio.sleep(self._rng.choice(PAUSES_MS) / 1000)

    async def recover(self) -> None:
        """Undo every fault, verify the cluster, and renew the budget."""
        self._scene.note("fate", Event.RECOVER.value)
        self._heal_network()
        for machine in self._cluster.machines:
            if machine.failed_directory is not None or machine.has_different_settings:
                await machine.stop()
                machine.change_settings({})
                self._fix_disk(machine)
            elif machine.is_up:
                machine.node.slow_down_disk(0)
        await self._start_all()
        await self._verifier.verify()
        self._damaged = None

    async def _write(self) -> None:
        for ledger in self._cluster.ledgers:
            for _ in range(self._rng.randint(1, BATCHES_MAX)):
                if not await self._writer.write(ledger):
                    break

    async def _write_for_long(self) -> None:
        """Writes need two replicas, so at most one broker stays down."""
        down = [machine for machine in self._cluster.machines if not machine.is_up]
        absent = self._rng.choice([machine for machine in down if machine.is_broker] or self._cluster.brokers)
        await asyncio.gather(*(machine.start(max(START_WAITS_S)) for machine in down if machine is not absent))
        if absent.is_up and self._scene.lacking() is None:
            await self._transactions.step()
            self._pick(Event.STOP, [absent])
            await absent.stop()
        for _ in range(LONG_TRAFFIC_ROUNDS):
            await self._transactions.step()
            await self._write()
            await asyncio.sleep(LONG_TRAFFIC_PAUSE_S)

    async def _start(self) -> None:
        down = [machine for machine in self._cluster.machines if not machine.is_up]
        if machine := self._pick(Event.START, [one for one in down if not one.is_broker] or down):
            if self._rng.random() < 0.5:
                machine.change_settings({})
                self._fix_disk(machine)
            await machine.start(self._rng.choice(START_WAITS_S) if self._has_majority(machine) else 0)

    async def _stop(self) -> None:
        if machine := self._pick(Event.STOP, self._running()):
            await machine.stop()

    async def _kill(self) -> None:
        if machine := self._pick(Event.KILL, self._running()):
            await machine.crash(CrashKind.PROCESS)

    async def _lose_power(self) -> None:
        if not self._cluster.plan.caches_writes:
            machines = self._cluster.machines
            await self._lose_power_during_write(self._rng.sample(machines, self._rng.randint(1, len(machines))))
        elif machine := self._damage(Event.POWER_LOSS, self._cluster.brokers):
            await machine.crash(CrashKind.POWER)

    async def _lose_power_during_write(self, machines: Sequence[Machine]) -> None:
        """Cut the power of these machines at one instant, while a write may be waiting for their disks."""
        if not any(broker.is_up for broker in self._cluster.brokers):
            await self._start_all()
        for machine in machines:
            if machine.is_up:
                machine.node.slow_down_disk(self._rng.choice((0, FLUSH_MS)))
        self._writer.disconnect()
        writing = asyncio.create_task(self._writer.write(self._rng.choice(self._cluster.ledgers)), name="interrupted write")
        await asyncio.sleep(self._rng.randint(0, 2 * FLUSH_MS) / 1000)
        for machine in machines:
            self._pick(Event.POWER_LOSS, [machine])
            if machine.is_up:
                machine.node.die()
        await asyncio.gather(*(machine.crash(CrashKind.POWER) for machine in machines))
        await writing

    async def _wipe_disk(self) -> None:
        if machine := self._damage(Event.WIPE_DISK, self._cluster.brokers):
            await (machine.stop() if self._rng.random() < 0.5 else machine.crash(CrashKind.POWER))
            self._wipe(machine)

    async def _fail_disk(self) -> None:
        if machine := self._damage(Event.FAIL_DISK, [one for one in self._cluster.brokers if one.is_ready and not one.failed_directory]):
            # The first directory holds the metadata log, so its failure ends the node.
            (path,) = self._rng.choices(machine.node.log_directories, (1, 4))
            machine.fail_disk(path)
            self._cluster.ever_failed_directories.add(machine.directory_id(path))

    async def _black_out(self) -> None:
        """All machines go down at the same instant, and one broker may lose its disk with it. Then they start in a random order."""
        machines = self._cluster.machines
        self._scene.note("fate", Event.BLACKOUT.value)
        self._scene.count(Event.BLACKOUT.value)
        was_healthy = self._damaged is None and self._scene.lacking() is None
        victim = self._damage(Event.POWER_LOSS, self._cluster.brokers) if was_healthy else None
        caches_writes = self._cluster.plan.caches_writes
        if victim is not None and caches_writes:
            self._flush_enough(victim)
        kind = CrashKind.PROCESS if victim is None and caches_writes else CrashKind.POWER
        for machine in machines:
            if machine.is_up:
                machine.node.die()
        await asyncio.gather(*(machine.crash(kind) for machine in machines))
        if victim is not None and self._rng.random() < 0.6:
            self._scene.count("blackout with a wiped disk")
            self._wipe(victim)
        if self._rng.random() < 0.7:
            await self._start_all()

    def _flush_enough(self, victim: Machine) -> None:
        """Let the kernel have written back at least one replica of each partition, on a broker other than `victim`.

        With `write.caching`, a power loss could otherwise take a record from all of its replicas.
        """
        others = [broker for broker in self._cluster.brokers if broker is not victim]
        unflushed = self._rng.choice(others)
        partitions = [one for topic in self._cluster.image.topics.by_name.values() for one in topic.partitions.values()]
        is_needed = any(set(partition.isr) <= {victim.node_id, unflushed.node_id} for partition in partitions)
        for broker in others:
            if broker is not unflushed or is_needed:
                broker.node.disk.settle()

    async def _slow_down_disk(self) -> None:
        if machine := self._pick(Event.SLOW_DISK, [broker for broker in self._cluster.brokers if broker.is_up]):
            machine.node.slow_down_disk(self._rng.choice(SLOW_DISK_MS))

    async def _isolate(self) -> None:
        """Partition one broker from the other nodes but not from clients, or end the current network partition."""
        if self._cut_links:
            self._heal_network()
        elif machine := self._pick(Event.ISOLATE, self._cluster.brokers):
            self._cut_links = list(both_ways([machine.node.name], [one.node.name for one in self._cluster.machines if one is not machine]))
            self._scene.around.network.links.cut(self._cut_links)

    async def _change_settings(self) -> None:
        if machine := self._pick(Event.CHANGE_SETTINGS, self._cluster.brokers):
            differences = (*DIFFERENCES, *REMOTE_STORE_DIFFERENCES * 2) if self._cluster.plan.has_remote_store else DIFFERENCES
            difference = self._rng.choice(differences)
            await machine.stop()
            self._scene.note("fate", f"settings of {machine.node.name}", difference)
            machine.change_settings(difference)
            await machine.start(max(START_WAITS_S) if self._has_majority(machine) else 0)

    async def _start_all(self) -> None:
        down = [machine for machine in self._cluster.machines if not machine.is_up]
        for machine in self._rng.sample(down, len(down)):
            await machine.start(self._rng.choice((0, 0.2)))

    def _wipe(self, machine: Machine) -> None:
        directories = machine.node.log_directories
        machine.replace_disks(directories if self._rng.random() < 0.6 else directories[-1:])

    def _fix_disk(self, machine: Machine) -> None:
        """Repair or replace the failed disk of a stopped machine, if it has one."""
        if machine.failed_directory is None:
            return
        if self._rng.random() < 0.5:
            machine.repair_disk()
        else:
            # A node refuses to start with data but without its metadata log, so the disks after the first one go with it.
            directories = machine.node.log_directories
            machine.replace_disks(directories[directories.index(machine.failed_directory[0]) :])

    def _heal_network(self) -> None:
        if self._cut_links:
            self._scene.note("fate", "isolation is over")
        self._scene.around.network.links.mend(self._cut_links)
        self._cut_links = []

    def _has_majority(self, starting: Machine) -> bool:
        voters = [machine for machine in self._cluster.machines if machine.is_voter]
        return 2 * sum(voter.is_up or voter is starting for voter in voters) > len(voters)

    def _running(self) -> list[Machine]:
        machines = self._cluster.machines if self._rng.random() < CONTROLLER_RATIO else self._cluster.brokers
        return [machine for machine in machines if machine.is_up]

    def _damage(self, event: Event, candidates: Sequence[Machine]) -> Machine | None:
        """Choose a broker that the budget allows to lose data. A single node has no second copy, so it never does."""
        if len(self._cluster.brokers) == 1:
            return None
        machine = self._pick(event, [one for one in candidates if self._damaged in (None, one)])
        self._damaged = machine or self._damaged
        return machine

    def _pick(self, event: Event, candidates: Sequence[Machine]) -> Machine | None:
        if not candidates:
            return None
        machine = self._rng.choice(candidates)
        self._scene.note("fate", event.value, {"node": machine.node.name})
        self._scene.count(event.value)
        return machine
