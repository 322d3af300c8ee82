"""The steps of growing and shrinking a cluster, the nodes that take part in each, and which of them each seed crashes.

A run has two rounds of growing and two of shrinking. Each stage of a round crashes one party at one step, so consecutive seeds walk
through the tables, and `SEEDS_PER_SWEEP` seeds cover them with the commands (even seeds) and with self-balancing (odd seeds).
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple


class Step(StrEnum):
    """The steps that a controller decides are reached before their records are committed, except for `COMPLETION`."""

    JOIN = "join"
    REGISTRATION = "registration"
    VOTER_ADDITION = "voter addition"
    MOVE_START = "reassignment start"
    REPLICA_CREATION = "replica creation"
    CATCH_UP = "catch-up"
    ISR_EXPANSION = "ISR expansion"
    COMPLETION = "completion"
    DELETION = "deletion of the old replica"
    CORDON = "cordon"
    VOTER_REMOVAL = "voter removal"
    UNREGISTRATION = "unregistration"


class Party(StrEnum):
    CONTROLLER = "active controller"
    LEADER = "source leader"
    # The broker that joins, receives the replica or is cordoned.
    TARGET = "target"
    OLD_REPLICA = "old replica"
    FOLLOWER = "standby controller"


class CrashPoint(NamedTuple):
    stage: str
    step: Step
    party: Party

    def __str__(self) -> str:
        return f"{self.stage}: {self.party} at {self.step}"


def _points(stage: str, steps: Sequence[Step], parties: Sequence[Party]) -> list[CrashPoint]:
    return [CrashPoint(stage, step, party) for step in steps for party in parties]


def _move_points(stage: str, *, has_deletion: bool = True) -> list[CrashPoint]:
    steps = (Step.MOVE_START, Step.REPLICA_CREATION, Step.CATCH_UP, Step.ISR_EXPANSION, Step.COMPLETION)
    parties = (Party.CONTROLLER, Party.LEADER, Party.TARGET)
    return _points(stage, steps, parties) + _points(stage, [Step.DELETION] * has_deletion, (*parties, Party.OLD_REPLICA))


def stages(*, is_automatic: bool) -> dict[str, list[CrashPoint]]:
    """The crash points by stage. Self-balancing shrinks by rebuilding a lost broker, which needs no cordon and deletes nothing."""
    return {
        "join": _points("join", (Step.JOIN, Step.REGISTRATION, Step.VOTER_ADDITION), (Party.CONTROLLER, Party.TARGET)),
        "grow": _move_points("grow"),
        **({} if is_automatic else {"cordon": _points("cordon", [Step.CORDON], (Party.CONTROLLER, Party.TARGET))}),
        "shrink": _move_points("shrink", has_deletion=not is_automatic),
        "remove": _points("remove", (Step.VOTER_REMOVAL, Step.UNREGISTRATION), (Party.CONTROLLER, Party.FOLLOWER)),
    }


ROUNDS = 2
SEEDS_PER_SWEEP = 2 * -(-max(map(len, stages(is_automatic=False).values())) // ROUNDS)


def is_automatic_seed(seed: int) -> bool:
    return seed % 2 == 1


def crash_point(seed: int, stage: str, round_index: int) -> CrashPoint:
    points = stages(is_automatic=is_automatic_seed(seed))[stage]
    return points[(seed // 2 * ROUNDS + round_index) % len(points)]
