"""Builds a node's controller, its Raft driver and the broker lifecycle from the node's settings."""

from __future__ import annotations

import random
from collections.abc import Mapping
from concurrent.futures import Executor

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.broker.quorum.bootstrap_checkpoint import read_bootstrap
from odradek.broker.quorum.broker_lifecycle import BrokerLifecycle
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.controller_link import ControllerLink
from odradek.broker.quorum.controller_registration import ControllerRegistration
from odradek.broker.quorum.controller_schedule import ControllerTimes
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.raft_driver import RaftDriver
from odradek.broker.quorum.raft_peers import RaftPeers
from odradek.broker.quorum.voters import bootstrap_controllers, known_addresses, local_voter, static_voters
from odradek.config.broker import table as setting
from odradek.config.broker.automatic_replication import automatic_limits
from odradek.config.broker.listeners import Endpoint, broker_listeners, controller_listeners
from odradek.config.broker.own_settings import (
    AUTOMATIC_REPLICATION_ENABLE,
    AUTOMATIC_REPLICATION_SETTINGS,
    FENCE_ENDED_BROKERS,
    LEADER_IMBALANCE_PER_BROKER_PERCENTAGE,
    UNCLEAN_RECOVERY_TIMEOUT_MS,
)
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.broker.roles import is_controller
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.controller.config_rules import ConfigRules
from odradek.controller.controller import Controller, ControllerSettings
from odradek.controller.periodic_elections import ElectionTimes
from odradek.controller.token_lifetime import TokenRules
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata import cluster
from odradek.net.peer_client import PeerClient
from odradek.raft import metadata_log as metadata_log_files
from odradek.raft.metadata_log import MetadataLog
from odradek.raft.node import RaftTimeouts
from odradek.raft.quorum_state_file import QuorumStateFile
from odradek.raft.restore_file import read_restore
from odradek.raft.snapshot_schedule import SnapshotSettings
from odradek.raft.wire.common import Dialect
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.restore_marker import restored_generation
from odradek.storage.files.filesystem import FileSystem


@dataclass(frozen=True, slots=True, kw_only=True)
class Resources:
    """A node's settings and machine resources. `ports` are the bound ports of its listeners.

    `metadata_pool` is reserved for the disk I/O of the metadata log.
    """

    settings: Settings
    filesystem: FileSystem
    clock: Clock
    rng: random.Random
    pool: Executor
    metadata_pool: Executor
    ports: Mapping[str, int]
    peers: PeerClient


def controller_driver(resources: Resources, publisher: MetadataPublisher, logs: LogDirectories, *, was_clean: bool) -> ControllerDriver:
    """Open the metadata log and build the controller on it. `was_clean` is whether the last shutdown was clean.

    Raises:
        StorageFailure: the log directory that holds the metadata log cannot be used.
    """
    settings = resources.settings
    generation = restored_generation(resources.filesystem, metadata_log_directory(settings))
    raft = _raft_driver(resources, logs.cluster_id, _metadata_directory_id(settings, logs), was_clean=was_clean)
    return ControllerDriver(
        controller=_controller(settings, logs.cluster_id, resources.rng),
        raft=raft,
        publisher=publisher,
        restored_generation=generation,
        bootstrap=read_bootstrap(resources.filesystem, metadata_log_directory(settings)),
        clock=resources.clock,
        pool=resources.pool,
        times=ControllerTimes(
            idle_interval_ms_max=settings[setting.METADATA_MAX_IDLE_INTERVAL_MS],
            broker_session_timeout_ms=settings[setting.BROKER_SESSION_TIMEOUT_MS],
        ),
        snapshots=SnapshotSettings(
            record_bytes_between_snapshots_max=settings[setting.METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS],
            interval_ms_max=settings[setting.METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS],
            retention_bytes=settings[setting.METADATA_MAX_RETENTION_BYTES],
            retention_ms=settings[setting.METADATA_MAX_RETENTION_MS],
        ),
    )


def broker_lifecycle(
    resources: Resources,
    publisher: MetadataPublisher,
    logs: LogDirectories,
    controller: ControllerLink,
    *,
    incarnation_id: Uuid,
    previous_broker_epoch: int,
) -> BrokerLifecycle:
    """Build the component that registers the broker with `controller` and sends its heartbeats."""
    settings = resources.settings
    return BrokerLifecycle(
        controller=controller,
        publisher=publisher,
        node_id=settings[setting.NODE_ID],
        cluster_id=logs.cluster_id,
        incarnation_id=incarnation_id,
        rack=settings[setting.BROKER_RACK],
        broker_endpoints=_registered(registered_endpoints(settings, broker_listeners(settings), resources.ports)),
        directory_ids=logs.directories.online_ids,
        previous_broker_epoch=previous_broker_epoch,
        heartbeat_interval_ms=settings[setting.BROKER_HEARTBEAT_INTERVAL_MS],
        directory_failure_timeout_ms=settings[setting.LOG_DIR_FAILURE_TIMEOUT_MS],
        registration_timeout_ms=settings[setting.INITIAL_BROKER_REGISTRATION_TIMEOUT_MS],
        cordoned_directory_ids=logs.directories.cordoned_ids,
        controller_address=controller.active_address,
    )


