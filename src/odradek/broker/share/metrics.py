"""Metrics of the share partitions that this node leads. Those that Apache Kafka has use the names that JMX exporters give them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from odradek.base.prometheus import COUNTER, Family, Metric, Value, escaped
from odradek.broker.share.acknowledgements import ACCEPT, REJECT, RELEASE, RENEW
from odradek.broker.share.in_flight import ACQUIRED, ARCHIVING, BACKING_OFF, InFlightRecords
from odradek.broker.share.leader import SharePartitionLeader
from odradek.broker.share.leaders import SharePartitionLeaders

BY_PARTITION: Final = ("group", "topic", "partition")
_PARTITION: Final = "kafka_server_sharepartitionmetrics_"
_DLQ: Final = "kafka_server_sharegroupmetrics_deadletterqueue"

SESSIONS: Final = Metric("kafka_server_sharesessioncache_sharesessionscount", (), "Open share sessions.")
SESSION_PARTITIONS: Final = Metric("kafka_server_sharesessioncache_sharepartitionscount", (), "Partitions in all share sessions.")
ACKNOWLEDGEMENTS: Final = Metric(
    "kafka_server_sharegroupmetrics_recordacknowledgements_total", ("ackType",), "Records acknowledged by share consumers.", COUNTER
)
EXPIRED_LOCKS: Final = Metric(f"{_PARTITION}acquisitionlocktimeout_total", (), "Records whose acquisition lock expired.", COUNTER)
IN_FLIGHT: Final = Metric(f"{_PARTITION}inflightmessagecount", BY_PARTITION, "Offsets from the start offset to the last acquired one.")
IN_FLIGHT_BATCHES: Final = Metric(f"{_PARTITION}inflightbatchcount", BY_PARTITION, "Batches with records in flight.")
LOCKED: Final = Metric("odradek_share_acquired_records", BY_PARTITION, "Records that a member has acquired and not acknowledged yet.")
BACKING_OFF_RECORDS: Final = Metric("odradek_share_backoff_records", BY_PARTITION, "Records that wait for their redelivery backoff to end.")
PENDING_DEAD_LETTERS: Final = Metric("odradek_share_dlq_pending_records", BY_PARTITION, "Records that wait to be written to the DLQ.")
LAG: Final = Metric("odradek_share_lag_records", BY_PARTITION, "Offsets below the high watermark whose delivery is not complete.")
DEAD_LETTERS: Final = Metric("odradek_share_dlq_records_total", (), "Records written to dead letter queues.", COUNTER)
SKIPPED: Final = Metric("odradek_share_skipped_offsets_total", ("group",), "Offsets that were deleted before they were finished.", COUNTER)
FAILED_WRITES: Final = Metric("odradek_share_dlq_failed_writes_total", (), "Failed writes to dead letter queues.", COUNTER)
GROUP_DEAD_LETTERS: Final = Metric(f"{_DLQ}recordcount_total", ("group",), "Records written to the group's DLQ.", COUNTER)
GROUP_WRITES: Final = Metric(f"{_DLQ}totalproducerequests_total", ("group",), "Attempts to write to the group's DLQ.", COUNTER)
GROUP_FAILED_WRITES: Final = Metric(f"{_DLQ}failedproducerequests_total", ("group",), "Failed writes to the group's DLQ.", COUNTER)

TYPE_NAMES: Final = {ACCEPT: "Accept", RELEASE: "Release", REJECT: "Reject", RENEW: "Renew"}


def share_families(leaders: SharePartitionLeaders) -> Iterator[Family]:
    """Yield the metrics. A share partition appears while it is in memory, that is, while its group has a session on this node."""
    counts, sessions = leaders.parts.counts, leaders.sessions.all()
    yield SESSIONS, [((), len(sessions))]
    yield SESSION_PARTITIONS, [((), sum(len(session.partitions) for session in sessions))]
    yield ACKNOWLEDGEMENTS, [((name,), counts.acknowledged[number]) for number, name in TYPE_NAMES.items()]
    yield EXPIRED_LOCKS, [((), counts.expired_locks)]
    yield DEAD_LETTERS, [((), counts.dead_letters.total())]
    yield FAILED_WRITES, [((), counts.failed_dead_letter_writes.total())]
    yield SKIPPED, _by_group(counts.skipped)
    yield GROUP_DEAD_LETTERS, _by_group(counts.dead_letters)
    yield GROUP_WRITES, _by_group(counts.dead_letter_writes)
    yield GROUP_FAILED_WRITES, _by_group(counts.failed_dead_letter_writes)
    yield IN_FLIGHT, _each(leaders, lambda _, records: records.end_offset - records.start_offset)
    yield IN_FLIGHT_BATCHES, _each(leaders, lambda _, records: len({run.batch_offset for run in records.runs if run.batch_size}))
    yield LOCKED, _each(leaders, lambda _, records: _count(records, ACQUIRED))
    yield BACKING_OFF_RECORDS, _each(leaders, lambda _, records: _count(records, BACKING_OFF))
    yield PENDING_DEAD_LETTERS, _each(leaders, lambda _, records: _count(records, ARCHIVING))
    yield (
        LAG,
        _each(leaders, lambda leader, records: max(leader.partition.high_watermark - records.start_offset - records.complete_count, 0)),
    )


def _by_group(counts: Mapping[str, int]) -> list[Value]:
    return [((escaped(group_id),), count) for group_id, count in counts.items()]


def _count(records: InFlightRecords, state: int) -> int:
    return sum(run.size for run in records.runs if run.state == state)


def _each(leaders: SharePartitionLeaders, value_of: Callable[[SharePartitionLeader, InFlightRecords], int]) -> Iterator[Value]:
    for leader in leaders:
        if leader.state is not None:
            labels = (escaped(leader.key.group_id), escaped(leader.partition.topic), str(leader.key.partition))
            yield labels, value_of(leader, leader.state.records)
