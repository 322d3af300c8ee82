"""Reads the whole data flow with one user's access."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import NamedTuple

from odradek.console.cluster.access import Access
from odradek.console.cluster.visibility import limited_view
from odradek.console.errors import Failure
from odradek.console.flow.model import Kind, Step
from odradek.console.flow.services import application_steps, connector_steps, mirror_steps, query_steps
from odradek.console.flow.steps import combined_steps, with_dead_letters
from odradek.console.flow.watcher import Reader, Watcher
from odradek.health.sample import Sample


class Flow(NamedTuple):
    """`failures` explains what could not be read."""

    steps: list[Step]
    failures: list[Failure]


async def read_flow(access: Access, sample: Sample, first_wait_s: float | None = None) -> Flow:
    """`first_wait_s` limits the wait for a service that has no recent reading."""
    cluster, cluster_id = access.cluster, sample.listing.cluster_id if sample.listing else None
    view = await limited_view(access, sample)
    configured: list[tuple[str, str | None, Reader]] = [
        ("Connect", cluster.connect, partial(connector_steps, may_monitor=view is None)),
        ("The SQL server", cluster.sql, query_steps),
        *(("The Streams instance", url, partial(application_steps, view=view)) for url in cluster.streams),
        *(("The mirror", url, partial(mirror_steps, cluster_id=cluster_id, view=view)) for url in cluster.mirrors),
    ]
    await asyncio.gather(
        *(
            access.watchers.setdefault((title, url), Watcher()).refresh(access.service(title, url), read, first_wait_s)
            for title, url, read in configured
            if url
        )
    )
    failures = [one.failure for one in access.watchers.values() if one.failure is not None]
    if not sample.are_groups_known:
        failures.append(Failure("The groups could not be read", "Lag, groups and some applications are missing."))
    reported = (step for one in access.watchers.values() for step in one.steps)
    steps = combined_steps(reported, sample.groups, access.monitor.history.group_rates(sample), access.group_steps)
    if any(step.kind is Kind.GROUP for step in steps):
        queues = await access.dead_letters.queues(access.admin, sample)
        steps = [with_dead_letters(step, queues) for step in steps]
    return Flow(steps, failures)
