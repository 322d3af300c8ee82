"""Share groups: records per second of broker CPU time, with Apache Kafka's share consumer performance tool and 1 and 8 consumers.

    python -m benchmarks.share_groups [--runs 3] [--records 4000000] [--json FILE]

Each measurement is a new group that reads and accepts the same 100-byte records, in 16 KiB batches on 8 partitions. The consumers and the
group have the default settings, apart from `share.auto.offset.reset=earliest` and a heartbeat every second. Both brokers first serve three
such groups as a warm-up.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Mapping
from functools import partial
from typing import Final

from benchmarks import command, topics
from benchmarks.brokers.candidates import Broker, KafkaCandidate, OdradekCandidate
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.load.request_frames import batch_of_size
from benchmarks.report.comparison import more
from benchmarks.rows.row import KAFKA_TOOL, Row
from odradek.config.resource_type import AlterOperation, ResourceType
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from tests.support.reference_kafka import java_command

PARTITIONS: Final = 8
BATCH_BYTES: Final = 16 * 1024
RECORD_BYTES: Final = 100
RECORDS_DEFAULT: Final = 4_000_000
WARM_UPS: Final = 3
TOOL: Final = "org.apache.kafka.tools.ShareConsumerPerformance"
TOOL_SECONDS_MAX: Final = 600
# A new member gets its partitions with its second heartbeat.
SETTINGS: Final = {**command.SETTINGS, "group.share.min.heartbeat.interval.ms": "1000", "group.share.heartbeat.interval.ms": "1000"}

PER_CPU_SECOND: Final = "records per second of broker CPU time"
PER_SECOND: Final = "records per second"

COMPARED: Final = command.Compared(
    lambda odradek, processor: OdradekCandidate([str(odradek)], pinned_to=processor, settings=SETTINGS),
    lambda processor: KafkaCandidate(pinned_to=processor, settings=SETTINGS),
)


def _fill(broker: Broker, topic: str, records_count: int) -> None:
    topics.create_topic(broker, topic, PARTITIONS)
    batch, _ = batch_of_size(BATCH_BYTES, RECORD_BYTES)
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index, batch) for index in range(PARTITIONS)])
    client = broker.client()
    try:
        written = 0
        while written < records_count:
            response = client.request(ProduceRequest(None, 1, 30_000, [data]), ProduceResponse, 9)
            partitions = response.responses[0].partition_responses
            if any(it.error_code for it in partitions):
                raise NotMeasurable(f"the topic could not be filled: {response}")
            written = sum(it.base_offset for it in partitions)
    finally:
        client.close()


def _consume(session: Session, broker: Broker, topic: str, records_count: int, consumers_count: int) -> Mapping[str, float]:
    group = session.fresh_name("share")
    earliest = AlterableConfig("share.auto.offset.reset", AlterOperation.SET, "earliest")
    client = broker.client()
    try:
        request = IncrementalAlterConfigsRequest([AlterConfigsResource(ResourceType.GROUP, group, [earliest])])
        client.request(request, IncrementalAlterConfigsResponse, 1)
    finally:
        client.close()
    arguments = ["--bootstrap-server", broker.address, "--topic", topic, "--group", group, "--hide-header", "--timeout", "500000"]
    arguments += ["--num-records", str(records_count), "--threads", str(consumers_count)]
    before_s = broker.cpu_s()
    done = subprocess.run(
        java_command(("-Xmx512M",), "ERROR", TOOL, arguments), capture_output=True, text=True, timeout=TOOL_SECONDS_MAX, check=False
    )
    cpu_s = broker.cpu_s() - before_s
    try:
        # The last line ends with records per second, the number of records, and the time in milliseconds.
        *_, per_second, consumed, _ = map(float, done.stdout.splitlines()[-1].split(",")[2:])
    except IndexError, ValueError:
        raise NotMeasurable(f"the tool printed no result: {done.stdout[-300:]} {done.stderr[-300:]}") from None
    if consumed < records_count:
        raise NotMeasurable(f"the tool consumed only {consumed:.0f} of {records_count} records")
    return {PER_CPU_SECOND: consumed / cpu_s, PER_SECOND: per_second}


def measure(records_count: int, consumers_count: int, session: Session) -> Mapping[str, float]:
    """Measure one group. The first call fills the topic and warms the broker up."""
    broker, topic = session.cold_broker(), session.lasting_topic("queue")
    records_count = session.effort.amount(records_count)

    def prepare() -> None:
        _fill(broker, topic, records_count)
        for _ in range(WARM_UPS):
            _consume(session, broker, topic, records_count, PARTITIONS)

    session.prepared(topic, prepare)
    return _consume(session, broker, topic, records_count, consumers_count)


def rows_of(options: argparse.Namespace) -> list[Row]:
    return [
        Row(
            name=f"share-{count}",
            title=f"Share group, {count} consumer{'s' if count > 1 else ''}",
            load=KAFKA_TOOL,
            metrics=(more(PER_CPU_SECOND, "records/s"), more(PER_SECOND, "records/s")),
            measure=partial(measure, options.records, count),
        )
        for count in (1, 8)
    ]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--records", type=int, default=RECORDS_DEFAULT, help=f"records that each group reads; default: {RECORDS_DEFAULT}")


def main() -> int:
    return command.run_rows("benchmarks.share_groups", __doc__, add_arguments, rows_of, COMPARED)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
