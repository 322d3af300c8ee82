"""One short history of `make search NAME=subscriptions`."""

import pytest

from tests.sampling import random_seed
from tests.sql.serving.subscriptions.histories import check_histories


@pytest.mark.timeout(600)
def test_subscribers_see_only_real_states_through_cuts_a_kill_and_a_replacement(tmp_path):
    (counts,) = check_histories([random_seed()], tmp_path, step_count=40, fault_count=1)
    assert counts["commits"] > 0
    assert counts["connections"] > 8
