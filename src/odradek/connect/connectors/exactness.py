"""What sources have in common that bring each record once with some settings only.

Connect asks for that with `exactly.once.support=required`. Such a source says `supports_exactly_once`, looks at this setting in its `validate`,
and names there what stands in the way.
"""

from __future__ import annotations

from dataclasses import dataclass

from odradek.connect.plugin.settings import setting


@dataclass(frozen=True, kw_only=True)
class ExactSourceSettings:
    """For the settings of such a source to derive from."""

    exactly_once_support: str = setting(
        "REQUIRED refuses settings with which records could come twice.",
        default="requested",
        one_of=("REQUIRED", "REQUESTED"),
    )

    @property
    def has_to_be_exact(self) -> bool:
        """Whether nothing may come twice."""
        return self.exactly_once_support.lower() == "required"
