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


@final
@dataclass(frozen=True, kw_only=True)
class WorkerSettings:
    """Converter settings and the `producer.`, `consumer.` and `admin.` prefixes are read from the raw configuration instead."""

    bootstrap_servers: str = setting("The cluster, as HOST:PORT,...", default="127.0.0.1:9092")
    # Kafka has no defaults for these four settings. The values come from its sample configuration.
    group_id: str = setting("Workers with the same group share the work.", default=GROUP, validator=NonEmptyText())
    config_storage_topic: str = setting("Where connectors are kept.", default=CONFIG_TOPIC, validator=NonEmptyText())
    offset_storage_topic: str = setting("Where offsets of sources are kept.", default=OFFSET_TOPIC, validator=NonEmptyText())
    status_storage_topic: str = setting("Where statuses are kept.", default=STATUS_TOPIC, validator=NonEmptyText())
    offset_storage_partitions: int = setting("Of the topic of offsets, when it is created.", default=25, minimum=1)
    status_storage_partitions: int = setting("Of the topic of statuses, when it is created.", default=5, minimum=1)
    config_storage_replication_factor: int = setting("-1 leaves it to the cluster.", default=3)
    offset_storage_replication_factor: int = setting("-1 leaves it to the cluster.", default=3)
    status_storage_replication_factor: int = setting("-1 leaves it to the cluster.", default=3)
    offset_storage_file_filename: str | None = setting("The offsets of a worker on its own.", default=None)
    session_timeout_ms: int = setting("Others take over from a worker that says nothing for so long.", default=10_000, minimum=1)
    heartbeat_interval_ms: int = setting("How often a worker says that it is there.", default=3_000, minimum=1)
    rebalance_timeout_ms: int = setting("How long members may take to join again.", default=60_000, minimum=1)
    # Kafka's default of five minutes surprises operators who restart a single worker.
    scheduled_rebalance_max_delay_ms: int = setting(
        "How long the work of a worker that has gone waits for it to come back.", default=10_000, minimum=0
    )
    offset_flush_interval_ms: int = setting("How often offsets are stored.", default=60_000, minimum=1)
    offset_flush_timeout_ms: int = setting("How long records may take to be written before that.", default=5_000, minimum=1)
    # An Odradek extension: the default for connectors that do not set it.
    tasks_isolation: str | None = setting("Whether each task has a thread or a process.", default=None, one_of=ISOLATIONS)
    task_shutdown_graceful_timeout_ms: int = setting("How long tasks may take to stop.", default=5_000, minimum=0)
    topic_creation_enable: bool = setting("Create topics as sources with topic.creation.* say.", default=True)
    topic_tracking_enable: bool = setting("Remember which topics a connector uses.", default=True)
    topic_tracking_allow_reset: bool = setting("Let that be forgotten on request.", default=True)
    exactly_once_source_support: str = setting(
        "Whether sources write every record once.", default="disabled", one_of=("disabled", "preparing", "enabled")
    )
    listeners: tuple[str, ...] = setting("Where REST is served.", default=("http://:8083",))
    rest_advertised_host_name: str | None = setting("Where the other workers find this one.", default=None)
    rest_advertised_port: int | None = setting("The port for that.", default=None)

    @property
    def is_exactly_once(self) -> bool:
        """Whether sources write in transactions."""
        return self.exactly_once_source_support.lower() == "enabled"
