"""The state that the actors of a durability run share: machines, ledgers, and the newest metadata."""

from __future__ import annotations

from odradek.base.identifiers import Uuid
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import RECOVERING, PartitionRegistration
from tests.simulator.checkers.directory_checks import directory_violations
from tests.simulator.checkers.promises import AllCheckers
from tests.simulator.checkers.record_ledger import RecordLedger, TopicRules
from tests.simulator.checkers.replica_checks import ClusterWitness
from tests.simulator.clients.cluster_client import ClusterClient, ClusterView
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.durability.machines import formatted_machines
from tests.simulator.durability.plan import DurabilityPlan
from tests.simulator.machine.world import World

CLIENT_TIMEOUT_MS = 600


class Cluster:
    """A formatted cluster. It subscribes to the metadata of every node and checks each image that is newer than all before it."""

    def __init__(self, world: World, plan: DurabilityPlan) -> None:
        self.plan = plan
        self.machines = formatted_machines(world, plan)
        self.brokers = [machine for machine in self.machines if machine.is_broker]
        self.ever_failed_directories: set[Uuid] = set()
        self.ledgers: list[RecordLedger] = []
        for topic in plan.topics:
            rules = TopicRules(allows_unclean=topic.allows_unclean)
            rules.add(topic.configs)
            self.ledgers += [RecordLedger(topic.name, index, rules) for index in range(topic.partitions_count)]
        self._image: MetadataImage | None = None
        self._mistakes = world.mistakes
        self._witness = ClusterWitness(world.mistakes)
        world.trace.on_note = self._witness.on_note
        nodes = [machine.node for machine in self.machines]
        for node in nodes:
            self._witness.watch(node)
            node.metadata_subscriber = self
        view = ClusterView({broker.node_id: broker.node.address for broker in self.brokers})
        self.scene = ClusterScene(world.around, nodes[0], AllCheckers(()), nodes=nodes, view=view)

    @property
    def image(self) -> MetadataImage:
        """The newest metadata that any node has seen."""
        assert self._image is not None
        return self._image

    def registration(self, ledger: RecordLedger) -> PartitionRegistration:
        found = self.image.topics.partition(ledger.topic, ledger.index)
        assert found is not None
        return found

    def client(self, name: str) -> ClusterClient:
        return self.scene.client(name, timeout_ms=CLIENT_TIMEOUT_MS)

    def check(self) -> bool:
        """Whether no checker has objected so far.

        Raises:
            BrokenPromise: a node has exited without a reason.
        """
        for machine in self.machines:
            machine.check_exit()
        return not self._mistakes

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Implements `MetadataSubscriber` for all nodes."""
        self._witness.on_metadata_update(delta, image)
        before = self._image
        if before is not None and image.offset <= before.offset:
            return
        self._image = image
        if before is None:
            return
        failed = [machine.failed_directory[1] for machine in self.machines if machine.failed_directory is not None]
        self._mistakes += directory_violations(before, image, failed, self.ever_failed_directories)
        for ledger in self.ledgers:
            now, earlier = (one.topics.partition(ledger.topic, ledger.index) for one in (image, before))
            if now is None or now == earlier:
                continue
            state = {"leader": now.leader, "epoch": now.leader_epoch, "replicas": now.replicas, "isr": now.isr}
            self.scene.note("metadata", str(ledger), state | {"elr": now.eligible_leader_replicas, "recovering": now.leader_recovery_state})
            if now.leader_recovery_state == RECOVERING and now.leader >= 0 and (earlier is None or now.leader != earlier.leader):
                ledger.note_unclean_election(now.leader_epoch)
                self.scene.count("unclean elections")
