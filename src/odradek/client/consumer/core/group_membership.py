"""Who a consumer is to the coordinator of its group."""

from __future__ import annotations

from typing import final

from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class GroupMembership:
    """Who commits: the coordinator refuses a member that the group has left behind. Without a member the group has to be empty."""

    group_id: str
    generation: int = -1
    member_id: str = ""
    instance_id: str | None = None
