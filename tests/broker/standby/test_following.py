"""What a standby copies, what it rejects, and what cannot destroy its point."""

import asyncio
from unittest.mock import patch

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import TopicPartition
from odradek.broker.replicas.partition import Partition
from odradek.cli.node.node_id_claim import CLAIM_PREFIX, claim_node_id, release_node_id
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError
from odradek.config.resource_type import ResourceType
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_presence import has_standby_state
from odradek.protocol import standby
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, values_in, write
from tests.simulator.machine.disk import CrashKind
from tests.simulator.standby.checks import check_equal, latest_values
from tests.simulator.standby.workload import COMPACTED, SMALL_SEGMENTS, create_all
from tests.simulator.tiered_storage import TOPIC_SETTINGS

# Only such a topic can lose acknowledged records in a power loss.
CACHED = {"write.caching": "true"}
TIERED = NewTopic(1, settings={**SMALL_SEGMENTS, **TOPIC_SETTINGS})


def test_cluster_without_a_standby_stores_nothing_about_one():
    pair = Pair()

    async def scenario():
        await pair.east.start()
        status = await pair.east.status()

        assert (status.role, status.generation, status.standbys) == ("primary", 0, {})
        assert not has_standby_state(pair.east.image)

    pair.run(scenario)


def test_default_fetch_quota_does_not_throttle_the_standby():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1))
        async with pair.east.admin() as admin:
            (await admin.quotas.alter({(("user", None),): {"consumer_byte_rate": 10.0}})).all()
        clock = asyncio.get_running_loop().time
        started_s = clock()
        for _ in range(3):
            await write(pair.east, "x" * 50_000)
            await pair.west.catch_up()

        # At the quota's rate, one record would take 5,000 s of virtual time.
        assert clock() - started_s < 60
        assert (await pair.west.copied_ends())[ORDERS] == 3

    pair.run(scenario)


def test_standby_follows_topics_settings_and_quotas():
    pair = Pair((1, 3), east={"log.retention.hours": "1000"}, west={"message.max.bytes": "5000"})

    async def scenario():
        await pair.start(orders=NewTopic(1), doomed=NewTopic(1))
        async with pair.east.admin() as admin:
            (await admin.delete_topics(["doomed"])).all()
            (await admin.add_partitions({"orders": 2})).all()
            (await admin.alter_topic_settings(["orders"], {"retention.bytes": 10**9})).all()
            (await admin.quotas.alter({(("user", "anna"),): {"producer_byte_rate": 1000.0}})).all()
            (await admin.settings.alter({Resource(ResourceType.GROUP, "jobs"): {"share.auto.offset.reset": "earliest"}})).all()
        await write(pair.east, "a", "b", partition=TopicPartition("orders", 1))
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)
        image = pair.west.image
        assert len(image.topics.by_name["orders"].partitions[1].replicas) == 3
        assert image.client_quotas == pair.east.image.client_quotas
        assert image.configs.of(ResourceType.GROUP, "jobs") == {"share.auto.offset.reset": "earliest"}
        async with pair.west.admin() as admin:
            settings = (await admin.topic_settings(["orders"])).all()["orders"]
        assert (settings["retention.ms"].value, settings["max.message.bytes"].value) == ("3600000000", "1048588")

    pair.run(scenario)


def test_standby_rejects_writes_and_metadata_changes():
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()

        with pytest.raises(BrokerError, match="read-only standby"):
            await write(pair.west, "b")
        async with pair.west.admin() as admin:
            outcomes = [
                await admin.create_topics({"other": NewTopic(1)}),
                await admin.delete_topics(["orders"]),
                await admin.add_partitions({"orders": 2}),
                await admin.alter_topic_settings(["orders"], {"retention.ms": 1}),
                await admin.delete_records({ORDERS: 1}),
            ]
        assert [error.code for outcome in outcomes for error in outcome.refused.values()] == [ErrorCode.POLICY_VIOLATION] * 5
        assert await values_in(pair.west) == ["a"]

    pair.run(scenario)


def test_node_of_a_standby_can_reserve_its_id():
    pair = Pair()

    async def scenario():
        await pair.start()
        async with pair.west.admin() as admin:
            assert await claim_node_id(admin, 2) == 2
            await pair.west.catch_up()
            assert await claim_node_id(admin, 2) == 3
            await release_node_id(admin, 2)

        assert set(pair.west.image.topics.by_name) == {"orders", f"{CLAIM_PREFIX}3"}

    pair.run(scenario)


