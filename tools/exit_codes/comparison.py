"""Finds the command lines whose exit code differs between a release and today's code.

A health check depends on an exit code alone. For example, `mirror status` without its source exited with 1 in 0.5.0, and with 0 in 0.6.0.

The first pass runs lines concurrently and with short timeouts, so a busy machine can change an outcome. A difference therefore counts
only if it recurs twice when the lines run one at a time, on new clusters and with longer timeouts.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from tools.exit_codes import runner
from tools.exit_codes.clusters import KINDS, environment_for
from tools.exit_codes.lines import NEEDED_SERVICES, Line, lines_of


class Pace(NamedTuple):
    """`timeout_s` is passed to a command. After `limit_s`, its outcome is that it is still running."""

    concurrency: int
    timeout_s: int
    limit_s: int


FIRST_PASS: Final = Pace(concurrency=4, timeout_s=2, limit_s=15)
CONFIRMATION: Final = Pace(concurrency=1, timeout_s=10, limit_s=75)


class Outcome(NamedTuple):
    code: str
    stderr: str


class Difference(NamedTuple):
    cluster: str
    example: str
    released: str
    now: str


def lines_of_source(source: Path) -> list[Line]:
    return list(lines_of(_call_runner(source, "table")))


def outcomes(source: Path, kind: str, lines: Sequence[Line], pace: Pace) -> dict[Line, Outcome]:
    """Start a cluster of this kind from `source`, and run the lines. Those that change it run last."""
    ordered = sorted(lines, key=lambda line: line.order)
    services = {service for line in lines for service in NEEDED_SERVICES.get(line.top_level_command, ())}
    with tempfile.TemporaryDirectory(prefix="odradek-exit-codes-") as folder, KINDS[kind](source, Path(folder), services) as cluster:
        job = {
            "lines": [line.prepare(Path(folder, f"line-{index}"), cluster, pace.timeout_s) for index, line in enumerate(ordered)],
            "ports": list(cluster.ports.values()),
            **pace._asdict(),
        }
        return {line: Outcome(*outcome) for line, outcome in zip(ordered, _call_runner(source, "run", job), strict=True)}


def differences(
    release: Path, current: Path, kind: str, lines: Sequence[Line], known: Collection[Difference] = ()
) -> dict[Difference, str]:
    """The differences that are not `known`, each with the stderr of both versions. So is a line that tried a foreign address."""
    found: dict[Difference, str] = {}
    for pace in (FIRST_PASS, CONFIRMATION, CONFIRMATION):
        if not lines:
            break
        with ThreadPoolExecutor() as pool:
            released, now = pool.map(partial(outcomes, kind=kind, lines=lines, pace=pace), (release, current))
        by_line = {line: Difference(kind, line.example, released[line].code, now[line].code) for line in lines}
        lines = [line for line in lines if _is_reported(by_line[line], known)]
        print(
            f"{len(lines)} of {len(by_line)} lines differ against the {kind} cluster: {[by_line[line][1:] for line in lines]}", flush=True
        )
        found = {by_line[line]: f"  released: {released[line].stderr.strip()}\n  now: {now[line].stderr.strip()}" for line in lines}
    return found


def _is_reported(difference: Difference, known: Collection[Difference]) -> bool:
    return difference not in known and (difference.released != difference.now or difference.now == runner.FOREIGN_ADDRESS)


def _call_runner(source: Path, action: str, job: object = None) -> Any:
    command = [sys.executable, "-P", runner.__file__, action]
    return json.loads(subprocess.check_output(command, input=json.dumps(job), env=environment_for(source), text=True))
