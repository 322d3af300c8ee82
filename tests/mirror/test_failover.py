"""`failover` records what it has done, fences its flow, and names what it cannot make consistent. `status` needs no source."""

import asyncio
import json

import pytest

from odradek.client import OffsetAndMetadata
from odradek.client.consumer.consumer import Consumer
from odradek.mirror import running
from odradek.mirror.core import internal_records
from odradek.security.acl import Acl, AclOperation, PatternType, Permission, ResourceKind
from tests.mirror.identical import call, logged, values, write
from tests.mirror.mirrored import mirroring
from tests.support.polling import until


@pytest.fixture
def group(link):
    """A group that has read the first of three mirrored records."""
    write(link.source, link.topic, "a", "b", "c")
    link.copy(3)
    commit(link.source, f"billing-{link.topic}", link, 1)
    return f"billing-{link.topic}"


def commit(kafka, group, link, offset):
    assert call(kafka, lambda admin: admin.commit_offsets(group, {link.partition: offset})) == {link.partition: None}


def committed(kafka, group):
    return [found.offset for found in call(kafka, lambda admin: admin.committed_offsets([group])).single().values()]


def checkpoint(link, group):
    topic = link.target.topic(link.flow().checkpoints_topic)
    link.mirror(lambda _: any(group.encode() in record.key for record in topic.records()))


def test_failover_of_all_groups_fences_a_running_mirror_until_it_is_resumed(link, group, monkeypatch):
    monkeypatch.setattr(running, "RESUME_CHECK_S", 0.05)

    async def run():
        # Only the lost transactional id can stop this mirror.
        async with mirroring(link.flow(refresh_interval_ms=600_000, checkpoint_interval_ms=0, access_interval_ms=0)) as mirror:
            await until(lambda: mirror.metrics.is_up)
            assert (await asyncio.to_thread(link.command, "failover --all --yes")).code == 0
            await asyncio.to_thread(write, link.source, link.topic, "late")
            await until(lambda: mirror.metrics.is_failed_over)
            assert await asyncio.to_thread(values, link.target, link.topic) == ["a", "b", "c"]
            assert (await asyncio.to_thread(link.status))[link.topic]["failed_over"]
            assert (await asyncio.to_thread(link.command, "resume --yes")).code == 0
            return await asyncio.to_thread(values, link.target, link.topic, 4)

    assert asyncio.run(run()) == ["a", "b", "c", "late"]
    assert committed(link.target, group) == [1]


def test_planned_failover_is_refused_while_records_are_not_copied(link, group):
    write(link.source, link.topic, "late")

    refused = link.command("failover --all --yes")
    assert (refused.code, committed(link.target, group), link.status()[link.topic]["failed_over"]) == (1, [], False)
    assert f"before it has copied {link.topic}" in refused.err
    forced = link.command("failover --all --force --yes")
    assert (forced.code, committed(link.target, group)) == (0, [1])
    assert "only part of a transaction" in forced.err


def test_single_group_moves_without_stopping_the_flow_and_is_not_moved_twice(link, group):
    assert link.command(f"failover {group} --yes").code == 0
    write(link.source, link.topic, "d")
    assert link.copy(4) == ["a", "b", "c", "d"]
    commit(link.target, group, link, 3)

    again = link.command("failover --all --yes")
    assert (again.code, committed(link.target, group)) == (0, [3])
    assert "have already moved" in again.err


def test_group_that_has_continued_in_the_source_after_a_rehearsal_moves_again(link, group):
    assert link.command(f"failover {group} --yes").code == 0
    commit(link.source, group, link, 2)

    assert link.command("failover --all --yes").code == 0
    assert committed(link.target, group) == [2]


@pytest.mark.parametrize("with_all", [True, False])
def test_failover_from_a_lost_source_fences_the_flow_and_names_split_transactions(link, group, caplog, with_all):
    checkpoint(link, group)

    ran = link.command(f"failover {'--all' if with_all else group} --yes", is_source_lost=True)
    assert (ran.code, committed(link.target, group)) == (0, [1])
    assert "only part of a transaction" in ran.err
    write(link.source, link.topic, "late")
    link.mirror(lambda metrics: metrics.is_failed_over)
    assert values(link.target, link.topic) == ["a", "b", "c"]
    assert len(logged(caplog, "a flow has failed over")) == 1


def test_lost_source_fails_over_from_checkpoints_of_mirror_maker_or_from_none(link):
    write(link.target, link.topic, "a", "b")
    assert link.command("failover --all --dry-run", is_source_lost=True).code == 0
    key, value = internal_records.checkpoint(link.topic, link.partition, 7, 1, "")
    link.target.topic(link.flow().checkpoints_topic).send(value, key=key)

    assert link.command(f"failover {link.topic} --yes", is_source_lost=True).code == 0
    assert committed(link.target, link.topic) == [1]


def test_status_without_the_source_fails_and_shows_the_last_known_lag(link):
    link.target.create_topic(link.topic, settings={"max.message.bytes": "100"})
    write(link.source, link.topic, "a", bytes(range(256)), "c")
    link.mirror(
        lambda metrics: metrics.blocked and link.status(is_source_lost=True)[link.topic]["last_known_lag"] == 2, copies_settings=False
    )

    row = link.status(is_source_lost=True)[link.topic]
    assert (row["lag"], row["last_known_lag"]) == (None, 2)
    assert "the mirror last stored progress at" in link.command("status", is_source_lost=True).err


@pytest.mark.parametrize("is_source_lost", [False, True])
def test_share_group_continues_at_its_start_offset(link, group, is_source_lost):
    workers = f"workers-{link.topic}"
    assert call(link.source, lambda admin: admin.share_groups.set_starts(workers, {link.partition: 2})) == {link.partition: None}
    checkpoint(link, workers)

    ran = link.command("failover --all --yes -o json", is_source_lost=is_source_lost)
    assert ran.code == 0, ran
    assert [json.loads(line)["group"] for line in ran.out.splitlines()] == [group, workers]
    assert call(link.target, lambda admin: admin.share_groups.starts([workers])).single()[link.partition].offset == 2


def test_failover_names_what_the_target_lacks(link, group, caplog):
    acl = Acl(
        resource=ResourceKind.TOPIC,
        name=link.topic,
        pattern=PatternType.PREFIXED,
        principal="User:ann",
        operation=AclOperation.READ,
        permission=Permission.ALLOW,
    )
    call(link.source, lambda admin: admin.acls.create([acl]))
    call(link.source, lambda admin: admin.users.set_password("ann", "secret"))
    commit(link.source, "connect-mailer", link, 3)

    async def commit_with_metadata():
        async with Consumer(link.source.bootstrap, {"group.id": group}) as consumer:
            await consumer.assign([link.partition])
            await consumer.commit({link.partition: OffsetAndMetadata(1, "finished")})

    asyncio.run(commit_with_metadata())
    link.mirror(lambda _: logged(caplog, "prefixed and wildcard permissions are not replicated"))

    warnings = link.command("failover --all --dry-run").err
    for expected in (f"lacks users of {link.aliases[0]}: ann", str(acl), "groups of sinks", "connect-mailer", "loses its offset metadata"):
        assert expected in warnings
    assert link.command("failover --all connect-mailer --yes").code == 0
    assert committed(link.target, "connect-mailer") == [3]


def test_failover_needs_a_group_or_all(link):
    assert [link.command(words).code for words in ("failover", "failover billing --force")] == [2, 2]
