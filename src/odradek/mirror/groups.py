"""Writes translated consumer group offsets to the target: as checkpoints, and optionally as committed offsets."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_description import CONSUMER_PROTOCOL_TYPE, DEAD, EMPTY
from odradek.client.admin.core.group_lag import is_heartbeat_group
from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.admin.core.offset_calls import Committed, CommittedByPartition
from odradek.mirror.announcing import Announcing
from odradek.mirror.applications import commit_translated, is_application
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.group_places import GroupPlace, ahead_of, places_in_copy
from odradek.mirror.core.internal_records import checkpoint
from odradek.mirror.core.origin import Origin

log = logging.getLogger("odradek.mirror")

# The metadata that marks the checkpoint of a share group.
SHARE_GROUP: Final = "odradek:share-group"
_WITH_COMMITTED_OFFSETS: Final = ("", "classic", "consumer", "streams")


@final
class Groups:
    """Call `step` periodically."""

    def __init__(self, flow: Flow, source: AdminClient, target: AdminClient, announcing: Announcing) -> None:
        self._flow = flow
        self._source = source
        self._target = target
        self._announcing = announcing
        self._written: dict[tuple[str, TopicPartition], GroupPlace] = {}
        # The offset that this mirror last committed in the target.
        self._synced: dict[tuple[str, TopicPartition], int] = {}
        self._unreadable: dict[str, set[str]] = {}

    async def step(self, offsets: Mapping[TopicPartition, CopiedOffsets], origins: Mapping[TopicPartition, Origin]) -> None:
        """Write the offsets that have changed since the previous call.

        Raises:
            ClientError: a request to one of the clusters failed.
        """
        listed = [group for group in await self._source.list_groups() if self._flow.groups.takes(group.group_id)]
        self._forget_all_but({group.group_id for group in listed})
        names = [group.group_id for group in listed if commits_offsets(group)]
        committed = await self._committed(self._source, "source", names)
        places = {
            name: found
            for name, group_offsets in committed.items()
            if (found := places_in_copy(self._flow, group_offsets, offsets, origins))
        }
        for name, found in places.items():
            self._write_checkpoints(name, found)
        share_groups = [group.group_id for group in listed if is_share_group(group)]
        for name, starts in (await share_starts(self._source, share_groups)).items():
            self._write_checkpoints(name, places_in_copy(self._flow, starts, offsets, origins))
        if self._flow.commits_groups and places:
            await self._commit(places)

    def _forget_all_but(self, groups: Collection[str]) -> None:
        self._written = {key: place for key, place in self._written.items() if key[0] in groups}
        self._synced = {key: offset for key, offset in self._synced.items() if key[0] in groups}

    async def _committed(self, admin: AdminClient, side: str, names: Sequence[str]) -> dict[str, CommittedByPartition]:
        """Return the offsets that can be read, and warn when a group's become unreadable."""
        if not names:
            return {}
        outcomes = await admin.committed_offsets(names)
        for name, error in outcomes.refused.items():
            if name not in self._unreadable.get(side, ()):
                reason = f"its offsets cannot be read in the {side}: {error}"
                log.warning("a group is not mirrored", extra={"flow": str(self._flow), "group": name, "reason": reason})
        self._unreadable[side] = set(outcomes.refused)
        return outcomes.done

    def _write_checkpoints(self, group: str, places: Sequence[GroupPlace]) -> None:
        for place in places:
            if self._written.get((group, place.copy)) != place:
                record = checkpoint(group, place.copy, place.source_offset, place.copy_offset, place.metadata)
                if self._announcing.to_target(self._flow.checkpoints_topic, [record]):
                    self._written[group, place.copy] = place

    async def _commit(self, places: Mapping[str, Sequence[GroupPlace]]) -> None:
        """Commit offsets for the groups that have no members in the target."""
        used = {group.group_id for group in await self._target.list_groups() if group.state not in (EMPTY, DEAD)}
        idle = [name for name in places if name not in used]
        there = await self._committed(self._target, "target", idle)
        for name, committed in there.items():
            offsets = ahead_of(places[name], committed)
            if not offsets:
                continue
            results = await commit_translated(self._target, name, offsets, is_unverified=is_application(places[name]))
            self._note_commit(name, committed, {one: offsets[one] for one, error in results.items() if error is None})
            errors = {str(error) for error in results.values() if error is not None}
            if errors:
                reason = ", ".join(sorted(errors))
                log.warning(
                    "a group's offsets were not committed in the target", extra={"flow": str(self._flow), "group": name, "reason": reason}
                )

    def _note_commit(self, group: str, before: CommittedByPartition, offsets: Mapping[TopicPartition, int]) -> None:
        """Warn about replaced offsets that were not the mirror's. Consumers commit a leader epoch, and the mirror does not."""
        for copy, offset in offsets.items():
            old = before.get(copy)
            if old is not None and (old.leader_epoch is not None or old.offset != self._synced.get((group, copy), old.offset)):
                details = {"flow": str(self._flow), "group": group, "partition": str(copy), "first": old.offset, "last": offset - 1}
                log.warning(
                    "a group that has consumed in the target was moved forward",
                    extra={
                        **details,
                        "help": (
                            "this is expected after a failback; "
                            "if an unrelated group in the target has this name, exclude it, and reset it to the offset in `first`"
                        ),
                    },
                )
            self._synced[group, copy] = offset


async def share_starts(admin: AdminClient, groups: Collection[str]) -> dict[str, CommittedByPartition]:
    """The start offsets of those share groups that can be read, in the form of committed offsets. Raises ClientError."""
    starts = (await admin.share_groups.starts(groups)).done if groups else {}
    return {name: {each: Committed(start.offset, None, SHARE_GROUP) for each, start in found.items()} for name, found in starts.items()}


def is_share_group(group: GroupListing) -> bool:
    return group.type.lower() == "share"


def commits_offsets(group: GroupListing) -> bool:
    if is_heartbeat_group(group.group_id):
        return False
    return group.type.lower() in _WITH_COMMITTED_OFFSETS and group.protocol_type in (CONSUMER_PROTOCOL_TYPE, "streams", "")
