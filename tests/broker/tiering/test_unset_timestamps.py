"""Remote lookups, copies and retention of segments in which only some batches have a maximum timestamp."""

import asyncio
import random
from dataclasses import replace

import pytest

from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.log import unset_timestamps
from odradek.storage.log.retention import old_segments, segments_to_scan
from odradek.storage.log.segment_times import scan
from odradek.storage.tiered.expiration import LogState, expire
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.fetch.test_local_times import replicate
from tests.broker.fetch.tiered_node import TieredNode, with_loop
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering
from tests.storage.building import Shelf
from tests.storage.tiered.segments import remote_log


def add_segment(log, indexed_ms, omitted_ms=None):
    replicate(log, [indexed_ms], is_unset=False, epoch=0)
    if omitted_ms is not None:
        replicate(log, [omitted_ms], is_unset=True, epoch=0)
    log.roll()
    log.advance_high_watermark(log.log_end_offset)


@pytest.mark.parametrize("seed", range(3))
def test_remote_lookups_are_exact(seed, monkeypatch):
    monkeypatch.setattr(unset_timestamps, "SPAN_BYTES", 300)

    async def scenario():
        node = TieredNode(LogConfiguration(remote_storage_enable=True, index_interval_bytes=100))
        node.create_topic(TOPIC)
        partition, rng, records = node.partition(TOPIC), random.Random(seed), []
        for _ in range(4):
            for _ in range(12):
                timestamps = [4 * len(records) + rng.randrange(200) for _ in range(3)]
                records += replicate(partition.log, timestamps, is_unset=rng.random() < 0.5, epoch=0)
            partition.log.roll()
        partition.log.advance_high_watermark(len(records))
        node.tier(TOPIC, 4, 4)
        partition.log.delete_records_before(7)
        wanted = range(0, max(records)[0], 13)
        found = await asyncio.gather(*(node.remote_times.first_at_or_after(partition, one, None) for one in wanted))
        assert [one[:2] for one in found] == [next(one for one in records[7:] if one[0] >= timestamp) for timestamp in wanted]

    with_loop(scenario)


def test_copy_has_the_true_maximum_and_an_old_copy_is_kept_from_its_time():
    tiering = SmallTiering()
    log, now_ms = tiering.node.partition(TOPIC).log, tiering.node.clock.now_ms()
    add_segment(log, now_ms + 1, now_ms + 9)
    add_segment(log, now_ms + 2)
    tiering.run_for(2 * INTERVAL_MS)
    copies = list(tiering.remote.segments())
    tiering.close()
    assert [(one.max_timestamp_ms - now_ms, one.is_checked) for one in copies] == [(9, False), (2, True)]

    remote, old, copied_ms = remote_log(), replace(copies[0], max_timestamp_ms=0, state=SegmentState.COPY_STARTED), now_ms + 1_000_000
    remote.replay(old.record())
    remote.replay(old.update_record(SegmentState.COPY_FINISHED, broker_id=1, now_ms=copied_ms))
    offsets = {"log_start_offset": 0, "local_log_start_offset": 2, "log_end_offset": 3, "only_local_bytes": 0}
    state = LogState(node_id=1, epochs=log.leader_epochs.entries, retention_ms=10, retention_bytes=-1, trusts_timestamps=False, **offsets)
    assert [expire(remote, state, copied_ms + age_ms).log_start_offset for age_ms in (10, 11)] == [None, 2]


def test_local_retention_keeps_a_segment_whose_headers_omit_a_recent_record(monkeypatch):
    log = Shelf(LogConfiguration(retention_ms=100, remote_storage_enable=True)).log
    add_segment(log, 1, 2)
    add_segment(log, 3, 950)
    log.highest_remote_offset = log.log_end_offset - 1
    monkeypatch.setattr(type(log.location.filesystem), "modified_ms", lambda *_: 960)
    assert old_segments(log, 1_000).segments == []
    assert segments_to_scan(log, 1_061) == []

    for segment in segments_to_scan(log, 1_000):
        asyncio.run(scan(log, segment, asyncio.to_thread))
    assert [len(old_segments(log, now_ms).segments) for now_ms in (1_000, 1_051)] == [1, 2]
