"""The three commits of a promotion. A new active controller continues with the next one.

1. `begin` fixes the point and the new generation. The brokers stop copying.
2. `new_history` raises the producer ids and every leader epoch to the generation. With its new epoch, each replica truncates its log to
   the point, also if it is down now and returns much later. The point therefore stays in the metadata.
3. `finish` makes the cluster accept writes, and its coordinators load.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.base.restored_history import EPOCH_JUMP_MIN, first_producer_id, generation_at, generation_of_producer_id
from odradek.controller.new_history import producer_ids_record, raised_epoch_records
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import EMPTY_POINT, PROMOTION_LEASE, Lease, point_records, recorded_point, stored_point
from odradek.metadata.standby_state import history_generation, standby_state
from odradek.standby.followed_metadata import removal_records
from odradek.standby.progress import Progress
from odradek.standby.snapshot import copied_topics, partition_names

# The old primary can keep running, and must not reach the new epochs. Clients also recognize a new history by such a jump.
EPOCH_MARGIN: Final = 1_000


def obstacle(image: MetadataImage, progress: Progress) -> str:
    """Why a forced promotion could not return to the point now, or "" if it can."""
    state = standby_state(image)
    if state.allows_inconsistent:
        return ""
    if not state.has_point:
        return "this standby has no consistent point"
    if silent := progress.silent(image):
        return f"no leader of {partition_names(image, silent)} responds in this cluster"
    if short := progress.short_of(recorded_point(image)):
        return f"this cluster has lost records of {partition_names(image, short)}, so its point is incomplete"
    return ""


def begin(image: MetadataImage, progress: Progress, now_ms: int, *, is_planned: bool) -> list[MetadataRecord]:
    """Topics that are newer than the point are deleted. Without a point, every log is kept as it is."""
    state = standby_state(image)
    offsets = stored_point(image) if state.has_point else {}
    records: list[MetadataRecord] = []
    for topic in copied_topics(image) if state.has_point else ():
        if topic.id in offsets or topic.name in state.emptied_topics:
            # A partition that is newer than the point starts empty.
            points = offsets.setdefault(topic.id, [])
            points += [EMPTY_POINT] * (len(topic.partitions) - len(points))
        else:
            records += removal_records([topic.id])
    records += point_records(image, offsets)
    records += stored.removal_records(image, (stored.CLEARING, stored.LAG_RECORDS))
    generation = _generation(image, progress, now_ms)
    promoting = replace(
        state,
        role=stored.PROMOTING,
        generation=generation,
        loss_generation=state.loss_generation if is_planned else generation,
        predecessor_id=state.peer_id,
        predecessor_generation=state.peer_generation,
        promoted_ms=now_ms,
        was_planned=is_planned,
        request="",
        problem="",
        is_halted=False,
        is_rejoining=False,
        is_saving=False,
        warnings=(),
    )
    return [*records, promoting.record()]


def new_history(image: MetadataImage) -> list[MetadataRecord]:
    """The records need not be atomic."""
    generation = standby_state(image).generation
    records = raised_epoch_records(image, generation)
    if (image.producer_ids.next_producer_id or 0) < first_producer_id(generation):
        records.append(producer_ids_record(generation))
    return records


def finish(image: MetadataImage, now_ms: int) -> list[MetadataRecord]:
    state = standby_state(image)
    promoted = replace(state, role=stored.PRIMARY, peer_id="", peer_generation=0)
    if state.is_detaching or not state.peer_id:
        return [stored.value_record(stored.LINK, None), promoted.record()]
    # Tombstones are kept from now on, so that the old primary can rejoin with its compacted logs.
    lease = Lease(PROMOTION_LEASE if state.has_point else "", now_ms)
    return [lease.record(state.peer_id), promoted.record()]


def predecessor_stopped(image: MetadataImage) -> list[MetadataRecord]:
    """The old primary has learned of the promotion, so its credentials are no longer needed."""
    return [stored.value_record(stored.LINK, None), replace(standby_state(image), is_predecessor_stopped=True).record()]


def _generation(image: MetadataImage, progress: Progress, now_ms: int) -> int:
    epochs = [partition.leader_epoch for topic in image.topics.by_id.values() for partition in topic.partitions.values()]
    epochs += [epoch for leader in progress.leaders.values() for epoch, _ in leader.epochs]
    reached = max(
        *epochs,
        standby_state(image).peer_generation,
        history_generation(image),
        generation_of_producer_id(image.producer_ids.next_producer_id or 0),
    )
    return max(generation_at(now_ms), EPOCH_JUMP_MIN, reached + EPOCH_MARGIN)
