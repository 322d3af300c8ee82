"""The broker defaults for topics that a standby takes from its primary. With other defaults, a promotion could delete records."""

from __future__ import annotations

from typing import Final

from odradek.config.settings import Settings
from odradek.config.topic.table import TOPIC_SETTINGS, topic_values

# These depend on a cluster's own brokers and disks.
_LOCAL_PREFIXES: Final = ("min.insync.", "unclean.", "flush.", "local.", "remote.", "preallocate", "file.delete.")
# The topic setting of each broker setting.
FOLLOWED_DEFAULTS: Final = {
    row.synonyms[0].setting.name: row for row in TOPIC_SETTINGS.values() if row.synonyms and not row.name.startswith(_LOCAL_PREFIXES)
}
# A reassignment sets these for the cluster's own brokers.
LOCAL_TOPIC_SETTINGS: Final = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


def followed_defaults(broker: Settings) -> dict[str, str]:
    """The text of the effective value of each of these settings."""
    values = topic_values({}, broker)
    return {name: _text(values[row]) for name, row in FOLLOWED_DEFAULTS.items()}


def _text(value: object) -> str:
    if isinstance(value, tuple | list):
        return ",".join(value)
    return str(value).lower() if isinstance(value, bool) else str(value)
