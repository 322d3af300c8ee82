"""The share sessions and share partitions of one broker (`SharePartitionManager`).

A share partition is in memory only while its group has a session here or a write is in progress or due. Memory is therefore bounded by the
sessions, the partitions that this broker leads, and each group's in-flight limit.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from typing import final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.requests.purgatory import Parking
from odradek.broker.share.in_flight import Run
from odradek.broker.share.leader import SharePartitionLeader
from odradek.broker.share.parts import ShareParts
from odradek.broker.share.sessions import ShareSession, ShareSessions, TopicIdPartition
from odradek.config.broker.share_group_settings import GROUP_SHARE_MAX_SHARE_SESSIONS
from odradek.coordinator.share.state import ShareKey
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.feature_levels import SHARE_VERSION
from odradek.metadata.image import MetadataImage
from odradek.net.frame_connection import FrameConnection


@final
class _KeptBackoffs:
    """The backoffs of a share partition that has left memory, kept until the last one ends. A consumer cannot end them by reconnecting."""

    __slots__ = ("_key", "_owner", "runs", "timer")

    def __init__(self, key: ShareKey, runs: list[Run], owner: dict[ShareKey, _KeptBackoffs]) -> None:
        self._key = key
        self._owner = owner
        self.runs = runs
        self.timer: Parking | None = None

    def try_complete(self, key: Hashable) -> bool:
        return False

    def expire(self) -> None:
        del self._owner[self._key]


@final
class SharePartitionLeaders:
    """Subscribe it to the metadata after the partition registry."""

    def __init__(self, parts: ShareParts) -> None:
        self.parts = parts
        self.sessions = ShareSessions(parts.node.settings[GROUP_SHARE_MAX_SHARE_SESSIONS])
        # Whether the feature `share.version` is on.
        self.is_enabled = False
        self.is_delivering = True
        self._by_group: dict[str, dict[TopicIdPartition, SharePartitionLeader]] = {}
        self._kept_backoffs: dict[ShareKey, _KeptBackoffs] = {}

    def __iter__(self) -> Iterator[SharePartitionLeader]:
        return iter([leader for leaders in self._by_group.values() for leader in leaders.values()])

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Close the share partitions that this node no longer leads, and everything if share groups were disabled."""
        self.is_enabled = image.features.level(SHARE_VERSION) >= 1
        if not self.is_enabled:
            for session in self.sessions.all():
                self.sessions.close(session)
        for leader in self:
            if self.is_enabled:
                leader.check_leadership()
            else:
                leader.close()

    def stop_delivering(self) -> None:
        """Acquire no more records, and complete the waiting fetches, because a client sends its acknowledgements only after them."""
        self.is_delivering = False
        for leader in self:
            leader.is_delivering = False
            self.parts.node.purgatory.complete(leader)

    def get(self, group_id: str, partition: TopicIdPartition) -> SharePartitionLeader | None:
        """Return the share partition if it is in memory."""
        leaders = self._by_group.get(group_id)
        return None if leaders is None else leaders.get(partition)

    def get_or_load(self, group_id: str, topic: str, name: TopicIdPartition) -> SharePartitionLeader:
        """Return the share partition, which may still be loading.

        Raises:
            RequestRefused: this node cannot serve the partition.
        """
        leader = self.get(group_id, name)
        if leader is not None:
            return leader
        node = self.parts.node
        partition = node.partitions.by_id(*name)
        if partition is None:
            raise RequestRefused(node.partitions.why_absent(topic, name[1], node.metadata.image))
        if (error := partition.refusal(-1, is_leader_required=True)) != NO_ERROR:
            raise RequestRefused(error)
        if partition.is_read_only:
            raise RequestRefused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        key = ShareKey(group_id, *name)
        kept = self._kept_backoffs.pop(key, None)
        if kept is not None and kept.timer is not None:
            kept.timer.cancel()
        leader = SharePartitionLeader(key, partition, self.parts, self._on_idle, [] if kept is None else kept.runs)
        self._by_group.setdefault(group_id, {})[name] = leader
        leader.is_delivering = self.is_delivering
        leader.load()
        return leader

    def end_session(self, session: ShareSession) -> None:
        """Close the session and release the member's records."""
        if not session.is_open:
            return
        self.sessions.close(session)
        rules = self.parts.rules_of(session.group_id)
        for leader in list(self._by_group.get(session.group_id, {}).values()):
            leader.release_member(session.member_id, rules)
            if not leader.is_busy:
                self._on_idle(leader)

    def on_disconnect(self, connection: FrameConnection) -> None:
        """End the sessions that the connection has opened."""
        for session in self.sessions.of_connection(connection.connection_id):
            self.end_session(session)

    def _on_idle(self, leader: SharePartitionLeader) -> None:
        key = leader.key
        name = (key.topic_id, key.partition)
        if self.get(key.group_id, name) is not leader:
            return
        if leader.is_closed:
            leaders = self._by_group[key.group_id]
            del leaders[name]
            if not leaders:
                del self._by_group[key.group_id]
        elif not self.sessions.has_group(key.group_id) and not leader.retries_dead_letters:
            if backoffs := leader.backoffs:
                kept = self._kept_backoffs[key] = _KeptBackoffs(key, backoffs, self._kept_backoffs)
                kept.timer = self.parts.node.purgatory.park(kept, (), max(run.deadline_ms for run in backoffs), is_limited=False)
            leader.close()
