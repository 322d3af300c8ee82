"""Share sessions: the partitions that each member fetches from this broker, and the epoch of its next request (KIP-932).

A session belongs to the connection that opened it and ends with that connection. Unlike fetch sessions, share sessions are never evicted:
a member that finds all `group.share.max.share.sessions` in use gets SHARE_SESSION_LIMIT_REACHED.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid

TopicIdPartition = tuple[Uuid, int]

OPEN_EPOCH: Final = 0
CLOSE_EPOCH: Final = -1
EPOCH_MAX: Final = 0x7FFF_FFFF


@final
class ShareSession:
    """`partitions` is in fetch order. Its values say whether the next response must list the partition even without records."""

    __slots__ = ("connection_id", "epoch", "group_id", "is_open", "member_id", "partitions")

    def __init__(self, group_id: str, member_id: str, connection_id: int) -> None:
        self.group_id = group_id
        self.member_id = member_id
        self.connection_id = connection_id
        self.epoch = 1
        self.is_open = True
        self.partitions: dict[TopicIdPartition, bool] = {}

    def update(self, added: Iterable[TopicIdPartition], forgotten: Iterable[TopicIdPartition]) -> None:
        """Apply the partition changes of a request that continues the session."""
        for partition in added:
            self.partitions.setdefault(partition, True)
        for partition in forgotten:
            self.partitions.pop(partition, None)

    def must_list(self, partition: TopicIdPartition, *, has_records: bool, has_error: bool) -> bool:
        """Return whether an incremental response lists the partition, and record that it does."""
        is_due = self.partitions.get(partition)
        if is_due is not None:
            if has_records:
                # The partition moves to the end, so that the others get their turn.
                del self.partitions[partition]
            self.partitions[partition] = has_error
        return bool(is_due) or has_records or has_error


@final
class ShareSessions:
    """The share sessions of one broker."""

    __slots__ = ("_by_connection", "_by_member", "_count_by_group", "_sessions_max")

    def __init__(self, sessions_max: int) -> None:
        self._sessions_max = sessions_max
        self._by_member: dict[tuple[str, str], ShareSession] = {}
        self._by_connection: dict[int, dict[ShareSession, None]] = {}
        self._count_by_group: dict[str, int] = {}

    def all(self) -> list[ShareSession]:
        return list(self._by_member.values())

    def of_connection(self, connection_id: int) -> list[ShareSession]:
        return list(self._by_connection.get(connection_id, ()))

    def has_group(self, group_id: str) -> bool:
        """Whether any member of the group has a session."""
        return group_id in self._count_by_group

    def open(self, group_id: str, member_id: str, connection_id: int, partitions: Iterable[TopicIdPartition]) -> ShareSession | None:
        """Open a session, which replaces the member's previous one. Returns None if the limit is reached."""
        previous = self._by_member.get((group_id, member_id))
        if previous is not None:
            self.close(previous)
        if len(self._by_member) >= self._sessions_max:
            return None
        session = self._by_member[group_id, member_id] = ShareSession(group_id, member_id, connection_id)
        session.partitions = dict.fromkeys(partitions, False)
        self._by_connection.setdefault(connection_id, {})[session] = None
        self._count_by_group[group_id] = self._count_by_group.get(group_id, 0) + 1
        return session

    def resume(self, group_id: str, member_id: str, epoch: int) -> ShareSession:
        """Return the member's session and advance its epoch. CLOSE_EPOCH matches any epoch.

        Raises:
            RequestRefused: the member has no session, or the session expects another epoch.
        """
        session = self._by_member.get((group_id, member_id))
        if session is None:
            raise RequestRefused(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if epoch != CLOSE_EPOCH:
            if epoch != session.epoch:
                raise RequestRefused(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
            session.epoch = 1 if epoch == EPOCH_MAX else epoch + 1
        return session

    def close(self, session: ShareSession) -> None:
        """Remove an open session."""
        session.is_open = False
        del self._by_member[session.group_id, session.member_id]
        of_connection = self._by_connection[session.connection_id]
        del of_connection[session]
        if not of_connection:
            del self._by_connection[session.connection_id]
        self._count_by_group[session.group_id] -= 1
        if not self._count_by_group[session.group_id]:
            del self._count_by_group[session.group_id]
