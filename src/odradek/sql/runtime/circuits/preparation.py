"""Encodes the records for the next transaction of a publication, outside the event loop."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client import NewTopic, TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.sql.engines.columnar.differences import difference
from odradek.sql.engines.views.record_limits import DEFAULT_BYTES_MAX, RECORD_OVERHEAD_BYTES
from odradek.sql.errors import SqlError
from odradek.sql.runtime.circuits.positions import TopicMark
from odradek.sql.runtime.circuits.threads import Cancellation, Threads
from odradek.sql.runtime.circuits.topic_rows import record_pages
from odradek.sql.runtime.circuits.view_output import Prepared, Published, Result, ViewOutput
from odradek.sql.runtime.circuits.view_records import RecordEncoder, Records, TopicShape
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment

# A larger difference is encoded in the background, so that it does not delay the other views.
SMALL_ROWS_MAX: Final = 20_000
_TOPIC_LIMIT: Final = "max.message.bytes"
_TOMBSTONE_MS: Final = "delete.retention.ms"
# The records after a checkpoint's mark can be older than the checkpoint, because their transaction was open, and clocks can differ.
_MARK_AGE_MS_MAX: Final = 1_800_000


def missing_topic(topic: str) -> SqlError:
    return SqlError(
        f"The view's topic {topic} does not exist, or the server may not describe it. If you create it again, the view fills it."
    )


async def create_staging_topic(cluster: Cluster, deployment: Deployment) -> None:
    plan = view_plan_of(deployment.query)
    limit = await cluster.retention_settings(plan.sink.topic, [_TOPIC_LIMIT])
    settings = {"cleanup.policy": "compact"} | {name: value for name, value in limit.items() if value}
    await cluster.create_topic(deployment.staging_topic, NewTopic(plan.partitions, await cluster.internal_replicas(), settings))


def prepare_small(output: ViewOutput, published: Published, result: Result) -> Prepared | None:
    """This blocks. Return None if the change needs `prepare`."""
    encoder, shape = output.encoder, output.shape
    changed = difference(published.snapshot, result.state.snapshot)
    if encoder is None or shape is None or changed.count > SMALL_ROWS_MAX:
        return None
    return Prepared(result, encoder.changes(changed, shape, Cancellation()), published.mark)


async def prepare(
    services: Services, threads: Threads, output: ViewOutput, result: Result, producer: Mapping[str, object], cancellation: Cancellation
) -> Prepared:
    """Unless the topic's rows are known, this reads the topic. Raises SqlError, ClientError and TimeoutError."""
    cluster, view, topic, published = services.cluster, output.view, output.topic, output.published
    topic_id = (await cluster.topic_ids([topic])).get(topic, "")
    ends = await cluster.end_offsets(await cluster.partitions([topic]))
    if not ends:
        raise missing_topic(topic)
    settings = await cluster.retention_settings(topic, [_TOPIC_LIMIT, _TOMBSTONE_MS])
    limit = settings.get(_TOPIC_LIMIT)
    topic_bytes = int(limit) - RECORD_OVERHEAD_BYTES if limit else DEFAULT_BYTES_MAX
    request_bytes = int(str(producer.get(MAX_REQUEST_SIZE.name, MAX_REQUEST_SIZE.default))) - RECORD_OVERHEAD_BYTES
    output.shape = shape = TopicShape(len(ends), min(topic_bytes, request_bytes))
    deployment = view.deployment
    formats = services.formats_of(services.access.owner(deployment.record.owner), deployment.application_id)
    if published is not None and not published.mark.matches(topic_id, by_number(ends)):
        output.forget_published()
        published = None
    outdated = output.outdated
    if outdated is not None and not _has_all_later_records(outdated, topic_id, by_number(ends), int(settings.get(_TOMBSTONE_MS) or 0)):
        outdated = output.outdated = None

    def encode() -> Records:
        if output.encoder is None:
            output.encoder = RecordEncoder(view.plan, view.sink, formats, view.log_failure)
        snapshot = result.state.snapshot
        if published is not None or not any(ends.values()):
            return output.encoder.changes(difference(None if published is None else published.snapshot, snapshot), shape, cancellation)
        if outdated is not None:
            # The last offset of a mark can be that of a transaction's marker which was still missing.
            starts = {partition: max(outdated.mark.ends[partition.partition] - 1, 0) for partition in ends}
            later_pages = record_pages(services, ends, cancellation, starts)
            return output.encoder.later_corrections(outdated.snapshot, later_pages, snapshot, shape, cancellation)
        return output.encoder.corrections(record_pages(services, ends, cancellation), snapshot, shape, cancellation)

    records = await threads.run(lambda: view.measured(encode))
    mark = TopicMark(topic, topic_id, [end for _, end in sorted(by_number(ends).items())], "")
    return Prepared(result, records, mark if published is None else published.mark)


def _has_all_later_records(saved: Published, topic_id: str, ends: Mapping[int, int], tombstone_ms: int) -> bool:
    """Whether the topic consists of the saved rows and its records after their mark. Compaction must not have removed a later delete."""
    age_ms = wall_clock_ms() - (saved.saved_ms or 0)
    return saved.mark.precedes(topic_id, ends) and 0 <= age_ms < tombstone_ms - _MARK_AGE_MS_MAX


def by_number(ends: Mapping[TopicPartition, int]) -> dict[int, int]:
    return {partition.partition: end for partition, end in ends.items()}
