"""Detects requests on a controller listener, where some APIs describe controllers instead of brokers (KIP-919)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.config.broker.node_settings import CONTROLLER_LISTENER_NAMES

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext
    from odradek.config.settings import Settings


def is_for_controller(settings: Settings, context: RequestContext) -> bool:
    """Whether the request arrived on a controller listener."""
    return context.listener_name in settings[CONTROLLER_LISTENER_NAMES]
