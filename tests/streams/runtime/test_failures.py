"""Bad records, aborted transactions and async operators against a node."""

import asyncio
import random
import time

import pytest

from odradek.client import Producer, TopicPartition
from odradek.streams import DeserializationError, ProcessingError, TopologyError
from odradek.streams.errors import FatalError
from tests.streams.runtime.harness import EXACTLY_ONCE, counter, in_loop
from tests.support.polling import until

SKIP_ALL = {f"{stage}.exception.handler": "continue" for stage in ("deserialization", "processing", "production")}


@pytest.mark.parametrize("guarantee", [{}, EXACTLY_ONCE], ids=["at-least-once", "exactly-once"])
@in_loop
async def test_bad_records_go_to_the_dead_letter_topic_and_take_no_others_with_them(kafka, guarantee):
    dead = f"dead.{kafka.name}"
    await kafka.create(1, dead)
    app = kafka.app(guarantee | SKIP_ALL | {"errors.dead.letter.queue.topic.name": dead, "max.request.size": 20_000})
    app.stream(kafka.source, value=str).map_values(lambda text: "x" * int(text)).to(kafka.sink, value=str)
    await kafka.write([b"1", b"\xff", b"2", b"three", b"30000", b"4"], headers=[{"mine": "kept"}] * 6)
    async with app.start():
        assert await kafka.values(3) == ["x", "xx", "xxxx"]
        letters = {record.value: dict(record.headers) for record in await kafka.read(3, dead)}
    details = {value: [headers[f"__streams.errors.{name}"] for name in ("exception", "offset")] for value, headers in letters.items()}
    assert details == {
        b"\xff": [b"UnicodeDecodeError", b"1"],
        b"three": [b"ValueError", b"3"],
        b"30000": [b"odradek.base.errors.Misuse", b"4"],
    }
    assert (letters[b"three"]["mine"], letters[b"three"]["__streams.errors.topic"]) == (b"kept", kafka.source.encode())


@in_loop
async def test_missing_dead_letter_topic_is_created_without_expiry(kafka):
    dead = f"dead.{kafka.name}"
    await kafka.create()
    app = kafka.app(SKIP_ALL | {"errors.dead.letter.queue.topic.name": dead})
    app.stream(kafka.source, value=str).to(kafka.sink, value=str)
    await kafka.write([b"\xff", b"1"])
    async with app.start() as instance, instance.admin() as admin:
        assert await kafka.values(1) == ["1"]
        assert (await admin.topic_settings([dead], ["retention.ms"])).single()["retention.ms"].value == "-1"


@pytest.mark.parametrize(("bad", "error"), [(b"\xff", DeserializationError), (b"x", ProcessingError), (b"2000000", FatalError)])
@in_loop
async def test_a_bad_record_stops_the_application_and_is_not_committed(kafka, bad, error):
    await kafka.create()
    app = kafka.app()
    app.stream(kafka.source, value=str).map_values(lambda text: "x" * int(text)).to(kafka.sink, value=str)
    await kafka.write([b"1", bad, b"1"])
    with pytest.raises(error, match=f"offset 1 of {kafka.source}-0"):
        async with app.start() as instance:
            await instance.wait()
    assert all(one.offset <= 1 for one in (await kafka.committed()).values())


@pytest.mark.parametrize("handler", ["fail", "continue"])
@in_loop
async def test_a_record_that_the_broker_rejects_follows_the_handler(kafka, handler):
    await kafka.create()
    async with kafka.admin() as admin:
        (await admin.alter_topic_settings([kafka.sink], {"max.message.bytes": 1_000})).all()
    app = kafka.app({"production.exception.handler": handler})
    app.stream(kafka.source, value=str).map_values(lambda text: "x" * int(text)).to(kafka.sink, value=str)
    await kafka.write(["1", "5000", "2"])
    instance = await app.start().start()
    if handler == "continue":
        assert await kafka.values(2) == ["x", "xx"]
        await instance.close()
    else:
        with pytest.raises(Exception, match=r"offset 1 .* exceeds max.message.bytes \(1000\)"):
            await instance.wait()
    assert (sum(one.offset for one in (await kafka.committed()).values()) == 3) == (handler == "continue")


@in_loop
async def test_a_replaced_worker_continues_from_its_last_commit(kafka):
    await kafka.create()
    failures = [OSError("only once")]

    def flaky(word):
        if word == "b" and failures:
            raise failures.pop()

    app = kafka.app(EXACTLY_ONCE | {"uncaught.exception.response": "replace_thread", "statestore.cache.max.bytes": 0})
    app.stream(kafka.source, value=str).peek(flaky).group_by_key().count("counts").to_stream().map_values(str).to(kafka.sink, value=str)
    await kafka.write(["a", "a", "b", "a"], keys=["k"] * 4)
    async with app.start():
        assert await kafka.values(4) == ["1", "2", "3", "4"]


