"""The task core with batches of records: caching, restoration, isolation of stored objects, and error handling."""

import inspect
import random
import tracemalloc

import pytest

from odradek.streams import (
    DeserializationError,
    ProcessingError,
    Processor,
    SerializationError,
    Streams,
    Windowed,
    key_value_store,
    session,
    session_store,
    sliding,
    tumbling,
    until_window_closes,
    window_store,
)  # fmt: skip
from odradek.streams.errors import StoreError, skip
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.testing.driver import TopicRecord


def new_task(app, start=True, **environment):
    topology = app.topology()
    task = Task(topology, topology.sub_topologies()[0], 0, TaskEnvironment(now_ms=lambda: 0, **environment))
    if start:
        task.start()
    return task


def records(*values, key=b"k"):
    return [TopicRecord("in", 0, offset, offset, key, value, ()) for offset, value in enumerate(values)]


def values(output, topic="out"):
    return [record[3] for record in output if record[0] == topic]


def json_stream():
    app = Streams("app")
    return app, app.stream("in", value=dict)


def test_the_cache_emits_the_last_update_of_each_key_in_the_order_of_those_updates():
    app = Streams("app")
    app.table("in", "table", value=str).to("out")
    task = new_task(app)
    for key, value in [(b"a", b"1"), (b"b", b"2"), (b"gone", b"3"), (b"a", b"4"), (b"gone", None)]:
        task.process("in", records(value, key=key))
    assert task.take_output() == []
    task.flush()
    output = task.take_output()
    assert values(output) == values(output, "app-table-changelog") == [b"2", b"4"]


PIPELINES = {
    "count": lambda grouped: grouped.count(),
    "tumbling": lambda grouped: grouped.windowed_by(tumbling(20_000, grace=5000)).count(),
    "tumbling on close": lambda grouped: grouped.windowed_by(tumbling(20_000, grace=5000), emit="close").count(),
    "sliding": lambda grouped: grouped.windowed_by(sliding(9000, grace=5000)).count(),
    "session on close": lambda grouped: grouped.windowed_by(session(3000, grace=5000), emit="close").count(),
    "suppressed": lambda grouped: grouped.windowed_by(session(3000, grace=5000)).count().suppress(until_window_closes()),
}


def run_with_commits(pipeline, inputs, *, restarts, cache):
    app = Streams("app")
    pipeline(app.stream("in").group_by_key()).to("out")
    task, output = new_task(app, cache_bytes_max=cache), []
    for position in range(0, len(inputs), 10):
        task.process("in", inputs[position : position + 10])
        task.flush()
        output += task.take_output()
        if restarts:
            metadata, task = task.context.offset_metadata, new_task(app, start=False, cache_bytes_max=cache)
            for store, topic in task.sub_topology.changelogs.items():
                task.restore(store, [TopicRecord(topic, 0, 0, row[4], row[2], row[3], row[5]) for row in output if row[0] == topic])
            task.context.offset_metadata.update(metadata)
            task.start()
    return [row[2:5] for row in output if row[0] == "out"]


def random_inputs():
    rng = random.Random(3)
    keys = [b"a", b"a\0", b"a\0\0b", b"", b"b"]
    return [TopicRecord("in", 0, step, step * 1000 + rng.randrange(15_000), rng.choice(keys), b"", ()) for step in range(200)]


@pytest.mark.parametrize("name", PIPELINES)
def test_restoring_from_the_changelog_after_every_commit_does_not_change_the_output(name):
    undisturbed = run_with_commits(PIPELINES[name], random_inputs(), restarts=False, cache=1 << 20)
    assert len(undisturbed) > 20
    assert run_with_commits(PIPELINES[name], random_inputs(), restarts=True, cache=1 << 20) == undisturbed


@pytest.mark.parametrize("name", PIPELINES)
def test_the_cache_size_does_not_change_the_final_results(name):
    def final_results(cache):
        latest = {key: value for key, value, _ in run_with_commits(PIPELINES[name], random_inputs(), restarts=False, cache=cache)}
        return {key: value for key, value in latest.items() if value is not None}

    assert final_results(0) == final_results(700) == final_results(1 << 20)


class DiscardingBackend(MemoryBackend):
    def write(self, entries):
        pass


