"""The data flow page: all steps and their topics, or the neighborhood of one topic."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from odradek.console.cluster.platform_topics import platform_topics
from odradek.console.flow.graph import UNKNOWN, Graph
from odradek.console.flow.layout import draw
from odradek.console.flow.model import Kind
from odradek.console.flow.reading import read_flow
from odradek.console.http.page import Page, Routes

routes: Final = Routes()

STEP_HEIGHT: Final = 78
TOPIC_HEIGHT: Final = 46
SUGGESTIONS_MAX: Final = 2_000
# This page also waits for the services, so it takes a new sample of the brokers only if that is very cheap.
SAMPLE_COST_S_MAX: Final = 0.02


@routes.get("/flow")
async def data_flow(page: Page) -> Response:
    monitor, topic = page.access.monitor, page.query.text("topic")
    sample = await monitor.recent(SAMPLE_COST_S_MAX)
    flow = await read_flow(page.access, sample, page.panel_wait_s)
    graph = Graph(flow.steps)
    nodes = graph.neighborhood(topic) if topic else graph.everything()
    if nodes == [topic] and topic not in sample.cluster.topics:
        nodes = []
    heights = {node: STEP_HEIGHT if node in graph.steps else TOPIC_HEIGHT for node in nodes}
    drawings = [draw(one, heights) for one in graph.pipelines(nodes)]
    # The lists follow the order of the drawing, and also have the steps that it omits.
    drawn = [box.node for one in drawings for box in one.boxes]
    steps = [graph.steps[node] for node in dict.fromkeys([*drawn, *nodes]) if node in graph.steps]
    # Counters restart with their tasks, but a DLQ keeps its records.
    error_topics = {name for step in steps if step.kind is not Kind.GROUP for name in step.error_topics}
    uncounted = error_topics - {drop.topic for one in steps for drop in one.drops or ()}
    return page.render(
        "flow/page.html",
        topic=topic,
        sample=sample,
        failures=flow.failures,
        drawings=drawings,
        omitted=len(nodes) - len(drawn),
        steps=steps,
        older=sorted(name for name in uncounted if sample.size_by_topic.get(name)),
        step_by_key=graph.steps,
        unknown_prefix=UNKNOWN,
        roles={name: role for step in flow.steps for name, role in step.error_topics.items()},
        rates=monitor.history.rate_by_topic if monitor.history.points else None,
        suggestions=sorted(sample.cluster.topics.keys() - platform_topics(sample))[:SUGGESTIONS_MAX],
    )
