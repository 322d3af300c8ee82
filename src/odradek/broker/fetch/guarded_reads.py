"""Fetch on a node with an authorizer: consumers read the topics that they may read, and followers, who are nodes of the cluster, all.

What does not exist looks like what may not be read, or a client could find out what there is.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from odradek.base.error_codes import ErrorCode
from odradek.broker.access.permissions import Access
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.plan import PartitionFetch, PartitionResult
from odradek.broker.fetch.request import FetchFrame
from odradek.security.acl import AclOperation, ResourceKind

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext


@final
class GuardedReads(FetchGate):
    """Lets nobody read what he may not; `next_gate` has a say in the rest."""

    __slots__ = ("_access", "_next")

    def __init__(self, access: Access, next_gate: FetchGate | None) -> None:
        self._access = access
        self._next = next_gate

    def sort_out(
        self, known: list[PartitionFetch], unknown: list[PartitionResult], request: FetchFrame, context: RequestContext
    ) -> tuple[list[PartitionFetch], list[PartitionResult], bool]:
        """As `FetchGate`."""
        if request.replica_id >= 0:
            if not self._access.may(context, AclOperation.CLUSTER_ACTION, ResourceKind.CLUSTER):
                return [], [_refused(fetch) for fetch in known] + [_refused(result.fetch) for result in unknown], False
            return known, unknown, False
        rights = self._access.of_topics(context.identity)
        client_id = context.client_id
        reading: list[PartitionFetch] = []
        others: list[PartitionResult] = []
        for fetch in known:
            if rights.may_read(self._name_of(fetch), client_id):
                reading.append(fetch)
            else:
                others.append(_refused(fetch))
        for result in unknown:
            name = self._name_of(result.fetch)
            # An id says nothing about names, so nobody learns anything from its error.
            others.append(result if not name or rights.may_read(name, client_id) else _refused(result.fetch))
        if self._next is None:
            return reading, others, False
        return self._next.sort_out(reading, others, request, context)

    def _name_of(self, fetch: PartitionFetch) -> str:
        """The topic's name, or "" for an unknown id. `name_seen` is set only for partitions that this broker has hosted."""
        return fetch.topic or fetch.name_seen or self._access.topic_name(fetch.topic_id) or ""


def _refused(fetch: PartitionFetch) -> PartitionResult:
    result = PartitionResult(fetch, None, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    result.aborted = []
    return result