def test_standby_shows_nothing_beyond_its_point_and_reports_why_it_is_old():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(1), single=NewTopic(assignments=[[3]]))
        await write(pair.east, "a")
        await pair.west.catch_up()
        await pair.east.nodes[2].stop()
        await write(pair.east, "b")
        status = await pair.west.until("name the partition", lambda status: "single-0" in status.problem)

        assert status.point_age_ms > 3_000
        assert status.lag_records == 1
        assert await values_in(pair.west) == ["a"]
        await pair.east.start()
        status = await pair.west.catch_up()
        assert (status.problem, status.lag_records) == ("", 0)
        assert await values_in(pair.west) == ["a", "b"]

    pair.run(scenario)


def test_standby_keeps_its_point_when_the_primary_has_deleted_the_next_records():
    pair = Pair((3, 3))

    async def scenario():
        await pair.start(orders=NewTopic(1), single=NewTopic(assignments=[[3]]))
        await write(pair.east, "a")
        await pair.west.catch_up()
        pair.separate()
        await pair.east.nodes[2].stop()
        await write(pair.east, "b", "c", "d")
        async with pair.east.admin() as admin:
            (await admin.delete_records({ORDERS: 3})).all()
        # A fetch that was waiting has taken one batch along.
        await asyncio.sleep(20)
        pair.connect()
        while not pair.logged("the primary has deleted records before this standby copied them"):
            await asyncio.sleep(1)
        await asyncio.sleep(2)
        await promote(pair.west, force=True)

        assert await values_in(pair.west) == ["a"]

    pair.run(scenario)


def test_transaction_does_not_stay_open_when_its_marker_was_deleted_before_it_was_copied():
    pair = Pair()

    async def scenario():
        await pair.start()
        async with pair.east.producer({"transactional.id": "seller"}) as producer, producer.transaction():
            await producer.send("orders", "a")
            await pair.west.catch_up()
            await pair.west.stop()
        await write(pair.east, "b", "c")
        async with pair.east.admin() as admin:
            (await admin.delete_records({ORDERS: 3})).all()
        await pair.west.start()
        await pair.west.catch_up()
        await promote(pair.west)
        await pair.west.nodes[0].crash(CrashKind.PROCESS)
        await pair.west.start()

        assert await pair.west.ends(ORDERS) == (3, 4, 4)
        assert await values_in(pair.west) == ["c"]

    pair.run(scenario)


def test_records_do_not_expire_on_a_standby_that_has_lost_its_primary():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={"retention.ms": 10_000}))
        await write(pair.east, "a")
        await pair.west.catch_up()
        await pair.east.stop()
        await pair.west.stop()
        await pair.west.start()
        await asyncio.sleep(30)

        assert (await pair.west.status()).lag_records == 0
        assert await values_in(pair.west) == ["a"]

    pair.run(scenario)


async def delete_a_key_while_the_standby_is_down(pair: Pair) -> None:
    await pair.start(orders=NewTopic(1, settings=COMPACTED))
    await write(pair.east, "a", key="deleted")
    await pair.west.catch_up()
    await pair.west.stop()
    await write(pair.east, None, key="deleted")
    for _ in range(5):
        await write(pair.east, *numbered("x", 8))
        await asyncio.sleep(5)
    await pair.west.start()


def test_primary_compacts_but_keeps_tombstones_for_a_standby_that_is_away():
    pair = Pair()

    async def scenario():
        await delete_a_key_while_the_standby_is_down(pair)
        assert (await values_in(pair.east))[0] is None
        assert len(await values_in(pair.east)) < 20
        await pair.west.catch_up()

        assert latest_values(await pair.west.read(ORDERS)) == {"key": "x7"}
        while None in await values_in(pair.east):
            await write(pair.east, *numbered("y", 8))
            await asyncio.sleep(3)

    pair.run(scenario)


def test_standby_halts_with_its_point_after_its_lease_and_copies_compacted_topics_again_on_a_rejoin():
    pair = Pair((1, 3), east={"odradek.standby.lease.ms": "5000"})

    async def scenario():
        await delete_a_key_while_the_standby_is_down(pair)
        assert leases_of(pair.east.image) == {}
        status = await pair.west.until("halt", lambda status: status.is_halted)

        assert "odradek.standby.lease.ms" in status.problem
        assert await values_in(pair.west) == ["a"]
        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        assert latest_values(await pair.west.read(ORDERS)) == {"key": "x7"}

    pair.run(scenario)


