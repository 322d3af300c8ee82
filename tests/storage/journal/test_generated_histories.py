"""Generated histories of a journal's logs, with crashes inside every step, compared with a dictionary of what was acknowledged."""

import random
from contextlib import suppress
from dataclasses import dataclass, field, replace

import pytest

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.directories.checkpoints import Checkpoint
from odradek.storage.files.disk_steps import next_call
from odradek.storage.journal.backlog import LOG_BYTES_MAX
from tests.sampling import random_seed
from tests.simulator.machine.disk import CAPACITY_BYTES_DEFAULT, CrashKind, MachineCrashed
from tests.simulator.machine.disk_faults import CrashBefore
from tests.storage.journal.journaled_node import JournaledNode

PARTITIONS = [TopicPartition("orders", 0), TopicPartition("orders", 1), TopicPartition("prices", 0)]
LIVES = 8
STEPS_PER_LIFE_MAX = 50


@dataclass
class Expected:
    topic_id: Uuid
    records: dict[int, bytes] = field(default_factory=dict)
    # Everything below it was acknowledged, or could have been.
    durable_end: int = 0
    log_start: int = 0
    # Truncated values. They may return only until a later record is durable.
    truncated: set[bytes] = field(default_factory=set)
    forbidden: set[bytes] = field(default_factory=set)


