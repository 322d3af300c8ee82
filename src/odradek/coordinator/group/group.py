"""The interface that all group types implement (`Group.java`), and the collection of a shard's groups."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from typing import Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.coordinator.group.offsets.committed_offset import CommittedOffset
from odradek.coordinator.record import CoordinatorRecord


class Group(Protocol):
    """A group of any type."""

    @property
    def group_id(self) -> str: ...

    @property
    def type_name(self) -> str:
        """The type as ListGroups reports it: `classic`, `consumer`."""
        ...

    @property
    def state_name(self) -> str:
        """The state as ListGroups reports it: `Stable`, `Empty`, ..."""
        ...

    @property
    def protocol_type(self) -> str | None:
        """`consumer`, `connect`, ...; None for a group that only commits offsets."""
        ...

    @property
    def is_empty(self) -> bool: ...

    @property
    def members(self) -> Mapping[str, object]:
        """The members by member id."""
        ...

    def refusal_of_commit(self, member_id: str, instance_id: str | None, epoch: int, *, is_transactional: bool, version: int) -> ErrorCode:
        """Validate an offset commit by this member in this generation or epoch. Return NONE if it is allowed."""
        ...

    def refusal_of_partition_commit(self, member_id: str, epoch: int, topic: str, topic_id: Uuid, partition: int) -> ErrorCode:
        """Validate the commit of one partition, for cases where the epoch alone is not enough."""
        ...

    def refusal_of_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        """Validate an offset fetch by this member. Return NONE if it is allowed."""
        ...

    def refusal_of_offset_deletion(self) -> ErrorCode: ...

    def refusal_of_deletion(self) -> ErrorCode: ...

    def is_subscribed_to(self, topic: str) -> bool:
        """Whether members consume the topic, so that its offsets may neither expire nor be deleted."""
        ...

    def expiry_base_ms(self, committed: CommittedOffset) -> int | None:
        """Return the time from which an offset's retention is measured, or None if it cannot expire now."""
        ...

    def tombstones(self) -> list[CoordinatorRecord]:
        """Return the records that delete the group."""
        ...


@final
class Groups:
    """The groups of a shard by their id."""

    __slots__ = ("_by_id",)

    def __init__(self) -> None:
        self._by_id: dict[str, Group] = {}

    def get(self, group_id: str) -> Group | None:
        return self._by_id.get(group_id)

    @property
    def ids(self) -> Set[str]:
        """A live view of all group ids."""
        return self._by_id.keys()

    def put(self, group: Group) -> None:
        self._by_id[group.group_id] = group

    def remove(self, group_id: str) -> None:
        self._by_id.pop(group_id, None)

    def __iter__(self) -> Iterator[Group]:
        return iter(list(self._by_id.values()))

    def __len__(self) -> int:
        return len(self._by_id)
