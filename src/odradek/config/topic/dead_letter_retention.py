"""The settings of the DLQ topics that we create. A dead letter stays until it is reviewed, whatever the brokers' defaults are."""

from collections.abc import Mapping
from typing import Final

KEEPING_SETTINGS: Final[Mapping[str, str]] = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
