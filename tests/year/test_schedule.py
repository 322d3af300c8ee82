import random

import pytest

from tests.sampling import random_seed
from tests.year import schedule
from tests.year.plants import PLANTS
from tools.check_release import PROJECT


def test_year_has_every_event_and_restarts_nothing_in_its_steady_weeks():
    plan = schedule.plan(random.Random(random_seed()), 52, ("node-1", "node-2", "node-3"))

    events = [event for week in plan.events.values() for event in week]
    steady = {event[0] for week in range(53 - plan.steady_count, 52) for event in plan.events.get(week, ())}
    assert {event[0] for event in events} - steady == {
        *("upgrade", "restart", "switch_off", "kill", "kill_everything", "fill_disk", "backfill", "migrate_table")
    }
    assert steady == {"step_clock", "age_certificate"}
    assert events.count(("restart",)) == 3
    assert plan.steady_count > 26


@pytest.mark.parametrize("name", PLANTS)
def test_planted_module_still_exists_and_is_interpreted(name):
    package = PROJECT / "src/odradek"
    module = PLANTS[name].module
    dotted_name = "odradek." + module.removesuffix(".py").replace("/", ".")

    assert (package / module).exists()
    assert dotted_name not in (package / "compiled_modules.txt").read_text().split()
