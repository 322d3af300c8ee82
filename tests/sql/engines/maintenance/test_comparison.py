"""A sample of the comparison, and a planted fault that it must find. `make search` lists the rest as `sql-maintenance`."""

from collections import Counter

import pytest

from odradek.sql.engines.maintenance.nodes.base import Node
from tests.sql.engines.maintenance.comparison import run
from tests.sql.engines.views.comparison.queries import generate


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_all_methods_agree_with_each_other_and_with_duckdb(seed):
    assert run(generate(seed)[0], Counter()) == []


def test_a_lookup_of_the_wrong_version_is_found(monkeypatch):
    monkeypatch.setattr(Node, "former", lambda self, rows, by, keys: rows)
    assert any(run(generate(seed)[0], Counter()) for seed in range(10))
