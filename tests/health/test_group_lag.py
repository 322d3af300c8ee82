from odradek.client.admin.core.group_listing import GroupListing
from odradek.client.connection.core.cluster import Cluster
from odradek.health.groups import GROWING_POINTS, lag_problems
from odradek.health.history import History
from odradek.health.sample import GroupSample, Sample


def titles_after(lags):
    """The problems of a group with one member, after a sample every five seconds with each of these lags."""
    history = History()
    listing = GroupListing(group_id="billing", protocol_type="consumer", state="Stable", type="Classic", coordinator_id=1)
    for number, lag in enumerate(lags):
        groups = {"billing": GroupSample(listing, 1, {"orders": lag}, 0)}
        unused = {"listing": None, "quorum": None, "ends": {}, "directories": {}, "size_by_topic": {}}
        sample = Sample(time_ms=5_000 * number, cluster=Cluster({}, {}), groups=groups, **unused)
        history.add(sample)
    return [problem.title for problem in lag_problems(sample, history)]


def test_lag_of_an_active_group_is_a_problem_only_while_it_keeps_growing():
    growing = [5_000 + 100 * number for number in range(GROWING_POINTS + 1)]

    assert titles_after(growing) == ["The lag of group billing is growing"]
    assert titles_after([*growing, growing[-1]]) == []
    assert titles_after([1_000_000]) == []
