"""The result of one `odradek doctor` check."""

from __future__ import annotations

from typing import final

from odradek.base.quick_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class Finding:
    """A check passes if it has no `help_line` or is only a hint. A hint names a risk that does not stop this client.

    A warning passes too, but the cluster needs its operator's attention.
    """

    what: str
    help_line: str | None = None
    is_hint: bool = False
    is_warning: bool = False

    @property
    def is_well(self) -> bool:
        return self.help_line is None or self.is_hint or self.is_warning

    @property
    def label(self) -> str:
        if self.is_warning:
            return "WARN"
        return "ok" if self.is_well else "BAD"
