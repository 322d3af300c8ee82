"""A cycle that is longer than a cache misses a share of its lookups that grows gradually."""

import pytest

from odradek.base.cache_eviction import make_room, memoized
from odradek.serde.bounded_cache import BoundedCache

CYCLES = 10


def miss_ratio(look_up, loads, key_count):
    for key in range(key_count):
        look_up(key)
    loads.clear()
    for key in list(range(key_count)) * CYCLES:
        look_up(key)
    return len(loads) / (key_count * CYCLES)


@pytest.mark.parametrize("count_max", [100, 1_000])
@pytest.mark.parametrize(("excess", "ratio_max"), [(0, 0), (0.01, 0.1), (0.1, 0.3), (0.5, 0.7)])
def test_cycle_that_exceeds_the_cache_still_hits(count_max, excess, ratio_max):
    loads, cache, key_count = [], BoundedCache(count_max), round(count_max * (1 + excess))

    assert miss_ratio(memoized(loads.append, count_max), loads, key_count) <= ratio_max
    assert miss_ratio(lambda key: cache.get(key, lambda: loads.append(key)), loads, key_count) <= ratio_max


@pytest.mark.parametrize("count_max", [1, 5, 100])
def test_cache_stays_within_its_limit_and_loses_unused_entries(count_max):
    cache = {}
    for key in range(count_max * 40):
        make_room(cache, count_max)
        cache[key] = None
        assert len(cache) <= count_max

    assert min(cache) >= count_max
