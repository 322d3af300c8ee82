"""The line of the nodes: brokers, controllers, partitions and disks.

What the metadata shows comes first, so that it is reported although a broker is frozen. The brokers' own reports and the redundancy
warnings are those of `odradek cluster status`.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.base.name_lists import abbreviated, counted
from odradek.client import AclOperation, ClientError, NoBrokersAvailable, UnsupportedByBroker
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.log_dir_calls import LogDirectory
from odradek.client.admin.redundancy import redundancy_warnings
from odradek.client.admin.requests import Questions
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.health.readings import Readings, concurrently
from odradek.health.verdict import WAIT_LONGER, Level, Line, Problem
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.protocol.node_problems import SILENT_QUORUM
from odradek.protocol.node_problems import Problem as NodeProblem
from odradek.toolkit.tracing.calls import stalled_tables

DISK_FULL_RATIO: Final = 0.9
# A controller fetches the metadata log at least twice a second.
VOTER_SILENT_MS: Final = 5_000
NAMES_MAX: Final = 3
# A frozen broker may use this part of the remaining time, so that the reports of the others still arrive.
REPORTS_TIME_RATIO: Final = 0.7
# An attempt that went to a frozen broker leaves time for one through another.
QUORUM_ATTEMPT_TIME_RATIO: Final = 0.25
_FINAL_COMMAND: Final = re.compile(r"run: odradek (topic alter \S+ --set \S+)$")
_CLUSTER_STATUS: Final = ("cluster", "status")
GRANT_MONITORING: Final = ("acl", "create", "--user", "USER", "--describe", "cluster:", "--describe-configs", "cluster:")


async def check_nodes(readings: Readings, line: Line) -> None:
    addresses = ", ".join(map(str, readings.admin.requester.pool.bootstrap))
    detail = f"No broker answered in time at {addresses}. On a node's own machine, `odradek status` also checks for a stalled disk."
    silence = Problem(Level.FAILING, "The cluster is not responding", detail, ("doctor",))
    try:
        with line.unless_answered(silence):
            listing, cluster = await readings.metadata()
    except ClientError as error:
        detail = str(error)
        if isinstance(error, NoBrokersAvailable) and error.was_disconnected:
            detail += ". It may require TLS or SASL: save its client.properties with `odradek context add NAME --config FILE --use`."
        line.problems.append(Problem(Level.FAILING, silence.title, detail, silence.command))
        line.summary = "no broker can be used"
        return
    down_ids = down_broker_ids(listing, cluster)
    for broker_id in down_ids:
        detail = "Restart it. If it is lost for good, move its replicas to the other brokers."
        line.problems.append(
            Problem(Level.FAILING, f"Broker {broker_id} is down", detail, ("broker", "drain", str(broker_id), "--dry-run"))
        )
    line.problems += partition_problems(cluster)

    responding_ids: set[int] = set()
    try:
        await concurrently(
            _check_reports(readings, line, listing, cluster, down_ids),
            *(_ping(readings, line, broker_id, responding_ids) for broker_id in sorted(cluster.brokers)),
        )
    finally:
        partitions = counted(sum(len(topic.partitions) for topic in cluster.topics.values()), "partition")
        line.summary = f"{len(responding_ids)} of {counted(len({*cluster.brokers, *down_ids}), 'broker')} up, {partitions}"


def down_broker_ids(listing: ClusterListing | None, cluster: Cluster) -> list[int]:
    """The brokers that are fenced, or hold replicas without being advertised."""
    partitions = (partition for topic in cluster.topics.values() for partition in topic.partitions.values())
    known_ids = {broker_id for partition in partitions for broker_id in partition.replica_ids}
    known_ids.update(listing.brokers if listing else ())
    return sorted(known_ids - cluster.brokers.keys())


def partition_problems(cluster: Cluster) -> Iterator[Problem]:
    offline: list[str] = []
    under_replicated: list[str] = []
    for name, topic in cluster.topics.items():
        for partition in topic.partitions.values():
            if partition.leader_id == NO_LEADER:
                offline.append(name)
            elif partition.out_of_sync_ids:
                under_replicated.append(name)
    if offline:
        yield _of_partitions(Level.FAILING, offline, "offline", "Clients cannot read or write them until a replica returns.")
    if under_replicated:
        yield _of_partitions(Level.WARNING, under_replicated, "under-replicated", "A replica is not in the ISR.")


def _of_partitions(level: Level, topics: Sequence[str], state: str, consequence: str) -> Problem:
    """`topics` has one entry for each partition."""
    title = f"{counted(len(topics), 'partition is', 'partitions are')} {state}"
    detail = f"{consequence} Affected: {abbreviated(sorted(set(topics)), NAMES_MAX)}."
    return Problem(level, title, detail, ("topic", "describe", min(topics), "--why"))


async def _ping(readings: Readings, line: Line, broker_id: int, responding_ids: set[int]) -> None:
    """A broker is advertised for some seconds after it has stopped. This request needs no permission."""
    title = f"Broker {broker_id} is not responding"
    try:
        with line.unless_answered(Problem(Level.FAILING, title, "It is frozen, overloaded or cut off.", WAIT_LONGER)):
            connection = await readings.admin.requester.pool.to_node(broker_id, readings.timeout_s)
            await connection.request(MetadataRequest(topics=[]), MetadataResponse, readings.timeout_s)
    except ClientError as error:
        line.problems.append(Problem(Level.FAILING, title, str(error), ("doctor",)))
    else:
        responding_ids.add(broker_id)


async def _check_reports(readings: Readings, line: Line, listing: ClusterListing, cluster: Cluster, down_ids: Sequence[int]) -> None:
    """Everything that needs a permission on the cluster."""
    may_describe, may_describe_configs = await asyncio.gather(
        readings.may(AclOperation.DESCRIBE), readings.may(AclOperation.DESCRIBE_CONFIGS)
    )
    if not may_describe or not may_describe_configs:
        detail = "The quorum, the disks and the brokers' own reports need Describe and DescribeConfigs on the cluster."
        line.problems.append(Problem(Level.DENIED, "This user sees only a part of the cluster", detail, GRANT_MONITORING))
    if not may_describe:
        return
    view = ClusterView(Questions(readings.admin.requester, readings.timeout_s))
    quorum = await _check_quorum(readings, line, down_ids)
    if may_describe_configs:
        prompt_view = ClusterView(Questions(readings.admin.requester, REPORTS_TIME_RATIO * readings.remaining_s))
        line.problems += map(_reported, await prompt_view.broker_problems(listing, quorum))
        for warning in await redundancy_warnings(view, listing, quorum, cluster):
            line.problems.append(Problem(Level.WARNING, "The cluster lacks redundancy", _capitalized(warning), _CLUSTER_STATUS))
    brokers = sorted(cluster.brokers)
    checks = [_check_disks(readings, line, broker_id) for broker_id in brokers]
    if may_describe_configs:
        checks += [_check_tables(readings, line, broker_id) for broker_id in brokers]
    await concurrently(*checks)


async def _check_quorum(readings: Readings, line: Line, down_ids: Sequence[int]) -> QuorumDescription | None:
    view = ClusterView(Questions(readings.admin.requester, QUORUM_ATTEMPT_TIME_RATIO * readings.timeout_s))
    try:
        with line.unless_answered(Problem(Level.UNKNOWN, "The controller quorum did not answer in time", "", _CLUSTER_STATUS)):
            quorum = await view.responding_quorum()
    except UnsupportedByBroker:
        return None
    if quorum is None:
        line.problems.append(_reported(SILENT_QUORUM))
        return None
    for voter_id in quorum.voters:
        if voter_id not in down_ids and voter_id != quorum.leader_id and (quorum.silent_ms(voter_id) or 0) > VOTER_SILENT_MS:
            detail = "It has stopped fetching the metadata log, so the KRaft quorum tolerates one failure less."
            line.problems.append(Problem(Level.WARNING, f"Controller {voter_id} is not responding", detail, ("quorum", "describe")))
    return quorum


def _reported(problem: NodeProblem) -> Problem:
    level = Level.WARNING if problem.is_early_warning else Level.FAILING
    return Problem(level, _capitalized(problem.what), f"{_capitalized(problem.remedy)}.", _CLUSTER_STATUS)


def _capitalized(text: str) -> str:
    """A setting's name keeps its case."""
    return text if "." in text.partition(" ")[0] else text[:1].upper() + text[1:]


