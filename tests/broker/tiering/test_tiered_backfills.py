"""A tiered backfill expires by the time of its last write, which its copy carries."""

from odradek.storage.tiered.expiration import LogState, expire
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering
from tests.broker.tiering.test_unset_timestamps import add_segment


def test_remote_segment_with_old_timestamps_expires_by_its_last_write():
    tiering = SmallTiering()
    log = tiering.node.partition(TOPIC).log
    add_segment(log, 1000)
    written_ms = tiering.node.clock.now_ms()
    log.segments.first.set_modified_ms(written_ms)
    tiering.run_for(2 * INTERVAL_MS)
    remote = tiering.remote
    tiering.close()

    offsets = {"log_start_offset": 0, "local_log_start_offset": 1, "log_end_offset": 1, "only_local_bytes": 0}
    state = LogState(node_id=1, epochs=log.leader_epochs.entries, retention_ms=10, retention_bytes=-1, **offsets)
    assert [segment.max_timestamp_ms for segment in remote.segments()] == [1000]
    assert [expire(remote, state, written_ms + age_ms).log_start_offset for age_ms in (10, 11)] == [None, 1]