@pytest.mark.parametrize(("value_type", "peak_max"), [(str, 1_200_000), (tuple[str, ...], 3_000_000)])
def test_memory_stays_bounded_when_the_state_is_much_larger_than_the_cache(value_type, peak_max):
    """Immutable objects are measured only periodically, so those that grow can exceed the limit by a few updates per key."""
    app = Streams("app")
    grow = (lambda value, text: text + "x" * 1000) if value_type is str else (lambda value, texts: (*texts, "x" * 1000 + str(len(texts))))
    app.stream("in").group_by_key().aggregate(str if value_type is str else tuple, grow, value=value_type)
    task = new_task(app, cache_bytes_max=200_000, open_backend=lambda spec: DiscardingBackend())
    tracemalloc.start()
    try:
        for number in range(3000):
            task.process("in", records(b"", key=b"%d" % (number % 100 if number < 2000 else number)))
            task.take_output()
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < peak_max


@pytest.mark.parametrize("cache", [0, 1 << 20])
def test_mutation_changes_neither_the_state_nor_earlier_results(cache):
    def collect(value, collected):
        collected.append(value)
        if value.get("fails"):
            raise ValueError("after the mutation")
        return collected

    app, stream = json_stream()
    seen = []
    table = stream.group_by_key().aggregate(list, collect, "lists")
    table.to_stream().foreach(lambda collected: (seen.append(len(collected)), collected.clear()))
    stream.foreach(lambda value: value.clear())
    with app.test({"statestore.cache.max.bytes": cache, "processing.exception.handler": "continue"}) as driver:
        for value in ({"n": 1}, {"fails": True}, {"n": 2}):
            driver.send("in", value, key="k")
        driver.store("lists").get("k").append("junk")
        assert (driver.table("lists"), seen) == ({"k": [{"n": 1}, {"n": 2}]}, [1, 2])


class Idle(Processor):
    def process(self, record):
        pass


def open_store(definition):
    app = Streams("app")
    app.stream("in").process(Idle, stores=[definition])
    return new_task(app).stores[definition.spec.name]


@pytest.mark.parametrize("caching", [False, True])
def test_key_value_ranges_include_cached_updates(caching):
    store, model, rng = open_store(key_value_store("s", key=str, value=int, caching=caching)), {}, random.Random(1)
    for step in range(400):
        key, value = f"{rng.randrange(60):02}", rng.choice([None, step, step])
        store.put(key, value)
        model[key] = value
        if step % 37 == 0:
            store.flush()
        if step % 11 == 0:
            expected = sorted((key, value) for key, value in model.items() if value is not None)
            assert list(store.items()) == expected
            assert list(store.range("10", "45", reverse=True)) == [pair for pair in reversed(expected) if "10" <= pair[0] <= "45"]
            assert list(store.prefix_scan("3")) == [pair for pair in expected if pair[0][0] == "3"]


def test_a_window_store_keeps_duplicates_in_order_and_hides_expired_windows():
    store = open_store(window_store("s", key=str, value=str, size=10, retention=100, retain_duplicates=True))
    for key, value, start in [("a", "old", 0), ("a", "2", 60), ("a", "1", 60), ("ab", "other", 60), ("a", "3", 100), ("a", "late", 0)]:
        store.put(key, value, start)
    assert list(store.fetch("a")) == [(60, "2"), (60, "1"), (100, "3")]
    assert [window.key for window, _ in store.fetch_all(0, 60)] == ["a", "a", "ab"]


def test_a_session_store_finds_overlapping_sessions():
    store = open_store(session_store("s", key=str, value=int, retention=1000))
    for start, end in [(0, 10), (20, 30), (40, 50)]:
        store.put(Windowed("k", start, end), start)
    assert [value for _, value in store.fetch("k", 10, 20)] == [0, 20]


def test_an_error_names_the_operator_the_record_and_the_source_line():
    app, stream = json_stream()
    line = inspect.currentframe().f_lineno + 1
    stream.filter(bool).map_values(lambda value: 1 / value["n"], name="invert").to("out")
    with pytest.raises(ProcessingError) as caught:
        new_task(app).process("in", records(b'{"n": 1}', b'{"n": 0}'))
    expected = f"operator invert ({__file__}:{line}) in task 0_0 failed to process the record at offset 1 of in-0: ZeroDivisionError"
    assert str(caught.value).startswith(expected)
    assert isinstance(caught.value.__cause__, ZeroDivisionError)


def test_an_error_during_a_flush_names_the_record_that_caused_the_update():
    app, stream = json_stream()
    stream.group_by_key().count().to_stream().map_values(lambda count: 1 / 0, name="broken")
    task = new_task(app)
    task.process("in", records(b"{}", b"{}"))
    with pytest.raises(ProcessingError, match=r"operator broken .* offset 1 of in-0"):
        task.flush()