async def _check_disks(readings: Readings, line: Line, broker_id: int) -> None:
    """Apache Kafka reports no problems of its own. A directory that an Odradek broker has reported is not repeated."""
    directories: Mapping[str, LogDirectory] = {}
    if readings.sample is not None:
        directories = readings.sample.directories.get(broker_id, {})
    else:
        with suppress(UnsupportedByBroker):
            directories = (await readings.admin.log_directories.describe([broker_id])).single()
    for path, directory in directories.items():
        if any(f"{path} of broker {broker_id} " in problem.title for problem in line.problems):
            continue
        if directory.error is not None:
            title = f"A log directory of broker {broker_id} is offline"
            line.problems.append(Problem(Level.FAILING, title, f"{path}: {directory.error}", _CLUSTER_STATUS))
        elif directory.total_bytes and directory.usable_bytes is not None:
            used_ratio = 1 - directory.usable_bytes / directory.total_bytes
            if used_ratio >= DISK_FULL_RATIO:
                line.problems.append(_full_disk(broker_id, path, directory, used_ratio))


def _full_disk(broker_id: int, path: str, directory: LogDirectory, used_ratio: float) -> Problem:
    size_by_topic: dict[str, int] = {}
    for partition, files in directory.replicas.items():
        size_by_topic[partition.topic] = size_by_topic.get(partition.topic, 0) + files.size
    largest = max(size_by_topic, key=size_by_topic.__getitem__, default="TOPIC")
    detail = f"Writes to {path} fail when it is full. Add space, or shorten the retention of the largest topic."
    command = ("topic", "alter", largest, "--set", "retention.ms=86400000", "--dry-run")
    return Problem(Level.WARNING, f"A disk of broker {broker_id} is {used_ratio:.0%} full", detail, command)


async def _check_tables(readings: Readings, line: Line, broker_id: int) -> None:
    if await readings.is_read_only() or await readings.role() is None:
        # Only an Odradek primary writes Iceberg tables.
        return
    stalled = await stalled_tables(readings.admin, broker_id)
    if stalled:
        detail = abbreviated([f"{topic}: {reason}" for topic, reason in stalled.items()], NAMES_MAX)
        title = f"Iceberg tables are stalled on broker {broker_id}"
        line.problems.append(Problem(Level.FAILING, title, detail, _remedy_of(stalled[min(stalled)])))


def _remedy_of(reason: str) -> Sequence[str]:
    """The report shortens a long reason, which can end with a command. Its YAML form has the whole reason."""
    found = _FINAL_COMMAND.search(reason)
    return ("status", "-o", "yaml") if found is None else found[1].split()
