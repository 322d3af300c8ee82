"""How a broker queries another for the progress of its log cleaner (`peer_queries`). Releases before 0.6 do not report it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from odradek.base.quick_tuple import NamedTuple
from odradek.broker.logs.peer_queries import KEYS_PER_REQUEST_MAX, NoReport, entries_of, key_of, parse_key, query_keys
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.replicas.partition import Partition
from odradek.protocol.messages.describe_configs import DescribeConfigsResourceResult

KEY_PREFIX: Final = "odradek.cleaner.progress."


class Progress(NamedTuple):
    """One replica has compacted everything below `clean_offset`. An unfinished compaction may have read keys up to `read_offset`."""

    partition_epoch: int
    clean_offset: int
    read_offset: int
    can_compact: bool


# Takes a topic id and a partition index. Returns None if the replica is not online on this broker.
ProgressOf = Callable[[bytes, int], Progress | None]


async def query_progress(brokers: BrokerPeers, broker_id: int, partitions: Sequence[Partition]) -> list[Progress | NoReport]:
    """Return one result for each of the partitions, in their order."""
    keys = [key_of(KEY_PREFIX, partition.topic_id, partition.index) for partition in partitions]
    values = await query_keys(brokers, broker_id, keys)
    if isinstance(values, NoReport):
        return [values] * len(keys)
    return [_decode(values[key]) if key in values else NoReport.UNSUPPORTED for key in keys]


def progress_entries(keys: Sequence[str], progress_of: ProgressOf | None) -> list[DescribeConfigsResourceResult]:
    """The response to `query_progress`. It has an entry even for a missing replica, which must not pass for one on Apache Kafka."""
    values = {}
    for key in keys[:KEYS_PER_REQUEST_MAX]:
        parsed = parse_key(KEY_PREFIX, key, 1)
        if parsed is None:
            continue
        topic_id, (index,) = parsed
        progress = None if progress_of is None else progress_of(topic_id, index)
        values[key] = " ".join(str(int(number)) for number in progress or ())
    return entries_of(values)


def _decode(value: str) -> Progress | NoReport:
    try:
        partition_epoch, clean_offset, read_offset, can_compact, *_ = map(int, value.split())
    except ValueError:
        return NoReport.UNAVAILABLE
    return Progress(partition_epoch, clean_offset, read_offset, bool(can_compact))
