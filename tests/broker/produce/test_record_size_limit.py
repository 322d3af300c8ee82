"""`max.decompressed.message.bytes` on every path that decompresses records: produce, timestamp lookups and compaction."""

import asyncio

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OversizedRecord
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages import incremental_alter_configs as alter
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.header import HEADER_SIZE
from odradek.records.record import Record
from odradek.records.record_size import check_record_sizes
from tests.broker.logs.test_log_cleaner import compact_now, values_in
from tests.broker.sick_node import run_scenario

LIMIT = "max.decompressed.message.bytes"
# The attributes, two deltas, a key of one byte with its length, a value length of two bytes, and the header count.
OVERHEAD = 8


def batch_of(now_ms, codec, *record_sizes):
    return encode_batch([Record(0, now_ms, b"k", bytes(size - OVERHEAD)) for size in record_sizes], compression=codec)


async def set_limit(node, topic, size):
    resource = alter.AlterConfigsResource(ResourceType.TOPIC, topic, [alter.AlterableConfig(LIMIT, 0, str(size))])
    await node.ask(alter.IncrementalAlterConfigsRequest(resources=[resource]), alter.IncrementalAlterConfigsResponse, 1)


def test_limit_applies_to_each_record_without_its_length_prefix():
    body = batch_of(0, Codec.NONE, 100, 200, 100)[HEADER_SIZE:]

    check_record_sizes(body, 200)
    with pytest.raises(OversizedRecord, match=r"^Invalid record size: 200 exceeds the configured maximum record size of 199\.$"):
        check_record_sizes(body, 199)


@pytest.mark.parametrize("body", [b"\x80" * 3, b"\xff" * 20, b"\x01" * 20, b"\x02\x00\x80\x80"])
def test_malformed_length_prefix_is_left_to_the_parser(body):
    check_record_sizes(body, 1)


@pytest.mark.parametrize("validates_records", ["true", "false"])
def test_produce_rejects_only_compressed_batches_with_a_larger_record(validates_records):
    async def scenario(node):
        await node.create("kept")
        await node.create("converted", compression_type="zstd")
        for topic in ("kept", "converted"):
            # The second batch is too large for the event loop.
            for padding in ([], [900] * 600):
                for codec in Codec:
                    now_ms = node.clock.now_ms()
                    at_limit, _ = await node.send(topic, batch_of(now_ms, codec, 1_000, 1_000, *padding))
                    above_limit, _ = await node.send(topic, batch_of(now_ms, codec, 1_000, 1_001, *padding))
                    assert (at_limit, above_limit) == (0, 0 if codec is Codec.NONE else ErrorCode.INVALID_RECORD)

    run_scenario(scenario, max_decompressed_message_bytes="1000", odradek_validate_records=validates_records)


def test_timestamp_lookups_fail_while_the_limit_is_below_a_stored_record():
    async def error_codes(node):
        codes = []
        for timestamp in (0, -3):
            request = ListOffsetsRequest(-1, 0, [ListOffsetsTopic("orders", [ListOffsetsPartition(0, timestamp=timestamp)])])
            codes.append((await node.ask(request, ListOffsetsResponse, 7)).topics[0].partitions[0].error_code)
        return codes

    async def scenario(node):
        await node.create("orders")
        await node.send("orders", batch_of(node.clock.now_ms(), Codec.GZIP, 200))

        await set_limit(node, "orders", 199)
        assert await error_codes(node) == [ErrorCode.INVALID_RECORD] * 2
        await set_limit(node, "orders", 200)
        assert await error_codes(node) == [ErrorCode.NONE] * 2

    run_scenario(scenario)


def test_compaction_resumes_when_the_limit_is_raised_again():
    async def scenario(node):
        async def has_failed():
            return node.said("log is not compacted until") > 0

        async def is_compacted():
            return len(await values_in(node, "orders")) < 6

        await node.create("orders", cleanup_policy="compact", internal_segment_bytes="200")
        for _ in range(6):
            await node.send("orders", batch_of(node.clock.now_ms(), Codec.GZIP, 200))
        await set_limit(node, "orders", 199)
        await compact_now(node, "orders")
        await node.until(has_failed)
        await asyncio.sleep(60)
        assert (node.said("log is not compacted until"), await is_compacted()) == (1, False)

        await set_limit(node, "orders", 200)

        await node.until(is_compacted)

    run_scenario(scenario, log_cleaner_min_cleanable_ratio="1", log_cleaner_enable="true")
