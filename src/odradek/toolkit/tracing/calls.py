"""Sends the requests of `protocol/tracing.py` to the brokers of a topic."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.cluster import Cluster
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import each_broker
from odradek.client.connection.requester import Deadline
from odradek.client.errors import BrokerError, ConnectionLost, NoBrokersAvailable, OperationTimedOut, UnknownBroker
from odradek.config.resource_type import ResourceType
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.protocol.tracing import CREDENTIALS_KEY, STALLED_TABLES_KEY
from odradek.security.certificate_expiry import CertificateExpiry

POLL_INTERVAL_S: Final = 0.25
# One broker that is down must not hold up the view of the others for long.
BROKER_TIMEOUT_S: Final = 2.0
UNREACHABLE: Final = (ConnectionLost, NoBrokersAvailable, OperationTimedOut, UnknownBroker)

# The kind and the decoded value of each entry.
Entries = list[tuple[str, Any]]


@final
class _TraceCall:
    """The result is None from a broker that has no tracing."""

    def __init__(self, resource: str, arguments: Sequence[str]) -> None:
        self.lookup = each_broker()
        self._resource = DescribeConfigsResource(
            resource_type=ResourceType.BROKER, resource_name=resource, configuration_keys=list(arguments)
        )

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        yield Ask(DescribeConfigsRequest(resources=[self._resource]), DescribeConfigsResponse, list(keys))

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, Entries | None]:
        assert isinstance(response, DescribeConfigsResponse)
        result = response.results[0] if response.results else None
        if result is None or result.error_code == ErrorCode.INVALID_REQUEST:
            return ApiResult(done={node_id: None})
        if result.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            # The broker has not learned of a new topic yet. The next metadata request reports a deleted one.
            return ApiResult(done={node_id: []})
        if result.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            return ApiResult(
                refused={node_id: BrokerError(result.error_code, "Tracing needs the DescribeConfigs permission on the cluster.")}
            )
        if result.error_code != ErrorCode.NONE:
            return ApiResult(refused={node_id: BrokerError(result.error_code, result.error_message)})
        try:
            return ApiResult(done={node_id: [(one.name, json.loads(one.value or "")) for one in result.configs]})
        except ValueError:
            # Another implementation of the protocol ignored the resource name and returned its settings.
            return ApiResult(done={node_id: None})


@final
class TopicBrokers:
    """The brokers of one topic. `unsupported_ids` have no tracing; they get no second request, because Apache Kafka logs each one."""

    def __init__(self, admin: AdminClient, topic: str) -> None:
        self.admin = admin
        self.topic = topic
        self.unsupported_ids: set[int] = set()
        self._cluster: Cluster | None = None

    async def refresh(self) -> Cluster:
        """Return the topic's metadata. During an outage, this is the last known metadata.

        Raises:
            ClientError: the topic cannot be described, or the cluster was never reached.
        """
        try:
            if self._cluster is None:
                cluster = await self.admin.describe_topics([self.topic])
            else:
                cluster = await self.admin.requester.cluster([self.topic], Deadline.after(BROKER_TIMEOUT_S))
        except UNREACHABLE:
            if self._cluster is None:
                raise
            return self._cluster
        found = cluster.topics.get(self.topic)
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if found is None else found.error_code
        if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise BrokerError(code, f"The topic {self.topic} does not exist.")
        if code != ErrorCode.NONE:
            raise BrokerError(code)
        self._cluster = cluster
        return cluster

    async def request(self, resource: str, argument_by_broker: Mapping[int, str]) -> dict[int, Entries]:
        """Return the entries of the brokers that respond and have tracing. Raises BrokerError if one rejects the request."""
        found: dict[int, Entries] = {}

        async def request_one(broker_id: int) -> None:
            call = _TraceCall(resource, (f"topic={self.topic}", argument_by_broker[broker_id]))
            entries = (await self.admin.requester.ask(call, [broker_id], Deadline.after(BROKER_TIMEOUT_S))).single()
            if entries is None:
                self.unsupported_ids.add(broker_id)
            else:
                found[broker_id] = entries

        for error in await asyncio.gather(*map(request_one, argument_by_broker.keys() - self.unsupported_ids), return_exceptions=True):
            if error is not None and not isinstance(error, UNREACHABLE):
                raise error
        return found


async def stalled_tables(admin: AdminClient, broker_id: int) -> dict[str, str]:
    """The reason for each of the first topics whose Iceberg tables are stalled on a broker. Raises ClientError."""
    call = _TraceCall(str(broker_id), [STALLED_TABLES_KEY])
    entries = (await admin.requester.ask(call, [broker_id], Deadline.after(BROKER_TIMEOUT_S))).single()
    return dict(dict(entries or ()).get(STALLED_TABLES_KEY, {}))


class BrokerCredentials(NamedTuple):
    """The secrets are ids, and only a node of `odradek up --secure` has them. Its next start uses the first accepted one."""

    certificates: list[CertificateExpiry]
    used_secret: str | None
    accepted_secrets: list[str]


async def broker_credentials(admin: AdminClient, broker_id: int) -> BrokerCredentials | None:
    """None from a broker that does not report them. Raises ClientError."""
    call = _TraceCall(str(broker_id), [CREDENTIALS_KEY])
    entries = (await admin.requester.ask(call, [broker_id], Deadline.after(BROKER_TIMEOUT_S))).single()
    if (found := dict(entries or ()).get(CREDENTIALS_KEY)) is None:
        return None
    return BrokerCredentials([CertificateExpiry(*fields) for fields in found["certificates"]], found["uses"], found["accepts"])
