"""How a broker queries another for facts that Kafka's protocol lacks.

The request is DescribeConfigs for that broker, with one key for each fact. Apache Kafka and earlier releases omit the keys that they do not
know.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
)

KEYS_PER_REQUEST_MAX: Final = 500
REQUEST_TIMEOUT_S: Final = 2.0


class NoReport(Enum):
    """Why a broker has not reported a fact."""

    UNAVAILABLE = "unavailable"
    UNSUPPORTED = "unsupported"
    DENIED = "denied"


async def query_keys(brokers: BrokerPeers, broker_id: int, keys: Sequence[str]) -> dict[str, str] | NoReport:
    """Return the values of the keys that the broker knows."""
    resource = DescribeConfigsResource(resource_type=ResourceType.BROKER, resource_name=str(broker_id), configuration_keys=list(keys))
    try:
        response = await brokers.probe(broker_id, DescribeConfigsRequest(resources=[resource]), DescribeConfigsResponse, REQUEST_TIMEOUT_S)
    except OSError, ProtocolViolation:
        return NoReport.UNAVAILABLE
    codes = [result.error_code for result in response.results]
    if codes == [ErrorCode.CLUSTER_AUTHORIZATION_FAILED]:
        return NoReport.DENIED
    if codes != [ErrorCode.NONE]:
        return NoReport.UNAVAILABLE
    return {entry.name: entry.value or "" for entry in response.results[0].configs}


def key_of(prefix: str, topic_id: bytes, *numbers: int) -> str:
    return ".".join([prefix + topic_id.hex(), *map(str, numbers)])


def parse_key(prefix: str, key: str, numbers_count: int) -> tuple[bytes, list[int]] | None:
    """The topic id and the numbers of `key_of`, or None if the key is malformed."""
    topic_text, *number_texts = key.removeprefix(prefix).split(".")
    if len(number_texts) != numbers_count:
        return None
    try:
        return bytes.fromhex(topic_text), [int(text) for text in number_texts]
    except ValueError:
        return None


def entries_of(values: Mapping[str, str]) -> list[DescribeConfigsResourceResult]:
    return [DescribeConfigsResourceResult(name=key, value=value, read_only=True) for key, value in values.items()]
