"""Generates the history of one table. Each step has its own seed and adapts to the table, so any step can be removed when shrinking."""

import random
from dataclasses import dataclass, replace
from typing import NamedTuple

MIGRATIONS = (
    "add-column", "add-default", "drop-column", "rename-column", "widen-type", "retype", "raise-precision", "lower-precision",
    "widen-key", "retype-key", "rename-key", "extend-key", "replace-key", "truncate", "swap",
)  # fmt: skip
INCIDENTS = ("toast", "gap", "add-partitions", "retention", "compaction", "expire-tombstones", "pause")


class Step(NamedTuple):
    kind: str
    seed: int
    # Whether the source is stopped during this step, so that it reads the changes when the table has already been altered.
    is_read_late: bool


@dataclass(frozen=True)
class History:
    seed: int
    database: str
    format: str
    has_repair: bool
    partitions: int
    sends_truncates: bool
    # The registry's level for the table's subjects.
    compatibility: str
    # `start` creates the copies. Without it, they are created at the end.
    steps: tuple[Step, ...]

    @classmethod
    def of(cls, seed):
        """Any eight consecutive seeds have every combination of database, format and repair."""
        rng = random.Random(seed)
        kinds = [*rng.choices(MIGRATIONS, k=rng.choice((0, 1, 1, 1, 2, 3))), *rng.choices(INCIDENTS, k=rng.randint(0, 2)), "write"]
        rng.shuffle(kinds)
        if rng.random() < 0.2:
            kinds.insert(0, "pause")
        kinds.insert(rng.randint(0, len(kinds)) if rng.random() < 0.25 else 0, "start")
        return cls(
            seed, "mysql" if seed & 4 else "postgres", "AVRO" if seed & 2 else "JSON", bool(seed & 1), rng.choice((1, 3)),
            rng.random() < 0.7, rng.choice(("BACKWARD", "NONE")),
            tuple(Step(kind, rng.getrandbits(32), kind in MIGRATIONS and rng.random() < 0.2) for kind in kinds),
        )  # fmt: skip

    def only(self, indexes):
        return replace(self, steps=tuple(self.steps[index] for index in indexes))

    @property
    def arguments(self):
        """The arguments that replay this history."""
        indexes = [index for index, step in enumerate(History.of(self.seed).steps) if step in self.steps]
        return f"--seed {self.seed} --steps={','.join(map(str, indexes))}"

    def __str__(self):
        setup = f"{self.database}, {self.format}, {'repair' if self.has_repair else 'no repair'}, {self.partitions} partitions"
        return f"{setup}: {' '.join(step.kind + '(late)' * step.is_read_late for step in self.steps)}"
