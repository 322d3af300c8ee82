"""Options that take a case-insensitive, comma-separated list of fixed choices."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from typing import final


@final
class OneOf:
    """An argparse type for use with `action="extend"`. It returns each choice in its canonical spelling."""

    def __init__(self, words: Iterable[str]) -> None:
        self._word_by_lower = {word.lower(): word for word in words}

    def __call__(self, text: str) -> list[str]:
        """Raises ArgumentTypeError for an unknown choice."""
        words = [part.strip().lower() for part in text.split(",")]
        unknown = [word for word in words if word not in self._word_by_lower]
        if unknown:
            raise argparse.ArgumentTypeError(f"{', '.join(unknown)!r} is not one of {', '.join(self._word_by_lower.values())}")
        return [self._word_by_lower[word] for word in words]
