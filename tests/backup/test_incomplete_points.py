"""An offline or corrupt partition does not stop the backup of the others, and a restore that needs it fails by default."""

import asyncio
import json
import random
import shutil
from unittest.mock import patch

import pytest

from odradek.backup.errors import IncompletePoint
from odradek.backup.histories import histories_in
from odradek.backup.incomplete_restore import OFFLINE_OFFSETS
from odradek.backup.names import point_time_text
from odradek.backup.packing import Sizes
from odradek.backup.restore import Restore
from odradek.backup.verification import Verification
from odradek.base.identifiers import TopicPartition
from odradek.cli.backup.restore_incomplete import incomplete_point_failures
from odradek.cli.main import argument_parser
from odradek.cli.problems import CommandFailed
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.health.backup import backup_problem
from odradek.standby.status import backup_statuses
from tests.backup.site import Site
from tests.backup.test_points import COMPACTED, large
from tests.backup.test_topic_restore import restore
from tests.broker.standby.pair import ORDERS, values_in, write
from tests.simulator.backup.restoring import restored_region
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.node import LOG_DIRECTORY
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.support.shell_line import output_of, run_line

SCRATCH = TopicPartition("scratch", 0)
LONG_TRANSACTION = {"transactional.id": "payer", "transaction.timeout.ms": 600_000}


async def start_with_scratch(site, settings=None):
    """Only the third broker has `scratch`."""
    await site.start(orders=NewTopic(1), scratch=NewTopic(assignments=[[3]], settings={"min.insync.replicas": "1", **(settings or {})}))
    await write(site.east, "a")
    await write(site.east, *large("s", 20), partition=SCRATCH)


def points_of(site):
    (history,) = histories_in(site.bucket.objects()).values()
    return history.points


def test_healthy_topics_are_backed_up_while_a_partition_is_offline(tmp_path):
    site, times_ms = Site(3), []

    async def scenario():
        await start_with_scratch(site)
        async with site.backing_up():
            await site.next_point()
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            await write(site.east, "b")
            await site.next_incomplete_point()
            problem = await site.problem()
            assert problem.title == "The backup to s3://backups/east is incomplete"
            assert problem.detail.startswith("Its points lack scratch-0 from offset 20, because scratch-0 has no leader that serves it.")
            assert (site.values(), site.values(topic="scratch")) == (["a", "b"], large("s", 20))
            times_ms.append((await site.east.status()).backups[0].point_ms)
            site.write_folder(tmp_path / "bucket")

            assert not any("lacks" in warning for warning in (await restore(site, target="old", is_dry_run=True)).warnings)
            with pytest.raises(IncompletePoint, match="lacks scratch-0 from offset 20") as raised:
                await restore(site, topic="scratch", target="old")
            assert raised.value.complete_ms == times_ms[0]
            assert not any(topic.name.startswith("old") for topic in site.east.image.topics.by_id.values())
            warnings = (await restore(site, topic="scratch", target="old", is_dry_run=True, allows_incomplete=True)).warnings
            assert warnings[0].startswith("the point lacks scratch-0 from offset 20")

            await site.east.start()
            await write(site.east, "t", partition=SCRATCH)
            await site.next_point()
            assert backup_problem((await site.east.status()).backups[0]) is None
            assert site.values(topic="scratch") == [*large("s", 20), "t"]

    site.run(scenario)

    hint = f"--at {point_time_text(times_ms[0])} selects the last complete point"
    bucket = tmp_path / "bucket"
    listed = run_line(f"odradek backup list {bucket}")
    assert f"lacks scratch-0 from offset 20; {hint}" in " ".join((listed.out + listed.err).split())
    (span,) = json.loads(output_of("backup", "list", str(bucket), "-o", "json"))["incomplete"]
    assert span["lacking"] == [{"topic": "scratch", "partition": 0, "offset": 20}]
    for at in ("", " --at latest", " --at=0s"):
        rejected = run_line(f"odradek backup restore {bucket}{at} --data {tmp_path}/data --rehearse")
        assert (rejected.code, "lacks scratch-0 from offset 20" in rejected.err, (tmp_path / "data").exists()) == (1, True, False)
        complete, accepting = [line.strip() for line in rejected.err.splitlines() if line.startswith("    odradek ")]
        assert complete == f"odradek backup restore {bucket} --data {tmp_path}/data --rehearse --at {point_time_text(times_ms[0])}"
    for command, is_whole in ((complete, True), (accepting, False)):
        restored = run_line(command)
        assert (restored.code, "warning: the point lacks scratch-0 from offset 20" not in restored.out) == (0, is_whole)
        shutil.rmtree(tmp_path / "data")
    verified = run_line(f"odradek backup verify {bucket} --restore")
    assert (verified.code, "difference" in verified.err, "lacks scratch-0" in verified.err) == (1, False, True)


