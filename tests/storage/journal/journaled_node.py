"""Log directories on a simulated disk, whose rounds and retirements a test runs by hand."""

import random

from odradek.base.clock import ManualClock
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.directories.log_directories import LogDirectories
from odradek.storage.directories.meta_properties import MetaProperties, write_meta_properties
from odradek.storage.journal.layout import NAME_PREFIX
from tests.simulator.machine.disk import CrashKind, SimulatedDisk
from tests.storage.linear_scan import LinearScan

ORDERS = TopicPartition("orders", 0)
ORDERS_ID = Uuid(b"orders".ljust(16, b"."))


class JournaledNode:
    def __init__(self, paths=("/data",), configuration=None):
        self.clock = ManualClock()
        self.disk = SimulatedDisk(self.clock.now_ms)
        self.paths = paths
        self.configuration = configuration or LogConfiguration()
        self._rng = random.Random(1)
        filesystem = self.disk.mount()
        for number, path in enumerate(paths):
            filesystem.make_directories(path)
            meta = MetaProperties(cluster_id="journaled", node_id=1, directory_id=Uuid(bytes(15) + bytes([200 + number])))
            write_meta_properties(filesystem, path, meta, 0)
        self.disk.settle()

    def start(self, faults=None):
        """Open the logs and run the first rounds, as a broker does before it serves."""
        self.filesystem = self.disk.mount(faults)
        self.logs = LogDirectories.open(self.filesystem, self.paths, self.clock, self._rng, node_id=1)
        self.journals = list(self.logs.journals.values())
        for journal in self.journals:
            journal.backlog.on_waiting = lambda: None
        self.logs.open_existing(lambda topic: self.configuration)
        self.sync()
        return self

    def restart(self, kind=CrashKind.POWER, seed=0):
        self.disk.crash(kind, random.Random(seed))
        return self.start()

    def create(self, partition=ORDERS, topic_id=ORDERS_ID):
        return self.logs.create(partition, topic_id, self.configuration)

    def append(self, *values, partition=ORDERS, epoch=0, gap=0):
        """Append a batch for each value, as a follower does."""
        held = self.logs.get(partition)
        for value in values:
            record = Record(timestamp=1, value=value)
            held.append_as_follower(encode_batch([record], base_offset=held.log_end_offset + gap, leader_epoch=epoch))

    def sync(self):
        """Run one round of each journal that has work."""
        for journal in self.journals:
            if journal.is_round_due:
                begun = journal.begin_round()
                begun.run()
                journal.end_round(begun)

    def retire(self):
        for journal in self.journals:
            retirement = journal.begin_retirement()
            assert all([retirement.prepare(backlog) for backlog in retirement.logs])  # noqa: C419
            retirement.flushes.run()
            assert retirement.flushes.end() == []
            assert journal.release_files(retirement)
            retirement.remove()
            journal.end_retirement(retirement)

    def records(self, partition=ORDERS):
        """The values of a log by offset."""
        held = self.logs.get(partition)
        batches = [] if held is None else LinearScan(held).batches
        return {batch.base_offset: batch.records[0].value for batch in batches if batch.base_offset >= held.log_start_offset}

    def journal_names(self):
        return [name for path in self.paths for name in self.filesystem.list_names(path) if name.startswith(NAME_PREFIX)]
