"""The three commits of a promotion. A new active controller continues with the next one.

1. `begin` fixes the point and the new generation. The brokers stop copying. `force` first has them save the records after the point.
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
from odradek.metadata.restore_generation import generation_of
from odradek.metadata.standby_offsets import (
    EMPTY_POINT,
    LATER_POINT_BROKER,
    PROMOTION_LEASE,
    Lease,
    chosen_point_broker,
    later_point,
    later_point_removal_records,
    point_of,
    point_records,
    recorded_point,
    stored_point,
)
from odradek.metadata.standby_state import history_generation, standby_state
from odradek.standby.followed_metadata import removal_records
from odradek.standby.follower import PROBLEM_LENGTH_MAX
from odradek.standby.later_point import lost_partitions
from odradek.standby.progress import SAVED, Progress
from odradek.standby.snapshot import PartitionKey, copied_partitions, copied_topics, partition_names

# The old primary can keep running, and must not reach the new epochs. Clients also recognize a new history by such a jump.
EPOCH_MARGIN: Final = 1_000


def force(image: MetadataImage, progress: Progress, now_ms: int) -> list[MetadataRecord]:
    """The next records of a forced promotion: wait for the point, save the records after it, and then `begin`."""
    state = standby_state(image)
    if problem := obstacle(image, progress):
        # Copying resumes, because it can repair the point.
        waiting = replace(state, saving_number=0, unsaved_count=0, problem=f"the promotion is waiting: {problem}")
    elif not state.has_point or state.discards_unsaved:
        return begin(image, progress, now_ms, is_planned=False)
    elif not state.saving_number:
        waiting = replace(state, saving_number=image.offset + 1, problem=state.problem if state.is_halted else "")
    elif unsaved := _unsaved(image, progress):
        waiting = replace(state, unsaved_count=len(unsaved), problem=_saving_problem(image, progress, unsaved) or state.problem)
    else:
        return begin(image, progress, now_ms, is_planned=False)
    return [] if waiting == state else [waiting.record()]


def _unsaved(image: MetadataImage, progress: Progress) -> list[PartitionKey]:
    """The partitions whose leaders have responded, but have not saved their records in this attempt."""
    saving_number = standby_state(image).saving_number
    return [
        key
        for key, registration in copied_partitions(image).items()
        if key in progress.leaders
        and (progress.leaders[key].condition != SAVED or progress.saving_numbers[registration.leader] != saving_number)
    ]


def _saving_problem(image: MetadataImage, progress: Progress, unsaved: list[PartitionKey]) -> str:
    """Why saving will not finish without an operator, or ""."""
    registrations = copied_partitions(image)
    for key in unsaved:
        leader_id = registrations[key].leader
        reason = progress.leaders[key].error
        if reason and progress.saving_numbers[leader_id] == standby_state(image).saving_number:
            problem = f"the promotion is waiting for {partition_names(image, [key])}: {reason}. Fix that, or add --discard-unsaved"
            return problem[:PROBLEM_LENGTH_MAX]
    return ""


def obstacle(image: MetadataImage, progress: Progress) -> str:
    """Why a forced promotion could not return to the point now, or "" if it can."""
    state = standby_state(image)
    if state.uses_later_point and (lost := lost_partitions(image, progress)):
        return f"this cluster has lost records of {partition_names(image, lost)}, so only its consistent point is left; omit --later-point"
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
    offsets = stored_point(image, chosen_point_broker(image)) if state.has_point else {}
    is_saved = state.saving_number > 0 and not state.discards_unsaved
    leaderless = progress.silent(image) if is_saved else []
    records: list[MetadataRecord] = [stored.value_record(stored.unsaved_key(*key), "") for key in leaderless]
    unsaved_topic_ids = {topic_id for topic_id, _ in leaderless}
    for topic in copied_topics(image) if state.has_point else ():
        if topic.id in offsets or topic.name in state.emptied_topics or topic.id in unsaved_topic_ids:
            # A partition that is newer than the point starts empty.
            points = offsets.setdefault(topic.id, [])
            points += [EMPTY_POINT] * (len(topic.partitions) - len(points))
        else:
            records += removal_records([topic.id])
    records += point_records(image, offsets)
    records += stored.removal_records(image, (stored.CLEARING, stored.LAG_RECORDS, stored.OTHER_PRIMARY))
    later = later_point(image)
    emptied_topics = state.emptied_topics
    if state.uses_later_point and later is not None:
        in_later_point = {image.topics.by_id[topic_id].name for topic_id in stored_point(image, LATER_POINT_BROKER)}
        emptied_topics = tuple(name for name in emptied_topics if name not in in_later_point)
        records += [stored.value_record(stored.POINT_MS, str(later.point_ms)), *point_records(image, {}, LATER_POINT_BROKER)]
    else:
        records += later_point_removal_records(image)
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
        emptied_topics=emptied_topics,
        request="",
        problem="",
        is_halted=False,
        is_full=False,
        is_rejoining=False,
        is_saving=False,
        is_restored_after_fork=False,
        uses_later_point=False,
        discards_unsaved=False,
        saving_number=0,
        unsaved_count=0,
        saved_count=_count_after_point(image, progress) if is_saved else 0,
        warnings=(),
    )
    return [*records, promoting.record()]


def _count_after_point(image: MetadataImage, progress: Progress) -> int:
    count = 0
    for key, leader in progress.leaders.items():
        point = point_of(image, *key, chosen_point_broker(image)) or EMPTY_POINT
        count += max(0, leader.end_offset - max(point.end, leader.start_offset))
    return count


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
    if not state.peer_id or state.restore_generation != generation_of(image):
        return [stored.value_record(stored.LINK, None), promoted.record()]
    if state.is_detaching:
        return [*_watching_records(image), promoted.record()]
    # Tombstones are kept from now on, so that the old primary can rejoin with its compacted logs.
    lease = Lease(PROMOTION_LEASE if state.has_point else "", now_ms)
    return [lease.record(state.peer_id), promoted.record()]


def predecessor_answered(image: MetadataImage, *, is_stopped: bool) -> list[MetadataRecord]:
    """The old primary has learned of the promotion, and has stopped its writes or declined to. It is not asked again."""
    answered = replace(standby_state(image), is_predecessor_stopped=is_stopped, is_detaching=not is_stopped)
    return [*_watching_records(image), answered.record()]


def _watching_records(image: MetadataImage) -> list[MetadataRecord]:
    link = stored.standby_values(image).get(stored.LINK)
    return [stored.value_record(stored.LINK, None), stored.value_record(stored.PREDECESSOR_LINK, link)]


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
