"""A sample of the comparison in `updates.py`."""

import pytest

from tests.streams.plain_loop.update_runs import check_runtime
from tests.streams.plain_loop.updates import check_each_update, check_expiry


@pytest.mark.parametrize("seed", range(25))
def test_each_update_is_emitted_as_in_a_plain_loop(seed):
    check_each_update(seed)


@pytest.mark.parametrize("seed", range(25))
def test_keys_expire_as_in_a_plain_loop(seed):
    check_expiry(seed)


@pytest.mark.parametrize("seed", [1, 2])
def test_the_runtime_emits_each_update_and_expiry_of_a_plain_loop(seed):
    check_runtime(seed)
