"""State and its input position have the same lifetime. To a client, a deleted group is the same as one whose offsets have expired."""

import asyncio
import re

import pytest

from odradek.client import NewTopic, TopicPartition
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind
from odradek.streams.errors import PositionLost
from odradek.streams.runtime.clients import Environment
from odradek.streams.runtime.instance import Instance
from odradek.streams.runtime.positions.position_topic import PositionTopic
from odradek.streams.runtime.positions.start_check import ApplicationInputs
from odradek.streams.settings import StreamsSettings
from odradek.testing import Kafka
from tests.streams.runtime.harness import EXACTLY_ONCE, Harness, counter, in_loop, warnings
from tests.support.polling import until
from tests.support.shell_line import run_line


def position_topic(kafka):
    return f"{kafka.name}-__positions-changelog"


async def run_until(kafka, app, total):
    """Return the counts after a graceful stop."""
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.counts(total)
    return await kafka.counts(total)


async def run_with_last_word(kafka, app):
    """Whatever the application repeats comes before this word, so the counts are final."""
    await kafka.write(["last"])
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.read(lambda records: records and records[-1].key == b"last")
    return await kafka.counts(0)


async def expire_offsets(kafka):
    async with kafka.admin() as admin:
        (await admin.delete_groups([kafka.name])).all()


async def delete_topics(kafka, *names):
    async with kafka.admin() as admin:
        (await admin.delete_topics(names)).all()


async def failure_of(app):
    with pytest.raises(PositionLost) as raised:
        async with app.start() as instance:
            await instance.wait()
    return raised.value


async def follow(kafka, command):
    ran = await asyncio.to_thread(run_line, f"{command} --yes -b {kafka.bootstrap}")
    assert ran.code == 0, ran.err


@pytest.mark.parametrize(
    "settings", [{}, EXACTLY_ONCE, {"group.protocol": "streams"}], ids=["at-least-once", "exactly-once", "streams-group"]
)
@in_loop
async def test_application_continues_exactly_after_its_offsets_have_expired(kafka, settings):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(settings), 10)
    await expire_offsets(kafka)
    await kafka.write(["tea"])
    assert await run_with_last_word(kafka, kafka.word_count(settings)) == {"tea": 11, "last": 1}


@pytest.mark.parametrize("policy", ["earliest", "latest"])
@in_loop
async def test_stateless_application_neither_repeats_nor_skips_records_after_its_offsets_have_expired(kafka, policy):
    await kafka.create()
    app = kafka.app({"auto.offset.reset": policy})
    app.stream(kafka.source).to(kafka.sink)
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.write(["before"])
        await kafka.read(1)
    await expire_offsets(kafka)
    await kafka.write(["during"])
    async with app.start():
        assert await kafka.values(2) == ["before", "during"]


@in_loop
async def test_state_without_saved_positions_gains_them_at_its_first_start(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(), 10)
    await delete_topics(kafka, position_topic(kafka))
    await run_until(kafka, kafka.word_count(), 10)
    await expire_offsets(kafka)
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 10, "last": 1}


@in_loop
async def test_state_without_any_position_stops_the_application_until_it_is_reset(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(), 10)
    await delete_topics(kafka, position_topic(kafka))
    await expire_offsets(kafka)
    for _ in range(2):
        assert "counts-changelog has state, but the offsets" in str(await failure_of(kafka.word_count()))
    await follow(kafka, f"odradek streams reset {kafka.name} --internal-topic {kafka.name}-counts-changelog")
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 10, "last": 1}


@in_loop
async def test_crash_before_the_first_commit_does_not_prevent_a_start(kafka):
    await kafka.create()
    await kafka.write(["tea"])
    app = kafka.word_count({"commit.interval.ms": 600_000, "statestore.cache.max.bytes": 0})
    instance = await app.start().start()
    await until(lambda: counter(instance, "changelog_records"))
    await kafka.read(1, f"{kafka.name}-counts-changelog")
    await instance.close(timeout_s=0)
    assert (await run_with_last_word(kafka, kafka.word_count()))["last"] == 1


@in_loop
async def test_saved_positions_that_are_older_than_exactly_once_state_stop_the_application(kafka, monkeypatch):
    await kafka.create()
    await kafka.write(["tea"])
    await run_until(kafka, kafka.word_count(EXACTLY_ONCE), 1)
    with monkeypatch.context() as like_java:
        like_java.setattr(PositionTopic, "records", lambda self, offsets: [])
        await kafka.write(["tea"])
        await run_until(kafka, kafka.word_count(EXACTLY_ONCE), 2)
    await expire_offsets(kafka)
    for _ in range(2):
        assert "has newer state than their saved copy" in str(await failure_of(kafka.word_count(EXACTLY_ONCE)))


@in_loop
async def test_offsets_that_a_user_has_reset_win_over_the_saved_positions(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(), 10)
    await follow(kafka, f"odradek group reset-offsets {kafka.name} --topic {kafka.source} --to-offset 8")
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 12, "last": 1}


@in_loop
async def test_reset_deletes_the_saved_positions_with_the_state(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(), 10)
    await follow(kafka, f"odradek streams reset {kafka.name}")
    await expire_offsets(kafka)
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 10, "last": 1}


@in_loop
async def test_deleting_the_group_and_the_state_by_hand_is_a_reset(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 10)
    await run_until(kafka, kafka.word_count(), 10)
    async with kafka.admin() as admin:
        (repartition,) = (name for name in (await admin.describe_topics(None)).topics if re.fullmatch(f"{kafka.name}-.*repartition", name))
    await delete_topics(kafka, f"{kafka.name}-counts-changelog", repartition)
    await expire_offsets(kafka)
    await kafka.write(["tea"])
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 11, "last": 1}


