"""Promoting a standby, stopping the former primary, and making it the new standby."""

import asyncio

import pytest

from odradek.base.errors import RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.base.restored_history import first_producer_id, is_restored_between
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.config.resource_type import ResourceType
from odradek.metadata.standby_state import LINK, standby_values
from odradek.protocol import standby
from odradek.storage.directories.restore_marker import RESTORE_MARKER
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, restart, values_in, write
from tests.simulator.machine.disk import CrashKind
from tests.simulator.machine.links import both_ways
from tests.simulator.standby.checks import check_equal, latest_values
from tests.simulator.standby.region import Region
from tests.simulator.standby.workload import COMPACTED, SMALL_SEGMENTS, create_all
from tests.simulator.tiered_storage import TOPIC_SETTINGS


def test_forced_promotion_reports_the_age_of_its_point_and_starts_a_new_history():
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        pair.separate()
        await asyncio.sleep(10)
        status = await promote(pair.west, force=True)

        assert 10_000 < status.point_age_ms < 12_000
        assert (status.was_planned, status.loss_generation) == (False, status.generation)
        image = pair.west.image
        assert is_restored_between(0, image.topics.by_name["orders"].partitions[0].leader_epoch)
        assert image.producer_ids.next_producer_id == first_producer_id(status.generation)

    pair.run(scenario)


def test_promotion_aborts_an_open_transaction_without_waiting_for_its_timeout():
    pair = Pair()

    async def scenario():
        await pair.start()
        producer = await pair.east.producer({"transactional.id": "seller", "transaction.timeout.ms": 800_000}).start()
        producer.begin_transaction()
        await producer.send("orders", "open")
        await write(pair.east, "plain")
        await promote(pair.west)
        await asyncio.sleep(1)

        assert await values_in(pair.west) == ["plain"]

    pair.run(scenario)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("instance_id", [None, "old"])
