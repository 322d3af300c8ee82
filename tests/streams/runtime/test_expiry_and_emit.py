"""`emit="each"` and expiring keys on the real runtime."""

from odradek.streams import Materialized, hopping
from odradek.streams.processors import key_expiry
from odradek.streams.query import LocalStore
from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop

START = 1_700_000_000_000


def pairs(records):
    return [(record.key.decode(), record.value and record.value.decode()) for record in records]


@in_loop
async def test_a_backlog_emits_every_update_of_its_windows(kafka):
    await kafka.create()
    await kafka.write(["x"] * 30, keys=["a"] * 30, timestamps_ms=[START] * 30)
    app = kafka.app(EXACTLY_ONCE)
    counts = app.stream(kafka.source).group_by_key().windowed_by(hopping(2_000, 1_000, grace=0), emit="each").count("counts")
    counts.to_stream().map(lambda window, count: (window.key, str(count))).to(kafka.sink, key=str, value=str)
    async with app.start():
        assert await kafka.values(60) == [str(count) for count in range(1, 31) for _ in range(2)]


@in_loop
async def test_keys_expire_in_batches_after_a_ttl_is_added_and_stay_expired(kafka, monkeypatch):
    monkeypatch.setattr(key_expiry, "DELETIONS_PER_BATCH_MAX", 7)
    keys = [f"key{number:02}" for number in range(30)]

    def app(ttl):
        built = kafka.app(EXACTLY_ONCE)
        built.table(kafka.source, Materialized("rows", ttl=ttl), value=str).to(kafka.sink)
        return built

    await kafka.create()
    await kafka.write(["old"] * 30, keys=keys, timestamps_ms=[START] * 30)
    async with app(None).start():
        await kafka.read(30)
    await kafka.write(["new", "late"], keys=["new", "late"], timestamps_ms=[START + 1_000, START])
    async with app(1_000).start() as instance:
        assert pairs(await kafka.read(61))[30:] == [*((key, None) for key in keys), ("new", "new")]
        assert [pair async for pair in LocalStore(instance, "rows").range()] == [("new", "new")]
    changelog = dict(pairs(await kafka.read(61, f"{kafka.name}-rows-changelog")))
    assert changelog == dict.fromkeys(keys) | {"new": "new"}
    await kafka.write(["last"], keys=["last"], timestamps_ms=[START + 1_000])
    async with app(None).start() as instance:
        await kafka.read(lambda records: ("last", "last") in pairs(records))
        assert await LocalStore(instance, "rows").get("new") == "new"
        assert await LocalStore(instance, "rows").get("key00") is None


@in_loop
async def test_watermarks_expire_the_keys_of_a_repartitioned_aggregation(kafka):
    await kafka.create(2)
    words, times = ["a", "a", "a", "b"], [START, START + 900, START + 1_800, START + 9_000]
    await kafka.write(words, keys=["k"] * 4, timestamps_ms=times)
    app = kafka.app({"watermark.idle.partition.ms": 100, "watermark.interval.ms": 100})
    counts = app.stream(kafka.source, value=str).group_by(lambda word: word).count(Materialized("counts", ttl=1_000), emit="each")
    counts.map_values(str).to(kafka.sink, value=str)
    async with app.start():
        assert [count for word, count in pairs(await kafka.read(5)) if word == "a"] == ["1", "2", "3", None]
