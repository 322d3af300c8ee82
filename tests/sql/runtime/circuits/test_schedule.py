"""The schedule of a circuit, with generated views whose jobs take virtual time."""

import math
import random

import pytest

from odradek.sql.runtime.circuits.resting import ROUND_S, Resting
from odradek.sql.runtime.circuits.schedule import TURN_S, Member, Schedule
from tests.sampling import random_seed

COMMIT_S = 0.1
END_S = 120.0


class View(Member):
    """Its state is the set of the commits that its rows reflect."""

    def __init__(self, parents, cost_s):
        super().__init__()
        self.parents, self.cost_s, self.finish_s = parents, cost_s, math.inf

    is_stopped = needs_upkeep = is_published_elsewhere = False

    @property
    def may_rest(self):
        return self.is_published_elsewhere and self.state is not None

    def is_due(self, now_ms):
        return False

    def inputs_in(self, frame):
        if not all(parent in frame.results for parent in self.parents):
            return None
        return {"table": frozenset([frame.version])} | {id(parent): frame.results[parent] for parent in self.parents}

    def finish(self):
        job, self.job, self.finish_s = self.job, None, math.inf
        self.is_slow = self.inputs is not None and self.cost_s > TURN_S
        self.busy_s += self.cost_s
        self.state, self.inputs = frozenset().union(*job.inputs.values()), job.inputs
        self.enter(job.frame)

    def total_cost_s(self):
        return self.cost_s + sum(parent.total_cost_s() for parent in self.parents)


def run(views):
    """Yield the time after each step."""
    schedule, resting, now_s = Schedule(), Resting(0.0), 0.0
    schedule.define(views)
    while now_s < END_S:
        for view in views:
            if view.finish_s <= now_s:
                view.finish()
        resting.update(views, schedule.front, now_s)
        while schedule.turn_end_s(now_s) is None:
            job, commit = schedule.next_job(now_s), int(now_s / COMMIT_S)
            if (job is None or not job.is_foreground) and (schedule.needs_frame or schedule.front.version != commit):
                schedule.open(commit, 0)
            elif job is not None and (job.is_foreground or schedule.background_start_s() <= now_s):
                job.view.job, job.view.started_s, job.view.finish_s = job, now_s, now_s + job.view.cost_s
            else:
                break
        yield now_s
        now_s = min(now_s + COMMIT_S / 2, *(view.finish_s for view in views))


def age_s(view):
    return END_S - COMMIT_S * max(view.state or [0])


@pytest.mark.parametrize("number", range(10))
def test_no_result_mixes_commits_and_only_the_readers_of_a_slow_view_fall_behind(number):
    rng, views = random.Random(f"{random_seed()} {number}"), []
    for cost_s in rng.sample([0.001] * 8 + [0.5, 1.3, 3.1, math.inf], 10):
        views.append(View(rng.sample(views, min(len(views), rng.randrange(3))), cost_s))

    for _ in run(views):
        assert all(view.state is None or len(view.state) == 1 for view in views)

    for view in views:
        if view.total_cost_s() < TURN_S:
            assert age_s(view) < 3 * COMMIT_S
        elif view.total_cost_s() < math.inf:
            assert age_s(view) < 60


def test_view_of_two_slow_views_advances():
    first, second = View([], 1.0), View([], 1.7)
    both = View([first, second], 0.001)
    list(run([first, second, both]))
    assert age_s(both) < 10


def views_of_another_server(rng, costs_s):
    views = []
    for cost_s in rng.sample(costs_s, len(costs_s)):
        views.append(View(rng.sample(views, min(len(views), rng.randrange(3))), cost_s))
        views[-1].is_published_elsewhere = True
    return views


@pytest.mark.parametrize("number", range(10))
def test_views_of_another_server_catch_up_in_rounds_and_for_their_readers(number):
    rng = random.Random(f"{random_seed()} {number}")
    views = views_of_another_server(rng, [0.01] * 9 + [0.3])
    read, unread = rng.choice(views), View([], 0.01)
    unread.is_published_elsewhere = True

    for now_s in run([*views, unread]):
        assert all(view.state is None or len(view.state) == 1 for view in views)
        if now_s > END_S - 5:
            read.read_s = now_s

    assert age_s(read) < 2
    assert all(age_s(view) < ROUND_S + 5 for view in (*views, unread))
    assert unread.busy_s <= unread.cost_s * (1 + END_S / ROUND_S)


@pytest.mark.parametrize(("is_stacked", "round_s"), [(False, 5), (True, 8)])
def test_expensive_rounds_take_a_tenth_of_the_time(is_stacked, round_s):
    first = View([], 3.0)
    second = View([first] if is_stacked else [], 2.0)
    first.is_published_elsewhere = second.is_published_elsewhere = True
    list(run([first, second]))
    # The first computation, a round after 20 seconds, and another after ten times its cost. A view runs again while its reader catches up.
    assert first.busy_s + second.busy_s == 5 + 2 * round_s
