"""The identity of a consumer in its group (`ConsumerGroupMetadata.java`)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import final

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class GroupMembership:
    """Sent with every offset commit, so that the coordinator can reject a member that it has evicted.

    The defaults describe a consumer that is not a member. An evicted member keeps its stale generation and member id, with `is_lost`
    set, until it has rejoined: with the defaults, the coordinator would accept its transactional commits.
    """

    group_id: str
    generation: int = -1
    member_id: str = ""
    instance_id: str | None = None
    is_lost: bool = False
    # Set only in what `Consumer.membership` returns, so that a transaction can reject such a consumer.
    is_auto_committing: bool = field(default=False, compare=False, repr=False)
    # The topics that the member was reading, by name. A transaction commits by id, so that no offset applies to a recreated topic.
    topic_ids: Mapping[str, Uuid] | None = field(default=None, compare=False, repr=False)


def log_fields(member: GroupMembership) -> dict[str, object]:
    return {"group": member.group_id, "member_id": member.member_id, "generation": member.generation}
