"""Reads the readiness probes of a cluster's services, which report lost brokers and stalls, and the state of its Iceberg tables."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.client import ClientError
from odradek.client.tracing.calls import stalled_tables
from odradek.config.redaction import redacted_text
from odradek.console.cluster.access import Access
from odradek.console.cluster.services import Service
from odradek.console.cluster.visibility import may_monitor
from odradek.console.errors import Failure
from odradek.net.server_choice import split_urls
from odradek.security.acl import AclOperation
from odradek.web.cluster_permissions import allows_on_cluster

REASONS_MAX: Final = 3
# A page does not wait longer for a probe. The data flow reports the services that do not respond.
WAIT_S_MAX: Final = 1.0


class Unready(NamedTuple):
    title: str
    detail: str


async def unready_services(access: Access, broker_ids: Iterable[int]) -> list[Unready]:
    cluster = access.cluster
    urls = {
        "The schema registry": (cluster.registry or "").split(","),
        "Connect": split_urls(cluster.connect) if cluster.connect else [],
        "The SQL server": split_urls(cluster.sql) if cluster.sql else [],
        "The Streams instance": cluster.streams,
        "The mirror": cluster.mirrors,
    }
    # The reasons name the topics of every team.
    shows_reasons = await may_monitor(access)
    probes = [_probe(access.service(title, url), shows_reasons) for title, some in urls.items() for url in some if url]
    if access.login is None or await allows_on_cluster(access.admin, AclOperation.DESCRIBE_CONFIGS) is not False:
        probes += [_probe_tables(access, broker_id) for broker_id in sorted(broker_ids)]
    results = await asyncio.gather(*probes)
    return [one for one in results if one is not None]


async def _probe(service: Service, shows_reasons: bool) -> Unready | None:
    try:
        async with asyncio.timeout(WAIT_S_MAX):
            reasons = await service.readiness_problems()
    except (Failure, TimeoutError):
        # Other vendors' services have no such probe.
        return None
    if not reasons:
        return None
    if not shows_reasons:
        reasons = ["seeing the reason needs Describe on the cluster"]
    more = f"; and {len(reasons) - REASONS_MAX} more" if len(reasons) > REASONS_MAX else ""
    return Unready(f"{service.title} is not ready", redacted_text(f"{service.url}: {'; '.join(reasons[:REASONS_MAX])}{more}"))


async def _probe_tables(access: Access, broker_id: int) -> Unready | None:
    try:
        async with asyncio.timeout(WAIT_S_MAX):
            stalled = await stalled_tables(access.admin, broker_id)
    except (ClientError, TimeoutError):
        # The overview reports a broker that is down, and a user may lack the permission to describe its configs.
        return None
    reasons = [f"{topic}: {reason}" for topic, reason in stalled.items()]
    detail = "; ".join(reasons[:REASONS_MAX]) + ("; and more" if len(reasons) > REASONS_MAX else "")
    return Unready(f"Iceberg tables are stalled on broker {broker_id}", detail) if stalled else None
