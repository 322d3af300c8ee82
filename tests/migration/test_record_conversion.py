"""`odradek migrate records`. kafka-python writes the old messages, and reads them before and after the conversion."""

import itertools
import os
import random
import struct
from contextlib import suppress

import pytest
from kafka.record.legacy_records import LegacyRecordBatchBuilder
from kafka.record.memory_records import MemoryRecords

from odradek.migration import record_conversion
from odradek.migration.record_conversion import RecordConversion
from odradek.records.batch import iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from odradek.storage.files.filesystem import RealFileSystem
from tests.migration.recorded import SEGMENT, files_under
from tests.sampling import random_seed
from tests.simulator.machine.disk import CrashKind, MachineCrashed, SimulatedDisk
from tests.simulator.machine.disk_faults import CrashBefore
from tests.simulator.machine.disk_operations import CHANGES
from tests.support.shell_line import run_line

COMMAND = "odradek migrate records -c server.properties"


def old_messages(offsets, magic=1, codec=Codec.NONE):
    builder = LegacyRecordBatchBuilder(magic, int(codec), 1 << 24)
    shift = offsets[0] if magic == 1 and codec is not Codec.NONE else 0
    for offset in offsets:
        key = b"key %d" % offset if offset % 3 else None
        value = b"value %d" % offset if offset % 5 else None
        builder.append(offset - shift, timestamp=1_000 + offset % 7, key=key, value=value)
    data = bytes(builder.build())
    return data if codec is Codec.NONE else struct.pack(">q", offsets[-1]) + data[8:]


def new_batch(offset, leader_epoch):
    return encode_batch([Record(0, 2_000, None, b"new")], base_offset=offset, leader_epoch=leader_epoch)


def batches_in(data):
    batches = []
    for batch in iter(MemoryRecords(data).next_batch, None):
        assert batch.validate_crc()
        batches.append([(record.offset, record.timestamp or -1, record.key, record.value) for record in batch])
    return batches


@pytest.fixture
def segment(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "server.properties").write_text(f"log.dirs={tmp_path}/data\n")
    (tmp_path / "data/orders-0").mkdir(parents=True)
    return tmp_path / "data/orders-0" / SEGMENT


@pytest.mark.parametrize(("magic", "codec"), [*itertools.product([0, 1], [Codec.NONE, Codec.GZIP, Codec.SNAPPY]), (1, Codec.LZ4)])
def test_records_and_batch_boundaries_are_unchanged(segment, monkeypatch, magic, codec):
    monkeypatch.setattr(record_conversion, "_BLOCK_BYTES", 100)
    old = b"".join(old_messages([first, first + 1, first + 4], magic, codec) for first in range(2, 1_000, 10))
    segment.write_bytes(old + new_batch(1_000, 3))
    segment.chmod(0o640)
    os.utime(segment, (5_000, 5_000))

    assert run_line(COMMAND).code == 0

    converted = segment.read_bytes()
    assert batches_in(converted) == batches_in(old + new_batch(1_000, 3))
    assert (segment.stat().st_mtime, segment.stat().st_mode & 0o777) == (5_000, 0o640)
    batches = list(iterate_batches(converted))
    assert {(header.magic, header.codec(), header.partition_leader_epoch) for _, header in batches[:-1]} == {(2, codec, 0)}
    entries = set(struct.iter_unpack(">ii", segment.with_suffix(".index").read_bytes()))
    assert set() < entries < {(header.last_offset(), position) for position, header in batches}
    assert "segments converted: 0" in run_line(COMMAND).out


def test_leader_epochs_never_decrease_after_a_downgraded_format(segment):
    segment.write_bytes(new_batch(0, 2) + old_messages([1]) + new_batch(2, 4))
    second = segment.with_name(f"{3:020}.log")
    second.write_bytes(old_messages([3]) + new_batch(4, 6))
    segment.with_name("leader-epoch-checkpoint").write_text("0\n1\n6 4\n")

    assert run_line(COMMAND).code == 0

    batches = iterate_batches(segment.read_bytes() + second.read_bytes())
    assert [header.partition_leader_epoch for _, header in batches] == [2, 2, 4, 4, 6]


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (old_messages([0, 1])[:-1] + b"?", "fails its checksum"),
        (old_messages([0, 1])[:-1], "invalid or incomplete"),
        (old_messages([1, 0]), "out of order"),
        (old_messages(range(20)), "maximum size"),
    ],
    ids=["corrupt", "torn", "unordered", "large"],
)
def test_segment_that_cannot_be_converted_is_unchanged_and_other_logs_are_converted(segment, tmp_path, monkeypatch, data, expected):
    monkeypatch.setattr(record_conversion, "SEGMENT_BYTES_MAX", 1_000)
    segment.write_bytes(data)
    (tmp_path / "data/orders-1").mkdir()
    (tmp_path / "data/orders-1" / SEGMENT).write_bytes(old_messages([0]))

    ran = run_line(COMMAND)

    assert ran.code == 1
    assert expected in ran.err
    assert "segments converted: 1, logs failed: 1" in ran.out
    assert files_under(RealFileSystem(), str(segment.parent)) == {str(segment): data}


def test_nothing_is_converted_while_the_broker_runs(segment, tmp_path):
    segment.write_bytes(old_messages([0]))
    lock = RealFileSystem().lock(f"{tmp_path}/data/.lock")

    assert "in use by a running broker" in run_line(COMMAND).err

    lock.release()
    assert segment.read_bytes() == old_messages([0])


def test_power_loss_at_any_step_leaves_a_whole_segment_and_no_wrong_index():
    seed = random_seed()
    print("seed", seed)
    rng = random.Random(seed)
    path = f"/orders-0/{SEGMENT}"
    index_path = path.replace(".log", ".index")
    start = SimulatedDisk(lambda: 0)
    start.mount().make_directories("/orders-0")
    start.mount().write_bytes(path, old_messages(range(100)), sync=True)
    start.mount().write_bytes(index_path, b"old one.", sync=True)
    start.settle()

    def converted(filesystem):
        RecordConversion(filesystem, lambda *_: None).convert_segment(path)
        return files_under(filesystem, "/orders-0")

    old = files_under(start.mount(), "/orders-0")
    new = converted(start.copy().mount())
    allowed = [(files[path], index) for files in (old, new) for index in (files[index_path], None)]
    for step in itertools.count():
        disk = start.copy()
        with suppress(MachineCrashed):
            converted(disk.mount(CrashBefore(step, written_ratio=0.5, only=CHANGES)))
            break
        for _ in range(10):
            crashed = disk.copy()
            crashed.crash(CrashKind.POWER, rng)
            found = files_under(crashed.mount(), "/orders-0")
            assert (found[path], found.get(index_path)) in allowed
            assert converted(crashed.mount()) == new
    assert step > 5
