"""Fetch authorization: consumers need READ on each topic, and followers need CLUSTER_ACTION on the cluster.

A denied topic gets the same error whether or not it exists, so that clients cannot probe for topic names.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from odradek.base.error_codes import ErrorCode
from odradek.broker.access.permissions import CLUSTER, CLUSTER_ACTION, Access
from odradek.broker.fetch.gate import FetchGate
from odradek.broker.fetch.plan import PartitionFetch, PartitionResult
from odradek.broker.fetch.request import FetchFrame

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext


@final
class GuardedReads(FetchGate):
    """Rejects unauthorized partitions and passes the rest to `next_gate`."""

    __slots__ = ("_access", "_next")

    def __init__(self, access: Access, next_gate: FetchGate | None) -> None:
        self._access = access
        self._next = next_gate

    def sort_out(
        self, known: list[PartitionFetch], unknown: list[PartitionResult], request: FetchFrame, context: RequestContext
    ) -> tuple[list[PartitionFetch], list[PartitionResult], bool]:
        if request.replica_id >= 0:
            if not self._access.may(context, CLUSTER_ACTION, CLUSTER):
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
            # The error for an unknown topic id reveals no topic name.
            others.append(result if not name or rights.may_read(name, client_id) else _refused(result.fetch))
        if self._next is None:
            return reading, others, False
        return self._next.sort_out(reading, others, request, context)

    def without_revoked(self, found: list[PartitionResult], replica_id: int, context: RequestContext) -> list[PartitionResult]:
        if replica_id >= 0:
            return found if self._access.may(context, CLUSTER_ACTION, CLUSTER) else [_refused(result.fetch) for result in found]
        rights = self._access.of_topics(context.identity)
        return [result if rights.may_read(self._name_of(result.fetch), context.client_id) else _refused(result.fetch) for result in found]

    def _name_of(self, fetch: PartitionFetch) -> str:
        """The topic's name, or "" for an unknown id. `name_seen` is set only for partitions that this broker has hosted."""
        return fetch.topic or fetch.name_seen or self._access.topic_name(fetch.topic_id) or ""


def _refused(fetch: PartitionFetch) -> PartitionResult:
    result = PartitionResult(fetch, None, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    result.aborted = []
    return result
