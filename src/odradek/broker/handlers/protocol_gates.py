"""Whether the consumer (KIP-848) and streams (KIP-1071) rebalance protocols are enabled, and whether groups have coordinators yet.

As in Apache Kafka, a protocol needs both its feature level and its entry in `group.coordinator.rebalance.protocols`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.config.broker.group_settings import GROUP_COORDINATOR_REBALANCE_PROTOCOLS
from odradek.controller.topic_names import GROUP_METADATA_TOPIC
from odradek.metadata.feature_levels import GROUP_VERSION, STREAMS_VERSION

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext

_FEATURE_BY_PROTOCOL: Final = {"consumer": GROUP_VERSION, "streams": STREAMS_VERSION}


def require_protocol(node: Node, protocol: str, *, is_heartbeat: bool = False) -> None:
    """Reject a request of a disabled protocol.

    Raises:
        RequestRefused: UNSUPPORTED_VERSION, with the way to enable the protocol. As in Kafka, a heartbeat gets no message.
    """
    name, feature = GROUP_COORDINATOR_REBALANCE_PROTOCOLS.name, _FEATURE_BY_PROTOCOL[protocol]
    if protocol not in node.settings[GROUP_COORDINATOR_REBALANCE_PROTOCOLS]:
        remedy = f"Add it to {name}."
    elif node.image.features.level(feature) < 1:
        remedy = f"Upgrade {feature} to 1."
    else:
        return
    raise RequestRefused(
        ErrorCode.UNSUPPORTED_VERSION, None if is_heartbeat else f"The {protocol} rebalance protocol is disabled. {remedy}"
    )


async def require_offsets_topic(node: Node, context: RequestContext) -> None:
    """Reject a heartbeat that arrives before the offsets topic exists, as Kafka does, and create the topic for the retry.

    Raises:
        RequestRefused: NOT_COORDINATOR.
    """
    if GROUP_METADATA_TOPIC not in node.image.topics.by_name:
        await node.auto_topics.ensure(GROUP_METADATA_TOPIC, context)
        raise RequestRefused(ErrorCode.NOT_COORDINATOR)
