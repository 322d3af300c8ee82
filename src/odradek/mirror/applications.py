"""Keeps a Streams application from starting in the target with state and offsets that are from different times.

A flow copies the changelogs continuously, and the offsets every few seconds. If the source is lost after 200 orders, the target can have
the total 200 with the offset 100, and would count to 300. So the offsets of an application are committed with a mark, with which it does
not start if it has state. A failover omits the mark if the application has stopped and all its state has been copied.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.admin.core.offset_calls import CommitOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import BrokerError
from odradek.mirror.copy_checks import StoredCopies
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.group_places import GroupPlace
from odradek.mirror.lag import topic_lags
from odradek.mirror.topic_tail import TIMEOUT_S
from odradek.services.core.offset_values import UNVERIFIED_COPY, is_position_topic, is_task_metadata
from odradek.toolkit.display.platform_topics import has_state_suffix


def is_application(places: Sequence[GroupPlace]) -> bool:
    return any(is_task_metadata(place.metadata) for place in places)


async def commit_translated(
    target: AdminClient, group: str, offsets: Mapping[TopicPartition, int], *, is_unverified: bool
) -> Mapping[TopicPartition, BrokerError | None]:
    """Return the error of each partition. Raises ClientError."""
    if not is_unverified:
        return await target.commit_offsets(group, offsets)
    call = CommitOffsets({partition: OffsetAndMetadata(offset, UNVERIFIED_COPY) for partition, offset in offsets.items()})
    return (await target.requester.ask(call, [group], Deadline.after(TIMEOUT_S))).single()


async def verified_applications(
    flow: Flow, places: Mapping[str, Sequence[GroupPlace]], source_topics: Collection[str], copies: StoredCopies
) -> set[str]:
    """The applications whose state, and all input that it was computed from, is in the target. Raises ClientError."""
    applications = [group for group, own in places.items() if is_application(own)]
    lags = await topic_lags(flow, wall_clock_ms()) if applications else []
    complete = {lag.copy for lag in lags if not lag.lag and not lag.is_service_state}
    copied_until = {flow.copy_of(partition): progress.position.offset for partition, progress in copies.progress.items()}

    def is_exact(place: GroupPlace) -> bool:
        is_copied = place.copy.topic in complete or place.source_offset <= copied_until.get(place.copy, 0)
        # A chain of mirrors passes the mark on.
        return is_copied and not (place.may_be_early or place.is_reordered or place.metadata == UNVERIFIED_COPY)

    def has_all_state(group: str) -> bool:
        own = [name for name in source_topics if name.startswith(f"{group}-") and has_state_suffix(name)]
        return all(name in complete and flow.naming.in_target(name) == name for name in own if not is_position_topic(name))

    return {group for group in applications if all(map(is_exact, places[group])) and has_all_state(group)}
