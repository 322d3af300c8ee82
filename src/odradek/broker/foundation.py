"""The components that every node needs before it serves: its logs, its replica of the metadata log, and its link to the controller.

They are the same for all `process.roles`, because broker and controller listeners share one `Node`. `assembly` decides which of them run.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.identifiers import NodeId, random_uuid
from odradek.base.quick_dataclass import dataclass
from odradek.broker.access.cluster_connections import ClusterConnections
from odradek.broker.access.mutation_quotas import MutationQuotas
from odradek.broker.access.permissions import Access
from odradek.broker.cluster_view.auto_topic_creation import AutoTopicCreation
from odradek.broker.cluster_view.client_endpoints import ClientEndpoints, fixed_endpoints
from odradek.broker.configs.dynamic import DynamicConfiguration
from odradek.broker.logs.disk_pool import run_in_pool
from odradek.broker.logs.space_watch import SpaceWatch
from odradek.broker.node import Node
from odradek.broker.quorum.assembly import Resources, broker_lifecycle, controller_driver, controller_registration
from odradek.broker.quorum.broker_lifecycle import BrokerLifecycle
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.controller_link import ControllerLink
from odradek.broker.quorum.controller_registration import ControllerRegistration
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.producer_ids import ProducerIdSource
from odradek.broker.quorum.voters import known_addresses
from odradek.broker.replicas.deferred_logs import DeferredLogs
from odradek.broker.replicas.directory_assignments import DirectoryAssignments
from odradek.broker.replicas.followers import FollowerWatch
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.broker.requests.purgatory import Purgatory
from odradek.config.broker import table as setting
from odradek.config.broker.own_settings import ALLOW_EVERYONE_IF_NO_ACL_FOUND, LOG_DIR_RESERVE_BYTES, SUPER_USERS
from odradek.config.settings import Settings
from odradek.security.authorizer import super_users_of
from odradek.storage.directories.log_directories import LogDirectories


@dataclass(frozen=True, slots=True, kw_only=True)
class Foundation:
    """The parts of one node. `controller` follows the metadata log, and decides while this node leads the quorum."""

    logs: LogDirectories
    ports: Mapping[str, int]
    controller: ControllerDriver
    link: ControllerLink
    registration: ControllerRegistration
    lifecycle: BrokerLifecycle
    node: Node
    assignments: DirectoryAssignments
    space: SpaceWatch


def lay_foundation(
    resources: Resources,
    logs: LogDirectories,
    *,
    publisher: MetadataPublisher,
    configuration: DynamicConfiguration,
    purgatory: Purgatory,
    was_clean: bool,
    previous_broker_epoch: int,
) -> Foundation:
    """Create the components and open the metadata log. `was_clean` is whether the last shutdown was clean.

    Raises:
        StorageFailure: the log directory that holds the metadata log cannot be used.
    """
    settings = resources.settings
    node_id = settings[setting.NODE_ID]
    space = SpaceWatch(logs, resources.pool, settings[LOG_DIR_RESERVE_BYTES])
    space.check()
    controller = controller_driver(resources, publisher, logs, was_clean=was_clean)
    controller_names = tuple(settings[setting.CONTROLLER_LISTENER_NAMES])
    session_timeout_ms = settings[setting.BROKER_SESSION_TIMEOUT_MS]
    link = ControllerLink(controller, resources.peers, resources.clock, controller_names, known_addresses(settings), session_timeout_ms)
    publisher.add(link, reads_delta=False)
    incarnation_id = random_uuid(resources.rng)
    lifecycle = broker_lifecycle(
        resources, publisher, logs, link, incarnation_id=incarnation_id, previous_broker_epoch=previous_broker_epoch
    )
    assignments = DirectoryAssignments(link, node_id, lambda: lifecycle.epoch)
    watch = FollowerWatch(publisher, resources.clock, node_id, settings[setting.REPLICA_LAG_TIME_MAX_MS])
    partitions = PartitionRegistry(node_id, logs, purgatory, configuration.log_configuration, assignments.note, watch.begin)
    partitions.on_late_change = publisher.repeat_partition
    mutations = MutationQuotas(settings, resources.clock)
    publisher.add(mutations)
    access = _access(settings, publisher)
    node = Node(
        node_id=NodeId(node_id),
        cluster_id=logs.cluster_id,
        settings=settings,
        clock=resources.clock,
        rng=resources.rng,
        metadata=publisher,
        configuration=configuration,
        partitions=partitions,
        deferred_logs=DeferredLogs(partitions, lambda: run_in_pool(logs.forget_former_logs(), resources.pool)),
        logs=logs,
        controller=link,
        quorum=controller.raft,
        producer_ids=ProducerIdSource(link, node_id, lambda: lifecycle.epoch),
        pool=resources.pool,
        endpoints=ClientEndpoints(
            node_id,
            fixed_endpoints(settings),
            is_alone=lambda: len(publisher.image.cluster.brokers) <= 1,
        ),
        auto_topics=AutoTopicCreation(settings, publisher, link, resources.clock),
        mutations=mutations,
        access=access,
        cluster_connections=ClusterConnections(access),
    )
    return Foundation(
        logs=logs,
        ports=resources.ports,
        controller=controller,
        link=link,
        registration=controller_registration(resources, publisher, link, incarnation_id=incarnation_id),
        lifecycle=lifecycle,
        node=node,
        assignments=assignments,
        space=space,
    )


def _access(settings: Settings, publisher: MetadataPublisher) -> Access | None:
    """Create the authorizer, or return None if none is configured."""
    if not settings[setting.AUTHORIZER_CLASS_NAME]:
        return None
    access = Access(super_users_of(settings[SUPER_USERS]), settings[ALLOW_EVERYONE_IF_NO_ACL_FOUND])
    publisher.add(access)
    return access
