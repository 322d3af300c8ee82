"""What `odradek doctor` says of one thing that it has looked at."""

from __future__ import annotations

from typing import final

from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class Finding:
    """Well if there is no `help_line`, else with what to do about it; a hint is for clients that are less patient than ours."""

    what: str
    help_line: str | None = None
    is_hint: bool = False

    @property
    def is_well(self) -> bool:
        return self.help_line is None or self.is_hint
