"""The data flow without servers: partial and missing figures, outages, the neighborhood and the layout."""

import asyncio
import random
from dataclasses import replace
from itertools import combinations
from types import SimpleNamespace

import httpx
import pytest

from odradek.base.prometheus import at_hand, exposition
from odradek.client import TopicPartition
from odradek.console.cluster.services import Service
from odradek.console.flow.graph import NODES_MAX, Graph
from odradek.console.flow.layout import draw
from odradek.console.flow.model import DLQ, Drop, Kind, Step
from odradek.console.flow.services import application_steps, connector_steps, mirror_steps, query_steps
from odradek.console.flow.steps import combined_steps
from odradek.console.flow.watcher import RECENT_DROPS_S, Watcher
from odradek.health.sample import GroupSample
from odradek.mirror.metrics import FlowMetrics, families


def service(responses):
    """`responses` has the text or the JSON of each path."""

    def respond(request):
        body = responses.get(request.url.path)
        return httpx.Response(404 if body is None else 200, **{"text" if isinstance(body, str) else "json": body})

    return Service("The service", "http://127.0.0.1", httpx.AsyncClient(transport=httpx.MockTransport(respond)), None)


def step(name, inputs=(), outputs=(), **others):
    return Step(
        kind=Kind.STREAMS, name=name, state="RUNNING", group_id=name, inputs=frozenset(inputs), outputs=frozenset(outputs), **others
    )


def group(name, members, lags):
    return {name: GroupSample(SimpleNamespace(group_id=name, type="Classic", state="Stable"), members, lags, 0, assigned_members=members)}


@pytest.mark.parametrize(
    ("metrics", "drops", "is_partial"),
    [
        (None, None, False),
        ('odradek_connect_task_records_dropped_total{connector="a\\"b",task="0",reason="filtered"} 3', (Drop("filtered", 3),), True),
    ],
    ids=["Kafka's worker", "one of two workers"],
)
def test_connector_tasks_without_counters_are_unknown_and_not_zero(metrics, drops, is_partial):
    status = {"type": "sink", "connector": {"state": "RUNNING"}, "tasks": [{"state": "RUNNING"}] * 2}
    worker = service({"/connectors": {'a"b': {"status": status, "info": {"config": {"topics": "x, y"}}}}, "/metrics": metrics})

    (found,) = asyncio.run(connector_steps(worker))

    assert (found.inputs, found.drops, found.is_partial, found.processed, found.tone) == ({"x", "y"}, drops, is_partial, None, "")
    assert found.unknown


@pytest.mark.parametrize(("cluster_id", "inputs", "outputs"), [("A", {"t"}, set()), ("B", set(), {"a.t"}), (None, set(), set())])
def test_mirror_is_linked_only_to_the_topics_of_this_cluster(cluster_id, inputs, outputs):
    metrics = FlowMetrics(is_up=True, targets={"t": "a.t"}, cluster_ids=("A", "B"), lag={TopicPartition("t", 0): 7})
    metrics.missed["t"] = 2

    (found,) = asyncio.run(steps_of_mirror(metrics, cluster_id))

    assert (found.inputs, found.outputs, found.lag, found.dropped) == (inputs, outputs, 7, 2)


async def steps_of_mirror(metrics, cluster_id):
    text = b"".join([part async for part in exposition([at_hand(lambda: families({"a->b": metrics}))])]).decode()
    return await mirror_steps(service({"/metrics": text}), cluster_id)


def test_flow_that_has_failed_over_is_not_shown_as_restarting():
    (found,) = asyncio.run(steps_of_mirror(FlowMetrics(is_failed_over=True), "A"))

    assert found.state == "STOPPED"
    assert "mirror resume" in found.warning


@pytest.mark.parametrize(("members", "is_partial", "rate"), [(2, False, 20), (3, True, 33)])
def test_instances_are_summed_and_a_missing_one_makes_the_counts_partial(members, is_partial, rate):
    instance = step("app", ["in"], drops=(Drop("late", 2),), members=1, processed=5, rate=10)
    lags = {"in": 4, "app-by-key-repartition": 1, "read-long-ago": 100}

    (found,) = combined_steps([instance, instance], group("app", members, lags), {"app": 33})

    assert (found.inputs, found.drops, found.lag, found.is_partial, found.rate) == ({"in"}, (Drop("late", 4),), 5, is_partial, rate)


