"""Runs the cases against one product, and formats the results."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from benchmarks.pauses import admin_cases, coordinator_cases, topic_cases
from benchmarks.pauses.cases import Case
from benchmarks.pauses.client import Client, Rejected
from benchmarks.pauses.cluster import VOTERS, WITHOUT_ACLS, Ports
from benchmarks.pauses.probe import Probe
from benchmarks.pauses.scene import Scene, populate

CASES = (*topic_cases.CASES, *coordinator_cases.CASES, *admin_cases.CASES)
# Work that continues after the last response still belongs to its case.
AFTERMATH_S = 0.15


@dataclass(frozen=True)
class Result:
    """`faults` names elections, ISR changes and failed requests."""

    pause_ms: float
    faults: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.pause_ms:,.0f}" + (f" ({'; '.join(self.faults)})" if self.faults else "")


# By the title of the case, and whether ACLs applied.
Results = dict[tuple[str, bool], Result]


async def _quorum(admin: Client) -> tuple[int, int]:
    request = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
    partition = (await admin.call_until_accepted("DescribeQuorum", request)).topics[0].partitions[0]
    return partition.leader_id, partition.leader_epoch


async def _failures_of(case: Case, scene: Scene) -> list[str]:
    scene.sent.clear()
    try:
        await case.run(scene)
    except (Rejected, OSError, EOFError) as error:
        return [str(error) or type(error).__name__]
    return [f"{api} was not sent" for api in case.apis if api not in scene.sent]


async def measure(ports: Ports, directory: Path, cases: Sequence[Case], scale: float) -> Results:
    """Run each case with ACLs on the active controller's node, and without them on the third node."""
    results: Results = {}
    with ExitStack() as stack:
        admin = stack.enter_context(closing(Client(ports[VOTERS[0]]["PLAINTEXT"], set(), has_sasl=False)))
        topics = await populate(admin, scale)
        scenes = {node: Scene(node, ports[node], directory, scale, topics) for node in ports}
        for scene in scenes.values():
            stack.callback(scene.client.close)
        await asyncio.gather(*(scene.prepare() for scene in scenes.values()))
        controller, epoch = await _quorum(admin)
        probe = stack.enter_context(closing(Probe((it["PLAINTEXT"] for it in ports.values()), ports[controller]["PLAINTEXT"])))
        probe.take()
        for case in cases:
            for has_acls in (True,) if case.needs_acls else (False, True):
                started_s = time.monotonic()
                faults = await _failures_of(case, scenes[controller if has_acls else WITHOUT_ACLS])
                await asyncio.sleep(AFTERMATH_S * scale)
                before, (_, epoch) = epoch, await _quorum(admin)
                pause_ms, changes = probe.take()
                faults += ["election"] * (epoch != before) + ["ISR change"] * (changes > 0)
                result = results[case.title, has_acls] = Result(pause_ms, tuple(faults))
                print(f"{time.monotonic() - started_s:5.1f} s  {case.title}{', with ACLs' * has_acls}: {result}", file=sys.stderr)
    return results


def table(cases: Sequence[Case], results: Mapping[str, Results]) -> Iterator[str]:
    """A Markdown table with two columns for each product."""
    yield f"| longest pause of the probe, ms | {' | '.join(f'{name} | with ACLs' for name in results)} |"
    yield "|---|" + "--:|--:|" * len(results)
    for case in cases:
        cells = (str(found.get((case.title, has_acls), "")) for found in results.values() for has_acls in (False, True))
        yield f"| {case.title} | {' | '.join(cells)} |"
