"""Window aggregations and suppression, checked against direct definitions. The differential tests compare them with Java."""

import random

import pytest

from odradek.streams import (
    Materialized,
    Streams,
    StreamsError,
    TopologyError,
    Windowed,
    hopping,
    minutes,
    session,
    sliding,
    tumbling,
    unlimited,
    until_time_limit,
    until_window_closes,
)  # fmt: skip

both_cache_modes = pytest.mark.parametrize("cache", [0, 1 << 20])


def append(value, values):
    values.append(value)
    return values


def collecting(windows, emit="update", store="windows", **options):
    app = Streams("app")
    table = app.stream("in", value=int).group_by_key().windowed_by(windows, emit=emit).aggregate(list, append, store, **options)
    return app, table


def send_times(driver, *timestamps, key="k"):
    for timestamp in timestamps:
        driver.send("in", timestamp, key=key, timestamp=timestamp)


def results(driver):
    return [(record.key.start, record.key.end, record.value) for record in driver.read("out")]


@both_cache_modes
def test_tumbling_windows_accept_records_until_the_grace_period_ends(cache):
    app, table = collecting(tumbling(10, grace=5))
    table.to("out")
    with app.test({"statestore.cache.max.bytes": cache}) as driver:
        send_times(driver, 1, 14, 9, 15, 8)
        assert results(driver) == [(0, 10, [1]), (10, 20, [14]), (0, 10, [1, 9]), (10, 20, [14, 15])]
        assert driver.dropped == {"late": 1}
        assert driver.read_raw("app-windows-changelog")[1].key == b"k" + (10).to_bytes(8) + bytes(4)


def test_hopping_windows_are_updated_earliest_first():
    app, table = collecting(hopping(10, 4, grace=0))
    table.to("out")
    with app.test() as driver:
        send_times(driver, 9, 12, 7)
        assert [(start, values) for start, _, values in results(driver)] == [
            (0, [9]), (4, [9]), (8, [9]), (4, [9, 12]), (8, [9, 12]), (12, [12]), (4, [9, 12, 7]),
        ]  # fmt: skip
        assert driver.dropped == {"late": 1}


def test_an_unlimited_window_ignores_records_before_its_start():
    app, _ = collecting(unlimited(5))
    with app.test() as driver:
        send_times(driver, 4, 5, 10**12)
        assert driver.table("windows") == {Windowed("k", 5, 2**63 - 1): [5, 10**12]}


@both_cache_modes
def test_a_record_between_two_sessions_merges_them(cache):
    app, table = collecting(session(5, grace=100), merger=lambda first, second: first + second)
    table.to("out")
    with app.test({"statestore.cache.max.bytes": cache}) as driver:
        send_times(driver, 10, 20, 15)
        assert results(driver) == [(10, 10, [10]), (20, 20, [20]), (10, 10, None), (20, 20, None), (10, 20, [10, 20, 15])]
        assert driver.read_raw("app-windows-changelog")[-1].key == b"k" + (20).to_bytes(8) + (10).to_bytes(8)


@both_cache_modes
@pytest.mark.parametrize("seed", range(5))
def test_each_sliding_window_holds_exactly_the_records_in_its_range(seed, cache):
    timestamps = random.Random(seed).sample(range(20, 120), 25)
    app, _ = collecting(sliding(10, grace=1000))
    with app.test({"statestore.cache.max.bytes": cache}) as driver:
        send_times(driver, *timestamps)
        found = {window.start: sorted(values) for window, values in driver.table("windows").items()}
    starts = {start for timestamp in timestamps for start in (timestamp - 10, timestamp + 1)}
    expected = {start: sorted(each for each in timestamps if start <= each <= start + 10) for start in starts}
    assert found == {start: values for start, values in expected.items() if values}


