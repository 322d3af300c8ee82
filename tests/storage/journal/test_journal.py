"""What a round costs, what bounds the journal, and what a replay restores or leaves alone."""

import random

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.clean_shutdown import write_clean_shutdown
from odradek.storage.journal.backlog import DIRECTORY_BYTES_MAX, LOG_BYTES_MAX
from odradek.storage.journal.journal import JOURNAL_BYTES_MAX
from odradek.storage.journal.layout import NAME_PREFIX
from odradek.storage.log.log import Log
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.disk_operations import SYNCS
from tests.storage.building import batch
from tests.storage.journal.journaled_node import ORDERS, ORDERS_ID, JournaledNode

FIRST_SEGMENT = "/data/orders-0/00000000000000000000.log"


@pytest.fixture
def node():
    started = JournaledNode().start()
    started.create()
    return started


def synced_paths(node):
    """Run a round, and return what it has synced."""
    steps = node.disk.start_journal()
    node.sync()
    node.disk.stop_journal()
    return [step.path for step in steps if step.operation in SYNCS]


def test_round_takes_one_sync_whatever_the_number_of_partitions(node):
    partitions = [TopicPartition("orders", index) for index in range(1, 301)]
    node.append(b"creates the file")
    node.sync()
    for partition in partitions:
        node.create(partition)
        node.append(b"value", partition=partition)

    assert synced_paths(node) == [f"/data/{node.journal_names()[0]}"]

    for seed in range(3):
        node.restart(seed=seed)
        assert [node.records(partition) for partition in partitions] == [{0: b"value"}] * len(partitions)


def test_large_write_is_synced_in_its_segment_and_not_written_twice(node):
    node.append(bytes(LOG_BYTES_MAX))
    node.sync()
    node.append(bytes(LOG_BYTES_MAX))

    assert synced_paths(node) == [FIRST_SEGMENT]
    assert node.journal_names() == []
    assert len(node.restart().records()) == 2


def test_ended_round_does_not_keep_the_space_of_a_deleted_segment(node):
    (journal,) = node.journals
    node.append(bytes(LOG_BYTES_MAX))
    last_round = journal.begin_round()
    last_round.run()
    journal.end_round(last_round)

    node.logs.get(ORDERS).truncate_fully_and_start_at(1)
    node.logs.deletions.remove_due(node.clock.now_ms() + 3_600_000)

    assert node.disk.used_bytes < LOG_BYTES_MAX


def test_backlog_of_a_stalled_disk_is_bounded(node):
    (journal,) = node.journals
    partitions = [TopicPartition("orders", index) for index in range(1, 61)]
    for partition in partitions:
        node.create(partition)
        node.append(bytes(LOG_BYTES_MAX - 1_000), partition=partition)

    assert sum(len(part) for backlog in journal.backlog.logs for part in backlog.parts or ()) < DIRECTORY_BYTES_MAX

    node.sync()
    node.restart()
    assert all(node.records(partition) for partition in partitions)


def test_full_journal_grows_no_further_until_it_is_retired(node):
    (journal,) = node.journals
    node.append(b"first")
    node.sync()
    journal.size = JOURNAL_BYTES_MAX
    node.append(b"second")
    assert FIRST_SEGMENT in synced_paths(node)

    node.retire()
    node.append(b"third")

    assert FIRST_SEGMENT not in synced_paths(node)
    assert node.restart().records() == {0: b"first", 1: b"second", 2: b"third"}


def test_records_that_fit_are_synced_in_their_segment_when_the_journal_does_not(node):
    node.append(b"value")
    node.disk.capacity_bytes = node.disk.used_bytes

    node.sync()
    assert node.logs.get(ORDERS).tail.promised_end() == 0
    node.sync()
    assert node.logs.get(ORDERS).tail.promised_end() == 1

    assert node.restart().records() == {0: b"value"}


def test_retirement_erases_the_journal_and_keeps_its_records(node):
    node.append(b"value")
    node.sync()

    node.retire()

    assert node.journal_names() == []
    assert node.restart().records() == {0: b"value"}


def test_clean_shutdown_leaves_only_kafkas_files(node):
    node.append(b"first", b"second")
    node.sync()
    node.logs.get(ORDERS).truncate_to(1)

    node.logs.close()

    assert node.journal_names() == []


@pytest.mark.parametrize("seed", range(20))
def test_torn_segments_that_the_journal_restores_are_not_reported_as_lost(seed):
    node = JournaledNode(configuration=LogConfiguration(segment_bytes=4_000)).start()
    node.create()
    values = [str(number).encode() * 300 for number in range(30)]
    node.append(*values)
    node.sync()

    node.restart(seed=seed)

    assert list(node.records().values()) == values
    assert node.logs.truncated_files == {}
    assert node.logs.get(ORDERS).hole_offset is None


def test_truncated_records_do_not_return_from_the_journal(node):
    node.append(b"kept", b"divergent", b"divergent too")
    node.sync()
    node.logs.get(ORDERS).truncate_to(1)

    assert node.restart(CrashKind.PROCESS).records() == {0: b"kept"}
    assert node.restart(CrashKind.POWER).records() == {0: b"kept"}


