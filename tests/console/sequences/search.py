"""Generates sequences of browser actions, and shrinks one that violates an invariant."""

import random
import time
from collections import defaultdict
from typing import NamedTuple

from tests.console.sequences.forms import Violation
from tests.console.sequences.outside import CHANGES
from tests.console.sequences.pages import PAGES
from tests.console.sequences.session import session

PATIENCE_S = 20
# Most replays of a shrink fail, and each failure waits this long.
SHRINK_PATIENCE_S = 3
WEIGHTS = {
    "open": 2, "dialog": 8, "type": 7, "submit": 8, "release": 8, "cancel": 1, "reload": 2, "back": 2, "forward": 2,
    "switch": 1, "outside": 2, "offline": 0.5, "online": 1,
}  # fmt: skip
# Faults need several steps on the same things, so most steps stay in one area.
SAME_AREA_RATIO = 0.8


class Failure(NamedTuple):
    steps: list
    violation: Violation


def area_of(step):
    if step[0] == "open":
        return PAGES[step[1]].area
    return CHANGES[step[1]].area if step[0] == "outside" else None


def choose_step(rng, possible, area):
    by_kind = defaultdict(list)
    for step in possible:
        by_kind[step[0]].append(step)
    (kind,) = rng.choices(list(by_kind), [WEIGHTS[kind] for kind in by_kind])
    nearby = [step for step in by_kind[kind] if area_of(step) == area]
    return rng.choice(nearby if nearby and rng.random() < SAME_AREA_RATIO else by_kind[kind])


def generate(platform, seed, step_count, plant=None, patience_s=PATIENCE_S):
    """Return the steps of a clean sequence, or a Failure. A seed starts on the page at its remainder, so successive seeds cover all."""
    rng, steps = random.Random(seed), [("open", list(PAGES)[seed % len(PAGES)])]
    with session(platform, patience_s, plant) as user:
        try:
            user.perform(steps[0])
            while len(steps) < step_count:
                steps.append(choose_step(rng, user.possible_steps(), user.area))
                user.perform(steps[-1])
            user.finish()
        except Violation as violation:
            return Failure(steps, violation)
        except Exception as error:
            error.add_note(f"seed {seed}: {steps}")
            raise
    return steps


def replay(platform, steps, plant=None, patience_s=PATIENCE_S, *, is_strict=False):
    """Return a Failure with the steps that were possible, or None. With `is_strict`, every step must be possible."""
    performed = []
    with session(platform, patience_s, plant) as user:
        try:
            for step in steps:
                is_possible = step in user.possible_steps()
                assert is_possible or not is_strict, f"{step} is not possible"
                if is_possible:
                    performed.append(step)
                    user.perform(step)
            user.finish()
        except Violation as violation:
            return Failure(performed, violation)
    return None


def shrink(platform, failure, seconds_max, plant=None):
    """Remove ever shorter runs of steps while the same invariant fails. The last step stays."""
    deadline_s = time.monotonic() + seconds_max
    size = len(failure.steps) // 2
    while size:
        start = 0
        while start < len(failure.steps) - 1 and time.monotonic() < deadline_s:
            end = min(start + size, len(failure.steps) - 1)
            shorter = replay(platform, failure.steps[:start] + failure.steps[end:], plant, SHRINK_PATIENCE_S)
            if shorter is not None and shorter.violation.invariant == failure.violation.invariant:
                failure = shorter
            else:
                start += size
        size //= 2
    return failure


def described(failure):
    return "\n".join([str(failure.violation), *(f"    {step}," for step in failure.steps)])
