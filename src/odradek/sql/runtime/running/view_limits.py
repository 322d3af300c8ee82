"""Looks up how large the records of a view may be."""

from __future__ import annotations

from typing import Final

from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.sql.engines.views.exchange import TOPIC
from odradek.sql.engines.views.record_limits import DEFAULT_BYTES_MAX, RECORD_OVERHEAD_BYTES, RecordLimits
from odradek.sql.runtime.server.cluster import Cluster
from odradek.streams.settings import StreamsSettings

_TOPIC_LIMIT: Final = "max.message.bytes"


async def look_up_limits(cluster: Cluster, settings: StreamsSettings, topic: str, limits: RecordLimits) -> None:
    """`topic` is the view's. An internal topic that does not exist yet is expected to get its limit, up to Kafka's default."""
    changes, state, rows = (f"{settings.application_id}-{name}" for name in (TOPIC, "state-changelog", "rows-changelog"))
    described = (await cluster.admin.topic_settings([topic, changes, state, rows], [_TOPIC_LIMIT])).done
    known = {name: int(one[_TOPIC_LIMIT].value or 0) - RECORD_OVERHEAD_BYTES for name, one in described.items() if _TOPIC_LIMIT in one}
    expected = min(known.get(topic, DEFAULT_BYTES_MAX), DEFAULT_BYTES_MAX)
    request_bytes = int(str(settings.producer("", "").get(MAX_REQUEST_SIZE.name, MAX_REQUEST_SIZE.default)))

    def limit(name: str) -> int:
        return min(known.get(name, expected), request_bytes - RECORD_OVERHEAD_BYTES)

    limits.changes, limits.state, limits.result = limit(changes), limit(state), min(limit(topic), limit(rows))
