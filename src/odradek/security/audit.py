"""Selects the decisions for the audit log: all denials, all administrative changes, and a sample of the rest.

Allowed reads, writes and describes are recorded once a minute per client and resource, up to a total rate. Allowed requests between nodes
are omitted. Denials have a much higher rate limit, so that a retrying client cannot fill the disk. The caller passes the time.
"""

from __future__ import annotations

from typing import Final, final

from odradek.base.cache_eviction import make_room
from odradek.security.acl import AclOperation, ResourceKind

# The most denials and administrative changes per second.
NOTABLE_MAX: Final = 1_000
REPEATED_MS: Final = 60_000
REMEMBERED_MAX: Final = 10_000
SECOND_MS: Final = 1_000

_ORDINARY: Final = frozenset(
    {
        AclOperation.READ,
        AclOperation.WRITE,
        AclOperation.DESCRIBE,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.IDEMPOTENT_WRITE,
        AclOperation.DESCRIBE_TOKENS,
    }
)

# Principal, host, operation, resource type and resource name.
Action = tuple[str, str, AclOperation, ResourceKind, str]


@final
class AuditChoice:
    """Selects the decisions to record, and counts the dropped ones."""

    __slots__ = ("_counts", "_ordinary_max", "_second", "_written_ms", "left_out")

    def __init__(self, ordinary_max: int) -> None:
        """`ordinary_max` is the most allowed reads, writes and describes that are recorded per second."""
        self._ordinary_max = ordinary_max
        self._second = -1
        self._counts = {True: 0, False: 0}
        self._written_ms: dict[Action, int] = {}
        # The number of dropped decisions. The caller resets it.
        self.left_out = 0

    def takes(self, action: Action, *, is_allowed: bool, now_ms: int, is_routine: bool = False) -> bool:
        """Whether to record this decision. `is_routine` marks an administrative request that brokers also send, once per transaction."""
        operation = action[2]
        if is_allowed and operation is AclOperation.CLUSTER_ACTION:
            return False
        is_ordinary = is_allowed and operation in _ORDINARY
        is_sampled = is_ordinary or (is_allowed and is_routine)
        if is_sampled and now_ms - self._written_ms.get(action, now_ms - REPEATED_MS) < REPEATED_MS:
            return False
        if now_ms // SECOND_MS != self._second:
            self._second = now_ms // SECOND_MS
            self._counts = {True: 0, False: 0}
        if self._counts[is_ordinary] >= (self._ordinary_max if is_ordinary else NOTABLE_MAX):
            self.left_out += 1
            return False
        self._counts[is_ordinary] += 1
        if is_sampled:
            make_room(self._written_ms, REMEMBERED_MAX)
            self._written_ms[action] = now_ms
        return True
