"""Tiered storage under the names that Kafka's metrics have."""

from __future__ import annotations

from odradek.base.prometheus import Family
from odradek.broker.metrics.tiering import TieringMetrics
from tests.broker.tiering.small_tiering import INTERVAL_MS, TOPIC, SmallTiering


def values(tiering: SmallTiering) -> dict[str, list[float]]:
    families: list[Family] = list(TieringMetrics(tiering.tiered, tiering.node.partitions).families())
    return {metric.name.removeprefix("kafka_server_brokertopicmetrics_"): [value for _, value in found] for metric, found in families}


def test_metrics_tell_what_is_copied_and_what_waits() -> None:
    tiering = SmallTiering()
    tiering.add_segment(b"a")
    tiering.run_for(2 * INTERVAL_MS)
    size = tiering.remote.size
    tiering.bucket.refusal = "403"
    tiering.add_segment(b"b")
    tiering.node.append(TOPIC, b"active")
    tiering.run_for(2 * INTERVAL_MS)

    found = values(tiering)

    assert found["remotecopybytes_total"] == found["remotelogsizebytes"] == [size]
    assert found["remotecopylagsegments"] == [1]
    assert found["remotecopylagbytes"] == [size]
    assert found["remotelogmetadatacount"] == [2]
    assert found["remotecopyerrors_total"][0] >= 1
    assert found["remotedeleterequests_total"] == []
    tiering.close()
