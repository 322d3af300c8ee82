"""Warns when a statement deletes a topic that a sink connector reads. No tombstones are written, so the sink's target keeps its rows."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from http import HTTPStatus
from typing import Final

from odradek.client import ClientError
from odradek.services.core.usage import USAGE_PATH, Role, Usage, parse_uses
from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.connectors import Connectors
from odradek.sql.runtime.server.errors import ConnectFailed
from odradek.sql.runtime.server.permissions import Permissions
from odradek.sql.runtime.server.settings import CONNECT_URL, SqlSettings

_LOOKUP_S_MAX: Final = 10.0


async def sink_warnings(cluster: Cluster, topics: Collection[str], settings: SqlSettings, permissions: Permissions) -> list[str]:
    """Only a configured worker is queried, and only with credentials that it can accept."""
    caller = permissions.caller
    if not topics or not settings.given.get(CONNECT_URL.name) or (caller.has_acls and caller.authorization is None):
        return []
    try:
        async with asyncio.timeout(_LOOKUP_S_MAX):
            response = await Connectors(settings, permissions).call("list the sinks", "GET", *USAGE_PATH.strip("/").split("/"))
            usage = Usage(parse_uses(response, (await cluster.admin.describe_cluster()).cluster_id))
    except (SqlError, ClientError, TimeoutError, ValueError) as error:
        if isinstance(error, ConnectFailed) and error.status == HTTPStatus.NOT_FOUND:
            # Only Odradek's worker has this route.
            return []
        return [f"Connect did not report its sinks. If one reads {', '.join(sorted(topics))}, its target keeps the deleted rows."]
    warnings = [
        f"The deleted topic {topic} is read by {use.user}, whose target keeps its rows. "
        "Delete that connector, or empty its target before you create the topic again."
        for topic in sorted(topics)
        for use in usage.of(topic)
        if use.role is Role.INPUT
    ]
    return list(dict.fromkeys(warnings))
