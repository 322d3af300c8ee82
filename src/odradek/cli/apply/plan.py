"""The changes that make a cluster match a folder. Each kind of resource adds its own, and none runs while the plan has a problem."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Literal

from odradek.cli.problems import CommandFailed


@dataclass(frozen=True)
class Change:
    action: Literal["create", "update", "delete"]
    kind: str
    name: str
    run: Callable[[], object]
    details: Sequence[str] = ()
    costs: Sequence[str] = ()
    loses_records: bool = False


@dataclass
class Plan:
    changes: list[Change] = field(default_factory=list)
    problems: list[CommandFailed] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    def reject(self, what: str, why: str | None = None, help_line: str | None = None) -> None:
        self.problems.append(CommandFailed(what, why=why, help_line=help_line))
