"""For sources that are exactly-once only with some settings.

Such a source sets `supports_exactly_once`. Its `validate` rejects the conflicting settings if `exactly.once.support=required`.
"""

from __future__ import annotations

from dataclasses import dataclass

from odradek.connect.plugin.settings import setting


@dataclass(frozen=True, kw_only=True)
class ExactSourceSettings:
    """The base class for the settings of such a source."""

    exactly_once_support: str = setting(
        "REQUIRED rejects settings that could cause duplicate records.",
        default="requested",
        one_of=("REQUIRED", "REQUESTED"),
    )

    @property
    def has_to_be_exact(self) -> bool:
        """Whether exactly-once delivery is required."""
        return self.exactly_once_support.lower() == "required"