def test_stopped_application_with_a_backlog_is_a_problem_but_a_stopped_consumer_is_not():
    found = combined_steps([], group("app", 0, {"in": 4, "app-x-repartition": 0}) | group("reader", 0, {"in": 4}), {})

    assert [(one.kind, one.tone, one.drops) for one in found] == [(Kind.STREAMS, "warn", None), (Kind.GROUP, "", None)]


def test_watcher_computes_rates_ages_drops_and_keeps_only_the_topics_after_a_failure():
    topics = {"sources": ["in"], "sinks": ["out"], "has_dynamic_sinks": False, "dead_letter": "dlq", "late": None}
    clock = SimpleNamespace(now_s=0)
    watcher = Watcher(lambda: clock.now_s)

    def read(elapsed_s, processed, late, **changes):
        clock.now_s += elapsed_s
        tasks = [{"worker": 1, "role": "running", "dropped": {"late": late}}]
        status = {"application": "app", "state": "RUNNING", "topics": topics, "processed": processed, "tasks": tasks} | changes
        asyncio.run(watcher.refresh(service({"/status": status}), application_steps))
        return watcher.steps[0].rate, watcher.steps[0].has_recent_drops

    assert [read(0, 0, 0), read(20, 100, 1), read(RECENT_DROPS_S, 100, 1), read(20, 120, 2)] == [
        (None, False),
        (5, True),
        (None, False),
        (1, True),
    ]
    read(20, 0, 0, tasks=None)
    assert watcher.failure.title == "The service sent an unexpected response"
    assert replace(watcher.steps[0], unknown="") == replace(step("app", ["in"], ["out"], error_topics={"dlq": DLQ}), state="UNKNOWN")


def test_query_keeps_its_warnings_and_does_not_count_stale_join_responses():
    counts = {"dropped": {"stale-response": 5, "late": 1}, "expressionErrors": 0, "processingLogTopic": None, "processed": 9}
    query = {"id": "Q", "queryType": "PERSISTENT", "ksqlHostQueryStatus": {}, "sources": [], "sinks": []}
    query |= {"recordCounts": counts, "queryWarnings": ["no match"]}

    (found,) = asyncio.run(query_steps(service({"/ksql": [{"queryDescriptions": [query]}, {"streams": []}, {"tables": []}]})))

    assert (found.drops, found.result_warnings) == ((Drop("late", 1),), ("no match",))


def test_neighborhood_has_the_upstream_dlq_but_no_unrelated_branch():
    graph = Graph([step("a", ["in"], ["mid", "side"], error_topics={"dlq": DLQ}), step("b", ["mid"], ["out"]), step("c", ["in"])])

    assert set(graph.neighborhood("mid")) == {"in", "STREAMS:a", "dlq", "mid", "STREAMS:b", "out"}


def test_step_with_many_topics_does_not_crowd_out_the_others():
    graph = Graph([step("a", outputs=map(str, range(1_000))), step("b", ["999"], ["out"])])

    (pipeline,) = graph.pipelines(graph.everything())

    assert len(pipeline.nodes) == NODES_MAX
    assert {"999", "STREAMS:b", "out"} <= set(pipeline.nodes)


def test_nodes_never_overlap_or_leave_the_drawing_even_with_cycles():
    for seed in range(100):
        rng = random.Random(seed)
        graph = Graph(
            [step(str(name), *(rng.sample("abcdefghij", rng.randrange(3)) for _ in "io")) for name in range(rng.randrange(1, 12))]
        )
        for pipeline in graph.pipelines(graph.everything()):
            drawing = draw(pipeline, {node: rng.choice([46, 78]) for node in pipeline.nodes})
            assert sorted(box.node for box in drawing.boxes) == sorted(pipeline.nodes), seed
            assert all(0 <= box.x <= drawing.width - box.width and box.y + box.height <= drawing.height for box in drawing.boxes), seed
            assert all(a.y + a.height < b.y or a.x + a.width < b.x for a, b in combinations(drawing.boxes, 2)), seed
