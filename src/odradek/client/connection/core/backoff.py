"""Exponential retry backoff with an upper bound (`ExponentialBackoff.java`, KIP-580).

Jitter keeps clients that failed together from retrying together.
"""

from __future__ import annotations

import random
from typing import Final

# The defaults of `retry.backoff.ms` and `retry.backoff.max.ms` and the fixed jitter, as in Kafka's clients.
RETRY_BACKOFF_MS: Final = 100
RETRY_BACKOFF_MS_MAX: Final = 1_000
_JITTER_RATIO: Final = 0.2


def retry_backoff_ms(attempt: int, rng: random.Random) -> int:
    """Return the backoff in milliseconds after the given attempt, counted from 0."""
    assert attempt >= 0
    # The maximum is reached long before 32 doublings.
    exact = min(RETRY_BACKOFF_MS << min(attempt, 32), RETRY_BACKOFF_MS_MAX)
    return min(round(exact * rng.uniform(1 - _JITTER_RATIO, 1 + _JITTER_RATIO)), RETRY_BACKOFF_MS_MAX)
