"""API version negotiation: the client uses the highest version that both it and the broker support (KIP-35)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, final

from odradek import __version__
from odradek.protocol import api_keys
from odradek.protocol.field_versions import API_VERSIONS_CLUSTER_ID_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey

# The software version that this client reports to brokers.
VERSION: Final = __version__
# The last ApiVersions version without the check of the cluster and node id. A newer one costs older brokers a second request.
UNCHECKED_VERSION_MAX: Final = API_VERSIONS_CLUSTER_ID_SINCE - 1
# By API key, the first Apache Kafka release whose brokers offer a version that this client supports, if later than 2.1.
_FIRST_RELEASE: Final[Mapping[int, str]] = {
    api_keys.ADD_RAFT_VOTER: "3.9",
    api_keys.ALTER_CLIENT_QUOTAS: "2.6",
    api_keys.ALTER_PARTITION_REASSIGNMENTS: "2.4",
    api_keys.ALTER_USER_SCRAM_CREDENTIALS: "2.7",
    api_keys.CONSUMER_GROUP_DESCRIBE: "4.0",
    api_keys.CONSUMER_GROUP_HEARTBEAT: "4.0",
    api_keys.DESCRIBE_CLIENT_QUOTAS: "2.6",
    api_keys.DESCRIBE_PRODUCERS: "2.8",
    api_keys.DESCRIBE_QUORUM: "3.3",
    api_keys.DESCRIBE_TRANSACTIONS: "3.0",
    api_keys.DESCRIBE_USER_SCRAM_CREDENTIALS: "2.7",
    api_keys.ELECT_LEADERS: "2.2",
    api_keys.INCREMENTAL_ALTER_CONFIGS: "2.3",
    api_keys.LIST_PARTITION_REASSIGNMENTS: "2.4",
    api_keys.LIST_TRANSACTIONS: "3.0",
    api_keys.OFFSET_DELETE: "2.4",
    api_keys.REMOVE_RAFT_VOTER: "3.9",
    api_keys.UNREGISTER_BROKER: "2.8",
    api_keys.UNREGISTER_CONTROLLER: "4.4",
    api_keys.UPDATE_FEATURES: "2.7",
    api_keys.WRITE_TXN_MARKERS: "2.8",
}


@final
class BrokerVersions:
    """The API versions and features that one broker has reported."""

    __slots__ = ("_range_by_key", "level_by_feature")

    def __init__(self, announced: Iterable[ApiVersion], features: Iterable[FinalizedFeatureKey] = ()) -> None:
        self._range_by_key = {api.api_key: (api.min_version, api.max_version) for api in announced}
        # The cluster's finalized feature levels, such as `transaction.version`.
        self.level_by_feature = {feature.name: feature.max_version_level for feature in features}

    def greatest_common(self, request_type: type[Message], *, version_min: int = 0, version_max: int | None = None) -> int | None:
        """Return the highest common version within the caller's bounds, or None."""
        announced = self._range_by_key.get(request_type.API_KEY)
        if announced is None:
            return None
        least = max(announced[0], request_type.VERSION_MIN, version_min)
        greatest = min(announced[1], request_type.VERSION_MAX if version_max is None else version_max)
        return greatest if least <= greatest else None


def first_release_with(request_type: type[Message]) -> str | None:
    """Return the first Apache Kafka release that supports this request, or None if every supported release does."""
    return _FIRST_RELEASE.get(request_type.API_KEY)


def version_to_ask_again(response: ApiVersionsResponse) -> int:
    """Return the ApiVersions version for a retry, after the broker rejected ours and listed its own range in version 0 (KIP-511)."""
    known = BrokerVersions(response.api_keys).greatest_common(ApiVersionsRequest)
    return 0 if known is None else known
