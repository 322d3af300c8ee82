"""A primary and its standby in the simulator, for tests of one event."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.protocol import standby
from odradek.protocol.standby import StandbyStatus
from tests.simulator.machine.links import both_ways
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region
from tests.simulator.standby.workload import create_all

ORDERS = TopicPartition("orders", 0)
TEST_S_MAX = 200


class Pair:
    """`east` is the primary, and `west` its standby."""

    def __init__(
        self,
        sizes: tuple[int, int] = (1, 1),
        east: Mapping[str, str] | None = None,
        west: Mapping[str, str] | None = None,
        *,
        tiered: tuple[bool, bool] = (False, False),
        has_dedicated_controllers: bool = False,
    ) -> None:
        self.world = World(seed=1, lines_max=None)
        layout = {"has_dedicated_controller": has_dedicated_controllers}
        self.east = Region(self.world, "east", sizes[0], east, is_tiered=tiered[0], **layout)
        following = {"odradek.standby.of": self.east.servers, **(west or {})}
        self.west = Region(self.world, "west", sizes[1], following, is_tiered=tiered[1], **layout)

    def run(self, scenario: Callable[[], Coroutine]) -> None:
        async def limited() -> None:
            async with asyncio.timeout(TEST_S_MAX):
                await scenario()

        try:
            self.world.run(limited())
        except Exception:
            print("\n".join([line for line in self.world.trace.lines if " disk " not in line][-60:]))
            raise
        assert self.world.mistakes == []

    async def start(self, **topics: NewTopic) -> None:
        """Start both clusters, and wait for a point with these topics, or with `orders`."""
        await self.east.start()
        await create_all(self.east, topics or {"orders": NewTopic(1)})
        await self.west.start()
        await self.west.catch_up()

    def separate(self) -> None:
        self.world.around.network.links.cut(both_ways(self.east.hosts, self.west.hosts))

    def connect(self) -> None:
        self.world.around.network.links.mend(both_ways(self.east.hosts, self.west.hosts))

    def logged(self, text: str) -> list[str]:
        return [line for line in self.world.trace.lines if text in line]


async def promote(region: Region, **arguments: object) -> StandbyStatus:
    await region.command(standby.PROMOTE, **arguments)
    status = await region.until("become the primary", lambda status: status.accepts_writes)
    await region.until_applied()
    return status


async def switch(to: Region, former: Region) -> None:
    """Promote `to` as planned, and make the former primary its standby."""
    await to.catch_up()
    await promote(to)
    await former.follow(to)
    await former.catch_up()


async def restart(region: Region, settings: Mapping[str, str]) -> None:
    await region.stop()
    for node in region.nodes:
        node.configure(settings)
    await region.start()


async def write(region: Region, *values: str | None, partition: TopicPartition = ORDERS, key: str = "key") -> None:
    """Write each value as a separate batch."""
    async with region.producer() as producer:
        for value in values:
            await producer.send(partition.topic, value, key=key, partition=partition.partition)


async def values_in(region: Region, partition: TopicPartition = ORDERS) -> list[str | None]:
    return [record.value for record in await region.read(partition)]


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]
