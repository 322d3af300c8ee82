"""The mirror knows what its copy holds: deleted and truncated copies, other writers, and records that came from the target."""

import asyncio
import random

import pytest

from odradek.client import Producer
from odradek.client.consumer.consumer import Consumer
from odradek.mirror.core.copied_offsets import Run
from odradek.mirror.core.internal_records import place_key, progress_value, run_key, run_value
from odradek.mirror.reading import progress_of
from odradek.mirror.screening import Screening
from tests.mirror.identical import Link, call, logged, values, write
from tests.mirror.mirrored import mirroring
from tests.support.backups import back_up, copy_back
from tests.support.polling import until

RELEASED = ("offset", "topic_id", "history")


def delete(kafka, topic):
    call(kafka, lambda admin: admin.delete_topics([topic])).all()


@pytest.mark.parametrize("fields", [None, RELEASED], ids=["current", "released"])
@pytest.mark.parametrize("refill", [[], ["x", "y", "z", "w"]], ids=["empty", "refilled"])
def test_deleted_copy_shows_as_lag_and_is_copied_again(link, caplog, fields, refill):
    write(link.source, link.topic, "a", "b")
    link.copy(2)
    if fields:
        link.keep_only(*fields)
    delete(link.target, link.topic)
    write(link.target, link.topic, *refill)
    write(link.source, link.topic, "c")

    row = link.status()[link.topic]
    assert (row["lag"], "copy was deleted" in row["problems"][0]) == (3, True)
    assert link.copy(len(refill) + 3) == [*refill, "a", "b", "c"]
    assert len(logged(caplog, "a copy was deleted")) == 1


@pytest.mark.parametrize("is_source_lost", [False, True])
def test_status_with_another_replication_policy_names_the_copy(link, is_source_lost):
    write(link.source, link.topic, "a")
    link.copy(1)

    link.settings["replication.policy.class"] = "DefaultReplicationPolicy"

    (problem,) = link.status(is_source_lost=is_source_lost)[link.topic]["problems"]
    assert f"another replication policy, and its copy is {link.topic}, not {link.aliases[0]}.{link.topic}" in problem
    assert "deleted" not in problem


def test_mirror_with_a_new_replication_policy_does_not_report_a_deletion(link, caplog):
    write(link.source, link.topic, "a")
    link.copy(1)

    link.settings["replication.policy.class"] = "DefaultReplicationPolicy"

    assert link.copy(1, f"{link.aliases[0]}.{link.topic}") == ["a"]
    assert (len(logged(caplog, "replication policy has changed")), logged(caplog, "a copy was deleted")) == (1, [])
    assert link.status()[link.topic]["problems"] == []


def test_running_mirror_notices_a_deleted_copy_before_its_next_refresh(link):
    write(link.source, link.topic, "a", "b")

    async def run():
        async with mirroring(link.flow(refresh_interval_ms=600_000)):
            await asyncio.to_thread(values, link.target, link.topic, 2)
            await asyncio.to_thread(delete, link.target, link.topic)
            await asyncio.to_thread(write, link.source, link.topic, "c")
            return await asyncio.to_thread(values, link.target, link.topic, 3)

    assert asyncio.run(run()) == ["a", "b", "c"]


@pytest.mark.parametrize("index", [0, 1], ids=["recreated-partition", "missing-partition"])
def test_copy_that_is_deleted_just_before_a_write_gets_each_record_once(link, monkeypatch, index):
    """The write recreates the topic with one partition."""
    link.source.create_topic(link.topic, partitions=2).send("a", partition=index)
    catch_up, deletions = Screening.catch_up, []

    async def delete_once(*arguments):
        if not deletions:
            deletions.append(await asyncio.to_thread(delete, link.target, link.topic))
        await catch_up(*arguments)

    async def run():
        async with mirroring(link.flow()):
            await until(lambda: deletions)
            await asyncio.to_thread(values, link.target, link.topic, 1)

    monkeypatch.setattr(Screening, "catch_up", delete_once)
    asyncio.run(run())
    link.source.topic(link.topic).send("b", partition=index)
    link.mirror(lambda _: "b" in values(link.target, link.topic))
    assert values(link.target, link.topic) == ["a", "b"]


def test_copy_that_has_lost_its_last_record_gets_it_again(link, caplog):
    write(link.source, link.topic, "a", "b")
    link.copy(2)
    write(link.source, link.topic, "c")
    # An unclean election in the target has removed the copy of c, but not its progress.
    flow = link.flow()
    stored = asyncio.run(progress_of(flow))[link.partition]
    lost = Run(2, stored.copy.end + 1, 1)
    progress = stored._replace(offset=3, copy=stored.copy._replace(end=lost.copy + 1))
    link.target.topic(flow.places_topic).send(progress_value(progress), key=place_key(link.aliases[0], link.partition))
    link.target.topic(flow.runs_topic).send(run_value(lost), key=run_key(link.partition, lost))

    assert link.status()[link.topic]["lag"] == 1
    assert link.copy(3) == ["a", "b", "c"]
    assert [record.offset for record in logged(caplog, "has lost its last records")] == [2]


def test_records_of_a_recreated_source_are_named_and_return_with_a_reverse_flow(link, caplog):
    write(link.source, link.topic, "old")
    link.copy(1)
    delete(link.source, link.topic)
    write(link.source, link.topic, "new")
    link.copy(2)

    assert link.status()[link.topic]["problems"] == [f"{link.partition} has records that its source has lost, from offset 0"]
    assert logged(caplog, "another writer") == []
    assert link.reversed().copy(2) == ["new", "old"]


