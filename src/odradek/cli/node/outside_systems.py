"""Stops a copy of a whole cluster from acting on the original's remote store, tables, backup and connectors.

No leader can tell such a copy from a move, so the operator has to choose.
"""

from __future__ import annotations

from typing import Final

from odradek.base.name_lists import abbreviated
from odradek.cli.problems import CommandFailed
from odradek.config.topic.settings import ODRADEK_ICEBERG_ENABLE, REMOTE_STORAGE_ENABLE
from odradek.metadata.backup_leases import backup_leases
from odradek.metadata.image import MetadataImage

CONNECTORS_TOPIC: Final = "connect-configs"
TOPICS_SHOWN_MAX: Final = 5


def topics_with_outside_stores(image: MetadataImage) -> list[str]:
    """The topics that use tiered storage or an Iceberg table."""
    return [name for name in sorted(image.topics.by_name) if _has_outside_store(image, name)]


def _has_outside_store(image: MetadataImage, topic: str) -> bool:
    configs = image.configs.of_topic(topic)
    return any(setting.parse(configs.get(setting.name, "false")) for setting in (REMOTE_STORAGE_ENABLE, ODRADEK_ICEBERG_ENABLE))


def reject_shared_systems(image: MetadataImage, directory: str, earlier_place: str) -> None:
    """Raises CommandFailed if the cluster acts on a system outside its directories."""
    systems = []
    if topics := topics_with_outside_stores(image):
        systems.append(f"the remote segments or tables of {abbreviated(topics, TOPICS_SHOWN_MAX)}")
    if backup_leases(image):
        systems.append("the backup")
    if CONNECTORS_TOPIC in image.topics.by_name:
        systems.append("the databases and targets of the connectors")
    if systems:
        raise CommandFailed(
            f"{directory} was moved or copied from {earlier_place}",
            why=f"a copy would change what belongs to the original: {'; '.join(systems)}",
            help_line="if the original will not run again, add --moved once; to use this directory as a separate cluster, "
            "run `odradek cluster fork` on it",
        )
