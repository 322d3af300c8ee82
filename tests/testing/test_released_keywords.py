"""Calls that a release documented."""

import pickle

import pytest

from odradek.testing import Group


@pytest.mark.parametrize("keyword", ["group_id", "name"])
def test_group_accepts_the_keyword_of_each_release(keyword):
    group = Group(**{keyword: "billing"}, addresses=list)

    assert group == pickle.loads(pickle.dumps(group)) == "billing"
