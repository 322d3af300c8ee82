"""The resource arguments of `odradek config`: `topic orders`, `broker 1`, `group readers`, or `broker` for the cluster default."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import Final

from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.core.config_calls import Resource
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType

KINDS: Final[Mapping[str, ResourceType]] = {
    "topic": ResourceType.TOPIC,
    "broker": ResourceType.BROKER,
    "broker-logger": ResourceType.BROKER_LOGGER,
    "group": ResourceType.GROUP,
    "client-metrics": ResourceType.CLIENT_METRICS,
}


def add_resource_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("kind", metavar="KIND", choices=tuple(KINDS), help=", ".join(KINDS))
    parser.add_argument("names", metavar="NAME", nargs="*", help="one or more; `broker` without a name means the cluster-wide default")


def resources_of(options: argparse.Namespace) -> list[Resource]:
    """Return the resources that the options name.

    Raises:
        CommandFailed: no resource is named, or a broker id is not a number.
    """
    kind = KINDS[options.kind]
    if not options.names and kind is ResourceType.BROKER:
        return [Resource(kind, CLUSTER_DEFAULT)]
    if not options.names:
        raise CommandFailed(f"specify at least one {options.kind}", code=ExitCode.WRONG_USAGE)
    for name in options.names:
        if kind in (ResourceType.BROKER, ResourceType.BROKER_LOGGER) and not (name.isascii() and name.isdecimal()):
            raise CommandFailed(f"{name!r} is not a broker id", help_line="odradek broker list", code=ExitCode.WRONG_USAGE)
    return [Resource(kind, name) for name in dict.fromkeys(options.names)]


def text_of(resource: Resource) -> str:
    """Format a resource for display."""
    kind = next(name for name, kind in KINDS.items() if kind is resource.kind)
    return f"{kind} {resource.name}" if resource.name != CLUSTER_DEFAULT else "all brokers"
