"""The worker settings, with Kafka's names. A comment explains each default that differs from Kafka's."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, final

from odradek.config.validators import NonEmptyText
from odradek.connect.core.connector_settings import ISOLATIONS
from odradek.connect.plugin.settings import setting

CONFIG_TOPIC: Final = "connect-configs"
OFFSET_TOPIC: Final = "connect-offsets"
STATUS_TOPIC: Final = "connect-status"
GROUP: Final = "connect-cluster"
EXACTLY_ONCE_SUPPORT: Final = "exactly.once.source.support"


@final
@dataclass(frozen=True, kw_only=True)
class WorkerSettings:
    """Converter settings and the `producer.`, `consumer.` and `admin.` prefixes are read from the raw configuration instead."""

    bootstrap_servers: str = setting("The cluster, as HOST:PORT,...", default="127.0.0.1:9092")
    # Kafka has no defaults for these four settings. The values come from its sample configuration.
    group_id: str = setting(
        "The ID of the Connect cluster. Workers with the same ID share the work.", default=GROUP, validator=NonEmptyText()
    )
    config_storage_topic: str = setting("The topic for connector configurations.", default=CONFIG_TOPIC, validator=NonEmptyText())
    offset_storage_topic: str = setting("The topic for source offsets.", default=OFFSET_TOPIC, validator=NonEmptyText())
    status_storage_topic: str = setting("The topic for connector and task statuses.", default=STATUS_TOPIC, validator=NonEmptyText())
    offset_storage_partitions: int = setting("The partitions of the offset topic, if it is created.", default=25, minimum=1)
    status_storage_partitions: int = setting("The partitions of the status topic, if it is created.", default=5, minimum=1)
    config_storage_replication_factor: int = setting("The replication factor of the config topic; -1 uses the broker default.", default=3)
    offset_storage_replication_factor: int = setting("The replication factor of the offset topic; -1 uses the broker default.", default=3)
    status_storage_replication_factor: int = setting("The replication factor of the status topic; -1 uses the broker default.", default=3)
    offset_storage_file_filename: str | None = setting("The file with a standalone worker's offsets, or with their topic.", default=None)
    session_timeout_ms: int = setting("How long a worker may miss heartbeats before it leaves the group.", default=10_000, minimum=1)
    heartbeat_interval_ms: int = setting("How often a worker sends a heartbeat.", default=3_000, minimum=1)
    rebalance_timeout_ms: int = setting("How long workers may take to rejoin in a rebalance.", default=60_000, minimum=1)
    # Kafka's default of five minutes surprises operators who restart a single worker.
    scheduled_rebalance_max_delay_ms: int = setting(
        "How long to wait for a departed worker before its tasks are reassigned.", default=10_000, minimum=0
    )
    offset_flush_interval_ms: int = setting("How often to commit offsets.", default=60_000, minimum=1)
    offset_flush_timeout_ms: int = setting("How long to wait for records in flight before an offset commit.", default=5_000, minimum=1)
    # An Odradek extension: the default for connectors that do not set it.
    tasks_isolation: str | None = setting("Run each task in a thread or a process.", default=None, one_of=ISOLATIONS)
    task_shutdown_graceful_timeout_ms: int = setting("How long tasks may take to stop.", default=5_000, minimum=0)
    topic_creation_enable: bool = setting("Let sources create topics with topic.creation.* settings.", default=True)
    topic_tracking_enable: bool = setting("Track the topics that each connector uses.", default=True)
    topic_tracking_allow_reset: bool = setting("Allow requests to reset the tracked topics.", default=True)
    # Kafka's default repeats records after a crash. See `store.cluster_mode`.
    exactly_once_source_support: str | None = setting(
        "Whether sources write with exactly-once semantics. By default, they do unless Kafka's workers or release 0.7 created the cluster.",
        default=None,
        one_of=("disabled", "preparing", "enabled"),
    )
    listeners: tuple[str, ...] = setting("The listen address of the REST API.", default=("http://:8083",))
    rest_advertised_host_name: str | None = setting("The host name advertised to other workers.", default=None)
    rest_advertised_port: int | None = setting("The port advertised to other workers.", default=None)
    # Odradek extensions. The first two apply with Kafka's ACLs, and not to administrators.
    user_connectors_max: int = setting("The most connectors of one owner.", default=20, minimum=0)
    user_tasks_max: int = setting("The largest sum of tasks.max of one owner's connectors.", default=50, minimum=0)
    user_requests_max: int = setting("The most concurrent validations, dry runs and DLQ requests of one user.", default=2, minimum=1)

    @property
    def is_exactly_once(self) -> bool:
        """Whether sources write in transactions."""
        return (self.exactly_once_source_support or "").lower() == "enabled"