@pytest.mark.parametrize(
    ("bad", "error", "handler", "reason", "copies"),
    [
        (b"{", DeserializationError, "on_deserialization_error", "deserialization-error", 2),
        (b"{}", ProcessingError, "on_processing_error", "processing-error", 3),
        (b'{"n": "text"}', SerializationError, "on_serialization_error", "serialization-error", 3),
    ],
)
def test_a_bad_record_fails_the_task_or_is_skipped_alone(bad, error, handler, reason, copies):
    app, stream = json_stream()
    stream.map_values(lambda value: value["n"]).to("out", value=int)
    stream.to("copy")
    batch = records(b'{"n": 1}', bad, b'{"n": 2}')
    with pytest.raises(error, match="offset 1 of in-0"):
        new_task(app).process("in", batch)
    task = new_task(app, **{handler: skip})
    task.process("in", batch)
    output = task.take_output()
    assert (values(output), len(values(output, "copy"))) == ([(1).to_bytes(8), (2).to_bytes(8)], copies)
    assert [(dropped[1], count) for dropped, count in task.context.dropped.items()] == [(reason, 1)]


def test_no_handler_can_skip_a_backend_failure():
    class Broken(MemoryBackend):
        def get(self, key):
            raise StoreError("disk failure")

    app, stream = json_stream()
    stream.group_by_key().count()
    with pytest.raises(StoreError):
        new_task(app, on_processing_error=skip, open_backend=lambda spec: Broken()).process("in", records(b"{}"))


def test_map_batches_keeps_each_timestamp_and_isolates_a_failing_record():
    sizes = []

    def invert(batch):
        sizes.append(len(batch))
        return [str(12 // int(value)) for value in batch]

    app = Streams("app")
    app.stream("in", value=str).map_batches(invert, size_max=4).to("out")
    task = new_task(app, on_processing_error=skip)
    task.process("in", records(b"1", b"2", b"3", b"4", b"6", b"0", b"12"))
    assert [(row[3], row[4]) for row in task.take_output()] == [(b"12", 0), (b"6", 1), (b"4", 2), (b"3", 3), (b"2", 4), (b"1", 6)]
    assert sizes[:2] == [4, 3]


def test_windowed_keys_are_partitioned_by_the_inner_key():
    app = Streams("app")
    app.stream("in").group_by_key().windowed_by(tumbling(1, grace=0)).count().to("out")
    task = new_task(app, partition_count=lambda topic: 100)
    task.process("in", records(b"", b"", b"", key=b"foobar"))
    task.flush()
    # Java's murmur2 of "foobar" is -790332482.
    assert [row[1] for row in task.take_output() if row[0] == "out"] == [(-790332482 & 0x7FFFFFFF) % 100] * 3


def test_an_aggregate_that_cannot_be_serialized_fails_only_its_own_record():
    app, stream = json_stream()
    stream.group_by_key().aggregate(int, lambda value, total: total + value["n"], value=int).to("out")
    task = new_task(app, on_processing_error=skip)
    task.process("in", records(b'{"n": 1}', b'{"n": 0.5}', b'{"n": 2}'))
    task.flush()
    assert values(task.take_output()) == [(3).to_bytes(8)]


def test_a_session_is_not_emitted_if_only_its_store_logged_its_merge_before_a_crash():
    app, emitted = Streams("app"), []
    sessions = app.stream("in", value=str).group_by_key().windowed_by(session(10, grace=100)).count()
    sessions.suppress(until_window_closes()).to_stream().foreach(lambda key, count: emitted.append(key))

    def send(task, key, *times):
        task.process("in", [TopicRecord("in", 0, time, time, key, b"", ()) for time in times])

    crashed, successor = new_task(app, cache_bytes_max=0), new_task(app, start=False, cache_bytes_max=0)
    send(crashed, b"a", 0, 50, 90)
    send(crashed, b"b", 52)
    crashed.flush()
    send(crashed, b"a", 55)
    for topic, _, key, value, time, headers, _ in crashed.take_output():
        successor.restore(topic.removeprefix("app-").removesuffix("-changelog"), [TopicRecord(topic, 0, 0, time, key, value, headers)])
    successor.start()
    send(successor, b"a", 55, 1_000)
    assert emitted == [("a", 0, 0), ("b", 52, 52), ("a", 50, 55), ("a", 90, 90)]
