"""`odradek tier ...` on a node that copies to a directory: what is remote, and what the store lacks or has too much."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.buckets.bucket_store import BucketStore
from odradek.cli.problems import ExitCode
from odradek.cli.tier import check
from odradek.cli.tier.check import compare, still_missing
from odradek.cli.tier.metadata import RemoteLogs
from odradek.cli.tier.ownership import read_ownership
from odradek.protocol.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic
from odradek.storage.files.descriptors import DescriptorReserve
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC
from odradek.storage.tiered.store import IndexType, SegmentFiles
from tests.broker.tiering.test_node_with_store import TIERED, create_topic, now_ms
from tests.buckets.test_stores import BATCHES, SEGMENT, Batches
from tests.cli.conftest import Shell
from tests.storage.tiered.segments import remote_log, remote_segment
from tests.support.memory_bucket import MemoryBucket
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import eventually, wait_until
from tests.support.raw_produce import batch_of, produce

SEGMENTS = 3


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("archive")


@pytest.fixture(scope="module")
def node(archive: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeInProcess]:
    """With a topic of which so many segments are in the store, and a record that is not."""
    settings = {**TIERED, "odradek.remote.store.url": archive.as_uri(), "log.dirs": str(tmp_path_factory.mktemp("data"))}
    settings |= {"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0"}
    with NodeInProcess(settings, RealFileSystem(DescriptorReserve())) as node:
        client = node.client()
        create_topic(client, "orders", {"remote.storage.enable": "true", "internal.segment.bytes": "300"})
        for _ in range(SEGMENTS + 1):
            produce(client, "orders", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
        client.close()
        wait_until(lambda: len(list(archive.rglob("*.log"))) == SEGMENTS)
        yield node


def copied(shell: Shell) -> object:
    rows = shell("tier", "status", "-o", "json").rows
    return rows[0]["remote_segments"] if rows else 0


def test_status_shows_what_is_remote_and_what_waits(shell: Shell) -> None:
    eventually(lambda: copied(shell), SEGMENTS)

    (row,) = shell("tier", "status", "orders", "-o", "json").rows

    assert (row["remote_offsets"], row["end_offset"], row["local_from"]) == ("0-2", 4, 0)
    assert row["waits"] == "1 record: their segment is active or has an open transaction"
    assert shell("tier", "status", "others", "-o", "json").rows == []


@pytest.mark.parametrize(
    ("topic", "lag_ms", "reason"),
    [("invoices", "0", "has an open transaction"), ("delayed", "60000", "has not reached remote.copy.lag.ms")],
)
def test_status_says_why_nothing_of_a_new_topic_is_remote(shell: Shell, node: NodeInProcess, topic: str, lag_ms: str, reason: str) -> None:
    with closing(node.client()) as client:
        create_topic(client, topic, {"remote.storage.enable": "true", "remote.copy.lag.ms": lag_ms})
        produce(client, topic, 0, batch_of([b"first"], timestamp_ms=now_ms()))

    (row,) = shell("tier", "status", topic, "-o", "json").rows

    assert (row["remote_segments"], row["end_offset"], row["waits"]) == (
        0,
        1,
        f"1 record: their segment is active or {reason}",
    )


def test_check_finds_nothing_where_all_is_well(shell: Shell, archive: Path) -> None:
    checked = shell("tier", "check", "--store", archive.as_uri())

    assert (checked.code, checked.out) == (ExitCode.DONE, "")
    assert "the store matches the remote log metadata: 15 objects" in checked.err


def test_check_removes_what_nobody_knows_and_leaves_what_may_be_anothers(shell: Shell, archive: Path) -> None:
    known = sorted(archive.rglob("*.log"))[0]
    orphan = known.with_name("00000000000000000000-5L6g3nShT-eMCtK--X86sw.log")
    orphan.write_bytes(b"left")
    foreign = archive / "orders-5L6g3nShT-eMCtK--X86sw" / "0" / known.name
    foreign.parent.mkdir(parents=True)
    foreign.write_bytes(b"another cluster's")

    kept = shell("tier", "check", "--store", archive.as_uri(), "--remove", "--yes", "-o", "json")
    found = shell("tier", "check", "--store", archive.as_uri(), "--unshared", "-o", "json")
    removed = shell("tier", "check", "--store", archive.as_uri(), "--remove", "--unshared", "--yes")

    assert [row["problem"] for row in kept.rows] == ["unproven"]
    assert "remove them with --remove --unshared" in kept.err
    assert [(row["problem"], row["size"]) for row in found.rows] == [("orphan", 4)]
    assert "removed 1 objects of 4 B" in removed.err
    assert (orphan.exists(), foreign.exists(), known.exists()) == (False, True, True)
    assert "1 objects do not belong to this cluster and are ignored" in removed.err
    foreign.unlink()


def test_check_keeps_what_a_standby_may_have_uploaded_even_if_told_otherwise(shell, archive, monkeypatch):
    async def with_standby(admin):
        return replace(await read_ownership(admin), peers=frozenset({"west"}))

    monkeypatch.setattr(check, "read_ownership", with_standby)
    upload = sorted(archive.rglob("*.log"))[0].with_name("00000000000000000001-5L6g3nShT-eMCtK--X86sw.log")
    upload.write_bytes(b"the standby's")

    checked = shell("tier", "check", "--store", archive.as_uri(), "--remove", "--unshared", "--yes")

    assert "they may belong to the cluster west" in checked.err
    upload.unlink()


def test_check_removes_an_upload_that_arrived_after_its_deletion_unless_it_was_inherited(shell, node, archive, monkeypatch):
    async def after_fork(admin):
        ownership = await read_ownership(admin)
        return replace(ownership, generation=60_000_000, leader_epochs=dict.fromkeys(ownership.leader_epochs, 60_000_000))

    with closing(node.client()) as client:
        create_topic(client, "late", {"remote.storage.enable": "true", "internal.segment.bytes": "300"})
        for _ in range(2):
            produce(client, "late", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
    (upload,) = wait_until(lambda: list(archive.glob("late-*/0/*.log")))
    wait_until(lambda: shell("tier", "status", "late", "-o", "json").rows[0]["remote_segments"] == 1)
    assert shell("topic", "truncate", "late:0", "--before", "1", "--yes").code == ExitCode.DONE
    wait_until(lambda: not upload.exists() and "to be deleted" not in shell("tier", "status", "late").out)
    upload.write_bytes(b"late")

    with monkeypatch.context() as patched:
        patched.setattr(check, "read_ownership", after_fork)
        assert "nothing proves" in shell("tier", "check", "--store", archive.as_uri(), "--remove", "--yes").err
    assert "removed 1 objects" in shell("tier", "check", "--store", archive.as_uri(), "--remove", "--yes").err


def test_check_names_segments_that_the_store_has_lost(shell: Shell, archive: Path) -> None:
    """Without its index a segment cannot be read either."""
    lost = [sorted(archive.rglob("*.log"))[-1], sorted(archive.rglob("*.index"))[0]]
    contents = [path.read_bytes() for path in lost]
    for path in lost:
        path.unlink()

    checked = shell("tier", "check", "--store", archive.as_uri(), "-o", "json")
    for path, content in zip(lost, contents, strict=True):
        path.write_bytes(content)

    assert checked.code == ExitCode.REFUSED
    assert sorted((row["problem"], row["object"], row["size"]) for row in checked.rows) == [
        ("missing", str(path.relative_to(archive)), size) for path, size in ((lost[1], None), (lost[0], len(contents[0])))
    ]
    assert "the store lacks 2 segments" in checked.err


def test_segment_that_came_after_the_listing_is_not_missing() -> None:
    """On a busy cluster segments are copied between the two looks, and some stores list what they have a little later."""
    bucket = MemoryBucket()
    BucketStore(bucket).copy(SEGMENT, SegmentFiles(Batches(BATCHES), dict.fromkeys(IndexType, b"entries")))
    gone = remote_segment(2, 200, 299)
    remote = RemoteLogs({(SEGMENT.topic_id, 0): remote_log(SEGMENT, gone)})

    missing = compare([], remote).missing

    assert [lost.segment.segment_id for lost in missing] == [SEGMENT.segment_id, gone.segment_id]
    assert still_missing(bucket, missing) == missing[1:]


def test_check_keeps_objects_whose_metadata_was_lost(shell: Shell, node: NodeInProcess, archive: Path) -> None:
    """This test comes last, because it damages the shared node's metadata."""
    with closing(node.client()) as client:
        create_topic(client, "lost", {"remote.storage.enable": "true", "internal.segment.bytes": "300", "local.retention.bytes": "1"})
        for _ in range(3):
            produce(client, "lost", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
        wait_until(lambda: shell("tier", "status", "lost", "-o", "json").rows[0]["local_from"] == 2)
        history = list(archive.glob("lost-*/0/*"))
        count = int(TIERED["rlmm.config.remote.log.metadata.topic.num.partitions"])
        everything = [DeleteRecordsPartition(partition_index=index, offset=-1) for index in range(count)]
        request = DeleteRecordsRequest(topics=[DeleteRecordsTopic(name=REMOTE_LOG_METADATA_TOPIC, partitions=everything)], timeout_ms=5_000)
        client.request(request, DeleteRecordsResponse, 2)
        produce(client, "lost", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))
        wait_until(lambda: shell("tier", "status", "lost", "-o", "json").rows[0]["remote_segments"] == 1)

    checked = shell("tier", "check", "--store", archive.as_uri(), "--remove", "--yes")

    assert all(path.exists() for path in history)
    assert checked.code == ExitCode.REFUSED
    assert "10 objects may be the only copy" in checked.err


def test_status_fails_until_segments_that_the_store_has_deleted_are_truncated(shell, node, archive):
    """This is what a restored cluster finds if retention has advanced since its backup."""
    with closing(node.client()) as client:
        create_topic(client, "restored", {"remote.storage.enable": "true", "internal.segment.bytes": "300", "local.retention.bytes": "1"})
        for _ in range(SEGMENTS + 1):
            produce(client, "restored", 0, batch_of([bytes(150)], timestamp_ms=now_ms()))

    # The first segment must be gone before any read, which would cache it.
    wait_until(lambda: len(list(archive.rglob("restored*/*/*.log"))) == SEGMENTS)
    for path in archive.rglob(f"restored*/*/{0:020}*"):
        path.unlink()
    failed = wait_until(lambda: shell("tier", "status", "restored"), accept=lambda ran: ran.code == ExitCode.REFUSED)
    assert "the first records of restored-0 at offset 0 cannot be read" in failed.err

    assert shell("topic", "truncate", "restored:0", "--before", "1", "--yes").code == ExitCode.DONE
    assert shell("tier", "status", "restored").code == ExitCode.DONE