def test_group_does_not_wait_for_the_members_of_the_former_primary(protocol, instance_id):
    pair = Pair(east={"group.initial.rebalance.delay.ms": "0"}, west={"group.initial.rebalance.delay.ms": "0"})
    settings = {"group.id": "shop", "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}

    async def scenario():
        await pair.start()
        await write(pair.east, "a", "b")
        old = await pair.east.consumer(settings | ({"group.instance.id": instance_id} if instance_id else {})).start()
        await old.subscribe("orders")
        await old.get()
        await old.commit({ORDERS: 1})
        await promote(pair.west)

        async with asyncio.timeout(5), pair.west.consumer(settings) as new:
            await new.subscribe("orders")
            assert (await new.get()).value == b"b"

    pair.run(scenario)


def test_share_group_continues_after_a_promotion():
    pair = Pair()

    async def consume(region: Region, count: int) -> list[bytes]:
        values = []
        async with region.share_consumer("jobs") as consumer:
            await consumer.subscribe("orders")
            while len(values) < count:
                for record in await consumer.poll(timeout_s=1):
                    consumer.acknowledge(record)
                    values.append(record.value)
            await consumer.commit()
        return values

    async def scenario():
        await pair.start()
        async with pair.east.admin() as admin:
            (await admin.settings.alter({Resource(ResourceType.GROUP, "jobs"): {"share.auto.offset.reset": "earliest"}})).all()
        await write(pair.east, "a", "b")
        assert await consume(pair.east, 2) == [b"a", b"b"]
        await write(pair.east, "c")
        await pair.west.catch_up()
        await pair.east.stop()
        await promote(pair.west, force=True)
        await write(pair.west, "d")

        assert await consume(pair.west, 2) == [b"c", b"d"]

    pair.run(scenario)


def test_standby_without_a_point_is_promoted_only_on_request():
    pair = Pair()

    async def scenario():
        await pair.west.start()
        for arguments in ({}, {"force": True}):
            with pytest.raises(RequestRefused, match="no consistent point"):
                await pair.west.command(standby.PROMOTE, **arguments)

        assert (await promote(pair.west, force=True, allow_inconsistent=True)).point_ms is None

    pair.run(scenario)


def test_former_primary_stops_its_writes_when_it_returns_and_changes_nothing():
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await write(pair.east, "lost")
        await pair.west.stop()
        pair.connect()
        await pair.west.start()
        await pair.west.until("stop its predecessor", lambda status: status.is_predecessor_stopped)
        await pair.east.stop()
        await pair.east.start()

        with pytest.raises(BrokerError, match=f"its standby {pair.west.cluster_id} takes over"):
            await write(pair.east, "rejected")
        assert await values_in(pair.west) == ["a"]
        assert LINK not in standby_values(pair.west.image)

    pair.run(scenario)


def test_restarted_primary_reports_its_standby_as_unheard_until_that_renews_its_lease():
    pair = Pair()

    async def scenario():
        await pair.start()
        await pair.east.until("hear from its standby", lambda status: not status.has_unheard_standby)
        await pair.east.stop()
        pair.separate()
        await asyncio.sleep(2)
        await pair.east.start()
        assert (await pair.east.status()).has_unheard_standby
        pair.connect()
        await pair.east.until("hear from its standby", lambda status: not status.has_unheard_standby)

        # A promoted cluster does not wait for its predecessor.
        pair.separate()
        await promote(pair.west, force=True)
        await pair.west.stop()
        await pair.west.start()
        status = await pair.west.status()
        assert (list(status.standbys), status.has_unheard_standby) == ([pair.east.cluster_id], False)

    pair.run(scenario)


def test_deposed_leader_drops_what_it_fetched_after_the_primary_had_compacted_it():
    pair = Pair((1, 3))
    links = pair.world.around.network.links

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=COMPACTED))
        await write(pair.east, "old", key="account")
        await pair.west.catch_up()
        deposed = f"west-{pair.west.image.topics.by_name['orders'].partitions[0].leader}"
        others = [host for host in pair.west.hosts if host != deposed]
        links.cut(both_ways([deposed], [*others, "east-1", "west-operator"]))
        await write(pair.east, "in the point", key="account")
        await write(pair.east, "last in the point")
        written_ms = pair.world.around.clock.now_ms()
        await pair.west.until("reach a new point", lambda status: status.point_ms > written_ms)

        links.cut(both_ways(others, ["east-1"]))
        await write(pair.east, "after the point", key="account")
        while "in the point" in await values_in(pair.east):
            await write(pair.east, *numbered("x", 8))
            await asyncio.sleep(3)
        links.mend(both_ways([deposed], ["east-1"]))
        await asyncio.sleep(20)
        pair.separate()
        links.mend(both_ways([deposed], [*others, "west-operator"]))
        while not pair.west.is_whole:
            await asyncio.sleep(1)
        await promote(pair.west, force=True)
        async with pair.west.admin() as admin:
            await admin.elect_preferred_leaders([ORDERS])
        await pair.west.until_applied()

        assert f"west-{pair.west.image.topics.by_name['orders'].partitions[0].leader}" == deposed
        assert latest_values(await pair.west.read(ORDERS)) == {"account": "in the point", "key": "last in the point"}

    pair.run(scenario)


def test_planned_switch_that_cannot_finish_says_why_and_can_be_cancelled():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(assignments=[[1, 3]]))
        await pair.east.nodes[2].stop()
        async with pair.east.producer({"acks": 1, "enable.idempotence": False}) as producer:
            await producer.send("orders", "uncommitted")
        await pair.west.command(standby.PROMOTE)
        await pair.west.until("report the cause", lambda status: "cannot commit" in status.problem)
        await pair.west.command(standby.CANCEL)
        await pair.east.until("resume its writes", lambda status: status.accepts_writes)
        await pair.east.start()
        await write(pair.east, "later")
        await pair.west.catch_up()

        assert (await promote(pair.west)).was_planned
        assert await values_in(pair.west) == ["uncommitted", "later"]

    pair.run(scenario)


