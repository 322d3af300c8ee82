"""What a run measured, and its JSON file. The file has only raw figures; `verdicts.py` derives every conclusion from them."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A load at one rate, until its last operation was complete. CPU figures are in cores, averaged over the step.

    Attributes:
        start_delay_p99_ms: how late the load generator started operations.
        was_aborted: the backlog grew so large that the step ended early.
        broker_cores: all three nodes and their child processes, without the JIT compiler's threads.
        other_cores: other programs, kernel threads, and the time that a hypervisor took.
    """

    rate: float
    operations: int
    elapsed_s: float
    p99_ms: float
    start_delay_p99_ms: float
    was_aborted: bool
    broker_cores: float
    busiest_thread_cores: float
    compiler_cores: float
    generator_cores: float
    other_cores: float
    idle_cores: float


@dataclass(slots=True, kw_only=True)
class Measurement:
    """One load on one product. Steps are stored only after the load has checked their work. `is_cleaner_behind` is about the cost."""

    cost_steps: list[Step] = field(default_factory=list)
    search_steps: list[Step] = field(default_factory=list)
    is_cleaner_behind: bool = False
    failure: str | None = None


@dataclass(slots=True, kw_only=True)
class Results:
    """`is_trial` is set if the run was too short or the install not compiled. `measurements` is keyed by product, and then by load."""

    date: str
    machine: str
    commit: str
    versions: dict[str, str]
    is_trial: bool
    warm_up_s: dict[str, float] = field(default_factory=dict)
    measurements: dict[str, dict[str, Measurement]] = field(default_factory=dict)

    def save(self, path: Path) -> None:
        """Replace the file atomically, so that an interrupted run leaves a valid one."""
        temporary = path.with_name(f"{path.name}.tmp")
        temporary.write_text(json.dumps(asdict(self), indent=1), encoding="utf-8")
        temporary.replace(path)


def read_results(path: Path) -> Results:
    document = json.loads(path.read_text(encoding="utf-8"))
    for by_load in document["measurements"].values():
        for name, stored in by_load.items():
            by_load[name] = Measurement(
                cost_steps=[Step(**step) for step in stored["cost_steps"]],
                search_steps=[Step(**step) for step in stored["search_steps"]],
                is_cleaner_behind=stored["is_cleaner_behind"],
                failure=stored["failure"],
            )
    return Results(**document)
