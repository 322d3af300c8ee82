"""The result of checking a platform: one line for each part, with its problems.

A check can be cut off by the deadline at any `await`, so it writes what it learns into its line as it goes:

    line.summary = "3 of 3 brokers up"
    with line.unless_answered(Problem(Level.FAILING, "Broker 2 is not responding", ...)):
        await ping(2)        # if this never returns, the line keeps its summary and gets the problem
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import zip_longest
from typing import Final, final

from odradek.base.name_lists import counted


class Level(StrEnum):
    """From the most to the least urgent."""

    FAILING = "failing"
    # The part did not answer, or its address is not known.
    UNKNOWN = "unknown"
    DENIED = "denied"
    WARNING = "warning"
    OK = "ok"
    # The platform does not have the part.
    ABSENT = "absent"


_URGENCY: Final = tuple(Level)
# Tells a slow part from one that is frozen.
WAIT_LONGER: Final = ("status", "--timeout", "30s")


@final
@dataclass(frozen=True, slots=True)
class Problem:
    """`command` has the words after `odradek`, without the options that select the cluster."""

    level: Level
    title: str
    detail: str
    command: Sequence[str]
    # The option with the service's URL, for a command that calls a service instead of the brokers.
    service_option: Sequence[str] = ()
    # The name of the connector or the id of the query that has the problem.
    subject: str = ""

    def words(self, context: str | None, bootstrap: str | None) -> list[str]:
        """The command for the cluster that has this context or address. Without either, it applies to the current one."""
        words = list(self.command)
        if words[0] == "context" or words[:2] == ["backup", "list"]:
            return words
        if context is not None:
            words += ["--context", context]
        if bootstrap is not None:
            words += self.service_option or ["-b", bootstrap]
        return words


@final
@dataclass(slots=True)
class Line:
    name: str
    summary: str = "not checked"
    problems: list[Problem] = field(default_factory=list)
    # Applies while there is no problem. It is UNKNOWN or DENIED if another line has the cause.
    base_level: Level = Level.OK

    @property
    def level(self) -> Level:
        return min([self.base_level, *(problem.level for problem in self.problems)], key=_URGENCY.index)

    def set(self, level: Level, summary: str) -> None:
        self.base_level = level
        self.summary = summary

    @contextmanager
    def unless_answered(self, problem: Problem) -> Iterator[None]:
        """Add `problem` if the deadline cancels the block."""
        try:
            yield
        except asyncio.CancelledError:
            self.problems.append(problem)
            raise


@final
@dataclass(frozen=True, slots=True)
class Verdict:
    lines: Sequence[Line]

    @property
    def level(self) -> Level:
        return min([Level.OK, *(line.level for line in self.lines)], key=_URGENCY.index)

    @property
    def problems(self) -> list[Problem]:
        """The most urgent first. The lines take turns, so that 500 failed connectors cannot hide one failed sink."""
        ordered: list[Problem] = []
        for level in Level:
            by_line = [[problem for problem in line.problems if problem.level is level] for line in self.lines]
            ordered += [problem for turn in zip_longest(*by_line) for problem in turn if problem is not None]
        return ordered

    @property
    def headline(self) -> str:
        count = counted(len(self.problems), "problem")
        match self.level:
            case Level.FAILING:
                return f"The cluster is degraded: {count}"
            case Level.UNKNOWN | Level.DENIED:
                unchecked = [line.name for line in self.lines if line.level in (Level.UNKNOWN, Level.DENIED)]
                return f"The cluster could not be fully checked: {', '.join(unchecked)}"
            case Level.WARNING:
                return f"The cluster needs attention: {count}"
        return "The cluster is healthy"
