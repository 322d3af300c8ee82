"""Checks a reachable cluster: brokers, leaders, ACLs, internal topics, replication factors and clock skew."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Collection
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.port_inspection import CLIENT_ID
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.broker_problems import broker_problems, responding_quorum
from odradek.client.admin.core.cluster_calls import ClusterListing, QuorumDescription
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.requests import PROMPT_S_MAX, Questions
from odradek.client.admin.standby import optional_status
from odradek.client.connection.core.cluster import NO_LEADER, Cluster
from odradek.client.errors import BrokerError, ClientError
from odradek.config.resource_type import ResourceType
from odradek.health.backup import backup_problem, backup_summary
from odradek.health.standby import has_standby_role, standby_problems, standby_summary
from odradek.health.verdict import Level, Problem
from odradek.protocol.node_problems import SILENT_QUORUM
from odradek.protocol.standby import StandbyStatus
from odradek.security.escalation import RISK, escalated_principals, remedy
from odradek.security.sentences import who

# A larger clock skew gives records misleading timestamps and expires tokens.
CLOCK_MS_MAX: Final = 5_000
OFFSETS_TOPIC: Final = "__consumer_offsets"
# Replication factor settings, and the topic that each applies to on creation.
_FACTORS: Final = {
    "offsets.topic.replication.factor": OFFSETS_TOPIC,
    "transaction.state.log.replication.factor": "__transaction_state",
    "default.replication.factor": "a topic with the default replication factor",
}


async def check_cluster(admin: AdminClient, listing: ClusterListing) -> AsyncIterator[Finding]:
    """Run all checks that query the cluster."""
    yield Finding(f"the cluster {listing.cluster_id} has {_brokers(len(listing.brokers))}")
    fenced = [str(node_id) for node_id, broker in listing.brokers.items() if broker.is_fenced]
    if fenced:
        yield Finding(f"brokers {', '.join(fenced)} are registered and do not respond", "start them, or `odradek broker remove` them")
    try:
        quorum = await responding_quorum(Questions(admin.requester, PROMPT_S_MAX))
        if quorum is None:
            # The brokers' metadata is frozen, so the other checks would mislead.
            yield Finding(SILENT_QUORUM.what, SILENT_QUORUM.remedy)
            return
    except ClientError:
        quorum = None
    cluster = await admin.describe_topics(None)
    leaderless = [
        f"{name}-{index}" for name, topic in cluster.topics.items() for index, one in topic.partitions.items() if one.leader_id == NO_LEADER
    ]
    if leaderless:
        names = ", ".join(sorted(leaderless)[:5])
        yield Finding(
            f"{len(leaderless)} partitions have no leader: {names}", "`odradek topic describe --all-topics --why` shows the reason"
        )
    else:
        yield Finding(f"all partitions of {len(cluster.topics)} topics have leaders")
    async for finding in _check_brokers(admin, listing, cluster, quorum):
        yield finding
    missing = {topic: finding async for topic, finding in _check_factors(admin, listing, cluster.topics)}
    for finding in missing.values():
        yield finding
    status = await optional_status(Questions(admin.requester, PROMPT_S_MAX), min(cluster.brokers)) if cluster.brokers else None
    if status is not None:
        for finding in standby_findings(status, time.time_ns() // 1_000_000):
            yield finding
    if status is not None and not status.accepts_writes:
        what = f"this cluster's role is {status.role}, so it rejects writes and has no group coordinators"
        yield Finding(what, "connect applications to the primary; `odradek standby status` has the details", is_warning=True)
    elif OFFSETS_TOPIC not in missing:
        yield await _check_group(admin, is_anything_seen=bool(cluster.topics))
    async for finding in _check_acls(admin):
        yield finding
    async for finding in _check_clock(admin):
        yield finding


def standby_findings(status: StandbyStatus, now_ms: int) -> list[Finding]:
    """What `odradek status` says about the standby, on either cluster, and about the backups."""
    findings = [_finding_of(problem) for problem in standby_problems(status, now_ms)]
    if not findings and has_standby_role(status):
        findings.append(Finding(standby_summary(status, now_ms)))
    for backup in status.backups or ():
        problem = backup_problem(backup)
        findings.append(Finding(f"backup: {backup_summary(backup)}") if problem is None else _finding_of(problem))
    return findings


def _finding_of(problem: Problem) -> Finding:
    what = f"{problem.title[0].lower()}{problem.title[1:]}" + (f". {problem.detail}" if problem.detail else "")
    return Finding(what, f"run `odradek {' '.join(problem.command)}`", is_warning=problem.level is not Level.FAILING)


async def check_degraded_cluster(admin: AdminClient) -> AsyncIterator[Finding]:
    """Run the checks that can explain why some of the listed brokers do not respond."""
    questions = Questions(admin.requester, PROMPT_S_MAX)
    try:
        quorum = await responding_quorum(questions)
        if quorum is None:
            problems = [SILENT_QUORUM]
        else:
            problems = await broker_problems(questions, await admin.describe_cluster(), quorum)
    except ClientError:
        # The client may not be authorized to describe the cluster.
        return
    for problem in problems:
        yield Finding(problem.what, problem.remedy, is_warning=problem.is_early_warning)


def _brokers(count: int) -> str:
    return f"{count} broker{'s' * (count != 1)}"


async def _describe_quorum(admin: AdminClient) -> QuorumDescription | None:
    try:
        return await admin.describe_quorum()
    except ClientError:
        return None


async def _check_brokers(
    admin: AdminClient, listing: ClusterListing, cluster: Cluster, quorum: QuorumDescription | None
) -> AsyncIterator[Finding]:
    for problem in await broker_problems(Questions(admin.requester, PROMPT_S_MAX), listing, quorum):
        yield Finding(problem.what, problem.remedy, is_warning=problem.is_early_warning)
    count = sum(bool(partition.out_of_sync_ids) for topic in cluster.topics.values() for partition in topic.partitions.values())
    if count:
        yield Finding(
            f"under-replicated partitions: {count}", "`odradek topic describe --all-topics --why` shows the reason", is_warning=True
        )


async def _check_factors(admin: AdminClient, listing: ClusterListing, topics: Collection[str]) -> AsyncIterator[tuple[str, Finding]]:
    """Report topics that cannot be created because their replication factor exceeds the number of brokers. Fenced ones count too."""
    count = len(listing.brokers)
    serving = [node_id for node_id, broker in listing.brokers.items() if not broker.is_fenced]
    asked = Resource(ResourceType.BROKER, str(serving[0]))
    try:
        settings = (await admin.settings.describe([asked], list(_FACTORS))).all()[asked]
    except ClientError:
        # The client may not be authorized to describe broker configs.
        return
    for name, topic in _FACTORS.items():
        found = settings.get(name)
        if found is not None and found.value is not None and int(found.value) > count and topic not in topics:
            what = f"{topic} cannot be created: its replication factor is {found.value}, but the cluster has {_brokers(count)}"
            yield topic, Finding(what, f"set {name} to {count} on every broker, or start more")


async def _check_group(admin: AdminClient, *, is_anything_seen: bool) -> Finding:
    """Look up a group coordinator, which also creates the offsets topic if the cluster is able to."""
    try:
        (await admin.committed_offsets([CLIENT_ID])).all()
    except BrokerError as error:
        if error.code != ErrorCode.GROUP_AUTHORIZATION_FAILED:
            return _no_coordinator(error)
        rights = "an administrator must grant access: `odradek acl create --user NAME --read TOPIC --read group:ID`"
        if is_anything_seen:
            return Finding(f"this client can describe topics, but not the group {CLIENT_ID}", rights, is_hint=True)
        return Finding("this client has no permissions: it can describe no topic and cannot use a consumer group", rights)
    except ClientError as error:
        return _no_coordinator(error)
    return Finding("consumer groups have a coordinator")


def _no_coordinator(error: ClientError) -> Finding:
    return Finding(
        f"consumer groups have no coordinator: {error}",
        f"check the controller's log: {OFFSETS_TOPIC} has no leader, or cannot be created (offsets.topic.replication.factor may be "
        "greater than the number of brokers)",
    )


async def _check_acls(admin: AdminClient) -> AsyncIterator[Finding]:
    try:
        acls = await admin.acls.list()
    except ClientError:
        # The cluster has no authorizer, or the client may not list its ACLs.
        return
    for principal in escalated_principals(acls):
        yield Finding(f"{who(principal)} may write to every topic", f"{RISK}: {remedy(principal)}", is_hint=True)


async def _check_clock(admin: AdminClient) -> AsyncIterator[Finding]:
    quorum = await _describe_quorum(admin)
    if quorum is None:
        return
    leader = quorum.voters.get(quorum.leader_id)
    if leader is None or leader.last_fetch_ms is None:
        return
    ahead_ms = leader.last_fetch_ms - time.time_ns() // 1_000_000
    if abs(ahead_ms) > CLOCK_MS_MAX:
        direction = "ahead of" if ahead_ms > 0 else "behind"
        yield Finding(
            f"the clock of controller {quorum.leader_id} is {abs(ahead_ms) / 1_000:.0f} s {direction} this machine's",
            "synchronize both clocks with NTP",
        )
    else:
        yield Finding("the clocks agree")
