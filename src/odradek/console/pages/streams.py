"""Streams applications: the state and tasks of each instance, and the topology with its rates."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from starlette.responses import Response

from odradek.console.cluster.counters import Counters
from odradek.console.cluster.services import Service
from odradek.console.cluster.visibility import limited_view
from odradek.console.errors import Failure
from odradek.console.http.page import Page, Routes
from odradek.console.view.graphs import layout

routes: Final = Routes()

PROCESSED: Final = "odradek_streams_records_processed_total"
# An instance that is not RUNNING returns its status with this code.
UNAVAILABLE: Final = 503


@dataclass(slots=True)
class Instance:
    """`rates` has the records per second of each task."""

    service: Service
    status: Mapping[str, Any] = field(default_factory=dict)
    rates: Mapping[str, float] = field(default_factory=dict)
    failure: Failure | None = None


async def _instance(page: Page, url: str) -> Instance:
    instance = Instance(page.access.service("The Streams instance", url))
    try:
        status = await instance.service.call("GET", "status", accepted=(UNAVAILABLE,))
        counts = {one.labels["task"]: one.value for one in await instance.service.metrics() if one.name == PROCESSED}
    except Failure as failure:
        instance.failure = failure
    else:
        instance.status = status
        instance.rates = page.access.counters.setdefault(url, Counters()).rates(counts, time.monotonic())
    return instance


@routes.get("/streams")
async def applications(page: Page) -> Response:
    instances = await asyncio.gather(*(_instance(page, url) for url in page.cluster.streams))
    sample = await page.access.monitor.recent()
    if (view := await limited_view(page.access, sample)) is not None:
        instances = [one for one in instances if one.failure is not None or await view.has_application(one.status)]
    names = sorted({one.status["application"] for one in instances if one.failure is None})
    name = page.query.exact("application", names[0] if names else "")
    own = [one for one in instances if one.status.get("application") == name]
    failures = [one.failure for one in instances if one.failure is not None]
    try:
        topology = await own[0].service.call("GET", "topology") if own else []
    except Failure as failure:
        topology = []
        failures.append(failure)
    return page.render(
        "streams/application.html",
        names=names,
        name=name,
        instances=own,
        failures=failures,
        parts=[(part, layout(part["nodes"]), _rate(own, part["id"])) for part in topology],
        topic_rates=page.access.monitor.history.rate_by_topic,
        groups=[group for group in sample.groups.values() if group.is_streams][:50],
    )


def _rate(instances: list[Instance], sub_topology_id: int) -> float | None:
    """A task id is the sub-topology and the partition, as in `0_3`."""
    rates = [rate for one in instances for task, rate in one.rates.items() if task.partition("_")[0] == str(sub_topology_id)]
    return sum(rates) if rates else None
