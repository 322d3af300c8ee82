"""A power loss has taken records from a followed primary's log, but has left the log's end offset as it was."""

import asyncio

import pytest

from odradek.broker.standby.accepted_gaps import MARKER
from odradek.broker.standby.copies import Copies
from odradek.broker.tiering.tiered_storage import TieredStorage
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.standby.log_comparison import stored_gaps
from odradek.standby.progress import AHEAD
from tests.broker.logs.rounds import wait_for_retirement
from tests.broker.standby.pair import ORDERS, Pair, numbered, promote, restart, values_in, write
from tests.broker.standby.test_following import CACHED, TIERED
from tests.simulator.machine.disk import CrashKind
from tests.simulator.standby.checks import check_equal

SMALL_SEGMENTS = {"internal.segment.bytes": "1024", **CACHED}
VALUES = numbered("a", 60)


async def write_values(pair):
    async with pair.east.producer() as producer:
        for value in VALUES:
            await producer.send(ORDERS.topic, value, key=value)
    await pair.west.catch_up()


async def lose_segments(nodes, *positions):
    """Crash the nodes, and empty these segments of `orders-0` together with the checkpoint that would vouch for them."""
    await asyncio.gather(*(node.crash(CrashKind.PROCESS) for node in nodes))
    for node in nodes:
        filesystem = node.disk.mount()
        segments = sorted(name for name in filesystem.list_names("/data/orders-0") if name.endswith(".log"))
        for position in positions:
            filesystem.unlink(f"/data/orders-0/{segments[position]}")
        if -1 in positions:
            filesystem.write_bytes(f"/data/orders-0/{len(VALUES):020}.log", b"", sync=True)
        filesystem.write_bytes("/data/recovery-point-offset-checkpoint", b"0\n0\n", sync=True)


async def check_halt_and_rejoin(pair):
    lost = set(VALUES) - set(await values_in(pair.east))
    status = await pair.west.until("halt", lambda status: status.is_halted)
    assert lost
    assert "has lost committed records of orders-0" in status.problem
    assert await values_in(pair.west) == VALUES

    await pair.west.follow(pair.east)
    await pair.west.catch_up()
    await check_equal(pair.east, pair.west)
    assert (await pair.west.saved_values())[ORDERS] >= lost

    await write(pair.east, *numbered("b", 30))
    await asyncio.sleep(5)
    await restart(pair.east, {})
    await restart(pair.west, {})
    await pair.west.catch_up()
    await check_equal(pair.east, pair.west)


@pytest.mark.parametrize(
    ("policy", "positions"), [("delete", [0]), ("delete", [1]), ("delete", [1, 3]), ("delete", [-1]), ("compact", [1])], ids=str
)
def test_standby_halts_with_the_lost_records_and_a_rejoin_saves_them(policy, positions):
    pair = Pair(east={"log.cleaner.backoff.ms": "600000"})

    async def scenario():
        await pair.start(orders=NewTopic(1, settings={**SMALL_SEGMENTS, "cleanup.policy": policy}))
        await write_values(pair)
        await lose_segments(pair.east.nodes, *positions)
        await pair.east.start()

        await check_halt_and_rejoin(pair)

    pair.run(scenario)


def test_gap_is_found_in_the_remote_store_of_the_standby(monkeypatch):
    pair = Pair(tiered=(True, True))
    look_at = TieredStorage._look_at
    # Only the standby moves segments to its remote store.
    monkeypatch.setattr(TieredStorage, "_look_at", lambda self, partition, remote: partition.is_copy and look_at(self, partition, remote))

    async def scenario():
        await pair.start(orders=TIERED)
        await write_values(pair)
        while pair.west.nodes[0].disk.mount().exists(f"/data/orders-0/{0:020}.log"):
            await asyncio.sleep(1)
        await asyncio.sleep(5)
        await wait_for_retirement()
        await lose_segments(pair.east.nodes, 1)
        await pair.east.start()

        await check_halt_and_rejoin(pair)

    pair.run(scenario)


def test_gap_is_found_after_another_replica_has_become_the_leader():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=SMALL_SEGMENTS), others=NewTopic(3))
        await write_values(pair)
        await pair.west.stop()
        await lose_segments(pair.east.nodes, 1)
        await pair.east.start()
        await values_in(pair.east)
        await pair.east.until_whole()
        first_leader = pair.east.nodes[pair.east.image.topics.partition(*ORDERS).leader - 1]
        await first_leader.stop()
        await first_leader.start()
        await pair.east.until_whole()
        await pair.west.start()

        await check_halt_and_rejoin(pair)

    pair.run(scenario)