def controller_registration(
    resources: Resources, publisher: MetadataPublisher, controller: ControllerLink, *, incarnation_id: Uuid
) -> ControllerRegistration:
    """Build the component that registers this node's controller with the active controller."""
    settings = resources.settings
    return ControllerRegistration(
        controller,
        publisher,
        node_id=settings[setting.NODE_ID],
        incarnation_id=incarnation_id,
        endpoints=_registered(registered_endpoints(settings, controller_listeners(settings), resources.ports)),
        controller_address=controller.active_address,
    )


def _metadata_directory_id(settings: Settings, logs: LogDirectories) -> Uuid:
    wanted = metadata_log_directory(settings)
    directory = logs.directories.online_at(wanted)
    if directory is None or directory.directory_id is None:
        raise StorageFailure(f"the log directory {wanted}, which holds the metadata log, cannot be used")
    return directory.directory_id


def _raft_driver(resources: Resources, cluster_id: str, directory_id: Uuid, *, was_clean: bool) -> RaftDriver:
    settings = resources.settings
    directory = metadata_log_files.metadata_log_directory(metadata_log_directory(settings))
    configuration = LogConfiguration(
        segment_bytes=settings[setting.METADATA_LOG_SEGMENT_BYTES], segment_ms=settings[setting.METADATA_LOG_SEGMENT_MS]
    )
    return RaftDriver.open(
        MetadataLog.open(resources.filesystem, directory, configuration, resources.clock, was_clean=was_clean),
        QuorumStateFile(resources.filesystem, directory),
        local=local_voter(settings, directory_id, registered_endpoints(settings, controller_listeners(settings), resources.ports)),
        static_voters=static_voters(settings),
        bootstrap=bootstrap_controllers(settings),
        joins_by_itself=is_controller(settings) and settings[setting.CONTROLLER_QUORUM_AUTO_JOIN_ENABLE],
        restore=read_restore(resources.filesystem, metadata_log_directory(settings)),
        timeouts=RaftTimeouts(
            election_timeout_ms=settings[setting.CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS],
            fetch_timeout_ms=settings[setting.CONTROLLER_QUORUM_FETCH_TIMEOUT_MS],
            retry_backoff_ms=settings[setting.CONTROLLER_QUORUM_RETRY_BACKOFF_MS],
            request_timeout_ms=settings[setting.CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS],
        ),
        peers=RaftPeers(
            resources.peers,
            Dialect(cluster_id, settings[setting.CONTROLLER_LISTENER_NAMES][0]),
            settings[setting.CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS],
            known_addresses(settings),
            fetch_timeout_ms=settings[setting.CONTROLLER_QUORUM_FETCH_TIMEOUT_MS],
        ),
        clock=resources.clock,
        pool=resources.metadata_pool,
        rng=resources.rng,
    )


def _controller(settings: Settings, cluster_id: str, rng: random.Random) -> Controller:
    return Controller(
        ControllerSettings(
            node_id=settings[setting.NODE_ID],
            cluster_id=cluster_id,
            topic_defaults=TopicDefaults(
                partition_count=settings[setting.NUM_PARTITIONS],
                replication_factor=settings[setting.DEFAULT_REPLICATION_FACTOR],
                automatic_replication_factor_max=automatic_limits(settings[AUTOMATIC_REPLICATION_SETTINGS]).get(
                    setting.DEFAULT_REPLICATION_FACTOR.name
                ),
                static_min_insync_replicas=settings[setting.MIN_INSYNC_REPLICAS],
                static_unclean_leader_election_enable=settings[setting.UNCLEAN_LEADER_ELECTION_ENABLE],
                static_automatic_replication_enable=settings[AUTOMATIC_REPLICATION_ENABLE],
                is_replication_factor_given=settings.is_given(setting.DEFAULT_REPLICATION_FACTOR),
                is_min_insync_replicas_given=settings.is_given(setting.MIN_INSYNC_REPLICAS),
            ),
            is_topic_deletion_enabled=settings[setting.DELETE_TOPIC_ENABLE],
            broker_session_timeout_ms=settings[setting.BROKER_SESSION_TIMEOUT_MS],
            fences_ended_brokers=settings[FENCE_ENDED_BROKERS],
            unclean_recovery_timeout_ms=settings[UNCLEAN_RECOVERY_TIMEOUT_MS],
            tokens=TokenRules(
                secret_key=settings[setting.DELEGATION_TOKEN_SECRET_KEY],
                expiry_ms=settings[setting.DELEGATION_TOKEN_EXPIRY_TIME_MS],
                lifetime_ms_max=settings[setting.DELEGATION_TOKEN_MAX_LIFETIME_MS],
                check_interval_ms=settings[setting.DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS],
            ),
            has_authorizer=settings[setting.AUTHORIZER_CLASS_NAME] != "",
            elections=ElectionTimes(
                preferred_interval_ms=(
                    1_000 * settings[setting.LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS]
                    if settings[setting.AUTO_LEADER_REBALANCE_ENABLE]
                    else None
                ),
                unclean_interval_ms=settings[setting.UNCLEAN_LEADER_ELECTION_INTERVAL_MS],
                imbalance_percentage_max=settings[LEADER_IMBALANCE_PER_BROKER_PERCENTAGE],
            ),
        ),
        ConfigRules(settings, settings[setting.NODE_ID]),
        rng,
    )


def _registered(endpoints: list[Endpoint]) -> list[cluster.Endpoint]:
    return [cluster.Endpoint(endpoint.name, endpoint.host, endpoint.port, endpoint.security_protocol) for endpoint in endpoints]