@pytest.mark.parametrize("cause", ["timeout", "fenced"])
@in_loop
async def test_an_aborted_transaction_rolls_the_state_back_without_a_full_restore(kafka, cause):
    await kafka.create()
    is_holding, may_continue = asyncio.Event(), asyncio.Event()

    async def hold(value):
        if value == "slow":
            is_holding.set()
            await may_continue.wait()
        return value

    # With a shorter commit interval, no transaction would be open during the call.
    settings = {"transaction.timeout.ms": 2_500, "commit.interval.ms": 1_001, "linger.ms": 0, "statestore.cache.max.bytes": 0}
    app = kafka.app(EXACTLY_ONCE | settings)
    source = app.stream(kafka.source, value=str)
    source.group_by_key().count("counts").to_stream().map_values(str).to(kafka.sink, value=str)
    source.foreach_async(hold)
    await kafka.write(["a"] * 3, keys=["k"] * 3)
    async with app.start() as instance:
        await kafka.read(3)
        await kafka.write(["a", "slow"], keys=["k"] * 2)
        await is_holding.wait()
        await kafka.read(4, isolation="read_uncommitted")
        async with kafka.admin() as admin:

            async def own():
                return next(one for one in await admin.list_transactions() if one.transactional_id.startswith(f"{kafka.name}-"))

            async def is_aborted():
                return (await own()).state == "CompleteAbort"

            if cause == "timeout":
                await until(is_aborted)
            else:
                await (await Producer(kafka.bootstrap, {"transactional.id": (await own()).transactional_id}).start()).close()
        may_continue.set()
        assert await kafka.values(5) == ["1", "2", "3", "4", "5"]
        assert (await counter(instance, "recoveries") >= 1, await counter(instance, "records_restored")) == (True, 0)


@in_loop
async def test_slow_operators_do_not_starve_heartbeats_or_transactions(kafka):
    await kafka.create()
    app = kafka.app(EXACTLY_ONCE | {"transaction.timeout.ms": 2_000})
    app.stream(kafka.source, value=str).peek(lambda value: time.sleep(0.01)).to(kafka.sink)
    await kafka.write(["x"] * 250)
    async with app.start() as instance:
        await kafka.read(250)
        assert (await counter(instance, "recoveries"), await counter(instance, "commits") > 5) == (0, True)


def async_app(kafka, calls, settings=None):
    """`calls` receives the keys in progress whenever a call starts."""
    rng, running = random.Random(1), []

    async def slow(key: str, value: str) -> str:
        running.append(key)
        calls.append(list(running))
        await asyncio.sleep(rng.random() / 200)
        running.remove(key)
        if value == "bad":
            raise ValueError(value)
        return value + "!"

    app = kafka.app(settings)
    app.stream(kafka.source, value=str).map_values_async(slow, concurrency=4).to(kafka.sink)
    return app


@in_loop
async def test_async_calls_overlap_within_the_limit_and_keep_their_order(kafka):
    await kafka.create()
    calls, values = [], [*map(str, range(100)), "bad", "last"]
    await kafka.write(values, keys=[str(random.Random(index).randrange(9)) for index in range(len(values))])
    async with async_app(kafka, calls, EXACTLY_ONCE | SKIP_ALL).start():
        assert await kafka.values(101) == [f"{value}!" for value in values if value != "bad"]
    assert max(map(len, calls)) == 4
    assert all(len(set(keys)) == len(keys) for keys in calls)


@in_loop
async def test_an_unfinished_call_is_not_committed(kafka):
    await kafka.create()
    started = []

    async def hang_on_the_second(value):
        started.append(value)
        await asyncio.sleep(600 if value == "1" else 0)

    app = kafka.app()
    app.stream(kafka.source, value=str).foreach_async(hang_on_the_second)
    await kafka.write(["0", "1", "2"])
    instance = await app.start().start()
    await until(lambda: "1" in started)
    await asyncio.sleep(0.3)
    await instance.close(timeout_s=0.1)
    committed = (await kafka.committed()).get(TopicPartition(kafka.source, 0))
    assert committed is None or committed.offset <= 1


def test_the_test_driver_runs_async_operators(kafka):
    async def is_short(word):
        return len(word) < 3

    async def split(line: str) -> list[str]:
        await asyncio.sleep(600 if line == "hang" else 0)
        return line.split()

    def check():
        with app.test() as driver:
            driver.send("in", "to be or not")
            assert [record.value for record in driver.read("out")] == ["to", "be", "or"]
            with pytest.raises(ProcessingError, match="timeout of 20 ms"):
                driver.send("in", "hang")

    async def check_in_a_running_loop():
        check()

    app = kafka.app()
    app.stream("in", value=str).flat_map_values_async(split, timeout=20).filter_async(is_short).to("out")
    check()
    asyncio.run(check_in_a_running_loop())
    with pytest.raises(TopologyError, match="must be positive"):
        app.stream("other").filter_async(is_short, concurrency=0)
