"""The idempotency keys of the HTTP sinks, with which a server recognizes a request that is sent again.

A key is a digest of the request's records and of their run (see `core/sink_runs.py`). So it survives a crash, but a reset of the offsets
or a recreated topic gives new keys. A batch has records of one partition, and its range is committed first, so a crash repeats the batch.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from itertools import groupby
from uuid import UUID, uuid4

from odradek.config.client.consumer_settings import MAX_POLL_RECORDS
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.positions import LARGE_POLL_RECORDS, TargetPositions, partition_of
from odradek.connect.plugin.settings import setting


@dataclass(frozen=True, kw_only=True)
class IdempotencySettings:
    idempotency_header: str = setting(
        "The header with a key that a request keeps when it is repeated, also after a crash. Empty omits it.", default="Idempotency-Key"
    )


def positions_of(settings: IdempotencySettings, *, batch_size: int) -> TargetPositions | None:
    if not settings.idempotency_header:
        return None
    # A poll has at most as many requests as without batches, because a task can only stop between polls.
    poll_records_max = min(batch_size * MAX_POLL_RECORDS.default, LARGE_POLL_RECORDS)
    return TargetPositions(None, commits_batches=batch_size > 1, poll_records_max=poll_records_max)


def by_partition[Part](
    parts: Sequence[tuple[ConnectRecord, Part]], positions: TargetPositions | None
) -> Iterable[Sequence[tuple[ConnectRecord, Part]]]:
    """The groups of records that may share a request."""
    if positions is None or not positions.commits_batches:
        return [parts]
    groups: dict[tuple[str, int | None], list[tuple[ConnectRecord, Part]]] = {}
    for partition, adjacent in groupby(parts, key=lambda part: (part[0].original_topic, part[0].original_partition)):
        groups.setdefault(partition, []).extend(adjacent)
    return groups.values()


def key_header(
    settings: IdempotencySettings, positions: TargetPositions | None, encoded: Sequence[tuple[ConnectRecord, bytes]]
) -> dict[str, str]:
    """The content counts too, because a restore of Kafka gives the same offsets to other records."""
    if positions is None:
        return {}
    slot = positions.slot(partition_of(encoded[0][0]))
    if slot is None:
        # A DLQ retry is a new request, and the server may have stored its rejection of the first one.
        return {settings.idempotency_header: str(uuid4())}
    first, last = encoded[0][0], encoded[-1][0]
    digest = blake2b(f"{slot.run_id} {first.offset} {last.offset} {last.timestamp} {len(encoded)}\n".encode(), digest_size=16)
    digest.update(b"\n".join([body for _, body in encoded]))
    return {settings.idempotency_header: str(UUID(bytes=digest.digest(), version=4))}
