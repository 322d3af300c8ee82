"""The quota keys in Kafka's metadata records, and their valid ranges (`QuotaConfig`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"

PRODUCER_BYTE_RATE: Final = "producer_byte_rate"
CONSUMER_BYTE_RATE: Final = "consumer_byte_rate"
REQUEST_PERCENTAGE: Final = "request_percentage"
CONTROLLER_MUTATION_RATE: Final = "controller_mutation_rate"
CONNECTION_CREATION_RATE: Final = "connection_creation_rate"

INT_MAX: Final = 2**31 - 1
LONG_MAX: Final = 2**63 - 1

# The maximum of an integer quota and its type name for error messages. None for a floating-point quota.
Range = tuple[int, str] | None
OF_CLIENTS: Final[Mapping[str, Range]] = {
    PRODUCER_BYTE_RATE: (LONG_MAX, "a LONG"),
    CONSUMER_BYTE_RATE: (LONG_MAX, "a LONG"),
    REQUEST_PERCENTAGE: None,
    CONTROLLER_MUTATION_RATE: None,
}
OF_ADDRESSES: Final[Mapping[str, Range]] = {CONNECTION_CREATION_RATE: (INT_MAX, "an INT")}