def test_replica_that_returns_gets_no_records_of_its_former_log(node):
    node.append(b"former", b"former too")
    node.sync()
    node.logs.delete_async(ORDERS)
    node.create()
    node.append(b"new")
    node.sync()

    assert node.restart().records() == {0: b"new"}


def test_record_after_a_clean_start_is_restored_although_its_files_look_unchanged(node):
    node.append(b"first")
    node.logs.close()
    node.start()
    size = node.filesystem.size(FIRST_SEGMENT)
    node.append(b"second")
    node.sync()
    node.filesystem.open(FIRST_SEGMENT).truncate(size)

    assert node.restart(CrashKind.PROCESS).records() == {0: b"first", 1: b"second"}


def test_record_after_a_truncation_into_a_gap_is_restored():
    for seed in range(30):
        node = JournaledNode(configuration=LogConfiguration(segment_bytes=400)).start()
        node.create()
        node.append(b"first")
        node.append(b"after a gap", gap=5)
        node.logs.get(ORDERS).truncate_to(4)
        node.restart(CrashKind.PROCESS)
        node.append(bytes(200), bytes(200))
        node.sync()

        assert node.restart(seed=seed).records() == {0: b"first", 1: bytes(200), 2: bytes(200)}, f"seed {seed}"


@pytest.mark.parametrize("has_stopped_cleanly", [False, True])
def test_journal_is_not_applied_to_a_log_that_another_program_has_continued(node, has_stopped_cleanly):
    """Apache Kafka ignores the journal, and may truncate the log and append to it before the directory comes back."""
    node.append(b"kept", b"divergent", b"divergent too")
    node.sync()
    node.disk.crash(CrashKind.PROCESS, random.Random(0))
    filesystem = node.disk.mount()
    foreign = Log.open(filesystem, "/data/orders-0", ORDERS, LogConfiguration(), node.clock)
    foreign.truncate_to(1)
    if not has_stopped_cleanly:
        foreign.append(batch(b"of a later leader"), 1, node.clock.now_ms())
    foreign.close()
    if has_stopped_cleanly:
        write_clean_shutdown(filesystem, "/data", 7)

    node.restart(CrashKind.PROCESS)

    assert node.records() == ({0: b"kept"} if has_stopped_cleanly else {0: b"kept", 1: b"of a later leader"})


def test_log_whose_replay_does_not_fit_keeps_its_journal_and_opens_later(node):
    node.append(b"value" * 1_000)
    node.sync()
    node.filesystem.open(FIRST_SEGMENT).truncate(0)
    node.disk.capacity_bytes = node.disk.used_bytes + 1_000

    node.restart(CrashKind.PROCESS)
    assert node.logs.get(ORDERS) is None
    node.logs.close()
    node.disk.capacity_bytes = 1 << 30

    assert node.start().records() == {0: b"value" * 1_000}


def test_corrupt_round_is_reported_and_kept_and_the_later_rounds_are_restored(node, caplog):
    other = TopicPartition("orders", 1)
    node.create(other)
    node.append(b"corrupted")
    node.sync()
    node.append(b"later", partition=other)
    node.sync()
    node.disk.crash(CrashKind.PROCESS, random.Random(0))
    filesystem = node.disk.mount()
    (path,) = [f"/data/{name}" for name in filesystem.list_names("/data") if name.startswith(NAME_PREFIX)]
    corrupt = filesystem.read_bytes(path).replace(b"corrupted", b"Corrupted")
    filesystem.write_bytes(path, corrupt, sync=True)
    filesystem.remove_tree("/data/orders-1")

    node.restart(CrashKind.PROCESS)
    node.retire()

    assert node.records(other) == {0: b"later"}
    assert [record.path for record in caplog.records if record.levelname == "ERROR"] == [path]
    assert node.filesystem.read_bytes(f"{path}.corrupt") == corrupt


@pytest.mark.parametrize("seed", range(8))
def test_topic_id_survives_a_power_loss_after_another_program_has_stopped_cleanly(node, seed):
    node.append(b"first")
    node.sync()
    node.disk.crash(CrashKind.PROCESS, random.Random(0))
    filesystem = node.disk.mount()
    filesystem.fsync(FIRST_SEGMENT)
    write_clean_shutdown(filesystem, "/data", 7)
    node.restart(CrashKind.PROCESS)

    node.restart(seed=seed)

    assert (node.logs.get(ORDERS).topic_id, node.records()) == (ORDERS_ID, {0: b"first"})


def test_lost_topic_id_is_restored_from_the_journal(node):
    node.append(b"flushed")
    node.sync()
    node.retire()
    node.append(b"journaled")
    node.sync()
    node.disk.crash(CrashKind.POWER, random.Random(0))
    node.disk.mount().write_bytes("/data/orders-0/partition.metadata", b"", sync=True)

    node.start()

    assert (node.logs.get(ORDERS).topic_id, node.records()) == (ORDERS_ID, {0: b"flushed", 1: b"journaled"})
