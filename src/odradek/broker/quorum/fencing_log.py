"""Logs why the active controller has fenced or unfenced a broker, once that is committed."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, cast

from odradek.metadata.cluster import ClusterImage
from odradek.protocol import api_keys
from odradek.protocol.message import Message

if TYPE_CHECKING:
    from odradek.controller.controller import Controller
    from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest

log = logging.getLogger(__name__)


def log_fencing(before: ClusterImage, after: ClusterImage, request: Message | None, controller: Controller) -> None:
    """`request` caused the change from `before` to `after`. It is None for the periodic check of sessions."""
    if before is after:
        return
    for node_id, old in before.brokers.items():
        new, extra = after.brokers.get(node_id), {"broker": node_id, "broker_epoch": old.epoch}
        if old.is_fenced == (new is None or new.is_fenced):
            continue
        if old.is_fenced:
            log.info("unfenced a broker", extra={**extra, "cause": "it sends heartbeats and has caught up with the metadata"})
        elif request is None:
            log.warning(
                "fenced a broker",
                extra={
                    **extra,
                    "cause": controller.expiry_cause(node_id, old.epoch),
                    "help": (
                        "if its port refused a connection, its process has usually exited; "
                        "for missed heartbeats, check its load, network and metadata disk"
                    ),
                },
            )
        else:
            log.info("fenced a broker", extra={**extra, "cause": _cause(request)})


def _cause(request: Message) -> str:
    if request.API_KEY == api_keys.BROKER_HEARTBEAT:
        return "controlled shutdown" if cast("BrokerHeartbeatRequest", request).want_shut_down else "it requested to be fenced"
    return "it was unregistered" if request.API_KEY == api_keys.UNREGISTER_BROKER else "it restarted without a controlled shutdown"
