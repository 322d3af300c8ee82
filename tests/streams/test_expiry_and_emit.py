"""The arguments `ttl=` and `emit=`, and expiry across partitions. `plain_loop/updates.py` compares their results with loops."""

import pytest

from odradek.streams import Materialized, Streams, TopologyError, aggregations, tumbling

TTL = Materialized("rows", ttl=100)


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda app: app.global_table("in", TTL), "ttl applies only"),
        (lambda app: app.table("in").filter(bool, Materialized(ttl=1)), "ttl applies only"),
        (lambda app: app.table("in").transform_values(object, Materialized(ttl=1)), "ttl applies only"),
        (lambda app: app.table("in").join(app.table("other"), lambda a, b: a, TTL), "ttl applies only"),
        (lambda app: app.table("in").group_by(lambda value: (value, value)).count(TTL), "ttl applies only"),
        (lambda app: app.stream("in").group_by_key().windowed_by(tumbling(5, grace=0)).count(TTL), "ttl applies only"),
        (lambda app: app.table("in", Materialized("rows", ttl=1, history=5)), "versioned"),
        (lambda app: app.table("in", Materialized(ttl=0)), "ttl"),
        (lambda app: (app.settings.update({"topology.optimization": "all"}), app.table("in", TTL), app.topology()), "needs a changelog"),
        (lambda app: app.stream("in").group_by_key().count(emit="close"), "pass it to windowed_by"),
        (lambda app: app.stream("in").group_by_key().windowed_by(tumbling(5, grace=0), emit="close").count(emit="each"), "cannot have"),
    ],
)
def test_an_argument_that_cannot_apply_is_rejected(build, message):
    with pytest.raises(TopologyError, match=message):
        build(Streams("app"))


def test_a_summary_can_have_a_figure_named_emit():
    app = Streams("app")
    app.stream("in", value=int).group_by_key().summarize("figures", emit=aggregations.sum())
    with app.test() as driver:
        driver.send("in", 3, key="a")
        assert driver.table("figures") == {"a": {"emit": 3}}


def test_a_partition_that_is_ahead_does_not_expire_the_keys_of_another():
    app = Streams("app")
    app.stream("in", value=str).group_by(lambda word: word).count(TTL, emit="each").to("out")
    with app.test(partitions=2) as driver:
        for number in range(8):
            driver.send("in", f"new{number}", timestamp=1_000, partition=0)
        for time in (0, 90, 180, 400, 410):
            driver.send("in", "old", timestamp=time, partition=1)
        assert [count for word, count in driver.read_pairs("out") if word == "old"] == [1, 2, 3, None, 1, 2, None]
        assert (len(driver.table("rows")), driver.dropped) == (8, {})


def test_a_repartitioned_stream_finds_a_row_only_before_it_expires():
    app = Streams("app")
    lookups = app.stream("lookups", value=str).select_key(lambda key, word: word)
    lookups.left_join(app.table("in", TTL, value=str), lambda word, row: row or "none").to("out", value=str)
    with app.test(partitions=2) as driver:
        driver.send("in", "row", key="a", timestamp=0)
        driver.send("lookups", "a", timestamp=100, partition=0)
        driver.send("lookups", "a", timestamp=99, partition=1)
        assert driver.read_values("out") == ["none", "row"]


@pytest.mark.parametrize("partitions", [None, 3])
def test_a_foreign_key_join_loses_the_results_of_an_expired_row(partitions):
    app = Streams("app")
    app.table("orders", value=str).join(app.table("shops", TTL, value=str), lambda order, shop: shop, "joined", on=lambda order: order)
    with app.test(partitions=partitions) as driver:
        driver.send("shops", "Berlin", key="berlin", timestamp=0)
        driver.send("orders", "berlin", key="first", timestamp=99)
        assert driver.table("joined") == {"first": "Berlin"}
        driver.send("orders", "berlin", key="second", timestamp=100)
        assert driver.table("joined") == {}


def test_the_keys_of_a_quiet_topic_expire_with_an_idle_timeout():
    app = Streams("app", {"window.idle.timeout.ms": 50})
    app.table("in", Materialized(ttl=100), value=str).to("out")
    with app.test() as driver:
        driver.send("in", "row", key="a")
        driver.advance(149)
        assert driver.read_values("out") == ["row"]
        driver.advance(1)
        assert driver.read_pairs("out") == [("a", None)]


@pytest.mark.parametrize(
    ("first", "second", "is_doubtful"),
    [
        pytest.param([500], [0], True, id="a gap is hidden"),
        pytest.param([0, 150], [75], True, id="a gap is created"),
        pytest.param([0, 90], [50], False, id="the order does not matter"),
    ],
)
def test_an_aggregate_warns_if_the_order_of_partitions_decides_where_it_starts_again(first, second, is_doubtful, caplog):
    app = Streams("app")
    app.stream("in", value=str).group_by(lambda word: word, key=str).count(TTL)
    with app.test(partitions=2) as driver:
        for partition, timestamps in enumerate([first, second]):
            for timestamp in timestamps:
                driver.send("in", "word", timestamp=timestamp, partition=partition)
        driver.table("rows")
    assert ("arrive out of order from several partitions" in caplog.text) == is_doubtful
