"""Checks an application's ACLs at its start, and turns a denial into an error with the command that grants them."""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client import AclOperation, AdminClient, BrokerError
from odradek.client.grants import Grant, grant_command, is_denial
from odradek.streams.errors import AccessDenied
from odradek.streams.runtime.checks.sink_check import output_topics, table_outputs
from odradek.streams.settings import StreamsSettings
from odradek.streams.topology.topology import Topology

_DENIALS: Final = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)


async def check_topic_access(admin: AdminClient, topology: Topology, settings: StreamsSettings) -> None:
    """Raise BrokerError for an input or output topic that the application may not use. A missing topic has no operations to check."""
    needed = [(topic, AclOperation.READ) for topic in sorted(_inputs(topology))]
    needed += [(topic, AclOperation.WRITE) for topic in sorted(output_topics(topology, settings))]
    if not (names := sorted({topic for topic, _ in needed})):
        return
    described = (await admin.describe_topics(names)).topics
    allowed = await admin.acls.topic_operations(names)
    for topic, operation in needed:
        is_hidden = described[topic].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        if is_hidden or (described[topic].partitions and allowed[topic] and operation not in allowed[topic]):
            raise BrokerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"Not authorized to {operation.name.lower()} the topic {topic}")


def _inputs(topology: Topology) -> set[str]:
    return {topic for part in topology.sub_topologies() for topic in part.source_topics if topic not in part.repartition_sources}


def access_denied(error: BaseException, topology: Topology, settings: StreamsSettings) -> AccessDenied | None:
    """Return None unless a denial has caused `error`."""
    if not is_denial(error, _DENIALS):
        return None
    return AccessDenied(str(error), grant_command(settings.admin(""), _needed_grants(topology, settings)))


def _needed_grants(topology: Topology, settings: StreamsSettings) -> list[Grant]:
    """They omit the topics that a pattern or a function selects."""
    prefix = f"{settings.application_id}-*"
    grants = [("--read", topic) for topic in sorted(_inputs(topology))]
    grants += [("--describe-configs", topic) for topic in sorted(topology.table_topics())]
    grants += [("--write", topic) for topic in sorted(output_topics(topology, settings))]
    grants += [("--create", topic) for topic in sorted(table_outputs(topology))]
    grants += [(option, prefix) for option in ("--create", "--read", "--write", "--delete", "--describe-configs")]
    grants.append(("--read", f"group:{settings.application_id}"))
    if settings.is_exactly_once:
        grants.append(("--write", f"transactional-id:{prefix}"))
    return grants
