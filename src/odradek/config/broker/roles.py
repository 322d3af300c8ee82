"""Validates the settings that depend on `process.roles` (`KafkaConfig.validateValues`).

A controller listens on `controller.listener.names`, and a broker on all other listeners. A broker-only node uses the controller listener
name only to connect and must not listen on it. A controller-only node has no other listeners.
"""

from __future__ import annotations

from typing import Final

from odradek.base.errors import SettingError
from odradek.config.broker.listeners import listeners, security_protocols
from odradek.config.broker.network_settings import LISTENER_SECURITY_PROTOCOL_MAP, LISTENERS
from odradek.config.broker.node_settings import (
    CONTROLLER_LISTENER_NAMES,
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS,
    CONTROLLER_QUORUM_VOTERS,
    NODE_ID,
    PROCESS_ROLES,
)
from odradek.config.broker.quorum_addresses import parse_voters
from odradek.config.settings import Settings

BROKER: Final = "broker"
CONTROLLER: Final = "controller"


def is_broker(settings: Settings) -> bool:
    """Whether the node serves clients."""
    return BROKER in settings[PROCESS_ROLES]


def is_controller(settings: Settings) -> bool:
    """Whether the node has the controller role."""
    return CONTROLLER in settings[PROCESS_ROLES]


def check_quorum(settings: Settings) -> None:
    """Raises SettingError if no controller addresses are configured, or if the voters conflict with the node's roles."""
    node_id = settings[NODE_ID]
    voters = parse_voters(settings[CONTROLLER_QUORUM_VOTERS])
    if not voters and not settings[CONTROLLER_QUORUM_BOOTSTRAP_SERVERS]:
        raise SettingError(
            "Neither controller.quorum.bootstrap.servers nor controller.quorum.voters is set: one of them must list the controllers."
        )
    text = ",".join(settings[CONTROLLER_QUORUM_VOTERS])
    if is_controller(settings) and voters and node_id not in voters:
        raise SettingError(f"controller.quorum.voters={text} does not contain node.id={node_id}, which is a controller.")
    if not is_controller(settings) and node_id in voters:
        raise SettingError(
            f"controller.quorum.voters={text} contains node.id={node_id}, which is only a broker: give it a different id, or add "
            "controller to process.roles."
        )


def check_listeners(settings: Settings) -> None:
    """Raises SettingError if a role has no listener, or if a listener belongs to a role that the node does not have."""
    names = [endpoint.name for endpoint in listeners(settings)]
    controller_names = settings[CONTROLLER_LISTENER_NAMES]
    if is_controller(settings):
        _check_controller_listeners(names, controller_names)
    else:
        _check_names_to_dial(settings, names, controller_names)
    others = [name for name in names if name not in controller_names]
    if is_broker(settings) and not others:
        raise SettingError(
            f"Invalid value {','.join(settings[LISTENERS])} for configuration listeners: no listener is left for clients, "
            f"because controller.listener.names={','.join(controller_names)} takes them all"
        )
    if not is_broker(settings) and others:
        raise SettingError(
            f"Invalid value {','.join(settings[LISTENERS])} for configuration listeners: with process.roles=controller the node does not "
            f"serve {', '.join(others)}; only controller.listener.names={','.join(controller_names)} is allowed"
        )


def _check_controller_listeners(names: list[str], controller_names: tuple[str, ...]) -> None:
    for name in controller_names:
        if name not in names:
            raise SettingError(
                f"Invalid value {','.join(controller_names)} for configuration controller.listener.names: a controller must listen on "
                f"{name}; listeners has {', '.join(names)}"
            )


def _check_names_to_dial(settings: Settings, names: list[str], controller_names: tuple[str, ...]) -> None:
    for name in controller_names:
        if name in names:
            raise SettingError(
                f"Invalid value {','.join(controller_names)} for configuration controller.listener.names: with process.roles=broker the "
                f"node only connects to controllers on it, so {name} cannot be one of its listeners"
            )
        if name not in security_protocols(settings):
            raise SettingError(
                f"Invalid value {settings[LISTENER_SECURITY_PROTOCOL_MAP]} for configuration listener.security.protocol.map: it must "
                f"include {name} of controller.listener.names"
            )
