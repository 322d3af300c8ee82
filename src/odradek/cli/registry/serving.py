"""Runs the registry of `odradek registry` until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import gc
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.cli.common.cluster_registry import PREFIX
from odradek.cli.common.service_options import access_settings, peer_tls, tls_files
from odradek.cli.problems import ExitCode
from odradek.registry.leadership import GROUP_DEFAULT, ElectionSettings
from odradek.registry.registry import Rules
from odradek.registry.schemas_topic import TopicSettings
from odradek.registry.serving import RegistrySettings, serving_registry
from odradek.schema.compatibility import CompatibilityLevel
from odradek.schema.formats import parse
from odradek.services.cluster_role import ClusterRole
from odradek.supervisor.ready_output import print_line
from odradek.web.access.audit import connection_settings
from odradek.web.host import HostSettings
from odradek.web.passive import Wait, on_port, serve_by_role
from odradek.web.security_settings import reject_unenforced
from odradek.web.serving import Served, ServerAddress

GROUP_SETTING: Final = "schema.registry.group.id"
# A context also has the settings with which commands call a registry.
_OF_CLIENTS: Final = ("basic.auth.", "bearer.auth.", f"{PREFIX}basic.auth.", f"{PREFIX}bearer.auth.", f"{PREFIX}ssl.")


def run_registry(options: argparse.Namespace, on_serving: Callable[[str], None] | None = None) -> int:
    """Run the registry and return the exit code. If `on_serving` is set, it receives the URL and no startup line is printed.

    Raises:
        NoBrokersAvailable: the cluster is unreachable.
        StartRefused: the address or the topic is invalid.
    """
    used = connection_settings(options.client_settings)
    reject_unenforced(options.client_settings, lambda name: name in used or name.startswith(_OF_CLIENTS))
    group = options.group_id or options.client_settings.get(GROUP_SETTING) or GROUP_DEFAULT
    settings = RegistrySettings(
        topic=TopicSettings(bootstrap=options.bootstrap, topic=options.topic, client=options.client_settings),
        host=HostSettings(
            address=ServerAddress(options.host, options.port),
            tls=tls_files(options),
            allowed_hosts=[*options.allowed_host, options.advertised_host or options.host],
            origins=options.allowed_origin,
            origin_option="--allowed-origin",
            requests_per_second=options.requests_per_second,
        ),
        rules=Rules(level=CompatibilityLevel(options.compatibility)),
        election=ElectionSettings(group=group, host=options.advertised_host, leader_tls=peer_tls(options)),
        access=access_settings(options),
    )
    try:
        asyncio.run(_serve(settings, on_serving))
    finally:
        gc.enable()
    return ExitCode.DONE


async def _serve(settings: RegistrySettings, on_serving: Callable[[str], None] | None) -> None:
    topic, is_announced = settings.topic, False

    def announce(served: Served) -> None:
        nonlocal settings, is_announced
        if is_announced:
            return
        settings, is_announced = replace(settings, host=on_port(settings.host, served.port)), True
        if on_serving is None:
            print_line(f"Odradek serves schemas at {served.url}   topic: {topic.topic} at {topic.bootstrap}   stop: Ctrl-C")
        else:
            on_serving(served.url)

    async def serve(passive_role: ClusterRole | None, wait: Wait) -> None:
        # Most objects created at startup are long-lived, so the garbage collector would only rescan them, now and later.
        gc.disable()
        async with serving_registry(settings, parse, passive_role) as served:
            gc.freeze()
            gc.enable()
            announce(served)
            await wait()

    async with ClusterRole({**topic.client, "bootstrap.servers": topic.bootstrap}) as role:
        await serve_by_role("registry", role, active=partial(serve, None), passive=partial(serve, role))
