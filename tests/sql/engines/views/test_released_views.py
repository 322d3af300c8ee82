"""The views that `released_views.py` has recorded. Their release stored no plans, so an upgrade must plan them as it did."""

import lzma
import pickle
from pathlib import Path

import pytest

from tests.sql.engines.views.comparison.planning import Planned
from tests.sql.engines.views.released_views import case_of, continued


@pytest.fixture(scope="module")
def recordings():
    return pickle.loads(lzma.decompress(Path(__file__).with_name("released_0b64167.pickle.xz").read_bytes()))


def test_all_recorded_views_get_their_released_plans(recordings):
    found = [{name: plan.view.fingerprint for name, plan in Planned(case_of(one), has_state=True).plans.items()} for one in recordings]
    assert found == [one["fingerprints"] for one in recordings]
    assert sum(map(len, found)) >= 200


@pytest.mark.parametrize("part", range(20))
def test_recorded_views_continue_with_their_state(recordings, part):
    assert [one for recording in recordings[part::20] for one in continued(recording)] == []
