"""How a broker queries another for the progress of its log cleaner.

The request is DescribeConfigs for that broker, with one key for each partition. Apache Kafka and releases before 0.6 omit the unknown keys.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.base.quick_tuple import NamedTuple
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
)

KEY_PREFIX: Final = "odradek.cleaner.progress."
PARTITIONS_PER_REQUEST_MAX: Final = 500
REQUEST_TIMEOUT_S: Final = 2.0


class Progress(NamedTuple):
    """One replica has compacted everything below `clean_offset`. An unfinished compaction may have read keys up to `read_offset`."""

    partition_epoch: int
    clean_offset: int
    read_offset: int
    can_compact: bool


class NoProgress(Enum):
    """Why a replica's progress is unknown."""

    UNAVAILABLE = "unavailable"
    UNSUPPORTED = "unsupported"
    DENIED = "denied"


# Takes a topic id and a partition index. Returns None if the replica is not online on this broker.
ProgressOf = Callable[[bytes, int], Progress | None]


async def query_progress(brokers: BrokerPeers, broker_id: int, partitions: Sequence[Partition]) -> list[Progress | NoProgress]:
    """Return one result for each of the partitions, in their order."""
    keys = [f"{KEY_PREFIX}{partition.topic_id.hex()}.{partition.index}" for partition in partitions]
    resource = DescribeConfigsResource(resource_type=ResourceType.BROKER, resource_name=str(broker_id), configuration_keys=keys)
    try:
        response = await brokers.probe(broker_id, DescribeConfigsRequest(resources=[resource]), DescribeConfigsResponse, REQUEST_TIMEOUT_S)
    except OSError, ProtocolViolation:
        return [NoProgress.UNAVAILABLE] * len(keys)
    codes = [result.error_code for result in response.results]
    if codes == [ErrorCode.CLUSTER_AUTHORIZATION_FAILED]:
        return [NoProgress.DENIED] * len(keys)
    if codes != [ErrorCode.NONE]:
        return [NoProgress.UNAVAILABLE] * len(keys)
    reported = {entry.name: _decode(entry.value or "") for entry in response.results[0].configs}
    return [reported.get(key, NoProgress.UNSUPPORTED) for key in keys]


def progress_entries(keys: Sequence[str], progress_of: ProgressOf | None) -> list[DescribeConfigsResourceResult]:
    """The response to `query_progress`. It has an entry even for a missing replica, which must not pass for one on Apache Kafka."""
    entries = []
    for key in keys[:PARTITIONS_PER_REQUEST_MAX]:
        topic_text, _, index_text = key.removeprefix(KEY_PREFIX).partition(".")
        try:
            topic_id, index = bytes.fromhex(topic_text), int(index_text)
        except ValueError:
            continue
        progress = None if progress_of is None else progress_of(topic_id, index)
        value = " ".join(str(int(number)) for number in progress or ())
        entries.append(DescribeConfigsResourceResult(name=key, value=value, read_only=True))
    return entries


def _decode(value: str) -> Progress | NoProgress:
    try:
        partition_epoch, clean_offset, read_offset, can_compact, *_ = map(int, value.split())
    except ValueError:
        return NoProgress.UNAVAILABLE
    return Progress(partition_epoch, clean_offset, read_offset, bool(can_compact))
