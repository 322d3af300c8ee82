"""Whether the consumer (KIP-848) and streams (KIP-1071) rebalance protocols are enabled.

As in Apache Kafka, a protocol needs both its feature level and its entry in `group.coordinator.rebalance.protocols`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.broker.group_settings import GROUP_COORDINATOR_REBALANCE_PROTOCOLS
from odradek.metadata.feature_levels import GROUP_VERSION, STREAMS_VERSION

if TYPE_CHECKING:
    from odradek.broker.node import Node

_FEATURE_BY_PROTOCOL: Final = {"consumer": GROUP_VERSION, "streams": STREAMS_VERSION}


def require_protocol(node: Node, protocol: str) -> None:
    """Reject a request of a disabled protocol.

    Raises:
        RequestRefused: UNSUPPORTED_VERSION, with the way to enable the protocol.
    """
    name, feature = GROUP_COORDINATOR_REBALANCE_PROTOCOLS.name, _FEATURE_BY_PROTOCOL[protocol]
    if protocol not in node.settings[GROUP_COORDINATOR_REBALANCE_PROTOCOLS]:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, f"The {protocol} rebalance protocol is disabled. Add it to {name}.")
    if node.image.features.level(feature) < 1:
        raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION, f"The {protocol} rebalance protocol is disabled. Upgrade {feature} to 1.")
