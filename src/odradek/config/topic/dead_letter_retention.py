"""The settings of the DLQ topics that we create. A dead letter stays until it is reviewed, whatever the brokers' defaults are."""

from collections.abc import Mapping
from typing import Final

KEEPING_SETTINGS: Final[Mapping[str, str]] = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
# A share group's automatic DLQ. A job that was compressed in its topic can be far larger than the brokers' `message.max.bytes`.
SHARE_DLQ_SETTINGS: Final[Mapping[str, str]] = {
    **KEEPING_SETTINGS,
    "errors.deadletterqueue.group.enable": "true",
    "max.message.bytes": str(256 << 20),
    "segment.bytes": str(256 << 20),
}