def test_planned_switch_does_not_stop_the_primary_while_the_standby_cannot_catch_up():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(1), single=NewTopic(assignments=[[3]]))
        await pair.east.nodes[2].stop()
        await pair.west.command(standby.PROMOTE)
        await pair.west.until("report the cause", lambda status: "single-0" in status.problem)
        await write(pair.east, "a")
        await pair.east.start()
        await pair.west.until("become the primary", lambda status: status.accepts_writes)

        assert await values_in(pair.west) == ["a"]

    pair.run(scenario)


def test_replica_that_was_down_during_the_promotion_returns_to_the_point():
    pair = Pair((3, 3))

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={"min.insync.replicas": 1}), single=NewTopic(assignments=[[3]]))
        await write(pair.east, "a")
        await pair.west.catch_up()
        await pair.east.nodes[2].stop()
        await write(pair.east, "beyond the point")
        await asyncio.sleep(8)
        leader = pair.west.nodes[pair.west.image.topics.by_name["orders"].partitions[0].leader - 1]
        await leader.crash(CrashKind.PROCESS)
        await promote(pair.west, force=True)
        await write(pair.west, "b")
        await leader.start()
        while not pair.west.is_whole:
            await asyncio.sleep(1)
        async with pair.west.admin() as admin:
            await admin.elect_preferred_leaders([ORDERS])

        assert await values_in(pair.west) == ["a", "b"]

    pair.run(scenario)


def test_restored_backup_of_a_standby_never_contacts_the_primary():
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        await pair.west.stop()
        pair.west.nodes[0].disk.mount().write_bytes(f"/data/{RESTORE_MARKER}", b"2000000\n", sync=True)
        await write(pair.east, "b")
        await pair.west.start()
        assert (await pair.west.status()).is_halted
        with pytest.raises(RequestRefused, match="restored"):
            await pair.west.command(standby.PROMOTE)
        status = await promote(pair.west, force=True)
        await asyncio.sleep(5)

        assert status.generation > 2_000_000
        assert await values_in(pair.west) == ["a"]
        assert (await pair.east.status()).accepts_writes

    pair.run(scenario)


def test_rejoin_saves_the_divergent_records_and_copies_only_the_difference():
    pair = Pair((3, 1))
    table = TopicPartition("table", 0)

    async def scenario():
        await pair.start(orders=NewTopic(1), table=NewTopic(1, settings={"cleanup.policy": "compact"}))
        for partition in (ORDERS, table):
            await write(pair.east, "common", partition=partition)
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await create_all(pair.east, {"extra": NewTopic(1)})
        for partition in (ORDERS, table, TopicPartition("extra", 0)):
            await write(pair.east, "lost", partition=partition)
        await write(pair.west, "new")
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.follow(pair.west)
        await pair.east.catch_up()

        assert await pair.east.saved_values() == {ORDERS: {"lost"}, table: {"lost"}, TopicPartition("extra", 0): {"lost"}}
        assert not pair.logged("log is emptied")
        await check_equal(pair.west, pair.east)
        assert (await promote(pair.east)).loss_generation == (await pair.west.status()).generation
        assert await values_in(pair.east) == ["common", "new"]

    pair.run(scenario)


def test_rejoin_restores_what_the_former_primary_has_compacted_or_deleted_since_the_fork():
    pair = Pair((3, 1))
    table = TopicPartition("table", 0)

    async def scenario():
        await pair.start(orders=NewTopic(1), table=NewTopic(1, settings=COMPACTED))
        for partition in (ORDERS, table):
            await write(pair.east, "common", partition=partition)
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await write(pair.east, *numbered("lost", 12), partition=table)
        async with pair.east.admin() as admin:
            (await admin.delete_records({ORDERS: 1})).all()
        await asyncio.sleep(5)
        assert "common" not in await values_in(pair.east, table)
        await pair.east.nodes[2].stop()
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.until("wait for the replica", lambda status: "waiting for all replicas" in status.problem)
        await pair.east.start()
        await pair.east.catch_up()

        assert await values_in(pair.east) == ["common"]
        assert latest_values(await pair.east.read(table)) == {"key": "common"}

    pair.run(scenario)


