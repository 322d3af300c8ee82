"""Replication defaults that follow the size of the cluster (`odradek.automatic.replication.settings`).

Kafka's replication factor settings cannot change while a node runs, but a node that `odradek up` started alone keeps running while others
join it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_SETTINGS
from odradek.config.setting import Setting
from odradek.config.settings import Settings

FULL_REPLICATION_FACTOR: Final = 3
FULL_MIN_ISR: Final = 2
MIN_ISR_NAME: Final = "min.insync.replicas"
# For each internal topic, the settings with its replication factor and, if it has one, its own minimum ISR.
INTERNAL_TOPIC_SETTINGS: Final[Mapping[str, tuple[str, str | None]]] = {
    "__consumer_offsets": ("offsets.topic.replication.factor", None),
    "__transaction_state": ("transaction.state.log.replication.factor", "transaction.state.log.min.isr"),
    "__share_group_state": ("share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"),
    "__remote_log_metadata": ("rlmm.config.remote.log.metadata.topic.replication.factor", "rlmm.config.remote.log.metadata.topic.min.isr"),
}
# The default topics of the schema registry and of Connect, which are created with one replica per broker, up to three.
SERVICE_TOPICS: Final = ("_schemas", "connect-configs", "connect-offsets", "connect-status")
AUTOMATIC_NAMES: Final = (
    "default.replication.factor",
    MIN_ISR_NAME,
    *(name for names in INTERNAL_TOPIC_SETTINGS.values() for name in names if name is not None),
)


def automatic_limits(entries: Iterable[str]) -> dict[str, int]:
    """The highest value of each setting in `entries`, which are `NAME` or `NAME:LIMIT`."""
    parts = (entry.partition(":") for entry in entries)
    return {name: int(limit) if limit.isdecimal() else full_value(name) for name, _, limit in parts}


def full_value(name: str) -> int:
    """The default of one of `AUTOMATIC_NAMES` in a cluster of three or more brokers."""
    return FULL_REPLICATION_FACTOR if name.endswith(".replication.factor") else FULL_MIN_ISR


def replication_factor_for(brokers_count: int, limit: int) -> int:
    """One replica per broker, up to `limit`."""
    return max(1, min(brokers_count, limit))


def automatic_value(name: str, brokers_count: int, limit: int) -> int:
    """The value of one of `AUTOMATIC_NAMES`. The minimum ISR is 1 in a cluster of two, so that it tolerates the loss of a broker."""
    if name.endswith(".replication.factor") or brokers_count >= FULL_REPLICATION_FACTOR:
        return replication_factor_for(brokers_count, limit)
    return 1


def automatic_values(settings: Settings, brokers_count: int) -> dict[str, int]:
    """The values of the automatic settings in a cluster with `brokers_count` registered brokers."""
    limits = automatic_limits(settings[AUTOMATIC_REPLICATION_SETTINGS])
    return {name: automatic_value(name, brokers_count, limit) for name, limit in limits.items()}


def replication_setting(settings: Settings, setting: Setting[int], brokers_count: int) -> int:
    """The value of a replication factor or minimum ISR setting in a cluster with `brokers_count` registered brokers."""
    return automatic_values(settings, brokers_count).get(setting.name, settings[setting])