async def accept_gap_and_move_the_log(pair):
    """The only replica loses a segment. Broker 2 then copies that log, and broker 1 deletes it with its marker."""
    first = pair.east.nodes[0]
    await lose_segments([first], 1)
    await first.start()
    await values_in(pair.east)
    assert has_marked_gap(first)
    async with pair.east.admin() as admin:
        (await admin.reassign_replicas({ORDERS: [2]})).all()
    while has_marked_gap(first):
        await asyncio.sleep(1)


def has_marked_gap(node):
    filesystem, path = node.disk.mount(), f"/data/orders-0/{MARKER}"
    return filesystem.exists(path) and filesystem.size(path) > 0


def test_gap_is_found_without_the_replica_that_accepted_it():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(assignments=[[1]], settings=SMALL_SEGMENTS))
        await write_values(pair)
        await pair.west.stop()
        await accept_gap_and_move_the_log(pair)
        await pair.west.start()

        await check_halt_and_rejoin(pair)

    pair.run(scenario)


def test_former_primary_copies_a_log_again_without_the_replica_that_accepted_its_gap():
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(assignments=[[1]], settings=SMALL_SEGMENTS))
        await write_values(pair)
        pair.separate()
        await accept_gap_and_move_the_log(pair)
        await promote(pair.west, force=True)
        pair.connect()

        await pair.east.follow(pair.west)
        await pair.east.catch_up()

        assert await values_in(pair.east) == VALUES
        assert not stored_gaps(pair.east.image)

    pair.run(scenario)


@pytest.mark.parametrize("kind", [CrashKind.PROCESS, CrashKind.POWER])
def test_crash_right_after_a_compaction_leaves_no_gap(kind):
    pair = Pair()
    settings = {**SMALL_SEGMENTS, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=settings))
        async with pair.east.producer() as producer:
            # The cleaner keeps the full segments apart, and removes the records at their ends.
            for number, value in enumerate(VALUES):
                await producer.send(ORDERS.topic, value, key=value if number % 13 < 9 else "replaced")
        while not any("east" in line for line in pair.logged("compacted log partition=orders-0")):
            await asyncio.sleep(0.001)
        await pair.east.nodes[0].crash(kind)
        await pair.east.start()

        assert "a12" not in await values_in(pair.east)
        assert not has_marked_gap(pair.east.nodes[0])

    pair.run(scenario)


@pytest.mark.parametrize("is_marked", [False, True])
def test_gap_that_another_replica_has_filled_halts_no_standby(is_marked):
    pair = Pair((3, 1))

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=SMALL_SEGMENTS), others=NewTopic(3))
        await write_values(pair)
        leader = pair.east.nodes[pair.east.image.topics.partition(*ORDERS).leader - 1]
        await lose_segments([leader], 1)
        if is_marked:
            leader.disk.mount().write_bytes(f"/data/orders-0/{MARKER}", b"2 5\n", sync=True)
        await leader.start()
        await asyncio.sleep(5)
        await pair.east.until_whole()
        await pair.west.catch_up()
        assert await values_in(pair.east) == VALUES

        async with pair.east.admin() as admin:
            (await admin.delete_records({ORDERS: 50})).all()
        await pair.west.catch_up()

        assert await values_in(pair.west) == VALUES[50:]

    pair.run(scenario)


def test_rejoin_is_not_halted_by_a_broker_whose_metadata_is_from_before_it(monkeypatch):
    pair = Pair()
    report, halting_reports = Copies.report, []

    def outdated_report(self, query):
        """Repeat the report that has halted the standby, as a broker does that has not learned of the halt yet."""
        if halting_reports:
            return halting_reports.pop()
        current = report(self, {"gaps": query["gaps"]})
        if any(AHEAD in row for row in current["partitions"]):
            halting_reports.append(current)
        return current

    monkeypatch.setattr(Copies, "report", outdated_report)

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=SMALL_SEGMENTS))
        await write_values(pair)
        await lose_segments(pair.east.nodes, 1)
        await pair.east.start()
        await pair.west.until("halt", lambda status: status.is_halted)
        assert halting_reports

        await check_halt_and_rejoin(pair)

    pair.run(scenario)


def test_halted_standby_can_be_promoted_with_the_lost_records():
    pair = Pair()

    async def scenario():
        await pair.start(orders=NewTopic(1, settings=SMALL_SEGMENTS))
        await write_values(pair)
        await lose_segments(pair.east.nodes, 1)
        await pair.east.start()
        await pair.west.until("halt", lambda status: status.is_halted)

        await promote(pair.west, force=True)

        assert await values_in(pair.west) == VALUES

    pair.run(scenario)
