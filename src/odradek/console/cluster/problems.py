"""Finds the problems in a sample of a cluster, each with the command that explains or fixes it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Literal, final

from odradek.base.name_lists import abbreviated
from odradek.client.connection.core.cluster import NO_LEADER
from odradek.console.cluster.group_names import group_label, query_id
from odradek.console.cluster.history import History
from odradek.console.cluster.sample import Sample
from odradek.console.view.formats import counted, duration, number

DISK_FULL_RATIO: Final = 0.9
# A controller fetches the metadata log at least twice a second.
VOTER_SILENT_MS: Final = 5_000
SAFE_REPLICAS: Final = 3
# A lag counts as growing if it has risen in this many consecutive points, and by this much.
GROWING_POINTS: Final = 12
GROWING_LAG_MIN: Final = 1_000
NAMES_MAX: Final = 3
# The threshold of the alert OdradekStandbyPointOld.
POINT_AGE_MS_MAX: Final = 60_000


@final
@dataclass(frozen=True, slots=True)
class Problem:
    """`command` has the words after `odradek`."""

    severity: Literal["bad", "warn"]
    title: str
    detail: str
    command: Sequence[str]


def find_problems(sample: Sample, history: History) -> list[Problem]:
    """The problems, most severe first."""
    found = [*_standby(sample), *_brokers(sample), *_partitions(sample), *_disks(sample), *_redundancy(sample), *_growing_lag(history)]
    return sorted(found, key=lambda one: one.severity != "bad")


def down_broker_ids(sample: Sample) -> list[int]:
    """The brokers that are fenced, do not respond, or hold replicas without being advertised."""
    known = {one for topic in sample.cluster.topics.values() for found in topic.partitions.values() for one in found.replica_ids}
    known.update(sample.listing.brokers if sample.listing else ())
    return sorted((known - sample.cluster.brokers.keys()) | sample.silent_ids)


def _standby(sample: Sample) -> Iterator[Problem]:
    status, command = sample.standby, ("standby", "status")
    if status is None:
        return
    if status.role == "stopped":
        detail = f"Cluster {status.peer_id} has taken over. Make this cluster its standby."
        yield Problem(
            "warn", "This cluster is a stopped primary, and rejects writes", detail, ("standby", "rejoin", "PRIMARY", "--dry-run")
        )
    elif status.is_halted:
        yield Problem("bad", "This standby has stopped following its primary", status.problem, command)
    elif status.role == "standby" and status.point_age_ms is None:
        detail = status.problem or f"It cannot take over safely until it has copied {counted(status.lag_records, 'more record')}."
        yield Problem("warn", "This standby has no consistent point yet", detail, command)
    elif status.role == "standby" and (status.point_age_ms or 0) > POINT_AGE_MS_MAX:
        detail = f"A promotion now would lose everything that the primary has accepted since. {status.problem}".strip()
        yield Problem("bad", f"The consistent point is {duration(status.point_age_ms)} old", detail, command)
    for warning in status.warnings:
        title = "A failover has left something to resolve" if status.accepts_writes else "This cluster differs from its primary"
        yield Problem("warn", title, warning, command)


def _brokers(sample: Sample) -> Iterator[Problem]:
    down = down_broker_ids(sample)
    for broker_id in down:
        detail = "Restart it. If it is lost for good, move its replicas to the other brokers."
        yield Problem("bad", f"Broker {broker_id} is down", detail, ("broker", "drain", str(broker_id), "--dry-run"))
    if (quorum := sample.quorum) is not None:
        for voter_id in quorum.voters:
            if voter_id not in down and voter_id != quorum.leader_id and (quorum.silent_ms(voter_id) or 0) > VOTER_SILENT_MS:
                detail = "It has stopped fetching the metadata log, so the KRaft quorum tolerates one failure less."
                yield Problem("warn", f"Controller {voter_id} is not responding", detail, ("quorum", "describe"))


def _partitions(sample: Sample) -> Iterator[Problem]:
    offline: list[str] = []
    lacking: list[str] = []
    for name, topic in sample.cluster.topics.items():
        for found in topic.partitions.values():
            if found.leader_id == NO_LEADER:
                offline.append(name)
            elif len(found.in_sync_ids) < len(found.replica_ids):
                lacking.append(name)
    if offline:
        title = f"{counted(len(offline), 'partition')} {'is' if len(offline) == 1 else 'are'} offline"
        detail = f"Clients cannot read or write them until a replica returns. Affected: {_listed(offline)}."
        yield Problem("bad", title, detail, ("topic", "describe", min(offline), "--why"))
    if lacking:
        title = f"{counted(len(lacking), 'partition')} {'is' if len(lacking) == 1 else 'are'} under-replicated"
        yield Problem(
            "warn", title, f"A replica is not in the ISR. Affected: {_listed(lacking)}.", ("topic", "describe", min(lacking), "--why")
        )


def _disks(sample: Sample) -> Iterator[Problem]:
    for broker_id, directories in sorted(sample.directories.items()):
        for path, one in directories.items():
            if one.error is not None:
                yield Problem(
                    "bad", f"A log directory of broker {broker_id} is offline", f"{path}: {one.error}", ("kafka-log-dirs", "--describe")
                )
            elif one.total_bytes and one.usable_bytes is not None and (used := 1 - one.usable_bytes / one.total_bytes) >= DISK_FULL_RATIO:
                largest = max(sample.size_by_topic, key=sample.size_by_topic.__getitem__, default="TOPIC")
                detail = f"Writes to {path} fail when it is full. Add space, or shorten the retention of the largest topic."
                command = ("topic", "alter", largest, "--set", "retention.ms=86400000", "--dry-run")
                yield Problem("warn", f"A disk of broker {broker_id} is {used:.0%} full", detail, command)


def _redundancy(sample: Sample) -> Iterator[Problem]:
    if len(sample.cluster.brokers) < SAFE_REPLICAS:
        return
    topics = sample.cluster.topics.items()
    single = sorted(name for name, topic in topics if any(len(one.replica_ids) == 1 for one in topic.partitions.values()))
    if single:
        title = f"{counted(len(single), 'topic')} {'has' if len(single) == 1 else 'have'} a single replica"
        command = ("topic", "alter", *single[:NAMES_MAX], "--replication-factor", str(SAFE_REPLICAS))
        yield Problem("warn", title, f"One failed disk loses their records. Affected: {_listed(single)}.", command)
    if sample.quorum is not None and len(sample.quorum.voters) < SAFE_REPLICAS:
        title = f"The KRaft quorum has only {counted(len(sample.quorum.voters), 'voter')}"
        yield Problem("warn", title, "The cluster cannot elect leaders when one fails. Add voters.", ("quorum", "describe"))


def _growing_lag(history: History) -> Iterator[Problem]:
    points = list(history.points)[-GROWING_POINTS:]
    if len(points) < GROWING_POINTS:
        return
    growing = []
    for name, lag in points[-1].lag_by_group.items():
        lags = [point.lag_by_group.get(name, 0) for point in points]
        if lag - lags[0] >= GROWING_LAG_MIN and lags == sorted(set(lags)):
            growing.append((lag, name))
    for lag, name in sorted(growing, reverse=True)[:NAMES_MAX]:
        detail = f"It is {number(lag)} records behind. Check that its members run, or add members."
        yield Problem(
            "warn", f"The lag of {group_label(name) if query_id(name) else f'group {name}'} is growing", detail, ("group", "describe", name)
        )


def _listed(names: Sequence[str]) -> str:
    return abbreviated(sorted(set(names)), NAMES_MAX)
