"""A write that is interrupted at its worst point, or that comes from a replaced task, repeats no record."""

import asyncio
import os
import shutil
import time

import pytest

from odradek.connect.connectors import file_positions
from odradek.connect.connectors.clickhouse import ClickHouseSink
from odradek.connect.connectors.files import FileSink
from odradek.connect.connectors.jdbc.sink import JdbcSink
from odradek.connect.connectors.redis.sink import RedisSink
from odradek.connect.connectors.s3.archive import Archive
from odradek.connect.connectors.s3.bucket_watch import EXPIRY_S_MIN
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.core.sink_runs import committed_run, resume_offset, run_metadata
from odradek.connect.plugin.errors import PositionLost
from odradek.connect.plugin.positions import IfLost, PositionMoved, Run
from tests.connect.sinks.differences import record
from tests.connect.sinks.plain.targets import TARGETS, Servers
from tests.connect.sinks.resumed import resumed, write_resumed

RECORDS = [record(number, None, {"id": number}) for number in range(4)]


class Crash(BaseException):
    pass


@pytest.mark.parametrize(
    ("target_offset", "expected"),
    [(130, (130, 130, 130)), (98, (100, 100, 100)), (40, (40, 40, 100)), (None, (None, 7, 100))],
)
def test_a_sink_resumes_at_the_first_record_that_its_target_lacks(target_offset, expected):
    assert tuple(resume_offset(Run(1, 7, stored=98), 100, target_offset, if_lost) for if_lost in IfLost) == expected


def test_a_run_applies_only_to_the_offset_with_which_it_was_committed():
    metadata = run_metadata(run := Run(2**62 - 1, 3, 5, 9), "t", 6)
    assert (committed_run(metadata, 6), committed_run(metadata, 0), committed_run(run_metadata(None, "t", 6), 6)) == (run, None, None)


@pytest.mark.parametrize(("kind", "connector"), [("sqlite", JdbcSink), ("file", FileSink)])
@pytest.mark.parametrize("written", [0, 1])
def test_the_target_rejects_the_write_of_a_replaced_task(tmp_path, kind, connector, written):
    target = TARGETS[kind](Servers(tmp_path), "t")

    async def run():
        async with resumed(connector, target.config, RECORDS) as replaced:
            await replaced.write(RECORDS[:written])
            await asyncio.to_thread(write_resumed, connector, target.config, RECORDS)
            with pytest.raises(PositionMoved):
                await replaced.write(RECORDS[written:])

    asyncio.run(run())
    assert target.numbers() == [0, 1, 2, 3]


def test_rows_that_another_task_has_inserted_are_not_reported_as_duplicates(tmp_path):
    target = TARGETS["sqlite"](Servers(tmp_path), "t")
    target.sql("CREATE UNIQUE INDEX once ON t (id)")

    async def run():
        async with resumed(JdbcSink, target.config, RECORDS) as replaced:
            await asyncio.to_thread(write_resumed, JdbcSink, target.config, RECORDS)
            with pytest.raises(PositionMoved):
                await replaced.write(RECORDS)
            assert replaced.context.reported == []

    asyncio.run(run())


@pytest.mark.slow
@pytest.mark.skipif(TARGETS["mariadb"].missing_reason() is not None, reason="MariaDB is not installed")
def test_a_column_that_mysql_adds_in_a_batch_commits_no_row_without_its_position(tmp_path):
    with Servers(tmp_path) as servers:
        target = TARGETS["mariadb"](servers, "t")
        records = [RECORDS[0], record(1, None, {"id": 1, "added": 1}), record(2, None, {"id": "text"}), RECORDS[3]]
        run = write_resumed(JdbcSink, target.config | {"auto.evolve": "true"}, records)
        assert (target.numbers(), len(run.reported)) == ([0, 1, 3], 1)


@pytest.mark.parametrize(("appended_bytes", "has_neighbour"), [(0, False), (0, True), (13, False), (20, False), (20, True)])
def test_a_batch_whose_append_was_interrupted_is_completed(tmp_path, monkeypatch, appended_bytes, has_neighbour):
    target = TARGETS["file"](Servers(tmp_path), "t")

    def crash(output, content):
        if has_neighbour:
            target.add(-1)
        output.write(content[:appended_bytes])
        raise Crash

    write_resumed(FileSink, target.config, RECORDS[:1])
    with monkeypatch.context() as patch, pytest.raises(Crash):  # noqa: PT012
        patch.setattr(file_positions, "append", crash)
        write_resumed(FileSink, target.config, RECORDS[:3])
    if has_neighbour:
        target.add(-2)
    write_resumed(FileSink, target.config, RECORDS)
    assert sorted(target.numbers()) == [-2, -1] * has_neighbour + [0, 1, 2, 3]


def rotate(path, how):
    rotated = path.with_name(f"{path.name}.1")
    if how == "rename":
        path.rename(rotated)
    else:
        rotated.write_bytes(path.read_bytes())
        path.write_bytes(b"")
    return rotated


@pytest.mark.parametrize("how", ["rename", "copy"])
@pytest.mark.parametrize("appended_bytes", [0, 10, 20])
def test_a_rotation_after_a_crash_repeats_no_line(tmp_path, monkeypatch, how, appended_bytes):
    target = TARGETS["file"](Servers(tmp_path), "t")

    def crash(output, content):
        output.write(content[:appended_bytes])
        raise Crash

    write_resumed(FileSink, target.config, RECORDS[:1])
    with monkeypatch.context() as patch, pytest.raises(Crash):  # noqa: PT012
        patch.setattr(file_positions, "append", crash)
        write_resumed(FileSink, target.config, RECORDS[:3])
    rotated = rotate(target.path, how)
    write_resumed(FileSink, target.config, RECORDS)
    target.path.write_bytes(rotated.read_bytes() + target.path.read_bytes())
    assert target.numbers() == [0, 1, 2, 3]


