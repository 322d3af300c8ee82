"""Fails consumer groups over to the target cluster and back. It uses only data in the clusters, so the mirror need not be running.

If the source is unreachable, the last checkpoints in the target supply the group offsets. `failover_log` records each failover.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import DEAD, EMPTY
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.errors import BrokerError, ClientError
from odradek.mirror.applications import commit_translated, is_application, verified_applications
from odradek.mirror.copy_checks import Condition, StoredCopies
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.group_places import GroupPlace, checkpoint_warnings, places_in_copy, places_in_original, translation_warnings
from odradek.mirror.core.internal_records import read_checkpoint
from odradek.mirror.failover_log import FailoverLog, MovedGroup
from odradek.mirror.groups import SHARE_GROUP, commits_offsets, is_share_group, share_starts
from odradek.mirror.lag import impatient_source, is_outage
from odradek.mirror.origins import Origins
from odradek.mirror.reading import copied_offsets_of, has_run, progress_of, topic_id_of, whole_topic


@final
@dataclass(frozen=True, slots=True)
class GroupMove:
    """A group's translated offsets, its committed offsets in the target, and the clusters in which it has members.

    `missing` lists the topics in which the translated offsets do not apply, because they were truncated or recreated.
    """

    group: str
    places: Sequence[GroupPlace]
    there: Mapping[TopicPartition, Committed]
    used_in: Sequence[str]
    missing: Collection[str] = ()
    # Whether the group is a Streams application whose state in the target may not belong to these offsets.
    is_unverified: bool = False

    @property
    def is_share_group(self) -> bool:
        return _is_share_group(self.places)

    @property
    def is_possible(self) -> bool:
        return bool(self.places) and not self.used_in and not self.missing


@final
@dataclass(frozen=True, slots=True)
class MovePlan:
    """`lost` is the reason why the source was unreachable, or None."""

    moves: Sequence[GroupMove]
    lost: str | None
    warnings: Sequence[str] = ()
    # Whether the source did not respond at all. It may also have denied a request.
    is_outage: bool = False
    # The groups that an earlier failover has moved, and those that the flow excludes.
    moved_before: Sequence[str] = ()
    excluded: Sequence[str] = ()


@final
@dataclass(slots=True)
class _Translation:
    """Where the groups continue in the target."""

    places: dict[str, list[GroupPlace]] = field(default_factory=dict)
    used_in_source: set[str] = field(default_factory=set)
    warnings: dict[str, list[str]] = field(default_factory=dict)
    # The target's topics whose offset mapping describes a topic that no longer exists.
    stale: set[str] = field(default_factory=set)
    # The Streams applications whose state was copied completely.
    verified: Collection[str] = ()


async def plan_moves(flow: Flow, groups: Collection[str], *, with_all: bool = False, outage: str | None = None) -> MovePlan:
    """Plan the failover of the groups, and with `with_all` of every group that the flow selects, without changing anything.

    With `outage`, the source is known to be unreachable.

    Raises:
        ClientError: a request to the target failed, or with `with_all`, the source denied one.
    """
    lost, is_down = outage, outage is not None
    async with Admin(settings=flow.target.admin()) as target:
        copies = await StoredCopies.read(flow, None, target, None)
        translation = None
        if outage is None:
            try:
                translation = await _places_by_source(flow, target, None if with_all else groups, copies)
            except ClientError as error:
                lost, is_down = str(error), is_outage(error)
                if with_all and not is_down:
                    raise
        translation = translation or await _translation_by_checkpoints(flow)
        translation.stale |= {flow.naming.in_target(each.topic) for each, found in copies.conditions.items() if found is Condition.DELETED}
        others = sorted(name for name, places in translation.places.items() if with_all and places and name not in groups)
        selected = [name for name in others if flow.groups.takes(name)]
        moves = await _moves(flow, target, [*groups, *selected], translation)
        failovers = FailoverLog(flow, target)
        await failovers.catch_up()
    moved_before = [move.group for move in moves if move.group not in groups and _is_moved(move, failovers.groups.get(move.group))]
    moves = [move for move in moves if move.group not in moved_before]
    warnings = [text for move in moves for text in translation.warnings.get(move.group, ())]
    return MovePlan(moves, lost, warnings, is_down, moved_before, [name for name in others if not flow.groups.takes(name)])


def _is_moved(planned: GroupMove, recorded: MovedGroup | None) -> bool:
    """Moving a group again would undo what it has consumed in the target. One that has continued in the source has not moved."""
    if recorded is None or not planned.there:
        return False
    if recorded.is_final:
        return True
    return all(
        place.copy in planned.there and place.source_offset <= recorded.source_offsets.get(place.copy, -1) for place in planned.places
    )


async def _moves(flow: Flow, target: AdminClient, groups: Sequence[str], translation: _Translation) -> list[GroupMove]:
    places = {name: translation.places.get(name, []) for name in groups}
    share_groups = [name for name in groups if _is_share_group(places[name])]
    there = await share_starts(target, share_groups)
    if consumer_groups := [name for name in groups if name not in share_groups]:
        there |= (await target.committed_offsets(consumer_groups)).all()
    used = {flow.source.alias: translation.used_in_source, flow.target.alias: await _used(target)}
    ends = await target.log_end_offsets({place.copy for several in places.values() for place in several})
    moves = []
    for name in groups:
        beyond = {place.copy.topic for place in places[name] if ends.get(place.copy, 0) < place.copy_offset}
        stale = {place.copy.topic for place in places[name]} & translation.stale
        used_in = [alias for alias, names in used.items() if name in names]
        is_unverified = is_application(places[name]) and name not in translation.verified
        moves.append(GroupMove(name, places[name], there.get(name, {}), used_in, sorted(beyond | stale), is_unverified))
    return moves


def _is_share_group(places: Sequence[GroupPlace]) -> bool:
    return any(place.metadata == SHARE_GROUP for place in places)


async def _places_by_source(flow: Flow, target: AdminClient, groups: Collection[str] | None, copies: StoredCopies) -> _Translation:
    """Without `groups`, translate all groups of the source."""
    async with impatient_source(flow) as source:
        listed = await source.list_groups()
        share_groups = [group.group_id for group in listed if is_share_group(group) and (groups is None or group.group_id in groups)]
        names = [group.group_id for group in listed if commits_offsets(group)] if groups is None else groups
        committed = await share_starts(source, share_groups)
        if consumer_groups := [name for name in names if name not in share_groups]:
            committed |= (await source.committed_offsets(consumer_groups)).all()
        source_ids, target_ids = await _topic_ids(source), await _topic_ids(target)
        origins = Origins(flow, source, target, waits_for_transactions=False)
        await origins.discover()
        await origins.catch_up({name: topic_id for name, topic_id in source_ids.items() if flow.copies(name)}, target_ids)
    found = _Translation(used_in_source={group.group_id for group in listed if group.state not in (EMPTY, DEAD)})
    found.places = {
        name: places_in_copy(flow, group_offsets, copies.offsets, origins.by_partition) for name, group_offsets in committed.items()
    }
    recreated = [each.topic for each, progress in copies.progress.items() if not progress.applies_to(source_ids.get(each.topic))]
    found.stale = set(map(flow.naming.in_target, recreated))
    back = flow.turned_round()
    if await has_run(back):
        progress, offsets = await progress_of(back), await copied_offsets_of(back)
        # The mapping of a topic that was recreated on either side says nothing about its present records.
        offsets = {
            each: known
            for each, known in offsets.items()
            if each in progress
            and progress[each].applies_to(target_ids.get(each.topic))
            and progress[each].applies_to_copy(source_ids.get(back.naming.in_target(each.topic)))
        }
        for name, places in found.places.items():
            known_copies = {place.copy for place in places}
            places += [place for place in places_in_original(back, committed[name], offsets) if place.copy not in known_copies]
    found.warnings = {name: list(translation_warnings(flow, name, committed[name], places)) for name, places in found.places.items()}
    found.verified = await verified_applications(flow, found.places, source_ids, copies)
    return found


async def _topic_ids(admin: AdminClient) -> dict[str, str | None]:
    return {name: topic_id_of(topic) for name, topic in (await admin.describe_topics(None)).topics.items()}


async def _translation_by_checkpoints(flow: Flow) -> _Translation:
    offsets = await copied_offsets_of(flow) if await has_run(flow) else {}
    by_copy = {flow.copy_of(partition): known for partition, known in offsets.items()}
    checkpoints = await _places_by_checkpoints(flow)
    places = {name: [_checked(place, by_copy.get(place.copy)) for place in several] for name, several in checkpoints.items()}
    return _Translation(places, warnings={name: list(checkpoint_warnings(flow, name, found, offsets)) for name, found in places.items()})


def _checked(checkpoint: GroupPlace, offsets: CopiedOffsets | None) -> GroupPlace:
    """A checkpoint can be older than the copy, if that was deleted and copied again."""
    unread = None if offsets is None else offsets.first_copy_from(checkpoint.source_offset)
    return checkpoint if unread is None else replace(checkpoint, copy_offset=min(checkpoint.copy_offset, unread))


async def _places_by_checkpoints(flow: Flow) -> dict[str, list[GroupPlace]]:
    async with Admin(settings=flow.target.admin()) as target:
        described = (await target.describe_topics([flow.checkpoints_topic])).topics[flow.checkpoints_topic]
    if described.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return {}
    found: dict[tuple[str, TopicPartition], GroupPlace] = {}
    async with aclosing(whole_topic(flow.target, flow.checkpoints_topic)) as blocks:
        async for records in blocks:
            for record in records:
                if record.value is not None:
                    group, copy, source_offset, copy_offset, metadata = read_checkpoint(record.key or b"", record.value)
                    found[group, copy] = GroupPlace(copy, source_offset, copy_offset, metadata)
    by_group: defaultdict[str, list[GroupPlace]] = defaultdict(list)
    for group, copy in sorted(found):
        by_group[group].append(found[group, copy])
    return by_group


async def _used(admin: AdminClient) -> set[str]:
    """The groups that have members."""
    return {group.group_id for group in await admin.list_groups() if group.state not in (EMPTY, DEAD)}


async def move(target: AdminClient, planned: GroupMove) -> list[BrokerError]:
    """Set the translated offsets in the target, and return the errors of the rejected partitions.

    Offset metadata is dropped, because Streams and workers store offsets of the source in it.

    Raises:
        ClientError: the target is unreachable.
    """
    offsets = {place.copy: place.copy_offset for place in planned.places}
    try:
        if planned.is_share_group:
            errors = await target.share_groups.set_starts(planned.group, offsets)
        else:
            errors = await commit_translated(target, planned.group, offsets, is_unverified=planned.is_unverified)
    except BrokerError as error:
        return [error]
    return [error for error in errors.values() if error is not None]
