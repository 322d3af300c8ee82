"""Seeds the tests that draw random input. A test's input depends only on the run's seed and on the test's id.

The seed is fixed, so that a commit has the same result in every run. ODRADEK_SEED sets another, and its value `fresh` draws a new one.
"""

from __future__ import annotations

import os
import random
from typing import Final

SEED_VARIABLE: Final = "ODRADEK_SEED"
FIXED: Final = "fixed"
FRESH: Final = "fresh"


def configure() -> None:
    """Chooses the seed once, because the parallel workers inherit the variable."""
    requested = os.environ.get(SEED_VARIABLE) or FIXED
    os.environ[SEED_VARIABLE] = fresh_seed() if requested == FRESH else requested


def fresh_seed() -> str:
    return os.urandom(4).hex()


def run_seed() -> str:
    """The seed of this run. Outside pytest, it is a fresh one."""
    return os.environ.get(SEED_VARIABLE) or fresh_seed()


def random_seed() -> int:
    """A 31-bit seed for the running test."""
    return random.Random(f"{run_seed()} {os.environ.get('PYTEST_CURRENT_TEST', '')}").getrandbits(31)
