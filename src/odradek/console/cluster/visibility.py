"""Limits what a signed-in user sees of Streams instances and mirrors, which do not apply Kafka's ACLs themselves.

A user with Describe on the cluster sees all of it, as in the services' metrics. Others need Describe on the groups and topics involved.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.client import AclOperation
from odradek.client.connection.requester import Deadline
from odradek.console.cluster.access import READ_TIMEOUT_S, Access
from odradek.console.cluster.services import Metric
from odradek.health.sample import Sample, optional
from odradek.services.cluster_permissions import allows_on_cluster


async def may_monitor(access: Access) -> bool:
    return access.login is None or bool(await allows_on_cluster(access.admin, AclOperation.DESCRIBE))


class Visibility(NamedTuple):
    """The view of a user without Describe on the cluster. `sample` was taken as that user."""

    access: Access
    sample: Sample

    async def has_application(self, status: Mapping[str, Any]) -> bool:
        """`status` is that of a Streams instance. One that does not report its topics stays hidden."""
        if status["application"] not in self.sample.groups or (topics := status.get("topics")) is None:
            return False
        return await self._may_describe({*topics["sources"], *topics["sinks"], *filter(None, (topics["late"], topics["dead_letter"]))})

    async def _may_describe(self, topics: Collection[str]) -> bool:
        """A topic that is missing from the sample may just not exist yet."""
        if not (missing := [name for name in topics if name not in self.sample.cluster.topics]):
            return True
        found = await optional(self.access.admin.requester.cluster(missing, Deadline.after(READ_TIMEOUT_S), may_create=False))
        return found is not None and all(one.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED for one in found.topics.values())

    def mirror_metrics(self, metrics: Sequence[Metric]) -> list[Metric]:
        """Keep the topics whose side in this cluster is visible, and their flows."""
        routes = [one.labels for one in metrics if one.name == "odradek_mirror_topic_info" and self._has_route(one.labels)]
        shown = {(one["flow"], topic) for one in routes for topic in (one["topic"], None)}
        return [one for one in metrics if (one.labels.get("flow"), one.labels.get("topic")) in shown]

    def _has_route(self, labels: Mapping[str, str]) -> bool:
        own_id = self.sample.listing and self.sample.listing.cluster_id
        sides = ("topic", "source_cluster_id"), ("target_topic", "target_cluster_id")
        names = [labels[name] for name, cluster_id in sides if labels[cluster_id] == own_id]
        return bool(names) and all(name in self.sample.cluster.topics for name in names)


async def limited_view(access: Access, sample: Sample | None = None) -> Visibility | None:
    """None if the user sees everything. Raises ClientError."""
    return None if await may_monitor(access) else Visibility(access, sample or await access.monitor.recent())
