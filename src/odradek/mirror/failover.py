"""Fails consumer groups over to the target cluster and back. It uses only data in the clusters, so the mirror need not be running.

If the source is unreachable, the last checkpoints in the target supply the group offsets.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import DEAD, EMPTY
from odradek.client.admin.core.offset_calls import Committed
from odradek.client.errors import ClientError, Refused
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.group_places import GroupPlace, checkpoint_warnings, places_in_copy, places_in_original, translation_warnings
from odradek.mirror.core.internal_records import read_checkpoint
from odradek.mirror.reading import copied_offsets_of, has_run, whole_topic

# An unreachable source must not delay the failover for long.
SOURCE_TIMEOUT_MS: Final = "10000"


@final
@dataclass(frozen=True, slots=True)
class GroupMove:
    """A group's translated offsets, its committed offsets in the target, and the clusters in which it has members.

    `missing` lists the topics whose copies end before the translated offsets, because they were truncated or recreated in the target.
    """

    group: str
    places: Sequence[GroupPlace]
    there: Mapping[TopicPartition, Committed]
    used_in: Sequence[str]
    missing: Collection[str] = ()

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


async def plan_moves(flow: Flow, groups: Collection[str]) -> MovePlan:
    """Plan the failover of the groups, without changing anything.

    Raises:
        ClientError: a request to the target failed.
    """
    lost = None
    try:
        places, used_in_source, warnings = await _places_by_source(flow, groups)
    except ClientError as error:
        lost, used_in_source = str(error), set()
        places = await _places_by_checkpoints(flow)
        offsets = await copied_offsets_of(flow) if await has_run(flow) else {}
        warnings = [text for name in groups for text in checkpoint_warnings(flow, name, places.get(name, ()), offsets)]
    async with Admin(settings=flow.target.admin()) as target:
        there = (await target.committed_offsets(groups)).all()
        used = {flow.source.alias: used_in_source, flow.target.alias: await _used(target)}
        ends = await target.log_end_offsets({place.copy for several in places.values() for place in several})
    return MovePlan([_planned(name, places.get(name, ()), there[name], used, ends) for name in groups], lost, warnings)


def _planned(
    group: str,
    places: Sequence[GroupPlace],
    there: Mapping[TopicPartition, Committed],
    used: Mapping[str, Collection[str]],
    ends: Mapping[TopicPartition, int],
) -> GroupMove:
    missing = sorted({place.copy.topic for place in places if ends.get(place.copy, 0) < place.copy_offset})
    return GroupMove(group, places, there, [alias for alias, names in used.items() if group in names], missing)


async def _places_by_source(flow: Flow, groups: Collection[str]) -> tuple[dict[str, list[GroupPlace]], set[str], list[str]]:
    async with Admin(settings={"default.api.timeout.ms": SOURCE_TIMEOUT_MS} | flow.source.admin()) as source:
        committed = (await source.committed_offsets(groups)).all()
        used = await _used(source)
    offsets = await copied_offsets_of(flow) if await has_run(flow) else {}
    places = {name: places_in_copy(flow, one, offsets) for name, one in committed.items()}
    back = flow.turned_round()
    if await has_run(back):
        offsets = await copied_offsets_of(back)
        for name, found in places.items():
            known = {place.copy for place in found}
            found += [one for one in places_in_original(back, committed[name], offsets) if one.copy not in known]
    return places, used, [text for name, found in places.items() for text in translation_warnings(flow, name, committed[name], found)]


async def _places_by_checkpoints(flow: Flow) -> dict[str, list[GroupPlace]]:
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


async def move(flow: Flow, planned: GroupMove) -> list[Refused]:
    """Commit the translated offsets in the target, and return the errors of the rejected partitions.

    Raises:
        ClientError: the target is unreachable.
    """
    async with Admin(settings=flow.target.admin()) as target:
        errors = await target.commit_offsets(planned.group, {place.copy: place.copy_offset for place in planned.places})
    return [error for error in errors.values() if error is not None]
