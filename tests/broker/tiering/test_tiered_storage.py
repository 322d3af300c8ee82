"""Segments on their way into a remote store and out of it, on virtual time, with everything that a store does to them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.tiered.remote_segment import SegmentState
from tests.broker.small_node import partition_record
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering
from tests.storage.tiered.segments import bring_to

HOUR_MS = 3_600_000


@pytest.fixture
def tiering() -> Iterator[SmallTiering]:
    small = SmallTiering()
    yield small
    small.close()


def names(tiering: SmallTiering) -> list[str]:
    """The suffixes of what is stored, by segment."""
    return sorted(name.rpartition("/")[2][:20].lstrip("0").rjust(1, "0") + name[name.rindex(".") :] for name in tiering.bucket.content)


def copied(tiering: SmallTiering) -> list[int]:
    return [segment.start_offset for segment in tiering.remote.segments() if segment.state is SegmentState.COPY_FINISHED]


def test_closed_segments_are_copied_and_the_active_one_is_not(tiering: SmallTiering) -> None:
    tiering.add_segment(b"a", b"b")
    tiering.add_segment(b"c")
    tiering.node.append(TOPIC, b"active")

    tiering.run_for(2 * INTERVAL_MS)

    assert copied(tiering) == [0, 2]
    assert tiering.node.partition(TOPIC).log.highest_remote_offset == 2
    assert names(tiering) == [
        f"{offset}.{suffix}" for offset in (0, 2) for suffix in ("index", "leader-epochs", "log", "snapshot", "timeindex")
    ]


def test_copy_is_abandoned_when_the_former_leaders_copy_has_released_the_local_segment(tiering):
    """A retry would upload empty indexes, and read_committed consumers would then receive aborted records."""
    held = tiering.node.partition(TOPIC).log
    tiering.bucket.refusal = "403"
    tiering.add_segment(b"a")
    tiering.add_segment(b"b")
    tiering.run_for(2 * INTERVAL_MS)
    (started,) = tiering.remote.segments()
    bring_to(tiering.remote, replace(started, segment_id=bytes(range(16))), SegmentState.COPY_FINISHED)
    held.highest_remote_offset = 0
    held.remove_segments([held.segments.first])

    tiering.bucket.refusal = None
    tiering.run_for(60_000)

    finished = [one for one in tiering.remote.segments() if one.state is SegmentState.COPY_FINISHED]
    assert [one.start_offset for one in finished] == [0, 1]
    assert tiering.tiered.parts.counts.copied_bytes[TOPIC] == finished[1].size


def test_local_segments_are_not_released_while_the_store_refuses(tiering: SmallTiering) -> None:
    """Expired credentials, or a bucket that is gone."""
    tiering.bucket.refusal = "403: the security token has expired"
    tiering.add_segment(b"a")

    tiering.run_for(HOUR_MS)

    held = tiering.node.partition(TOPIC).log
    assert (held.highest_remote_offset, copied(tiering)) == (-1, [])
    # A store that is away for long is asked less often, and leaves one record behind, not one for every attempt.
    assert 50 < tiering.bucket.puts_count < 200
    assert len(tiering.remote.segments()) == 1

    tiering.bucket.refusal = None
    tiering.run_for(60_000)

    assert (held.highest_remote_offset, copied(tiering)) == (0, [0])


def test_lost_record_of_a_finished_copy_leads_to_another_copy_and_no_orphan(tiering: SmallTiering) -> None:
    tiering.metadata.fault_ratio = 1.0
    tiering.add_segment(b"a")
    tiering.run_for(10 * INTERVAL_MS)
    tiering.metadata.fault_ratio = 0.0

    tiering.run_for(5 * INTERVAL_MS)

    assert copied(tiering) == [0]
    assert len(tiering.remote.segments()) == 1
    assert len(tiering.bucket.content) == 5


def test_expired_segments_leave_the_store_after_the_log_start_has_passed_them() -> None:
    tiering = SmallTiering(configuration=LogConfiguration(remote_storage_enable=True, retention_ms=HOUR_MS))
    tiering.add_segment(b"a", b"b")
    tiering.run_for(HOUR_MS // 2)
    tiering.add_segment(b"c")
    tiering.run_for(HOUR_MS // 2 + 2 * INTERVAL_MS)

    assert copied(tiering) == [2]
    assert tiering.node.partition(TOPIC).log.log_start_offset == 2
    assert {name[0] for name in names(tiering)} == {"2"}
    tiering.close()


def test_node_that_leads_no_longer_copies_nothing_more(tiering: SmallTiering) -> None:
    tiering.bucket.refusal = "403: the security token has expired"
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    tiering.node.replay(partition_record(tiering.topic_id, leader=2, replicas=(1, 2), leader_epoch=1))
    tiering.bucket.refusal = None

    tiering.run_for(60_000)

    assert copied(tiering) == []
    assert tiering.bucket.content == {}


def test_follower_learns_what_its_leader_has_copied(tiering: SmallTiering) -> None:
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    held = tiering.node.partition(TOPIC).log
    held.highest_remote_offset = -1
    tiering.node.replay(partition_record(tiering.topic_id, leader=2, replicas=(1, 2), leader_epoch=1))

    tiering.run_for(2 * INTERVAL_MS)

    assert held.highest_remote_offset == 0


def test_segments_of_a_deleted_topic_are_deleted(tiering: SmallTiering) -> None:
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    assert tiering.bucket.content

    tiering.node.delete_topic(tiering.topic_id)
    tiering.run_for(2 * INTERVAL_MS)

    assert tiering.bucket.content == {}
    assert tiering.remote.segments() == []


def test_segments_go_where_remote_storage_is_disabled(tiering: SmallTiering) -> None:
    """KIP-950: `remote.storage.enable=false` is only taken with `remote.log.delete.on.disable=true`."""
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    tiering.node.log_configuration_by_topic[TOPIC] = LogConfiguration()
    tiering.set_remote_storage(is_enabled=False)

    tiering.run_for(2 * INTERVAL_MS)

    assert tiering.bucket.content == {}


def test_segments_are_copied_again_where_remote_storage_is_enabled_again(tiering: SmallTiering) -> None:
    """What was copied once and deleted with the setting must not let local segments go."""
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    partition = tiering.node.partition(TOPIC)
    enabled = partition.log.configuration
    tiering.set_remote_storage(is_enabled=False)
    partition.configure(LogConfiguration())
    tiering.run_for(2 * INTERVAL_MS)
    assert tiering.bucket.content == {}

    tiering.bucket.refusal = "403"
    tiering.set_remote_storage(is_enabled=True)
    partition.configure(enabled)
    tiering.run_for(2 * INTERVAL_MS)

    assert partition.log.highest_remote_offset == -1

    tiering.bucket.refusal = None
    tiering.run_for(60_000)

    assert (partition.log.highest_remote_offset, copied(tiering)) == (0, [0])


def test_segment_is_copied_after_the_copy_lag_without_another_write(tiering: SmallTiering) -> None:
    tiering.node.partition(TOPIC).configure(LogConfiguration(remote_storage_enable=True, remote_copy_lag_ms=4 * INTERVAL_MS))
    tiering.add_segment(b"a")

    tiering.run_for(3 * INTERVAL_MS)
    assert copied(tiering) == []
    tiering.run_for(3 * INTERVAL_MS)
    assert copied(tiering) == [0]


def test_nothing_more_is_copied_where_copying_is_disabled(tiering: SmallTiering) -> None:
    """KIP-950: what is there stays."""
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    configuration = LogConfiguration(remote_storage_enable=True, remote_log_copy_disable=True)
    tiering.node.partition(TOPIC).configure(configuration)
    tiering.add_segment(b"b")

    tiering.run_for(5 * INTERVAL_MS)

    assert copied(tiering) == [0]


def test_copies_keep_to_the_quota() -> None:
    tiering = SmallTiering(settings={"remote.log.manager.copy.max.bytes.per.second": "1000"})
    for _ in range(20):
        tiering.add_segment(bytes(1_000))

    tiering.run_for(10_000)

    # Each is a little more than a thousand bytes, and the first goes at once.
    assert 5 <= len(copied(tiering)) <= 12
    tiering.close()


def test_node_that_stops_begins_nothing_more(tiering: SmallTiering) -> None:
    """It hands over its leaderships for a while yet, and would wait for ever for what nobody ends."""
    tiering.run_for(INTERVAL_MS)
    tiering.tiered.close()
    tiering.add_segment(b"a")

    tiering.run_for(5 * INTERVAL_MS)

    assert (tiering.remote.segments(), tiering.bucket.puts_count) == ([], 0)


def test_log_begins_where_the_store_does_after_its_start_was_forgotten(tiering: SmallTiering) -> None:
    """The last leader has expired a segment and crashed, and the log start that is remembered lies before it."""
    for value in (b"a", b"b", b"c"):
        tiering.add_segment(value)
    tiering.run_for(2 * INTERVAL_MS)
    held = tiering.node.partition(TOPIC).log
    held.remove_segments(list(held.segments)[:2])
    expired = tiering.remote.segments()[0]
    bring_to(tiering.remote, expired, SegmentState.DELETE_STARTED, SegmentState.DELETE_FINISHED)
    assert (held.log_start_offset, held.local_log_start_offset) == (0, 2)

    tiering.run_for(2 * INTERVAL_MS)

    assert (held.log_start_offset, copied(tiering)) == (1, [1, 2])