def test_standby_halts_when_the_primary_loses_committed_records_and_saves_them_on_a_rejoin():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=CACHED))
        await write(pair.east, *numbered("old", 20))
        await pair.west.catch_up()
        await pair.east.nodes[0].crash(CrashKind.POWER)
        await pair.east.start()
        kept = await values_in(pair.east)
        assert len(kept) < 20
        await write(pair.east, *numbered("new", 25))
        status = await pair.west.until("halt", lambda status: status.is_halted)

        assert "has lost committed records of orders-0" in status.problem
        assert await values_in(pair.west) == numbered("old", 20)
        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        await check_equal(pair.east, pair.west)
        assert await pair.west.saved_values() == {ORDERS: set(numbered("old", 20)) - set(kept)}

    pair.run(scenario)


def test_standby_that_has_lost_records_of_its_point_is_not_promoted_until_it_has_them_again():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=CACHED))
        await write(pair.east, *numbered("a", 20))
        await pair.west.catch_up()
        pair.separate()
        await pair.west.nodes[0].crash(CrashKind.POWER)
        await pair.west.start()
        await pair.west.command(standby.PROMOTE, force=True)
        status = await pair.west.until("report the loss", lambda status: "has lost records of orders-0" in status.problem)

        assert (status.role, status.request) == ("standby", "forced")
        pair.connect()
        await pair.west.until("become the primary", lambda status: status.accepts_writes)
        assert await values_in(pair.west) == numbered("a", 20)

    pair.run(scenario)


def test_standby_copies_a_partition_again_when_the_primary_has_compacted_what_it_lost():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={**COMPACTED, **CACHED, "internal.segment.bytes": 4000}))
        await write(pair.east, *numbered("a", 20))
        await pair.west.catch_up()
        await pair.west.nodes[0].crash(CrashKind.POWER)
        await write(pair.east, *numbered("b", 60))
        await asyncio.sleep(5)
        await pair.west.start()
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)

    pair.run(scenario)


@pytest.mark.parametrize("has_store", [True, False])
def test_standby_copies_the_records_that_are_only_in_the_remote_store(has_store):
    pair = Pair(tiered=(True, has_store))

    async def scenario():
        await pair.east.start()
        await create_all(pair.east, {"orders": TIERED})
        await write(pair.east, *numbered("a", 60))
        await asyncio.sleep(5)
        await pair.west.start()
        status = await pair.west.catch_up()
        await asyncio.sleep(5)

        assert bool(pair.west.store) == has_store
        assert [("no tiered storage" in warning) for warning in status.warnings] == ([] if has_store else [True])
        await pair.east.stop()
        await promote(pair.west, force=True)
        assert await values_in(pair.west) == numbered("a", 60)

    pair.run(scenario)


def test_standby_copies_a_tiered_topic_again_when_the_primary_starts_to_compact_it():
    pair = Pair(tiered=(True, True))

    async def scenario():
        await pair.start(orders=TIERED)
        await write(pair.east, *numbered("a", 60))
        await asyncio.sleep(5)
        async with pair.east.admin() as admin:
            (await admin.alter_topic_settings(["orders"], {"remote.storage.enable": False, "remote.log.delete.on.disable": True})).all()
            await pair.west.catch_up()
            (await admin.alter_topic_settings(["orders"], {"cleanup.policy": "compact"})).all()
        await write(pair.east, "b", key="other")
        await pair.west.catch_up()

        await check_equal(pair.east, pair.west)
        assert pair.west.image.configs.of_topic("orders") == pair.east.image.configs.of_topic("orders")

    pair.run(scenario)


def test_cluster_with_topics_does_not_follow_an_unrelated_one():
    pair = Pair(west={"odradek.standby.of": ""})

    async def scenario():
        await pair.east.start()
        await pair.west.start()
        await create_all(pair.west, {"orders": NewTopic(1)})

        with pytest.raises(RequestRefused, match="was not promoted from the history"):
            await pair.west.follow(pair.east)
        await pair.west.stop()
        pair.west.nodes[0].configure({"odradek.standby.of": pair.east.servers})
        await pair.west.start()
        assert (await pair.west.status()).role == "primary"
        assert pair.logged("odradek.standby.of has no effect")

    pair.run(scenario)


