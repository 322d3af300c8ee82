"""The order in which PostgreSQL has sorted the samples. It cannot return weights, so a reader checks its own against this."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Final

import msgspec

# A character is a variant if it sorts before its predecessor when they are followed by these letters.
VARIANT_SUFFIX: Final = "a"
PREDECESSOR_SUFFIX: Final = "z"


class SampleOrder(msgspec.Struct, frozen=True):
    """Ties are in code point order."""

    # The differences between the code points of the sorted characters, which compress well.
    steps: list[int]
    # The indexes of the characters that are variants of their predecessor, as with an accent, and not separate letters.
    variants: list[int]
    texts: list[str]

    @property
    def characters(self) -> list[str]:
        """Raises ValueError or OverflowError for invalid steps."""
        return list(map(chr, accumulate(self.steps)))


def sample_order(signed_codes: Sequence[int], sorted_texts: Sequence[str]) -> SampleOrder:
    """The code point of a variant is negative."""
    steps = [code - previous for previous, code in pairwise([0, *map(abs, signed_codes)])]
    return SampleOrder(steps, [index for index, code in enumerate(signed_codes) if code < 0], list(sorted_texts))