def test_released_progress_continues_without_a_warning(link, caplog):
    write(link.source, link.topic, "a", "b")
    link.copy(2)
    link.keep_only(*RELEASED)
    write(link.source, link.topic, "c")

    assert link.copy(3) == ["a", "b", "c"]
    assert link.status()[link.topic]["problems"] == []
    assert logged(caplog, "copy") == []


def test_several_sources_share_a_topic_and_are_reported_once(link, caplog):
    # A second alias of the same cluster stands for another source.
    other = Link(link.source, link.target, f"north{link.topic}", link.aliases[1], link.topic)
    write(link.source, link.topic, "a")
    link.copy(1)
    other.copy(2)
    write(link.source, link.topic, "b")
    link.copy(3)

    assert other.copy(4) == ["a", "a", "b", "b"]
    link.mirror(lambda metrics: metrics.shared)
    assert [record.offset for record in logged(caplog, "records of another writer")] == [0, 2]
    assert link.status()[link.topic]["problems"] == [f"{link.partition} has records of another writer, from offset 2"]


@pytest.mark.parametrize("fields", [None, RELEASED], ids=["current", "released"])
@pytest.mark.parametrize("aliases", [None, ("new", "old")], ids=["same-aliases", "other-aliases"])
def test_reverse_flow_copies_only_new_records_and_names_divergent_ones(link, caplog, fields, aliases):
    write(link.source, link.topic, "a", "b")
    link.copy(2)
    if fields:
        link.keep_only(*fields)
    write(link.source, link.topic, "stranded")
    write(link.target, link.topic, "c")
    back = link.reversed(aliases)

    (problem,) = back.status()[link.topic]["problems"]
    assert "never reached" in problem
    assert problem.endswith("at offsets 2 to 2")
    assert back.copy(4) == ["a", "b", "stranded", "c"]
    assert [record.offset for record in logged(caplog, "never reached the source")] == [2]
    assert back.status()[link.topic]["lag"] == 0


def test_forward_flow_that_was_left_running_does_not_copy_the_failback(link):
    write(link.source, link.topic, "a")

    async def run():
        async with mirroring(link.flow(refresh_interval_ms=600_000)):
            await asyncio.to_thread(values, link.target, link.topic, 1)
            await asyncio.to_thread(write, link.target, link.topic, "b")
            async with mirroring(link.reversed().flow(refresh_interval_ms=600_000)):
                await asyncio.to_thread(values, link.source, link.topic, 2)
                for kafka, other, text in ((link.source, link.target, "c"), (link.target, link.source, "d")):
                    await asyncio.to_thread(write, kafka, link.topic, text)
                    await until(
                        lambda other=other: asyncio.to_thread(values, other, link.topic), accept=lambda found, text=text: text in found
                    )

    asyncio.run(run())
    assert values(link.source, link.topic) == values(link.target, link.topic) == ["a", "b", "c", "d"]


def test_reverse_flow_returns_what_a_restored_primary_has_lost(link):
    write(link.source, link.topic, "a")
    backup = back_up(link.source)
    write(link.source, link.topic, "b")
    link.copy(2)
    write(link.target, link.topic, "c")
    copy_back(link.source, backup)

    assert link.reversed().copy(3) == ["a", "b", "c"]


def test_reverse_flow_is_blocked_when_mirror_maker_made_the_copies(link):
    for kafka in (link.source, link.target):
        write(kafka, link.topic, "a", "b")
    link.target.create_topic(link.flow().places_topic)
    key = f'["MirrorSourceConnector",{{"cluster":"{link.aliases[0]}","partition":0,"topic":"{link.topic}"}}]'
    link.target.topic(link.flow().places_topic).send('{"offset":1}', key=key)

    link.reversed().mirror(lambda metrics: metrics.blocked)
    assert values(link.source, link.topic) == ["a", "b"]
    assert "MirrorMaker 2 copied this topic" in link.reversed().status()[link.topic]["problems"][0]


def test_rejected_record_does_not_multiply_the_aborted_copies_of_others(link):
    large = f"{link.topic}-large"
    link.source.create_topic(large)
    link.target.create_topic(large, settings={"max.message.bytes": "5000"})

    async def fill():
        async with Producer(link.source.bootstrap) as producer:
            for number in range(100):
                producer.send(link.topic, b"order", partition=0)
                producer.send(large, random.Random(1).randbytes(9_000 if number == 99 else 10), partition=0)

    async def uncommitted_count():
        async with Consumer(link.target.bootstrap, {"isolation.level": "read_uncommitted", "auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([link.partition])
            count = 0
            while consumer.lag().get(link.partition) != 0:
                count += len(await consumer.get_many(1_000, timeout_s=0.05))
            return count

    asyncio.run(fill())
    link.mirror(lambda metrics: metrics.blocked and metrics.records.total() == 199, copies_settings=False)
    assert asyncio.run(uncommitted_count()) <= 200


@pytest.mark.parametrize("suffix", ["by-user-repartition", "KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic"])
def test_purged_repartition_topic_is_no_loss(link, caplog, suffix):
    topic = f"{link.topic}-{suffix}"
    write(link.source, topic, "a")
    link.copy(1, topic)
    write(link.source, topic, "b", "c")
    call(link.source, lambda admin: admin.delete_records({link.partition._replace(topic=topic): 2})).all()

    assert link.copy(2, topic) == ["a", "c"]
    assert logged(caplog, "deleted before they were copied") == []


def test_copy_that_replaces_timestamps_is_named(link, caplog):
    write(link.source, link.topic, "a")
    link.target.create_topic(link.topic, settings={"message.timestamp.type": "LogAppendTime"})
    link.copy(1)

    assert ["LogAppendTime" in record.reason for record in logged(caplog, "not fully mirrored")] == [True]
    assert "LogAppendTime" in link.status()[link.topic]["problems"][0]
