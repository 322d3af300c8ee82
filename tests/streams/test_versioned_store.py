"""The versioned store against a model that never forgets, over enough time for versions to expire."""

import random

import pytest

from odradek.streams import versioned_store
from odradek.streams.context import TaskContext
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.stores.store import StoreContext
from odradek.streams.testing.driver import TopicRecord

HISTORY_MS = 2000
# Some keys are prefixes of others.
KEYS = ["", "a", "a\0", "ab", "b"]


def open_store(backend, task):
    return versioned_store("s", key=str, value=str, history=HISTORY_MS).spec.open(StoreContext(task, backend, "changelog", True, False))


@pytest.mark.parametrize("seed", range(3))
def test_reads_match_the_full_history(seed):
    source, task, backend = random.Random(seed), TaskContext("app", "0_0", 0, lambda: 0), MemoryBackend()
    store, model, stream_time = open_store(backend, task), {key: {} for key in KEYS}, 0
    for number in range(1500):
        key, value = source.choice(KEYS), source.choice([None, f"v{number}", f"v{number}"])
        timestamp = max(0, stream_time + 100 * source.randrange(-24, 8))
        expected = None if timestamp < stream_time - HISTORY_MS else timestamp >= max(model[key], default=0)
        assert store.put(key, value, timestamp) is expected
        if expected is not None:
            model[key][timestamp], stream_time = value, max(stream_time, timestamp)
        if number % 100 == 0:
            store.flush()
            store = open_store(backend, task)
        elif number % 250 == 1:
            backend = MemoryBackend()
            store = open_store(backend, task)
            store.restore([TopicRecord("changelog", 0, 0, each[4], each[2], each[3], ()) for each in task.output])
        key, as_of = source.choice(KEYS), stream_time - 50 * source.randrange(HISTORY_MS // 50 + 1)
        valid_from = max((time for time in model[key] if time <= as_of), default=None)
        assert store.get(key, as_of) == model[key].get(valid_from)
        assert store.get(key) == model[key].get(max(model[key], default=None))
    assert stream_time > 20 * HISTORY_MS
    assert len(backend.scan(b"", None, 10_000)) < 200


def test_restoration_keeps_the_writes_that_an_earlier_watermark_accepted():
    task = TaskContext("app", "0_0", 0, lambda: 0)
    store = open_store(MemoryBackend(), task)
    store.time_limit = 0
    writes = [("deleted", None, 20), ("fast", "new", 100 * HISTORY_MS), ("slow", "old", 10), ("deleted", "older", 10)]
    assert [store.put(*write) for write in writes] == [True, True, True, False]

    restored = open_store(MemoryBackend(), task)
    restored.time_limit = 100 * HISTORY_MS
    for each in list(task.output):
        restored.restore([TopicRecord("changelog", 0, 0, each[4], each[2], each[3], ())])
    assert dict(restored.items()) == dict(store.items()) == {"fast": "new", "slow": "old"}
