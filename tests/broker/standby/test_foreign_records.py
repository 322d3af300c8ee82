"""A standby that was started with a release that has no standbys."""

from odradek.broker import standby_switch
from odradek.protocol import standby
from tests.broker.standby.pair import ORDERS, Pair, promote, restart, values_in, write


async def run_with_earlier_release(pair, monkeypatch, values):
    with monkeypatch.context() as patch:
        patch.setattr(standby_switch, "has_standby_state", lambda _: False)
        await restart(pair.west, {"odradek.standby.of": ""})
        # An idempotent producer would get an id that the copied log already has.
        async with pair.west.producer({"enable.idempotence": False}) as producer:
            for value in values:
                await producer.send(ORDERS.topic, value)
        await pair.west.stop()
    await pair.west.start()
    await write(pair.east, "b")


def test_standby_that_accepted_no_writes_follows_again(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()

        await run_with_earlier_release(pair, monkeypatch, [])
        await pair.west.catch_up()

        assert await values_in(pair.west) == ["a", "b"]

    pair.run(scenario)


def test_standby_halts_and_a_rejoin_saves_its_own_records(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()

        await run_with_earlier_release(pair, monkeypatch, ["foreign"])
        status = await pair.west.until("halt", lambda status: status.is_halted)
        assert "a release before 0.6.0; `odradek standby rejoin`" in status.problem
        assert await values_in(pair.west) == ["a"]

        await pair.west.command(standby.FOLLOW, servers=pair.east.servers, settings={})
        await pair.west.catch_up()
        assert await values_in(pair.west) == ["a", "b"]
        assert await pair.west.saved_values() == {ORDERS: {"foreign"}}

    pair.run(scenario)


def test_halted_standby_can_still_return_to_its_point(monkeypatch):
    pair = Pair()

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        await pair.west.catch_up()
        await run_with_earlier_release(pair, monkeypatch, ["foreign"])
        await pair.west.until("halt", lambda status: status.is_halted)

        await promote(pair.west, force=True)

        assert await values_in(pair.west) == ["a"]
        assert await pair.west.saved_values() == {ORDERS: {"foreign"}}

    pair.run(scenario)
