"""The share coordinator's snapshots and pruning: a reload from the pruned log always gives the same state."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.coordinator.record import decode_record
from odradek.coordinator.shard import Moment
from odradek.coordinator.share.records import RECORD_TYPES
from odradek.coordinator.share.shard import ShareCoordinatorSettings, ShareShard
from odradek.coordinator.share.state import ShareKey, StateBatch, StateUpdate
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE
from odradek.protocol.internal_records.metadata import PartitionRecord, TopicRecord

TOPIC_ID = b"t" * 16
KEYS = [ShareKey(group, TOPIC_ID, 0) for group in "ab"]
INTERVAL_MS = 300_000


def image_with_topic():
    delta = MetadataDelta(EMPTY_IMAGE)
    delta.replay(TopicRecord(name="jobs", topic_id=TOPIC_ID))
    delta.replay(PartitionRecord(partition_id=0, topic_id=TOPIC_ID, replicas=[1], isr=[1], leader=1))
    return delta.apply(1, 1)


class Coordinator:
    """A shard and its log of encoded records."""

    def __init__(self, log=(), log_start=0, image=None):
        self.log, self.log_start, self.now = list(log), log_start, Moment(1, 1)
        self.shard = ShareShard(ShareCoordinatorSettings(updates_per_snapshot=2))
        gatherer = self.shard.gatherer()
        for offset in range(log_start, len(log)):
            gatherer.take((offset, *log[offset]))
        for offset, key, value in gatherer.others():
            self.shard.replay(decode_record(RECORD_TYPES, key, value), offset=offset, producer_id=-1)
        self.apply(self.shard.on_loaded(image or image_with_topic(), self.now))

    def apply(self, outcome):
        for record in outcome.records:
            self.shard.replay(record, offset=len(self.log), producer_id=-1)
            self.log.append((record.encoded_key(), record.encoded_value()))
        for effect in outcome.effects:
            self.log_start = effect.offset

    def write(self, key, start_offset, *batches):
        self.apply(self.shard.write(1, key, StateUpdate(-1, -1, start_offset, 0, batches), self.now))

    def pass_interval(self):
        self.now = Moment(self.now.wall_ms + INTERVAL_MS, self.now.monotonic_ms + INTERVAL_MS)
        while self.shard.next_deadline_ms() <= self.now.monotonic_ms:
            for outcome in self.shard.act_on_time(self.now):
                self.apply(outcome)

    def states(self):
        return [self.shard.summarize(1, key).responses[0][1].value for key in KEYS]


def initialized():
    coordinator = Coordinator()
    for key in KEYS:
        coordinator.apply(coordinator.shard.initialize(1, key, 1, 0, coordinator.now))
    return coordinator


@given(
    st.lists(
        st.tuples(st.sampled_from(["write"] * 4 + ["wait"] * 3 + ["read", "reset", "delete"]), st.sampled_from(KEYS), st.integers(0, 9))
    )
)
def test_reload_from_the_pruned_log_gives_the_same_state(steps):
    coordinator = initialized()
    shard = coordinator.shard
    for action, key, number in steps:
        if action == "write":
            coordinator.write(key, number // 2 - 1, StateBatch(number, number + 2, number % 3 * 2, number % 2 + 1))
        elif action == "wait":
            coordinator.pass_interval()
        elif action == "read":
            coordinator.apply(shard.read(1, key, number, coordinator.now))
        else:
            coordinator.apply(shard.delete(1, key) if action == "delete" else shard.initialize(1, key, 1, number, coordinator.now))

    assert Coordinator(coordinator.log, coordinator.log_start).states() == coordinator.states()


def test_idle_partition_does_not_prevent_pruning_and_an_idle_shard_writes_nothing():
    coordinator = initialized()
    for offset in range(10):
        coordinator.write(KEYS[1], offset)
    for _ in range(3):
        coordinator.pass_interval()
    size = len(coordinator.log)
    coordinator.pass_interval()

    assert (len(coordinator.log), coordinator.log_start) == (size, size - len(KEYS))


def test_delayed_write_does_not_lower_the_start_offset():
    coordinator = initialized()
    coordinator.write(KEYS[0], 8)
    coordinator.write(KEYS[0], 3, StateBatch(3, 9, 0, 1))

    assert coordinator.states()[0][1:3] == (8, (StateBatch(8, 9, 0, 1),))


def test_delayed_write_does_not_lower_the_count_of_complete_records():
    coordinator = initialized()
    for count in (5, 2):
        coordinator.apply(coordinator.shard.write(1, KEYS[0], StateUpdate(-1, -1, 0, count, ()), coordinator.now))

    assert coordinator.states()[0].delivery_complete_count == 5


def test_topic_deleted_while_unloaded_loses_its_state():
    assert len(Coordinator(initialized().log, image=EMPTY_IMAGE).shard) == 0


@pytest.mark.parametrize("history", ["reset", "deleted", "deleted, moved", "deleted, pruned, moved"])
def test_replaced_state_accepts_no_write_until_a_leader_has_read_it(history):
    coordinator, key = initialized(), KEYS[0]
    coordinator.apply(coordinator.shard.read(1, key, 0, coordinator.now))
    if "deleted" in history:
        coordinator.apply(coordinator.shard.delete(1, key))
    if "pruned" in history:
        for _ in range(3):
            coordinator.pass_interval()
    if "moved" in history:
        coordinator = Coordinator(coordinator.log, coordinator.log_start)
    coordinator.apply(coordinator.shard.initialize(1, key, 1, -1, coordinator.now))
    reloaded = Coordinator(coordinator.log)

    def start_offset_after_writing(offset):
        reloaded.apply(reloaded.shard.write(1, key, StateUpdate(1, 0, offset, 0, ()), reloaded.now))
        return reloaded.states()[0].start_offset

    assert start_offset_after_writing(19) == -1
    reloaded.apply(reloaded.shard.read(1, key, 0, reloaded.now))
    assert start_offset_after_writing(3) == 3
