"""Standbys and primaries whose older records are only in their remote stores."""

import asyncio
from collections import Counter

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.broker.standby import batch_lookup, saved_records
from odradek.broker.standby.fetcher import PARTITION_BYTES_MIN, RESPONSE_BYTES_MAX, PrimaryFetcher
from odradek.client.admin.core.topic_calls import NewTopic
from tests.broker.logs.rounds import wait_for_retirement
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, values_in, write
from tests.broker.standby.test_following import TIERED
from tests.broker.standby.test_primary_gaps import lose_segments
from tests.simulator.standby.checks import check_equal

WHOLE_SEGMENT_BYTES_MIN = 800


async def until_tiered(region, partition, offset):
    """Wait until the records up to `offset` have left the disk."""
    filesystem = region.nodes[0].disk.mount()
    while min(int(name[:20]) for name in filesystem.list_names(f"/data/{partition}") if name.endswith(".log")) <= offset:
        await asyncio.sleep(1)


def record_responses(monkeypatch):
    """Return a list that gets the partition, the fetcher's session epoch and the size of each result with records."""
    results, take = [], PrimaryFetcher._take

    async def recording_take(self, key, result):
        if result.records:
            results.append((self._sent[key][0].partition.topic_partition, self._session_epoch, len(result.records)))
        await take(self, key, result)

    monkeypatch.setattr(PrimaryFetcher, "_take", recording_take)
    return results


@pytest.mark.parametrize("read_bytes_max", [200, batch_lookup.READ_BYTES_MAX])
def test_rejoin_saves_the_logs_records_if_a_remote_segment_continues_with_an_earlier_history(monkeypatch, read_bytes_max):
    pair = Pair(tiered=(True, False))
    for module in (batch_lookup, saved_records):
        monkeypatch.setattr(module, "READ_BYTES_MAX", read_bytes_max)

    async def scenario():
        await pair.start(orders=TIERED)
        await write(pair.east, *numbered("common", 5))
        await pair.west.catch_up()
        pair.separate()
        await write(pair.east, *numbered("gone", 60))
        await until_tiered(pair.east, ORDERS, 20)
        await promote(pair.west, force=True)
        pair.connect()
        await pair.east.follow(pair.west)
        await write(pair.west, *numbered("kept", 60))
        await pair.east.catch_up()
        await until_tiered(pair.east, ORDERS, 20)
        await wait_for_retirement()

        # The standby halts, and its rejoin saves the whole log.
        await lose_segments(pair.west.nodes, 0)
        await pair.west.start()
        await pair.east.until("halt", lambda status: status.is_halted)
        lost = {*numbered("common", 5), *numbered("kept", 60)} - set(await values_in(pair.west))
        await pair.east.follow(pair.west)
        await pair.east.catch_up()

        assert "kept0" in lost
        assert (await pair.east.saved_values())[ORDERS] >= lost
        for file in saved_records.list_saved(pair.east.nodes[0].disk.mount(), ["/data"]):
            assert pair.east.nodes[0].disk.mount().read_bytes(file.path).count(b"key") == file.end_offset - file.first_offset
        await check_equal(pair.west, pair.east)

    pair.run(scenario)


def test_small_remote_segments_of_several_partitions_share_a_response(monkeypatch):
    pair = Pair(tiered=(True, False))
    partitions = [TopicPartition("orders", index) for index in range(4)]
    results = record_responses(monkeypatch)

    async def scenario():
        await pair.start(orders=NewTopic(len(partitions), settings=TIERED.settings))
        await pair.west.stop()
        for partition in partitions:
            await write(pair.east, *numbered("a", 60), partition=partition)
            await until_tiered(pair.east, partition, 30)

        await pair.west.start()
        await pair.west.catch_up()

        counts_by_response = Counter(
            epoch for partition, epoch, size in results if partition in partitions and size > WHOLE_SEGMENT_BYTES_MIN
        )
        assert list(counts_by_response.values())[:2] == [len(partitions)] * 2
        await check_equal(pair.east, pair.west)

    pair.run(scenario)


def test_partition_with_a_backlog_gets_larger_responses(monkeypatch):
    pair = Pair()
    results = record_responses(monkeypatch)

    async def scenario():
        await pair.start()
        await pair.west.stop()
        await write(pair.east, *["x" * 250_000] * 20)

        await pair.west.start()
        await pair.west.catch_up()

        assert 3 * PARTITION_BYTES_MIN < max(size for _, _, size in results) <= RESPONSE_BYTES_MAX

    pair.run(scenario)