@pytest.mark.parametrize("have_offsets_expired", [False, True])
@in_loop
async def test_input_that_was_deleted_during_a_pause_stops_the_application_until_the_gap_is_accepted(kafka, have_offsets_expired):
    await kafka.create()
    await kafka.write(["tea"])
    await run_until(kafka, kafka.word_count(), 1)
    await kafka.write(["deleted", "deleted", "tea"])
    async with kafka.admin() as admin:
        (await admin.delete_records({TopicPartition(kafka.source, 0): 3})).all()
    if have_offsets_expired:
        await expire_offsets(kafka)
    error = await failure_of(kafka.word_count({"uncaught.exception.response": "replace_thread"}))
    assert f"has deleted 2 offsets of {kafka.source}-0 before they were processed" in str(error)
    await follow(kafka, error.command)
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 2, "last": 1}


@in_loop
async def test_input_that_was_deleted_while_the_tasks_were_paused_stops_the_application(kafka):
    await kafka.create()
    paused, app = [True], kafka.word_count({"buffered.records.per.partition": 1})
    await kafka.write(["tea"] * 5)
    instance = await Instance(
        app.topology(), StreamsSettings(kafka.name, app.settings), Environment(is_paused=lambda: bool(paused))
    ).start()
    await until(lambda: counter(instance, "records_consumed"))
    # The consumer may still receive the first of these with a fetch that it sent before the partition was paused.
    await kafka.write(["deleted"])
    await kafka.write(["deleted"] * 2)
    async with kafka.admin() as admin:
        (await admin.delete_records({TopicPartition(kafka.source, 0): 8})).all()
    paused.clear()
    with pytest.raises(PositionLost, match="before they were processed"):
        await instance.wait()


@in_loop
async def test_running_task_that_retention_overtakes_stops_the_application_until_the_gap_is_accepted(kafka):
    await kafka.create()
    await kafka.write(["tea"])
    source = TopicPartition(kafka.source, 0)
    app = kafka.word_count({"fetch.max.wait.ms": 10})
    instance = await Instance(app.topology(), StreamsSettings(kafka.name, app.settings), Environment()).start()
    await kafka.counts(1)
    await instance.call(lambda worker: worker._tasks.input.pause([source]))
    # The consumer may still receive the first of these with a fetch that it sent before the partition was paused.
    await kafka.write(["tea"])
    await kafka.write(["deleted", "deleted"])
    async with kafka.admin() as admin:
        (await admin.delete_records({source: 4})).all()
    await kafka.write(["kept"])
    await instance.call(lambda worker: worker._tasks.input.resume([source]))
    with pytest.raises(PositionLost, match="before they were processed") as raised:
        await instance.wait()
    assert "kept" not in await kafka.counts(0)
    await follow(kafka, raised.value.command)
    assert (await run_with_last_word(kafka, kafka.word_count()))["kept"] == 1


@in_loop
async def test_tasks_repeat_no_request_of_the_start_check(kafka, monkeypatch):
    await kafka.create()
    await kafka.write(["tea"])
    await run_until(kafka, kafka.word_count(), 1)
    checks, check_exist = [], ApplicationInputs.check_exist
    monkeypatch.setattr(ApplicationInputs, "check_exist", lambda *arguments: checks.append(1) or check_exist(*arguments))
    monkeypatch.setattr(PositionTopic, "_look_up_ids", None)
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 1, "last": 1}
    assert len(checks) == 1


@in_loop
async def test_input_that_was_recreated_during_a_pause_stops_the_application_until_that_is_accepted(kafka):
    await kafka.create()
    await kafka.write(["tea"] * 2)
    await run_until(kafka, kafka.word_count(), 2)
    await delete_topics(kafka, kafka.source)
    async with kafka.admin() as admin:
        (await admin.create_topics({kafka.source: NewTopic(1)})).all()
    await kafka.write(["tea"] * 3)
    error = await failure_of(kafka.word_count())
    assert "was deleted and created again" in str(error)
    await follow(kafka, error.command)
    assert await run_with_last_word(kafka, kafka.word_count()) == {"tea": 5, "last": 1}


@in_loop
async def test_source_pattern_never_matches_a_position_topic(kafka):
    orders = f"{kafka.name}.orders"
    await kafka.create(1, orders)
    app = kafka.app()
    app.stream(re.compile(rf"{kafka.name}\b.*")).to(kafka.sink)
    for count, value in enumerate(["first", "second"], 1):
        await kafka.write([value], orders)
        async with app.start():
            await kafka.read(count)
    assert await kafka.values(2) == ["first", "second"]
    assert list(await kafka.committed()) == [TopicPartition(orders, 0)]


@pytest.mark.parametrize("operation", [AclOperation.ALL, AclOperation.WRITE, AclOperation.READ])
@in_loop
async def test_application_that_may_not_use_its_position_topic_runs_with_a_warning(tmp_path, operation):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Kafka(settings) as node:
        kafka = Harness(node.bootstrap, "shop", tmp_path)
        rules = [(AclOperation.ALL, Permission.ALLOW), (operation, Permission.DENY)]
        topic = {"resource": ResourceKind.TOPIC, "name": position_topic(kafka), "principal": "User:*"}
        acls = [Acl(**topic, operation=subject, permission=permission) for subject, permission in rules]
        async with kafka.admin() as admin:
            await admin.acls.create(acls)
        await kafka.create()
        for total in (1, 2):
            await kafka.write(["tea"])
            async with kafka.word_count().start() as instance:
                await instance.wait_until_running()
                assert await kafka.counts(total) == {"tea": total}
                assert "the input positions expire with the group's offsets" in await warnings(instance)