def test_printed_commands_omit_the_secrets_of_the_store():
    words = ["backup", "restore", "s3://b", "--topic", "t", "--store-option", "secret_access_key=hush", "--store-option=region=here"]

    with pytest.raises(CommandFailed) as raised, incomplete_point_failures(argument_parser("backup").parse_whole(words)):
        raise IncompletePoint(["the point lacks t-0"], 0, None)

    assert raised.value.help_line.startswith("no earlier point is complete")
    assert raised.value.help_line.endswith("key=... --store-option=region=here --at 1970-01-01T00:00:00.000Z --allow-incomplete")


def test_status_is_not_ok_once_the_bucket_has_an_incomplete_point():
    site, reported = Site(3), []
    put = site.bucket.put

    def noting_put(name, chunks, size):
        if name.endswith(".incomplete"):
            reported.append(backup_statuses(site.east.image, site.now_ms)[0].incomplete_point_ms is not None)
        put(name, chunks, size)

    site.bucket.put = noting_put

    async def scenario():
        await start_with_scratch(site)
        async with site.backing_up():
            await site.next_point()
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            await site.next_incomplete_point()

    site.run(scenario)

    assert reported[0]


def test_election_causes_no_incomplete_point():
    site = Site(3)

    async def scenario():
        await site.start(orders=NewTopic(3))
        async with site.backing_up():
            await site.next_point()
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            await asyncio.sleep(15)
            await site.next_point()

    site.run(scenario)

    assert not any(point.is_incomplete for point in points_of(site))


def test_new_leader_that_waits_for_its_isr_does_not_stop_the_other_topics():
    site = Site(3)

    async def scenario():
        await site.start(orders=NewTopic(1), scratch=NewTopic(assignments=[[3, 2]]))
        async with site.backing_up():
            await write(site.east, "s", partition=SCRATCH)
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            await write(site.east, "a")
            await site.next_incomplete_point()

        assert site.east.image.topics.partition(*SCRATCH).leader == 2
        assert site.values() == ["a"]

    site.run(scenario)


@pytest.mark.parametrize("settings", [{}, {"cleanup.policy": "compact"}], ids=["plain", "compacted"])
def test_expiry_keeps_the_last_complete_point_and_the_offline_records_but_nothing_else(settings):
    site = Site(3)

    async def scenario():
        await start_with_scratch(site, settings)
        async with site.backing_up(window_ms=7_000):
            await site.next_point()
            await write(site.east, "t", partition=SCRATCH)
            await site.next_point()
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            first_ms = await site.next_incomplete_point()
        complete_ms = (await site.east.status()).backups[0].point_ms
        async with site.backing_up(), site.east.admin() as admin:
            await write(site.east, "b")
            await asyncio.sleep(60)
            assert [point for point in points_of(site) if first_ms + 25_000 < point.time_ms < site.now_ms - 30_000] == []
            assert (site.values(complete_ms), site.values()) == (["a"], ["a", "b"])
            assert site.values(complete_ms, "scratch") == site.values(topic="scratch") == [*large("s", 20), "t"]
            (history,) = histories_in(site.bucket.objects()).values()
            assert Verification(site.bucket, InlineExecutor(), lambda _: None, lambda _: None).run(history).damages == []

            (await admin.delete_topics(["scratch"])).all()
            await asyncio.sleep(30)
            assert not any(b"s10....." in content for content in site.bucket.content.values())

    site.run(scenario)


async def corrupt(site, partition, value):
    """Flip a bit of a record on the first node."""
    await site.east.stop()
    disk = site.east.nodes[0].disk
    directory = f"{LOG_DIRECTORY}/{partition}"
    for name in disk.mount().list_names(directory):
        position = disk.mount().read_bytes(f"{directory}/{name}").find(value.encode())
        if position >= 0:
            disk.flip_bit(f"{directory}/{name}", random.Random(1), first=position, end=position + 1)
    await site.east.start()


async def write_batches(site, values, partition):
    async with site.east.producer() as producer:
        for value in values:
            await producer.send(partition.topic, value, key=value[:3], partition=0)


def test_remedy_for_a_corrupt_partition_makes_the_points_complete():
    site, values = Site(), large("s", 20)

    async def scenario():
        await site.start(orders=NewTopic(1), scratch=NewTopic(1, settings={"internal.segment.bytes": "2000"}))
        await write(site.east, "a")
        await write_batches(site, values, SCRATCH)
        await corrupt(site, SCRATCH, values[7])
        async with site.backing_up(), site.east.admin() as admin:
            await asyncio.sleep(1)
            await site.next_incomplete_point()
            assert (site.values(), site.values(topic="scratch")) == (["a"], values[:7])
            problem = await site.problem()
            assert "scratch-0 from offset 7" in problem.detail
            assert problem.command == ("topic", "truncate", "scratch:0", "--before", "8")
            assert problem.detail.startswith("The command below deletes all records before offset 8, also healthy ones")
            argument_parser("topic").parse_whole(problem.words("east", None))

            (await admin.delete_records({SCRATCH: 8})).all()
            await site.next_point()

        assert site.values(topic="scratch") == values[8:]

    site.run(scenario)


