"""What a migration reports: problems that block it, and changes that the operator should know about."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field


class MigrationFailed(Exception):
    """The migration cannot continue. `advice` is the next step for the operator."""

    def __init__(self, message: str, advice: str | None = None) -> None:
        super().__init__(message)
        self.advice = advice


@dataclass(slots=True)
class Findings:
    """Collects all findings, so that one dry run reports everything."""

    blockers: list[str] = field(default_factory=list)
    notices: list[str] = field(default_factory=list)


def listed(names: Iterable[object]) -> str:
    """List every name, because the operator may have to act on each."""
    return ", ".join(str(name) for name in names)
