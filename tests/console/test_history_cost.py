"""Abandoned groups cost the console's history little, and a console without visitors samples rarely."""

import asyncio
import tracemalloc
from types import SimpleNamespace

from odradek.console.cluster import monitor
from odradek.health.history import POINTS_MAX, History
from odradek.health.sample import GroupSample, Sample


def sample(time_ms, lags):
    groups = {name: GroupSample(None, 0, {"orders": lag}, 0) for name, lag in lags.items()}
    return Sample(time_ms=time_ms, cluster=None, listing=None, quorum=None, ends={}, directories={}, size_by_topic={}, groups=groups)


def test_points_keep_their_lags_while_groups_come_and_go():
    history, expected = History(), []
    history.add(sample(0, {}))
    for step in range(1, 40):
        lags = {f"group-{number}": (number + step) % 3 for number in range(step, step + 4)}
        history.add(sample(step * 5_000, lags))
        expected.append({name: lag for name, lag in lags.items() if lag})

    assert [dict(point.lag_by_group) for point in history.points] == expected
    assert history.points[0].lag_by_group.get("group-5", 0) == 0


def test_abandoned_group_costs_eight_bytes_in_each_point():
    history, group_count = History(), 200
    tracemalloc.start()
    try:
        for step in range(POINTS_MAX + 1):
            history.add(sample(step * 5_000, {f"group-{number}": 1_000 + step for number in range(group_count)}))
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert used_bytes < 20 * group_count * POINTS_MAX


def test_console_samples_every_two_minutes_until_a_page_is_opened(monkeypatch):
    now_s, times_s = [1_000.0], []

    async def take_sample(*_):
        times_s.append(now_s[0] - 1_000)
        return sample(round(now_s[0] * 1_000), {})

    async def sleep(seconds):
        now_s[0] += seconds
        if now_s[0] == 1_300:
            await sampling.recent(cheap_s=0)
        if now_s[0] > 1_310:
            raise asyncio.CancelledError

    monkeypatch.setattr(monitor, "time", SimpleNamespace(monotonic=lambda: now_s[0], time_ns=lambda: 0, thread_time=lambda: 0))
    monkeypatch.setattr(monitor, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    monkeypatch.setattr(monitor, "take_sample", take_sample)
    sampling = monitor.Monitor(None, is_always_sampled=True)
    sampling._reports_role = False

    async def run():
        await asyncio.wait([asyncio.create_task(sampling._run())])

    asyncio.run(run())

    assert sorted(set(times_s)) == [0, 120, 240, 300, 305, 310]