@pytest.mark.parametrize("new_count", [1, 2, 3])
def test_rejoin_replaces_the_partitions_that_were_added_after_the_fork(new_count):
    pair = Pair((3, 1))

    async def grow(region: Region, count: int, value: str) -> None:
        async with region.admin() as admin:
            await admin.add_partitions({"orders": count})
        await region.until_applied()
        for index in range(count):
            await write(region, value, partition=TopicPartition("orders", index))

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={"retention.bytes": 10**9}))
        await write(pair.east, "common")
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await grow(pair.east, 3, "lost")
        await grow(pair.west, new_count, "new")
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        await pair.east.stop()
        await pair.east.start()
        await pair.east.catch_up()

        await check_equal(pair.west, pair.east)

    pair.run(scenario)


def test_rejoin_copies_a_new_partition_whose_empty_log_has_a_later_epoch_than_the_primary():
    pair = Pair()
    added = TopicPartition("orders", 1)

    async def scenario():
        await pair.start()
        pair.separate()
        await promote(pair.west, force=True)
        for region in (pair.east, pair.west):
            async with region.admin() as admin:
                (await admin.add_partitions({"orders": 2})).all()
        await pair.east.stop()
        await pair.east.start()
        await write(pair.west, "new", partition=added)
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.catch_up()

        assert await values_in(pair.east, added) == ["new"]

    pair.run(scenario)


def test_rejoin_saves_the_divergent_records_that_are_only_in_the_remote_store():
    pair = Pair(tiered=(True, False))

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={**SMALL_SEGMENTS, **TOPIC_SETTINGS}))
        await write(pair.east, *numbered("common", 30))
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await write(pair.east, *numbered("lost", 40))
        await write(pair.west, *numbered("new", 50))
        await asyncio.sleep(5)
        pair.connect()
        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        await asyncio.sleep(10)

        assert (await pair.east.saved_values())[ORDERS] >= set(numbered("lost", 40))
        assert await values_in(pair.east) == numbered("common", 30) + numbered("new", 50)

    pair.run(scenario)


def test_rejoin_copies_a_log_again_that_a_power_loss_has_left_with_a_gap():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={"internal.segment.bytes": "1024", "write.caching": "true"}))
        await write(pair.east, *numbered("a", 35))
        await pair.west.catch_up()
        node = pair.east.nodes[0]
        await node.crash(CrashKind.PROCESS)
        await promote(pair.west, force=True)
        filesystem = node.disk.mount()
        segments = sorted(name for name in filesystem.list_names("/data/orders-0") if name.endswith(".log"))
        # A power loss has taken the middle segment, and the checkpoint that would vouch for it.
        filesystem.unlink(f"/data/orders-0/{segments[1]}")
        filesystem.write_bytes("/data/recovery-point-offset-checkpoint", b"0\n0\n", sync=True)
        await pair.east.start()
        assert len(await values_in(pair.east)) < 35
        await restart(pair.east, {})
        await pair.east.follow(pair.west)
        await pair.east.catch_up()

        assert await values_in(pair.east) == numbered("a", 35)
        assert not pair.east.has_accepted_gap(ORDERS)

    pair.run(scenario)


def test_second_standby_follows_the_promoted_one():
    pair = Pair()
    north = Region(pair.world, "north", 1, {"odradek.standby.of": pair.east.servers})

    async def scenario():
        await pair.start()
        await north.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        pair.separate()
        await promote(pair.west, force=True)
        await write(pair.east, "lost")
        await north.catch_up()
        await write(pair.west, "b")
        await north.follow(pair.west)
        await north.catch_up()

        assert await values_in(north) == ["a", "b"]
        assert await north.saved_values() == {ORDERS: {"lost"}}

    pair.run(scenario)


def test_clusters_with_dedicated_controllers_switch_and_switch_back():
    pair = Pair((2, 1), has_dedicated_controllers=True)

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await promote(pair.west)
        await write(pair.west, "b")
        await pair.east.follow(pair.west)
        await pair.east.catch_up()
        await promote(pair.east)

        assert await values_in(pair.east) == ["a", "b"]
        assert await pair.east.saved_values() == {}

    pair.run(scenario)
