"""`odradek config describe`: shows a resource's settings and the source of each value (`kafka-configs --describe`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, failed, glance, listing
from odradek.cli.config.arguments import add_resource_arguments, resources_of, text_of
from odradek.client.admin.cluster_view import ClusterView
from odradek.client.admin.core.config_calls import Resource
from odradek.config.resource_type import ConfigSource, ResourceType

_COLUMNS: Final = ("resource", "setting", "value", "source")
_OWN_SOURCE: Final = {
    ResourceType.TOPIC: ConfigSource.TOPIC,
    ResourceType.BROKER: ConfigSource.DYNAMIC_BROKER,
    ResourceType.BROKER_LOGGER: ConfigSource.DYNAMIC_BROKER_LOGGER,
    ResourceType.CLIENT_METRICS: ConfigSource.CLIENT_METRICS,
    ResourceType.GROUP: ConfigSource.GROUP,
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_resource_arguments(parser)
    parser.add_argument("--all", action="store_true", help="include inherited and default values")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    resources = resources_of(options)

    async def report(cluster: ClusterView) -> Report:
        outcomes = await cluster.describe_settings(resources)
        rows: list[dict[str, object]] = [
            {
                "resource": text_of(resource),
                "setting": name,
                "value": "[hidden]" if setting.is_sensitive else setting.value,
                "source": setting.source.name.lower().replace("_", " "),
            }
            for resource in resources
            for name, setting in sorted(outcomes.done.get(resource, {}).items())
            if options.all or setting.source is _own_source(resource)
        ]
        none = f"{', '.join(map(text_of, resources))} has no overrides; --all shows every setting"
        shown = Report() if outcomes.refused and not rows else listing(options.output, _COLUMNS, rows, none=none)
        shown.failures = [failed(f"cannot describe {text_of(one)}", error) for one, error in outcomes.refused.items()]
        shown.done_count = len(outcomes.done)
        return shown

    return glance(options, report)


def _own_source(resource: Resource) -> ConfigSource:
    """Return the config source of this resource's overrides. Values from any other source are inherited."""
    is_default = resource.kind is ResourceType.BROKER and not resource.name
    return ConfigSource.DYNAMIC_DEFAULT_BROKER if is_default else _OWN_SOURCE[resource.kind]
