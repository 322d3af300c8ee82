"""How `odradek trace` talks to a broker: DescribeConfigs for a broker resource whose name is not a broker id.

This needs no new API key, and passes through the usual authentication, quotas and ACLs (DescribeConfigs on the cluster). Apache Kafka
rejects the name with INVALID_REQUEST and changes nothing. Odradek never returns that code for these resources.

The configuration keys are the arguments, each as `name=value`. Every returned entry has a kind as its name and JSON as its value.
"""

from collections.abc import Sequence
from typing import Final, Protocol

from odradek.config.resource_type import ResourceType

# Arguments: `topic`, and `cursor` from the previous response. Entries: any number of REQUEST, then one CURSOR.
REQUESTS_RESOURCE: Final = "odradek.trace.requests"
# Arguments: `topic`, and `partitions` separated by commas. Entries: one REPLICA for each partition that the broker has.
REPLICAS_RESOURCE: Final = "odradek.trace.replicas"
# Argument: `topic`. Entries: one REJECTIONS, if the broker has validated any schema ids.
REJECTIONS_RESOURCE: Final = "odradek.schema.rejections"
TRACE_RESOURCES: Final = (REQUESTS_RESOURCE, REPLICAS_RESOURCE, REJECTIONS_RESOURCE)

# The resource of `protocol/standby.py`, which a node without a standby never imports.
STANDBY_RESOURCE: Final = "odradek.standby"

REQUEST: Final = "request"
CURSOR: Final = "cursor"
REPLICA: Final = "replica"
REJECTIONS: Final = "rejections"

PRODUCE: Final = "produce"
FETCH: Final = "fetch"
REPLICA_FETCH: Final = "replica-fetch"
KINDS: Final = (PRODUCE, FETCH, REPLICA_FETCH)

# For each kind of request, topic and broker.
SAMPLES_PER_SECOND: Final = 5
PARTITIONS_MAX: Final = 100

# A key of the ordinary broker resource, which is returned only if it is requested alone. Its value is a JSON object with the reason for
# each topic whose Iceberg table is stalled on that broker. Apache Kafka omits the unknown key without logging an error.
STALLED_TABLES_KEY: Final = "odradek.iceberg.stalled"
# The value has to fit in a protocol string of 32 KiB.
STALLED_TABLES_MAX: Final = 5
# Another such key, on a broker with TLS or SASL. Its value is a JSON object: `certificates` lists those that expire first, and `uses` and
# `accepts` have ids of cluster secrets.
CREDENTIALS_KEY: Final = "odradek.credentials"


class _Resource(Protocol):
    resource_type: int
    resource_name: str


def is_standby_resource(resources: Sequence[_Resource]) -> bool:
    """Whether a config request with these resources is a query or a command of `protocol/standby.py`."""
    return len(resources) == 1 and resources[0].resource_name == STANDBY_RESOURCE and resources[0].resource_type == ResourceType.BROKER