@pytest.mark.parametrize("windows", [tumbling(10, grace=7), hopping(10, 3, grace=7), sliding(10, grace=7), session(4, grace=7)], ids=repr)
@both_cache_modes
def test_emit_on_close_gives_the_last_update_of_each_window_once(windows, cache):
    """The final record jumps far past the retention period, which must not discard windows before they are emitted."""
    merger = {"merger": lambda first, second: first + second} if windows.needs_merger else {}
    rng = random.Random(1)
    records = [(rng.choice("ab"), 20 + 2 * step + rng.randrange(12)) for step in range(80)]
    outputs = []
    for emit in ("update", "close"):
        app, table = collecting(windows, emit, **merger)
        table.to("out")
        with app.test({"statestore.cache.max.bytes": cache}) as driver:
            for key, timestamp in records:
                send_times(driver, timestamp, key=key)
            send_times(driver, 10**9, key="end")
            outputs.append([pair for pair in driver.read_pairs("out") if pair[0].key != "end"])
    updates, finals = outputs
    assert sorted(finals) == sorted(pair for pair in dict(updates).items() if pair[1] is not None)


def test_suppression_until_the_window_closes():
    app, table = collecting(tumbling(10, grace=2))
    table.suppress(until_window_closes()).to("out")
    with app.test() as driver:
        send_times(driver, 1, 2, 11)
        assert results(driver) == []
        send_times(driver, 12)
        assert results(driver) == [(0, 10, [1, 2])]


def test_a_time_limit_keeps_the_position_of_the_first_update_and_a_full_buffer_emits_early():
    app = Streams("app")
    app.table("in", value=str).suppress(until_time_limit(10, max_records=2)).to("out")
    with app.test() as driver:
        for key, value, timestamp in [("a", "1", 0), ("b", "1", 1), ("a", "2", 2), ("c", "1", 3), ("c", "2", 11)]:
            driver.send("in", value, key=key, timestamp=timestamp)
        assert [(record.key, record.value, record.timestamp) for record in driver.read("out")] == [("a", "2", 2), ("b", "1", 1)]


def test_a_full_strict_buffer_fails_even_if_the_handler_continues():
    app, table = collecting(tumbling(10, grace=100))
    table.suppress(until_window_closes(max_records=1))
    with app.test({"processing.exception.handler": "continue"}) as driver, pytest.raises(StreamsError, match="is full with 2 records"):
        send_times(driver, 1, 11)


def test_expired_segments_are_deleted():
    app, _ = collecting(tumbling(minutes(1), grace=0), emit="close")
    with app.test() as driver:
        send_times(driver, *range(0, 6_000_000, 60_000))
        assert len(driver.store("windows")._context.backend.scan(b"", None, 1000)) <= 5


def test_cogroup_aggregates_two_streams_into_one_window():
    app = Streams("app")
    credits, debits = (app.stream(topic, value=int).group_by_key() for topic in ("credits", "debits"))
    both = credits.cogroup(lambda value, total: total + value).cogroup(debits, lambda value, total: total - value)
    both.windowed_by(tumbling(10, grace=0)).aggregate(int, "balance")
    with app.test() as driver:
        driver.send("credits", 5, key="k", timestamp=1)
        driver.send("debits", 2, key="k", timestamp=2)
        assert driver.table("balance") == {("k", 0, 10): 3}
    assert app.topology().sub_topologies()[0].copartition_groups == ({"credits", "debits"},)


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda: hopping(5, 10, grace=0), "must not exceed size"),
        (lambda: tumbling(1.5, grace=0), "timedelta or an integer"),
        (lambda: collecting(session(5, grace=0)), "needs merger="),
        (lambda: collecting(tumbling(5, grace=0), merger=max), "only to session windows"),
        (lambda: collecting(tumbling(5, grace=5), store=Materialized(retention=9)), "retention must be at least 10 ms"),
        (lambda: collecting(unlimited(), emit="close"), "never closes"),
        (lambda: Streams("app").table("in").suppress(until_window_closes()), "only to the results of window aggregations"),
    ],
)
def test_invalid_definitions_are_rejected(build, message):
    with pytest.raises(TopologyError, match=message):
        build()
