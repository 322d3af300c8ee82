import pytest

from odradek.streams.runtime.commit_pacing import COMMITS_PER_S, INTERVAL_S_MAX, CommitPacing


def pacing_with(busy_count):
    pacing = CommitPacing()
    for now_s in (0.0, 0.1, 0.2):
        for worker in range(busy_count):
            pacing.interval_s(str(worker), now_s, now_s)
    return pacing


@pytest.mark.parametrize(("busy_count", "interval_s"), [(1, 1 / COMMITS_PER_S), (COMMITS_PER_S, 1.0), (200, INTERVAL_S_MAX)])
def test_busy_workers_share_a_rate_of_commits(busy_count, interval_s):
    assert pacing_with(busy_count).interval_s("0", 0.3, 0.3) == interval_s


def test_occasional_commit_is_not_delayed():
    assert pacing_with(30).interval_s("other", 0.3, 0.3) == 0
    assert pacing_with(30).interval_s("0", 10.0, 10.0) == 0
