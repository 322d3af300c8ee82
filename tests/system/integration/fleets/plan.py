"""What a seed does. Starting a cluster and a JVM costs more than a seed's work, so consecutive seeds form a *round* that shares them.

The round's number determines the faults, and whether the cluster is secured. Each seed has its own topic and group, and plans its
deployments and quotas around each fault. For example, seed 37 belongs to round 2, which may stall the coordinator for 3 s. Seed 37 may then
start a member 0.4 s into the stall, and stop another one 2 s after it. Run alone, the seed has the same faults and steps.
"""

from __future__ import annotations

import itertools
import random
from dataclasses import dataclass, replace
from typing import Final

LIBRARIES: Final = ("librdkafka", "java", "franz-go")
CLASSIC, CONSUMER, SHARE = PROTOCOLS = ("classic", "consumer", "share")
# The libraries and protocols of each seed in a round: every pair alone, all libraries together, and a migration between protocols.
FLEET_KINDS: Final = (
    *(((library,), (protocol,)) for library in LIBRARIES for protocol in PROTOCOLS),
    *((LIBRARIES, (protocol,)) for protocol in PROTOCOLS),
    (LIBRARIES, (CLASSIC, CONSUMER)),
    # librdkafka abandons a late heartbeat response in this protocol, so it is the most sensitive to stalls.
    *[(("librdkafka",), (CONSUMER,))] * 2,
)
ROUND_SIZE: Final = len(FLEET_KINDS)

COORDINATOR, OTHER_NODE = "coordinator", "other node"
# Steps start this long before a fault, and end about this long after it.
MARGIN_S: Final = 4.0
# Some stalls are longer than a session and a record lock.
SESSION_MS: Final = 10_000
MEMBERS_MIN, MEMBERS_MAX = 2, 4
UNLIMITED: Final = 1 << 30


@dataclass(frozen=True, slots=True)
class Fault:
    """`target` is a node or a library's process. It is suspended for `duration_s`, or killed and restarted after that time."""

    target: str
    duration_s: float
    is_kill: bool = False


@dataclass(frozen=True, slots=True)
class Start:
    """Start a member, which exits after `records_max` records. A static one first waits until its `predecessor` has closed."""

    member: str
    library: str
    protocol: str
    assignor: str
    record_limit: bool
    instance_id: str | None
    predecessor: str | None = None
    records_max: int = UNLIMITED


@dataclass(frozen=True, slots=True)
class Stop:
    member: str


@dataclass(frozen=True, slots=True)
class Quota:
    """Throttle the members until the fault and the steps around it are over."""

    key: str
    value: float


Step = Start | Stop | Quota
# Steps with their seconds since the start of the fault, in that order.
Episode = list[tuple[float, Step]]


def round_of(seed: int) -> int:
    return seed // ROUND_SIZE


def is_secured(round_number: int) -> bool:
    return round_number % 2 == 1


def faults_of(round_number: int) -> list[Fault]:
    """The first two faults are a short stall and a kill of the coordinator, which a short run also has."""
    rng = random.Random(f"round {round_number}")

    def seconds(low: float, high: float) -> float:
        return round(rng.uniform(low, high), 1)

    first = [Fault(COORDINATOR, seconds(1, 4)), Fault(COORDINATOR, seconds(0, 6), is_kill=True)]
    further = [
        Fault(COORDINATOR, seconds(4, 12)),
        Fault(OTHER_NODE, seconds(1, 12), is_kill=rng.random() < 0.3),
        Fault(rng.choice(LIBRARIES), seconds(1, 12)),
    ]
    rng.shuffle(first)
    rng.shuffle(further)
    return first + further


class FleetPlan:
    """The members that a seed starts with, and an episode for each fault of its round."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.libraries, self.protocols = FLEET_KINDS[seed % ROUND_SIZE]
        self.is_share = self.protocols == (SHARE,)
        self._rng = rng = random.Random(seed)
        self._numbers = itertools.count()
        self._is_static = not self.is_share and rng.random() < 0.25
        is_uniform = len(self.libraries) == 1
        self._assignor = rng.choice(("range", "cooperative-sticky")) if is_uniform else "range"
        self.backoff_ms = rng.choice((0, 200))
        self._members = [self._new_member() for _ in range(MEMBERS_MIN)]
        self.first_members = list(self._members)
        self.episodes = [self._episode(fault) for fault in faults_of(round_of(seed))]

    def __str__(self) -> str:
        return f"{'+'.join(self.libraries)}, {'+'.join(self.protocols)}{', static' if self._is_static else ''}"

    def _new_member(self) -> Start:
        rng, name = self._rng, f"{self.seed}.{next(self._numbers)}"
        instance_id = f"instance-{name}" if self._is_static else None
        return Start(name, rng.choice(self.libraries), rng.choice(self.protocols), self._assignor, rng.random() < 0.5, instance_id)

    def _episode(self, fault: Fault) -> Episode:
        rng = self._rng
        steps = self._wave(fault) if rng.random() < 0.35 else self._scaling(fault)
        if rng.random() < (0.8 if self.is_share else 0.3):
            steps += self._short_lived_workers(fault)
        if rng.random() < 0.3:
            quota = rng.choice((Quota("consumer_byte_rate", rng.randrange(200, 1_000)), Quota("request_percentage", 0.01)))
            steps.append((-MARGIN_S, quota))
        return sorted(((round(at_s, 2), step) for at_s, step in steps), key=lambda timed: timed[0])

    def _change_times_s(self, fault: Fault, count: int) -> list[float]:
        """The first change makes the members heartbeat faster. The second mostly comes so late that the fault hits its responses."""
        rng = self._rng
        times_s = [rng.uniform(-MARGIN_S, 1 - MARGIN_S)]
        if rng.random() < 0.8:
            times_s.append(rng.uniform(-0.8, -0.1))
        while len(times_s) < count:
            times_s.append(rng.uniform(0, fault.duration_s + MARGIN_S))
        return sorted(times_s)

    def _wave(self, fault: Fault) -> Episode:
        """Replace every member in turn. A dynamic member stops before or after its successor starts."""
        steps: Episode = []
        for index, at_s in enumerate(self._change_times_s(fault, len(self._members))):
            old, new = self._members[index], self._new_member()
            if self._is_static:
                new = replace(new, instance_id=old.instance_id, predecessor=old.member)
            self._members[index] = new
            steps += [(at_s, new), (at_s + self._rng.uniform(-1, 2), Stop(old.member))]
        return steps

    def _scaling(self, fault: Fault) -> Episode:
        """Add or remove a member, add another one, and often remove a third."""
        first_s, second_s, third_s = self._change_times_s(fault, 3)
        is_growing = len(self._members) + 2 <= MEMBERS_MAX
        steps = [(first_s, self._add() if is_growing else self._remove()), (second_s, self._add())]
        if self._rng.random() < 0.7:
            steps.append((third_s, self._remove()))
        return steps

    def _add(self) -> Step:
        self._members.append(self._new_member())
        return self._members[-1]

    def _remove(self) -> Step:
        leaving = self._members.pop(self._rng.randrange(len(self._members)))
        return Stop(leaving.member)

    def _short_lived_workers(self, fault: Fault) -> Episode:
        """Workers that exit after a few records, or after a few seconds without them."""
        rng = self._rng
        steps: Episode = []
        for _ in range(rng.randint(1, 3)):
            worker = replace(self._new_member(), instance_id=None, records_max=rng.randint(1, 10))
            at_s = rng.uniform(-MARGIN_S, fault.duration_s)
            steps += [(at_s, worker), (at_s + rng.uniform(0.1, 6), Stop(worker.member))]
        return steps
