"""The heartbeat interval returned in each ConsumerGroupHeartbeat response (KIP-848).

A stable group uses `group.consumer.heartbeat.interval.ms`. During a rebalance every step needs a heartbeat: one computes the new target,
one notifies the owner of a revocation, and one assigns the partition to its new owner. Apache Kafka waits the full interval for each step.
Odradek shortens the interval during a rebalance and for one full interval after the last assignment. By then every member has received the
assignment, and members tend to start or stop together.
"""

from __future__ import annotations

from typing import Final

from odradek.coordinator.group.consumer.group import ConsumerGroup
from odradek.coordinator.group.consumer.member import ConsumerMember, MemberState
from odradek.coordinator.group.settings import GroupSettings

# Maximum heartbeats per millisecond from one rebalancing group. A group of a thousand rebalances as fast as a small one, and a larger group
# does not starve the coordinator's other groups.
SETTLING_MEMBERS_PER_MS: Final = 1
_UNRELEASED: Final = MemberState.UNRELEASED_PARTITIONS


def heartbeat_interval_ms(group: ConsumerGroup, member: ConsumerMember, settings: GroupSettings, now_ms: int, *, has_changed: bool) -> int:
    """Return the heartbeat interval for the response to `member`.

    Args:
        group: the group before the request's records are applied.
        member: the member after they are applied.
        now_ms: wall-clock time, as used in assignment timestamps.
        has_changed: whether the request produced any records.
    """
    usual_ms = settings.consumer_heartbeat_interval_ms
    is_settling = (
        has_changed or group.epoch > group.target_epoch or member.state is _UNRELEASED or group.is_assigned_too_recently(usual_ms, now_ms)
    )
    if not is_settling:
        return usual_ms
    return min(usual_ms, max(settings.consumer_settling_heartbeat_interval_ms, len(group.members) // SETTLING_MEMBERS_PER_MS))
