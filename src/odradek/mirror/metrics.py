"""The Prometheus metrics of `odradek mirror run --metrics-port`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.prometheus import COUNTER, Family, Metric, escaped
from odradek.services.cluster_role import PASSIVE
from odradek.services.health import ServiceHealth, health_families

_BY_TOPIC: Final = ("flow", "topic")
_BY_PARTITION: Final = ("flow", "topic", "partition")
UP: Final = Metric("odradek_mirror_flow_up", ("flow",), "1 while the flow runs, 0 while it starts, restarts or has failed over.")
RESTARTS: Final = Metric("odradek_mirror_flow_restarts_total", ("flow",), "Times that the flow restarted after an error.", COUNTER)
RECORDS: Final = Metric("odradek_mirror_records_total", _BY_TOPIC, "Records committed to the target cluster.", COUNTER)
MISSED: Final = Metric(
    "odradek_mirror_missed_offsets_total", _BY_TOPIC, "Source offsets that were deleted before they were copied.", COUNTER
)
REWOUND: Final = Metric("odradek_mirror_rewound_offsets_total", _BY_TOPIC, "Copied offsets that the source has since lost.", COUNTER)
LAG: Final = Metric("odradek_mirror_lag", _BY_PARTITION, "Source offsets that are not copied yet, as of the last fetch.")
BLOCKED: Final = Metric("odradek_mirror_partition_blocked", _BY_PARTITION, "1 for a partition whose next record cannot be copied.")
SHARED: Final = Metric("odradek_mirror_partition_shared", _BY_PARTITION, "1 for a partition whose copy has records of another writer.")
LAG_SECONDS: Final = Metric("odradek_mirror_lag_seconds", ("flow",), "Time since the target last had everything that the source had.")
FAILED_OVER: Final = Metric("odradek_mirror_flow_failed_over", ("flow",), "1 while a failover has stopped the flow.")
ROUTE: Final = Metric(
    "odradek_mirror_topic_info", (*_BY_TOPIC, "target_topic", "source_cluster_id", "target_cluster_id"), "1 for each topic that is copied."
)


@final
@dataclass(slots=True)
class FlowMetrics:
    """The measurements of one flow. Counters survive restarts of the flow."""

    is_up: bool = False
    restarts: int = 0
    records: Counter[str] = field(default_factory=Counter)
    missed: Counter[str] = field(default_factory=Counter)
    rewound: Counter[str] = field(default_factory=Counter)
    # One monitor for each of the two clusters.
    health: Sequence[ServiceHealth] = ()
    lag: Mapping[TopicPartition, int] = field(default_factory=dict)
    blocked: Collection[TopicPartition] = ()
    shared: Collection[TopicPartition] = ()
    is_failed_over: bool = False
    # Why the flow waits for a promotion, if it does.
    passive_reason: str = ""
    # Returns the lag in seconds, which grows even if the flow is stalled.
    lag_s: Callable[[], float] = float
    # The target topic of each source topic, and the IDs of the source and target clusters, which are empty if unknown.
    targets: Mapping[str, str] = field(default_factory=dict)
    cluster_ids: tuple[str, str] = ("", "")


def families(by_flow: Mapping[str, FlowMetrics]) -> Iterator[Family]:
    """The current values. Topic names need no escaping."""
    flows = [(escaped(name), one) for name, one in by_flow.items()]
    yield UP, [((flow,), int(one.is_up)) for flow, one in flows]
    yield RESTARTS, [((flow,), one.restarts) for flow, one in flows]
    yield ROUTE, [((flow, *topics, *map(escaped, one.cluster_ids)), 1) for flow, one in flows for topics in one.targets.items()]
    yield RECORDS, [((flow, topic), count) for flow, one in flows for topic, count in one.records.items()]
    yield MISSED, [((flow, topic), count) for flow, one in flows for topic, count in one.missed.items()]
    yield REWOUND, [((flow, topic), count) for flow, one in flows for topic, count in one.rewound.items()]
    yield LAG, [((flow, each.topic, str(each.partition)), lag) for flow, one in flows for each, lag in one.lag.items()]
    yield BLOCKED, [((flow, each.topic, str(each.partition)), 1) for flow, one in flows for each in one.blocked]
    yield SHARED, [((flow, each.topic, str(each.partition)), 1) for flow, metrics in flows for each in metrics.shared]
    yield LAG_SECONDS, [((flow,), metrics.lag_s()) for flow, metrics in flows if not metrics.is_failed_over and not metrics.passive_reason]
    yield FAILED_OVER, [((flow,), int(metrics.is_failed_over)) for flow, metrics in flows]
    yield PASSIVE, [((f"mirror {flow}",), 1) for flow, metrics in flows if metrics.passive_reason]
    yield from health_families([health for _, one in flows for health in one.health])


def problems(by_flow: Mapping[str, FlowMetrics]) -> list[str]:
    """The reasons why the mirror is not ready."""
    passive = [f"mirror {flow} is passive, because {metrics.passive_reason}" for flow, metrics in by_flow.items() if metrics.passive_reason]
    return passive + [f"{health.service}: {problem}" for one in by_flow.values() for health in one.health for problem in health.problems()]