@pytest.mark.parametrize(
    "command",
    [
        {"op": "unknown"},
        {"op": []},
        {"op": "follow"},
        {"op": "follow", "servers": "no port", "settings": {}},
        {"op": "renew"},
        {"op": "stop"},
    ],
)
def test_malformed_command_is_rejected(command):
    pair = Pair()

    async def scenario():
        await pair.east.start()
        with pytest.raises(RequestRefused) as raised:
            await pair.east.command(command["op"], **{name: value for name, value in command.items() if name != "op"})

        assert raised.value.code is ErrorCode.INVALID_CONFIG

    pair.run(scenario)


def test_hold_ends_after_its_limit_when_it_is_never_released():
    pair = Pair()

    async def scenario():
        await pair.start()
        await pair.west.stop()
        loop = asyncio.get_running_loop()
        client = pair.world.client("broker that dies", pair.east.nodes[0])

        async def query(operation: str) -> dict:
            request = standby.query_request({"op": operation, "id": "lost", "limit_ms": 60_000})
            return standby.query_result(await client.request(request, DescribeConfigsResponse, 4))

        async with pair.east.producer() as producer:
            await producer.send("orders", "connected")
            await query(standby.HOLD)
            held_s = loop.time()
            await producer.send("orders", "held")

        assert 0.4 < loop.time() - held_s < 0.6
        assert await query(standby.RELEASE) == {"readings": None}

    pair.run(scenario)


def test_standby_uses_several_connections_while_responses_are_large():
    pair = Pair()
    partitions = [TopicPartition("orders", index) for index in range(4)]

    def fetchers_count() -> int:
        # One more task assigns their partitions.
        return sum(task.get_name() == "standby copies" for task in asyncio.all_tasks()) - 1

    async def scenario():
        await pair.east.start()
        await create_all(pair.east, {"orders": NewTopic(len(partitions))})
        for partition in partitions:
            await write(pair.east, "a" * 300_000, partition=partition)
        await pair.west.start()
        await pair.west.catch_up()
        assert fetchers_count() == len(partitions)
        for partition in partitions:
            await write(pair.east, "b", partition=partition)
        await asyncio.sleep(62)

        assert fetchers_count() == 1
        await check_equal(pair.east, pair.west)

    pair.run(scenario)


@pytest.mark.parametrize("has_point", [True, False])
def test_offline_partition_does_not_end_the_lease(has_point):
    pair = Pair((3, 1), east={"odradek.standby.lease.ms": "3000"})

    async def scenario():
        await pair.east.start()
        await create_all(pair.east, {"orders": NewTopic(1), "single": NewTopic(assignments=[[3]])})
        await write(pair.east, "a")
        with patch.object(Partition, "admit_write", lambda partition, _: has_point or not partition.is_copy):
            await pair.west.start()
            await pair.west.until("get a lease", lambda status: status.point_ms if has_point else status.lag_records)
            lease_id = leases_of(pair.east.image)[pair.west.cluster_id].id
            await pair.east.nodes[2].stop()
            await asyncio.sleep(15)
        assert leases_of(pair.east.image)[pair.west.cluster_id].id == lease_id
        await pair.east.start()

        await pair.west.catch_up()

    pair.run(scenario)


def test_rejoin_finishes_when_an_idle_primary_has_lost_records_of_a_compacted_topic():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={"cleanup.policy": "compact", **CACHED}))
        await write(pair.east, "kept")
        filesystem, path = pair.east.nodes[0].disk.mount(), "/data/orders-0/00000000000000000000.log"
        flushed = filesystem.read_bytes(path)
        await write(pair.east, "lost")
        await pair.west.catch_up()
        await pair.east.nodes[0].crash(CrashKind.PROCESS)
        pair.east.nodes[0].disk.mount().write_bytes(path, flushed, sync=True)
        await pair.east.start()
        await pair.west.until("halt", lambda status: status.is_halted)
        await pair.west.follow(pair.east)
        await pair.west.catch_up()

        assert (await values_in(pair.west), await pair.west.saved_values()) == (["kept"], {ORDERS: {"lost"}})

    pair.run(scenario)
