"""Moves groups to the copies, and back to what they are copies of, from what the clusters know: the mirror need not run.

Where the source cannot be asked any more, the last checkpoints in the target say where the groups stood.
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
from odradek.mirror.core.group_places import GroupPlace, places_in_copy, places_in_original
from odradek.mirror.core.internal_records import read_checkpoint
from odradek.mirror.reading import copied_offsets_of, has_run, whole_topic

# A source that is lost shall not delay those who leave it.
SOURCE_TIMEOUT_MS: Final = "10000"


@final
@dataclass(frozen=True, slots=True)
class GroupMove:
    """Where a group goes on in the target, what it has committed there, and in which of the clusters it has members.

    `missing` are topics of which the target has less than the group has read, because they were emptied or made anew there.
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
    """`lost` says why the source could not be asked, if so."""

    moves: Sequence[GroupMove]
    lost: str | None


async def plan_moves(flow: Flow, groups: Collection[str]) -> MovePlan:
    """Changes nothing.

    Raises:
        ClientError: the target cannot be asked.
    """
    lost = None
    try:
        places, used_in_source = await _places_by_source(flow, groups)
    except ClientError as error:
        lost, used_in_source = str(error), set()
        places = await _places_by_checkpoints(flow)
    async with Admin(settings=flow.target.admin()) as target:
        there = (await target.committed_offsets(groups)).all()
        used = {flow.source.alias: used_in_source, flow.target.alias: await _used(target)}
        ends = await target.log_end_offsets({place.copy for several in places.values() for place in several})
    return MovePlan([_planned(name, places.get(name, ()), there[name], used, ends) for name in groups], lost)


def _planned(
    group: str,
    places: Sequence[GroupPlace],
    there: Mapping[TopicPartition, Committed],
    used: Mapping[str, Collection[str]],
    ends: Mapping[TopicPartition, int],
) -> GroupMove:
    missing = sorted({place.copy.topic for place in places if ends.get(place.copy, 0) < place.copy_offset})
    return GroupMove(group, places, there, [alias for alias, names in used.items() if group in names], missing)


async def _places_by_source(flow: Flow, groups: Collection[str]) -> tuple[dict[str, list[GroupPlace]], set[str]]:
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
    return places, used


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
    """Commit the places in the target; what was refused.

    Raises:
        ClientError: the target cannot be reached.
    """
    async with Admin(settings=flow.target.admin()) as target:
        errors = await target.commit_offsets(planned.group, {place.copy: place.copy_offset for place in planned.places})
    return [error for error in errors.values() if error is not None]