@pytest.mark.parametrize("how", ["rename", "copy"])
def test_a_running_sink_follows_a_rotation(tmp_path, how):
    target = TARGETS["file"](Servers(tmp_path), "t")

    async def run():
        async with resumed(FileSink, target.config, RECORDS) as sink:
            await sink.write(RECORDS[:2])
            rotate(target.path, how).unlink()
            await sink.write(RECORDS[2:])
            await sink.flush()

    asyncio.run(run())
    assert target.numbers() == [2, 3]


@pytest.mark.parametrize("lost_bytes", [0, 3, 10, 20])
def test_a_power_loss_before_the_sync_of_a_batch_loses_and_repeats_no_line(tmp_path, monkeypatch, lost_bytes):
    target = TARGETS["file"](Servers(tmp_path), "t")
    write_resumed(FileSink, target.config, RECORDS[:1])

    def lose_power(descriptor):
        os.ftruncate(descriptor, os.fstat(descriptor).st_size - lost_bytes)
        raise Crash

    with monkeypatch.context() as patch, pytest.raises(Crash):  # noqa: PT012
        patch.setattr(os, "fsync", lose_power)
        write_resumed(FileSink, target.config, RECORDS[:3])
    write_resumed(FileSink, target.config, RECORDS)
    assert target.numbers() == [0, 1, 2, 3]


def test_a_file_that_is_restored_together_with_its_positions_fails_the_sink(tmp_path):
    (tmp_path / "live").mkdir()
    target = TARGETS["file"](Servers(tmp_path / "live"), "t")
    write_resumed(FileSink, target.config, RECORDS[:2])
    shutil.copytree(tmp_path / "live", tmp_path / "saved")

    async def run():
        async with resumed(FileSink, target.config, RECORDS) as sink:
            await sink.write(RECORDS[2:])
        shutil.copytree(tmp_path / "saved", tmp_path / "live", dirs_exist_ok=True)
        async with resumed(FileSink, target.config, RECORDS) as successor:
            successor.positions.runs = sink.positions.runs
            await successor.flush()

    with pytest.raises(PositionLost, match="restored"):
        asyncio.run(run())


@pytest.fixture
def target(request, tmp_path):
    if reason := TARGETS[request.param].missing_reason():
        pytest.skip(reason)
    with Servers(tmp_path) as servers:
        yield TARGETS[request.param](servers, RECORDS[0].topic)


@pytest.mark.slow
@pytest.mark.parametrize("target", ["clickhouse"], indirect=True)
def test_an_insert_is_repeated_only_within_the_deduplication_window(target):
    target.sql(f"ALTER TABLE {target.name} MODIFY SETTING non_replicated_deduplication_window = 6")

    async def write_without_flush():
        async with resumed(ClickHouseSink, target.config, RECORDS) as sink:
            await sink.write(RECORDS)

    target.add(-1)
    asyncio.run(write_without_flush())
    target.add(-2)
    target.add(-3)
    asyncio.run(write_without_flush())
    target.add(-4)
    with pytest.raises(PositionLost, match="deduplication window"):
        asyncio.run(write_without_flush())
    assert sorted(target.numbers()) == list(range(-4, 4))


@pytest.mark.slow
@pytest.mark.parametrize("target", ["redis_cluster"], indirect=True)
def test_a_redis_cluster_rejects_a_replaced_task_and_reports_a_rejected_record(target):
    last_id = 2**64 - 1
    target.client.xadd(target.name, {"id": -1}, id=f"{last_id}-{last_id - 3}")

    async def run():
        async with resumed(RedisSink, target.config, RECORDS) as replaced:
            successor = await asyncio.to_thread(write_resumed, RedisSink, target.config, RECORDS)
            assert [record.offset for record, _ in successor.reported] == [3]
            with pytest.raises(PositionMoved):
                await replaced.write(RECORDS)

    asyncio.run(run())
    assert target.numbers() == [-1, 0, 1, 2]


def test_a_marker_that_a_lifecycle_rule_may_have_expired_does_not_fail_the_sink(tmp_path, monkeypatch):
    target = TARGETS["s3"](Servers(tmp_path), "t")

    async def run():
        async with resumed(S3Sink, target.config | {"flush.size": "1"}, RECORDS) as sink:
            await sink.write(RECORDS)
            target.empty()
            with pytest.raises(PositionLost, match="emptied"):
                await sink.flush()
            next_day_s = time.time() + EXPIRY_S_MIN + 1
            monkeypatch.setattr(time, "time", lambda: next_day_s)
            await sink.flush()

    asyncio.run(run())


def test_objects_that_the_clock_has_filed_are_written_to_the_same_folders_after_a_crash(tmp_path, monkeypatch):
    target, times = TARGETS["s3_timed"](Servers(tmp_path), "t"), iter(range(1, 100))
    config, write = target.config | {"rotate.schedule.interval.ms": "0"}, Archive.write
    monkeypatch.setattr("odradek.connect.connectors.s3.folders.Folders.time_ms", lambda *_: next(times) * 500)

    def crash(*arguments):
        write(*arguments)
        raise Crash

    with monkeypatch.context() as patch, pytest.raises(Crash):  # noqa: PT012
        patch.setattr(Archive, "write", crash)
        write_resumed(S3Sink, config, RECORDS[:3])
    assert target.numbers() == [0]
    write_resumed(S3Sink, config, RECORDS)
    assert sorted(target.numbers()) == [0, 1, 2, 3]
