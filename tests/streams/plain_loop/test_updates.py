"""A sample of the comparison in `updates.py`."""

import pytest

from tests.streams.plain_loop.updates import check_each_update, check_expiry


@pytest.mark.parametrize("seed", range(40))
def test_each_update_is_emitted_as_in_a_plain_loop(seed):
    check_each_update(seed)


@pytest.mark.parametrize("seed", range(40))
def test_keys_expire_as_in_a_plain_loop(seed):
    check_expiry(seed)
