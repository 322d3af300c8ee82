"""The store cache, compared with two dicts over random operations."""

import random
import struct

import pytest

from odradek.streams import Serde
from odradek.streams.context import TaskContext
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.stores.cache import StoreCache
from odradek.streams.stores.store import StoreContext

KEYS = [bytes([name, suffix]) for name in b"abc" for suffix in b"xy"]


def open_cache(is_immutable):
    context = StoreContext(TaskContext("app", "0_0", 0, int), MemoryBackend(), "changelog", is_logged=True, is_cached=True)
    return StoreCache(context, Serde.of(struct.Struct(">i").pack, int.from_bytes, is_immutable=is_immutable), bytes, bytes)


@pytest.mark.parametrize("seed", range(6))
def test_a_cache_reads_and_forwards_like_a_dict_of_pending_updates(seed):
    rng, cache, flushed, pending = random.Random(seed), open_cache(seed % 2 == 0), {}, {}

    def on_change(key, change):
        assert key == next(one for one, value in pending.items() if value or flushed.get(one))
        assert change == (pending[key], flushed.get(key), True)
        flushed[key] = pending.pop(key)

    cache.forward_on_flush(on_change, True)
    cache.assume_absent(b"x")
    for step in range(1, 1_500):
        key, action = rng.choice(KEYS), rng.randrange(12)
        if action < 4:
            pending.pop(key, None)
            pending[key] = rng.choice((step, step, None))
            for _ in range(rng.choice((1, 1, 1, 60))):
                cache.put(key, pending[key], step) if action else cache.update(cache.entry(key), pending[key], step)
        elif action == 4:
            cache.flush()
            assert not any(value or flushed.get(one) for one, value in pending.items())
        elif action == 5:
            cache.evict() if step % 20 else cache.invalidate()
        elif action == 6:
            with pytest.raises(struct.error):
                cache.put(next((one for one in KEYS if one not in pending), b"other"), "not a number", step)
        elif action == 7:
            found = {one: cache.decoded(stored)[0] for one, stored in cache.scan(b"", None)}
            assert found == {one: value for one, value in (flushed | pending).items() if value}
        else:
            read, value = (cache.get, (flushed | pending).get(key)) if action % 2 else (cache.as_flushed(cache.get), flushed.get(key))
            assert read(key) == (value and (value, value))
            assert cache.size_bytes() > 0
    for _ in range(2 * len(KEYS)):
        cache.evict()
    assert cache.size_bytes() == 0


def test_a_listener_may_update_a_key_that_the_flush_has_not_forwarded_yet():
    cache, changes = open_cache(is_immutable=True), []

    def on_change(key, change):
        changes.append((key, *change[:2]))
        if key == b"a":
            cache.put(b"b", 3, 0)

    cache.forward_on_flush(on_change, True)
    cache.put(b"a", 1, 0)
    cache.put(b"b", 2, 0)
    while cache.flush():
        pass
    assert changes == [(b"a", 1, None), (b"b", 2, None), (b"b", 3, 2)]
