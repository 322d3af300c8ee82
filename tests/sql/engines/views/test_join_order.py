"""The order in which a view joins its inputs."""

from itertools import permutations

import pytest

from tests.sql.engines.views.circuits import RunningView, plan_of

# One table has all rows. Tenants have the ids below 2, their users those below 42, and their projects those below 82.
ROLES = {"tenants": "id < 2", "users": "id BETWEEN 2 AND 41", "projects": "id BETWEEN 42 AND 81", "hours": "id > 81"}
JOINED = "users.k = tenants.id AND projects.k = tenants.id AND hours.k = users.id AND hours.x = projects.id"


def query_of(order):
    inputs = ", ".join(f"(SELECT * FROM a WHERE {ROLES[name]}) {name}" for name in order)
    return f"SELECT hours.id AS h, tenants.id AS t FROM {inputs} WHERE {JOINED}"


@pytest.mark.parametrize("order", list(permutations(ROLES)), ids="-".join)
def test_no_written_order_multiplies_the_rows(order):
    view = RunningView(query_of(order), partitions=1)
    for key in range(82):
        view.send("a", key, {"K": key % 2})
    for number in range(40):
        view.send("a", 82 + number, {"K": 2 + number, "X": 42 + number})
    assert sorted(view.rows()) == [(82 + number, number % 2) for number in range(40)]
    assert view.counts()["JOIN"] == 3 * 40


def test_view_whose_release_stored_no_plan_keeps_its_steps():
    assert plan_of(query_of(ROLES), keeps_first_rules=True).fingerprint == "c1681c7fbd8cdb5f"
    assert plan_of("SELECT id, NTILE(3) OVER (ORDER BY x) FROM a", keeps_first_rules=True).fingerprint == "e777e57e1ac8573a"
