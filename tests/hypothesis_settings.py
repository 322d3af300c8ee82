"""Hypothesis's settings. With the fixed seed, a test gets the same examples in every run. Any other seed makes the run a search.

A seed alone does not repeat examples: Hypothesis also draws constants from all source that the process has imported. An unrelated edit,
or another order of the test files, could therefore hide a failure from the next run.
"""

import os

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests import sampling, tiers

SEED = os.environ.get(sampling.SEED_VARIABLE) or sampling.FIXED
IS_SEARCH = SEED != sampling.FIXED
GATE_EXAMPLES_MAX = 15 if tiers.TIER == tiers.QUICK else 40
SEARCH_EXAMPLES_MAX = 100

# There is no deadline, because machines differ.
settings.register_profile(
    "odradek",
    max_examples=SEARCH_EXAMPLES_MAX if IS_SEARCH else GATE_EXAMPLES_MAX,
    deadline=None,
    derandomize=not IS_SEARCH,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("odradek")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    """Runs before the Hypothesis plugin reads `--hypothesis-seed`."""
    if IS_SEARCH:
        config.option.hypothesis_seed = config.option.hypothesis_seed or sampling.run_seed()
    else:
        # Hypothesis has no setting for this. A test in `tests/tooling/test_tiers.py` fails if a new version needs another way.
        providers.is_local_module_file = lambda path: False
