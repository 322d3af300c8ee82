"""The statuses in a StreamsGroupHeartbeat response. They report conditions that do not remove the member from the group."""

from __future__ import annotations

from enum import IntEnum


class StatusCode(IntEnum):
    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    # Clients of StreamsGroupHeartbeat version 0 fail on this code.
    MISSING_CLIENT_TAGS = 6
