"""A log of which any part lies in the remote store reads exactly as the log that was never tiered (KIP-405).

Two nodes take the same batches: of several leaders, codecs and times, with transactions that end in later segments than they begin. One of
them copies its first segments, and lets some of these go. From then on every request has to have the same response from both.

`python -m tests.broker.fetch.test_remote_model 1000` tries that many seeds.
"""

from __future__ import annotations

import random
import sys
from dataclasses import replace
from functools import partial

import pytest

from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.broker.handlers import list_offsets, offset_for_leader_epoch
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.protocol.message import Message
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.records.compression import Codec
from odradek.records.control import ControlType
from tests.broker.fetch.reader import Reader, at, by_name
from tests.broker.fetch.tiered_node import TieredNode, settle, with_loop
from tests.broker.small_node import SmallNode
from tests.storage.building import batch
from tests.storage.test_transactions import marker

TOPIC = "orders"
BATCHES_COUNT = 40
PRODUCERS_COUNT = 3
FIRST_MS = 1_000
SEEDS_IN_CI = 3
CONFIGURATION = LogConfiguration(segment_bytes=700, index_interval_bytes=150, retention_ms=-1)


def write_log(node: SmallNode, seed: int) -> None:
    """The same batches for the same seed."""
    rng = random.Random(seed)
    log = node.partition(TOPIC).log
    leader_epoch = 0
    sequences = dict.fromkeys(range(PRODUCERS_COUNT), 0)
    is_open = dict.fromkeys(range(PRODUCERS_COUNT), False)
    for number in range(BATCHES_COUNT):
        leader_epoch += rng.random() < 0.1
        timestamp = FIRST_MS + 10 * number + rng.randrange(-60, 60)
        producer = rng.randrange(-2, PRODUCERS_COUNT)
        values = [rng.randbytes(rng.randrange(1, 60)) for _ in range(rng.randrange(1, 5))]
        if producer < 0:
            data = batch(*values, timestamp=timestamp, codec=rng.choice(list(Codec)))
        elif is_open[producer] and rng.random() < 0.4:
            data = marker(rng.choice([ControlType.COMMIT, ControlType.ABORT, ControlType.ABORT]), producer)
            is_open[producer] = False
        else:
            data = batch(
                *values,
                timestamp=timestamp,
                producer_id=producer,
                producer_epoch=0,
                base_sequence=sequences[producer],
                is_transactional=True,
            )
            sequences[producer] += len(values)
            is_open[producer] = True
        assert log.append(data, leader_epoch, 0).error_code == 0
    node.partition(TOPIC).after_append()


class Twins:
    """The node that was never tiered, and the other."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(-seed)
        self.plain = SmallNode(log_configuration=CONFIGURATION)
        self.tiered = TieredNode(replace(CONFIGURATION, remote_storage_enable=True))
        for node in (self.plain, self.tiered):
            node.create_topic(TOPIC)
            write_log(node, seed)
        log = self.tiered.partition(TOPIC).log
        decided = [segment for segment in log.segments if log.segments.end_offset_of(segment, log.log_end_offset) <= log.last_stable_offset]
        copied = rng.randint(0, min(len(decided), len(log.segments) - 1))
        self.tiered.tier(TOPIC, copied, rng.randint(0, copied))

    async def fetched(self, offset: int, *, partition_bytes: int, isolation: int) -> tuple[object, object]:
        """What both respond to a fetch."""
        responses = []
        for node in (self.plain, self.tiered):
            reader = Reader(node)
            topic_id = node.partition(TOPIC).topic_id
            topic = by_name("", at(offset, max_bytes=partition_bytes))
            topic.topic_id = topic_id
            reader.fetch(topic, isolation=isolation)
            await settle(partial(bool, reader.received))
            responses.append(reader.response)
        return responses[0], responses[1]

    async def found(self, timestamp: int, isolation: int) -> tuple[object, object]:
        """What both respond to a look-up by time, or by name."""
        question = ListOffsetsTopic(TOPIC, [ListOffsetsPartition(0, -1, timestamp)])
        request = ListOffsetsRequest(replica_id=-1, isolation_level=isolation, topics=[question])
        responses: list[Message] = []
        for node in (self.plain, self.tiered):
            response = list_offsets.handle(node.as_node, request, node.context(2, 11))
            if not isinstance(response, ListOffsetsResponse):
                response = await response
            responses.append(response)
        return responses[0], responses[1]

    def ends_of_epoch(self, leader_epoch: int) -> tuple[object, object]:
        topics = [OffsetForLeaderTopic(TOPIC, [OffsetForLeaderPartition(0, -1, leader_epoch)])]
        request = OffsetForLeaderEpochRequest(replica_id=-1, topics=topics)
        plain, tiered = (offset_for_leader_epoch.handle(node.as_node, request, node.context(23, 4)) for node in (self.plain, self.tiered))
        return plain, tiered


async def compare(seed: int) -> None:
    twins = Twins(seed)
    end = twins.plain.partition(TOPIC).log.log_end_offset
    for offset in range(end + 2):
        for partition_bytes in (1, 300, 600, 1 << 20):
            for isolation in (0, 1):
                plain, tiered = await twins.fetched(offset, partition_bytes=partition_bytes, isolation=isolation)
                assert tiered == plain, f"seed {seed}, offset {offset}, {partition_bytes} bytes, isolation level {isolation}"
    for timestamp in [EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, *range(FIRST_MS - 70, FIRST_MS + 10 * BATCHES_COUNT + 70, 7)]:
        for isolation in (0, 1):
            plain, tiered = await twins.found(timestamp, isolation)
            assert tiered == plain, f"seed {seed}, time {timestamp}, isolation level {isolation}"
    for leader_epoch in range(-1, 12):
        plain, tiered = twins.ends_of_epoch(leader_epoch)
        assert tiered == plain, f"seed {seed}, leader epoch {leader_epoch}"


@pytest.mark.parametrize("seed", range(SEEDS_IN_CI))
def test_tiered_log_reads_as_one_that_was_never_tiered(seed: int) -> None:
    with_loop(lambda: compare(seed))


if __name__ == "__main__":
    for each in range(int(sys.argv[1])):
        with_loop(lambda: compare(each))  # noqa: B023  # run before the next
    print(f"{sys.argv[1]} seeds: all responses are the same")
