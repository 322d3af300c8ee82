"""A simulated cluster with a dynamic quorum, which nodes can join and leave. Every node is a broker and a controller."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping

from odradek.base.identifiers import random_uuid
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.raft.voters import Voter, VoterEndpoint, VoterKey, VoterSet
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.checkers.replica_checks import ClusterWitness, check_replicas
from tests.simulator.clients.cluster_client import ClusterView
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.durability.machines import Machine
from tests.simulator.elasticity.steps import changed_partitions
from tests.simulator.machine.node import CLIENT_PORT, CONTROLLER_PORT
from tests.simulator.machine.world import World

FIRST_IDS = (1, 2, 3)
# Shorter than the time after which a simulated node stops waiting for its own start.
WAIT_S_MAX = 100
QUORUM_SETTINGS = {
    "controller.quorum.auto.join.enable": "true",
    "controller.quorum.bootstrap.servers": ",".join(f"node-{one}:{CONTROLLER_PORT}" for one in FIRST_IDS),
    # No-op records would be most of what an idle cluster costs.
    "metadata.max.idle.interval.ms": "0",
}


class _Addresses(dict[int, tuple[str, int]]):
    """Lists the current brokers. A client with old metadata can still look up one that has left."""

    def __missing__(self, node_id: int) -> tuple[str, int]:
        return f"node-{node_id}", CLIENT_PORT


class ElasticCluster:
    """Checks all the time that no reassignment lowers a partition's replication factor or shrinks its ISR."""

    def __init__(self, world: World, settings: Mapping[str, str]) -> None:
        self._world = world
        self._settings = {**QUORUM_SETTINGS, **settings}
        self._witness = ClusterWitness(world.mistakes)
        self.machines: dict[int, Machine] = {}
        self.image: MetadataImage = EMPTY_IMAGE
        self.controller_id = -1
        # The log lines of self-balancing, with their fields.
        self.reports: list[tuple[str, Mapping[str, object]]] = []
        self.on_published: Callable[[MetadataDelta], None] = lambda _: None
        self.on_node_event: Callable[[int, str], None] = lambda *_: None
        world.trace.on_note = self._on_note
        rng = world.rng_for("voters")
        endpoints = {one: (VoterEndpoint("CONTROLLER", f"node-{one}", CONTROLLER_PORT),) for one in FIRST_IDS}
        voters = VoterSet.of(Voter(key=VoterKey(one, random_uuid(rng)), endpoints=endpoints[one]) for one in FIRST_IDS)
        nodes = [self._format(one, voters).node for one in FIRST_IDS]
        view = ClusterView(_Addresses({one: node.address for one, node in zip(FIRST_IDS, nodes, strict=True)}))
        self.scene = ClusterScene(world.around, nodes[0], AllCheckers(()), nodes=nodes, view=view, is_fencing_explained=False)

    def _format(self, node_id: int, voters: VoterSet | None, settings: Mapping[str, str] | None = None) -> Machine:
        node = self._world.node(f"node-{node_id}", {**self._settings, "node.id": str(node_id), **(settings or {})})
        self.machines[node_id] = machine = Machine(self._world, node_id, node, is_broker=True, is_voter=True)
        machine.format(voters)
        self._witness.watch(node)
        node.metadata_subscriber = self
        return machine

    async def start(self) -> None:
        for machine in self.machines.values():
            await machine.start()
        await self.until_ready()

    async def add(self, node_id: int, settings: Mapping[str, str] | None = None) -> None:
        """Format a node and start it, without waiting for it."""
        machine = self._format(node_id, None, settings)
        self.scene.view.addresses[node_id] = machine.node.address
        self.scene.nodes.append(machine.node)
        await machine.start()

    def take_out(self, node_id: int) -> Machine:
        """Stop expecting the node to run. The caller stops or crashes it."""
        machine = self.machines.pop(node_id)
        del self.scene.view.addresses[node_id]
        self.scene.nodes.remove(machine.node)
        return machine

    async def until(self, what: str, is_reached: Callable[[], object]) -> None:
        deadline_ms = self.scene.now_ms + WAIT_S_MAX * 1_000
        while not is_reached():
            self.check(what, deadline_ms)
            await asyncio.sleep(0.05)

    async def until_ready(self) -> None:
        await self.until("every node is ready", lambda: all(machine.is_ready for machine in self.machines.values()))

    def check(self, what: str, deadline_ms: int) -> None:
        """Raises BrokenPromise if a node has failed, or if the time for `what` is over."""
        for machine in self.machines.values():
            machine.check_exit()
        if self._world.mistakes:
            raise BrokenPromise("elasticity", self._world.mistakes[0])
        if self.scene.now_ms > deadline_ms:
            moving = {name: state for name, state in self.states().items() if state.is_reassigning}
            raise BrokenPromise("elasticity", f"not after {WAIT_S_MAX} s: {what}; replicas: {dict(self.counts())}; moving: {moving}")

    def states(self) -> dict[tuple[str, int], PartitionRegistration]:
        return {(topic.name, index): state for topic in self.image.topics.by_name.values() for index, state in topic.partitions.items()}

    def counts(self) -> Counter[int]:
        return Counter(node_id for state in self.states().values() for node_id in state.replicas)

    def has_moves(self) -> bool:
        return any(state.is_reassigning for state in self.states().values())

    def compare_replicas(self) -> None:
        """Raises BrokenPromise if the replicas of a partition differ. The coordinators' topics are still being written."""
        for (name, index), state in self.states().items():
            if not name.startswith("__"):
                check_replicas([self.machines[one].node for one in state.replicas], name, index, end_offset=1 << 62)

    def reported(self, message: str) -> list[Mapping[str, object]]:
        return [fields for event, fields in self.reports if event.endswith(message)]

    def _on_note(self, who: str, event: str, fields: Mapping[str, object]) -> None:
        self._witness.on_note(who, event, fields)
        if event == "INFO quorum leadership changed" and fields["leader"] in self.machines:
            self.controller_id = fields["leader"]
        elif " self-balancing " in event:
            self.reports.append((event, fields))
        elif who.startswith("node-"):
            self.on_node_event(int(who.removeprefix("node-")), event)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        self._witness.on_metadata_update(delta, image)
        if image.offset <= self.image.offset:
            return
        self.image = image
        for name, old, new in changed_partitions(delta):
            factor = len(old.replicas) - len(old.removing_replicas)
            has_removed = not set(old.replicas) <= set(new.replicas)
            if len(new.replicas) - len(new.removing_replicas) != factor or (has_removed and len(new.isr) < min(len(old.isr), factor)):
                self._world.mistakes.append(f"{name} has lost redundancy: {old} became {new}")
        self.on_published(delta)
