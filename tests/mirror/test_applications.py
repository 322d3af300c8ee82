"""A Streams application does not start in the target with state and offsets that are from different times."""

import asyncio

import pytest

from odradek.streams.errors import PositionLost
from tests.mirror.identical import call, values
from tests.streams.runtime.harness import EXACTLY_ONCE, Harness
from tests.support.shell_line import run_line


class Shop:
    """Counts the orders of one cluster. The flow selects the input and the application's topics."""

    def __init__(self, kafka, link, directory):
        self.harness = Harness(kafka.bootstrap, f"{link.topic}app", directory / kafka.bootstrap.replace(":", "-"))
        self.harness.source, self.name = link.topic, self.harness.name
        kafka.create_topic(self.harness.sink)

    def order(self, count):
        asyncio.run(self.harness.write(["order"] * count, keys=["shop"] * count))

    def run(self, total):
        """Return the count once it has reached `total`."""

        async def run():
            app = self.harness.app(EXACTLY_ONCE | {"replication.factor": 1})
            app.stream(self.harness.source, value=str).group_by_key().count("orders").to_stream().map_values(str).to(
                self.harness.sink, value=str
            )
            async with app.start() as instance:
                await instance.wait_until_running()
                return (await self.harness.counts(total))["shop"]

        return asyncio.run(run())


@pytest.fixture
def shops(link, tmp_path):
    link.source.create_topic(link.topic)
    return Shop(link.source, link, tmp_path), Shop(link.target, link, tmp_path)


def copy_state(link, shop, total, **changes):
    def has_copied(metrics):
        states = values(link.target, f"{shop.name}-orders-changelog") if metrics.is_up else []
        return states[-1:] == [total.to_bytes(8).decode("latin-1")] and not any(row["lag"] for row in link.status().values())

    link.mirror(has_copied, **changes)


def test_application_stops_when_its_state_is_newer_than_its_last_checkpoint(link, shops):
    east, west = shops
    east.order(100)
    east.run(100)
    checkpoints = link.target.topic(link.flow().checkpoints_topic)
    copy_state(link, east, 100, checkpoint_interval_ms=0)
    link.mirror(lambda _: any(east.name.encode() in record.key for record in checkpoints.records()))
    east.order(100)
    east.run(200)
    copy_state(link, east, 200, checkpoint_interval_ms=0)

    with pytest.raises(PositionLost, match="a mirror has copied"):
        west.run(200)
    ran = link.command(f"failover {east.name} --yes", is_source_lost=True)
    assert (ran.code, "so it does not start if it has state" in ran.err) == (0, True)
    with pytest.raises(PositionLost, match="a mirror has copied"):
        west.run(200)
    ran = run_line(f"odradek streams reset {west.name} --yes -b {link.target.bootstrap}")
    assert ran.code == 0, ran.err
    assert west.run(200) == 200


def test_application_continues_exactly_after_a_planned_failover(link, shops):
    east, west = shops
    east.order(100)
    east.run(100)
    copy_state(link, east, 100)
    link.mirror(lambda _: call(link.target, lambda admin: admin.committed_offsets([east.name])).single(), commits_groups=True)
    # The running mirror cannot know whether the state is complete.
    with pytest.raises(PositionLost, match=f"odradek mirror failover {east.name}"):
        west.run(100)

    ran = link.command(f"failover {east.name} --yes")
    assert (ran.code, "does not start" in ran.err) == (0, False)
    for total in (101, 102):
        west.order(1)
        assert west.run(total) == total