class History:
    def __init__(self, seed, *, has_threads=False):
        """With `has_threads`, other steps run between the syncs of a truncation, and between those that forget the deleted logs."""
        self.has_threads = has_threads
        self.rng = rng = random.Random(seed)
        configuration = LogConfiguration(segment_bytes=rng.choice((300, 3_000, 1 << 30)))
        self.node = JournaledNode(rng.choice((("/data",), ("/one", "/two"))), configuration)
        self.expected = {}
        self.values_count = 0
        self.steps = {
            self.append: 14,
            self.begin_round: 5,
            self.finish_round: 5,
            self.create: 2,
            self.begin_retirement: 0.7,
            self.finish_retirement: 0.7,
        }
        rare = (self.append_large, self.truncate, self.restart_log, self.delete, self.move, self.flush, self.delete_records)
        self.steps |= {step: rng.choice((0, 0.5, 2)) for step in (*rare, self.fill_disk, self.switch_caching)}
        if has_threads:
            self.steps |= {self.run_call: 12, self.forget_former_logs: 1, self.write_checkpoints: 1}

    def run(self):
        for _ in range(LIVES):
            self.live()
            self.node.disk.crash(self.rng.choice((CrashKind.POWER, CrashKind.POWER, CrashKind.PROCESS)), self.rng)
            self.node.disk.capacity_bytes = CAPACITY_BYTES_DEFAULT

    def live(self):
        rng = self.rng
        self.rounds, self.retirements, self.calls = {}, {}, []
        with suppress(MachineCrashed):
            self.node.start(CrashBefore(rng.choice((rng.randrange(150), rng.randrange(600), 10**9)), written_ratio=rng.random()))
            self.check_recovered()
            for journal in self.node.journals:
                journal.backlog.submit_call = lambda call, on_done: self.calls.append((call, on_done))
            for step in rng.choices(list(self.steps), list(self.steps.values()), k=rng.randrange(STEPS_PER_LIFE_MAX)):
                with suppress(StorageFailure):
                    step(rng.choice(PARTITIONS), rng.choice(self.node.journals))
                self.note_durable()
            if rng.random() < 0.1:
                self.node.logs.close()

    def check_recovered(self):
        for partition in PARTITIONS:
            held, expected = self.node.logs.get(partition), self.expected.get(partition)
            if held is not None and (expected is None or held.topic_id != expected.topic_id):
                # A broker finds that out from the metadata.
                self.node.logs.delete_async(partition)
                held = None
            if expected is None:
                continue
            if held is not None and held.hole_offset is not None:
                held.truncate_to(held.hole_offset)
                held.hole_offset = None
            found = self.node.records(partition)
            promised = {offset: value for offset, value in expected.records.items() if expected.log_start <= offset < expected.durable_end}
            assert {offset: found.get(offset) for offset in promised} == promised
            assert not expected.forbidden & set(found.values())
            if held is None:
                del self.expected[partition]
                continue
            assert not held.tail.is_sync_pending()
            expected.records, expected.truncated = found, set()
            expected.durable_end = min(expected.durable_end, held.log_end_offset)
        self.note_durable()

    def note_durable(self):
        for partition, expected in self.expected.items():
            held = self.node.logs.get(partition)
            tail = held.tail
            if tail.is_synced and not held.is_offline and tail.durable_end_offset > expected.durable_end:
                expected.durable_end = tail.durable_end_offset
                if expected.records and expected.durable_end > max(expected.records):
                    expected.forbidden |= expected.truncated

    def log(self, partition):
        held = self.node.logs.get(partition)
        if held is None or partition not in self.expected:
            raise StorageFailure("there is no such log")
        if held.is_truncating and self.rng.random() < 0.9:
            raise StorageFailure("a follower waits for the truncation")
        held.finish_cut()
        return held

    def run_call(self, partition, journal):
        if self.calls:
            call, on_done = self.calls.pop(self.rng.randrange(len(self.calls)))
            try:
                call()
            except (OSError, StorageFailure) as error:
                on_done(error)
            else:
                on_done(None)

    def forget_former_logs(self, partition, journal):
        def advance(error):
            call = next_call(steps, error)
            if call is not None:
                self.calls.append((call, advance))

        steps = self.node.logs.forget_former_logs()
        advance(None)

    def write_checkpoints(self, partition, journal):
        for checkpoint in Checkpoint:
            self.node.logs.checkpoints.write(checkpoint)

    def create(self, partition, journal):
        if self.node.logs.get(partition) is None:
            # The same id is a replica that returns to this broker.
            topic_id = Uuid(self.rng.choice((partition.topic.encode().ljust(16, b"."), self.rng.randbytes(16))))
            self.node.create(partition, topic_id)
            self.expected[partition] = Expected(topic_id)

    def delete(self, partition, journal):
        self.log(partition)
        del self.expected[partition]
        self.node.logs.delete_async(partition)

    def append(self, partition, journal, size=None):
        held = self.log(partition)
        self.values_count += 1
        value = str(self.values_count).encode().ljust(size or self.rng.choice((5, 150, 700)), b".")
        # A follower of a compacted log gets gaps.
        gap = self.rng.choice((0, 0, 0, 0, 3))
        offset = held.log_end_offset + gap
        epoch = max(held.leader_epochs.latest_epoch, 0) + self.rng.choice((0, 0, 0, 1))
        self.node.append(value, partition=partition, epoch=epoch, gap=gap)
        self.expected[partition].records[offset] = value

    def append_large(self, partition, journal):
        self.append(partition, journal, LOG_BYTES_MAX)

    def truncate(self, partition, journal):
        held = self.log(partition)
        offset = self.rng.randint(max(held.log_start_offset, held.log_end_offset - 8), held.log_end_offset)
        self.forget_from(partition, offset)
        held.truncate_to(offset, is_waiting=not self.has_threads)

    def restart_log(self, partition, journal):
        held = self.log(partition)
        self.forget_from(partition, 0)
        offset = self.expected[partition].log_start = self.rng.randint(0, held.log_end_offset + 5)
        held.truncate_fully_and_start_at(offset, is_waiting=not self.has_threads)

    def forget_from(self, partition, offset):
        expected = self.expected[partition]
        expected.durable_end = min(expected.durable_end, offset)
        expected.truncated |= {expected.records.pop(later) for later in list(expected.records) if later >= offset}

    def delete_records(self, partition, journal):
        held, expected = self.log(partition), self.expected[partition]
        held.advance_high_watermark(int(held.tail.promised_end()))
        offset = self.rng.randint(held.log_start_offset, held.high_watermark)
        expected.log_start = max(expected.log_start, offset)
        held.delete_records_before(offset)
        self.node.logs.checkpoints.write(Checkpoint.LOG_STARTS)

    def move(self, partition, journal):
        held, logs = self.log(partition), self.node.logs
        if logs.directory_of(partition) is journal.directory or self.node.disk.capacity_bytes < CAPACITY_BYTES_DEFAULT:
            return
        copy = logs.copy_to(journal.directory, partition)
        try:
            logs.go_on_in(journal.directory, partition, copy)
        except MachineCrashed:
            self.resolve_interrupted_move(held.topic_partition, journal.directory.path)
            raise

    def resolve_interrupted_move(self, partition, target):
        """A crash between the two renames leaves two logs, and the operator keeps the new one. The kernel has time to write it all."""
        filesystem = self.node.disk.mount()
        if filesystem.exists(f"{target}/{partition}"):
            for path in set(self.node.paths) - {target}:
                filesystem.remove_tree(f"{path}/{partition}")
        self.node.disk.settle()

    def flush(self, partition, journal):
        self.log(partition).flush()
        self.node.logs.checkpoints.write(Checkpoint.RECOVERY_POINTS)

    def switch_caching(self, partition, journal):
        held = self.log(partition)
        held.configuration = replace(held.configuration, is_write_cached=not held.configuration.is_write_cached)

    def fill_disk(self, partition, journal):
        disk = self.node.disk
        is_full = disk.capacity_bytes < CAPACITY_BYTES_DEFAULT
        disk.capacity_bytes = CAPACITY_BYTES_DEFAULT if is_full else disk.used_bytes + self.rng.choice((0, 300, 3_000))

    def begin_round(self, partition, journal):
        if journal.is_round_due:
            self.rounds[journal] = journal.begin_round()

    def finish_round(self, partition, journal):
        if journal in self.rounds:
            ended = self.rounds.pop(journal)
            ended.run()
            journal.end_round(ended)

    def begin_retirement(self, partition, journal):
        if journal not in self.retirements:
            retirement = journal.begin_retirement()
            if all(retirement.prepare(backlog) for backlog in retirement.logs):
                self.retirements[journal] = retirement

    def finish_retirement(self, partition, journal):
        if journal in self.retirements:
            retirement = self.retirements.pop(journal)
            retirement.flushes.run()
            if not retirement.flushes.end() and journal.release_files(retirement):
                retirement.remove()
                journal.end_retirement(retirement)


def test_power_losses_keep_every_durable_record_and_restore_no_truncated_one():
    run_histories(random_seed(), 150)


def test_nothing_is_appended_below_a_recovery_point_that_a_full_disk_kept_from_being_lowered():
    History(1_864_840_672).run()


def test_gap_below_the_log_start_offset_truncates_nothing():
    History(1_903_982_483).run()


def test_writes_that_were_cached_for_a_moment_are_durable_with_the_next_round():
    History(101_536).run()


@pytest.mark.slow
def test_many_more_histories():
    run_histories(random_seed(), 3_000)


def run_histories(first_seed, count):
    for seed in range(first_seed, first_seed + count):
        try:
            History(seed, has_threads=seed % 2 == 0).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