def test_documented_repair_of_a_compacted_partition_makes_the_points_complete():
    site, values = Site(), large("s", 20)

    async def scenario():
        await site.start(scratch=NewTopic(1, settings={"cleanup.policy": "compact", "internal.segment.bytes": "2000"}))
        await write_batches(site, values, SCRATCH)
        await corrupt(site, SCRATCH, values[7])
        async with site.backing_up():
            await asyncio.sleep(1)
            await site.next_incomplete_point()
            problem = await site.problem()
            assert ("operations.md#corrupt-segments" in problem.detail, problem.command[1]) == (True, "describe")

            await site.east.stop()
            node = site.east.nodes[0]
            node.disk.mount().unlink(f"{LOG_DIRECTORY}/{SCRATCH}/{5:020}.index")
            node.configure({"odradek.log.scrub.bytes.per.second": "0"})
            await site.east.start()
            await site.next_point()

        assert site.values(topic="scratch") == [*values[:7], *values[10:]]

    site.run(scenario)


@pytest.mark.parametrize("settings", [{}, COMPACTED], ids=["plain", "compacted"])
def test_bases_keep_the_records_that_have_become_corrupt_in_the_cluster(settings):
    site, values = Site(), large("s", 10)

    async def scenario():
        await site.start(scratch=NewTopic(1, settings={**settings, "internal.segment.bytes": "2000"}))
        async with site.backing_up(window_ms=7_000, sizes=Sizes()):
            for value in values:
                await write_batches(site, [value], SCRATCH)
                await site.next_point()
            await corrupt(site, SCRATCH, values[3])
            corrupted_ms = site.now_ms
            await asyncio.sleep(90)

        assert site.values(topic="scratch") == values
        assert points_of(site)[0].time_ms > corrupted_ms + 20_000

    site.run(scenario)


def test_restored_cluster_aborts_the_transaction_in_which_a_copy_ends(monkeypatch):
    """The coordinator is committing it, but the copy may have only a part of its records. The restore is interrupted after the abort."""
    site, run = Site(3), Restore.run

    def run_twice(self, *arguments):
        with patch.object(Restore, "_install_metadata", side_effect=InterruptedError), pytest.raises(InterruptedError):
            run(self, *arguments)
        run(self, *arguments)

    monkeypatch.setattr(Restore, "run", run_twice)

    async def scenario():
        await start_with_scratch(site)
        async with site.backing_up(), site.east.producer(LONG_TRANSACTION) as producer:
            producer.begin_transaction()
            await producer.send("scratch", "half", key="key", partition=0)
            await site.next_point()
            await site.east.nodes[2].crash(CrashKind.PROCESS)
            await producer.commit_transaction()
            await site.next_incomplete_point()
        assert (await restore(site, topic="scratch", target="old", is_dry_run=True, allows_incomplete=True)).record_count == 20
        await site.east.stop()

        west = await restored_region(site.world, *site.state_at(), 1)
        await write(west, "new", partition=SCRATCH)
        records = await west.read(SCRATCH)
        assert [record.value for record in records] == [*large("s", 20), "new"]
        assert records[-1].offset > OFFLINE_OFFSETS

    site.run(scenario)


def test_restored_cluster_aborts_the_transactions_of_a_coordinator_that_the_point_lacks():
    site = Site()

    async def scenario():
        await site.start(orders=NewTopic(1), idle=NewTopic(1))
        async with site.east.producer(LONG_TRANSACTION | {"transactional.id": "the first id"}) as producer:
            producer.begin_transaction()
            await producer.send("orders", "committed", key="key", partition=0)
            await producer.commit_transaction()
        async with site.east.producer(LONG_TRANSACTION) as producer:
            producer.begin_transaction()
            await producer.send("orders", "open", key="key", partition=0)
            await corrupt(site, "__transaction_state-0", "the first id")
            async with site.backing_up():
                await asyncio.sleep(1)
                await site.next_incomplete_point()
            with pytest.raises(IncompletePoint, match="lacks __transaction_state-0 from offset 0"):
                await restore(site, target="old", is_dry_run=True)
            assert (await restore(site, topic="idle", target="old", is_dry_run=True)).warnings == []

            west = await restored_region(site.world, *site.state_at(), 1)
            async with west.producer(LONG_TRANSACTION) as successor:
                successor.begin_transaction()
                await successor.send("orders", "new", key="key", partition=0)
                await successor.commit_transaction()
            await asyncio.sleep(1)
            assert await values_in(west, ORDERS) == ["committed", "new"]
            await asyncio.gather(west.stop(), site.east.stop())

    site.run(scenario)
