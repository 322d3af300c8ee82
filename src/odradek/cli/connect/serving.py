"""Runs the worker of `odradek connect run` until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import gc
import os
import sys
import threading
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from odradek.cli.common.cluster_registry import PREFIX, URL, registry_settings
from odradek.cli.common.joining_service import check_dependencies, follow_running_server
from odradek.cli.common.service_options import access_settings, context_certificates
from odradek.cli.connect.connector_file import ConnectorFile, read_configuration, read_connector_file
from odradek.cli.connect.dependencies import dependencies_of
from odradek.cli.connect.listener import listener_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.client.context_settings import is_of_registry
from odradek.connect.client_settings import ClientSettings
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.settings import settings_from
from odradek.connect.serving import ServingWorker, WorkerPlan, serving_worker
from odradek.connect.worker.recent_logs import THREAD_PREFIX
from odradek.net.default_tls import default_context
from odradek.services.cluster_role import ClusterRole
from odradek.supervisor.ready_output import print_line
from odradek.web.passive import Wait, on_port, serve_by_role, serving_passive
from odradek.web.refusal import HttpRefusal

OFFSETS_FILE: Final = "offset.storage.file.filename"
OFFSETS_FILE_DEFAULT: Final = "connect.offsets"
GROUP: Final = "group.id"
# The GC threshold for generation 0. Records are allocated by the thousand, so Python's default of 700 would scan each several times and
# free nothing.
YOUNG_OBJECTS: Final = 20_000


def run_worker(options: argparse.Namespace, on_serving: Callable[[str], None] | None = None) -> int:
    """Run the worker and return the exit code. If `on_serving` is set, it receives the URL and no startup line is printed.

    Raises:
        CommandFailed: a file cannot be read.
        NoBrokersAvailable: the cluster is unreachable.
        StartRefused: the address, a setting or a topic is invalid.
    """
    connectors = [read_connector_file(path) for path in options.connectors]
    config = _config(options)
    # A `group.id` selects distributed mode. Without it, connector files or an offsets file select standalone mode (connect-standalone).
    is_alone = GROUP not in config and (bool(connectors) or OFFSETS_FILE in config)
    if is_alone:
        config.setdefault(OFFSETS_FILE, OFFSETS_FILE_DEFAULT)
    resolved = ConfigProviders.of(config).resolved(config)
    host, peer_tls = listener_of(options, resolved)
    # `odradek up` has planned the access and the dependencies of its own worker.
    if on_serving is None and not is_alone:
        settings = settings_from(WorkerSettings, resolved)
        has_peer = follow_running_server(options, "connect", resolved, settings.config_storage_topic)
        check_dependencies(options, dependencies_of(settings, resolved), has_peer=has_peer)
        if has_peer and peer_tls is None and (certificates := context_certificates(options)):
            peer_tls = default_context()
            peer_tls.load_verify_locations(cadata=certificates)
    plan = WorkerPlan(config=config, host=host, is_alone=is_alone, access=access_settings(options), peer_tls=peer_tls)
    try:
        asyncio.run(_serve(plan, connectors, on_serving))
    finally:
        gc.enable()
    if any(thread.name.startswith(THREAD_PREFIX) for thread in threading.enumerate()):
        # A hung task was abandoned, and a normal exit would wait for its work.
        sys.stdout.flush()
        os._exit(ExitCode.DONE)
    return ExitCode.DONE


def _config(options: argparse.Namespace) -> dict[str, str]:
    """Return the settings of the worker's file, overridden by the command line."""
    config = {} if options.config is None else read_configuration(options.config)
    for one in options.set:
        name, equals, value = one.partition("=")
        if not equals:
            raise CommandFailed(f"--set {one} has no value", help_line="write it as --set NAME=VALUE", code=ExitCode.WRONG_USAGE)
        config[name.strip()] = value
    chosen = {"bootstrap.servers": options.bootstrap, **options.client_settings}
    if options.config is None or options.is_cluster_given:
        own_registry = {name: text for name, text in config.items() if is_of_registry(name)}
        if own_registry.get(URL, chosen.get(URL)) != chosen.get(URL):
            # The context's saved registry settings belong to its own registry.
            chosen = {name: text for name, text in chosen.items() if not is_of_registry(name)}
        return _with_context_registry(options, config | chosen)
    # The context's credentials go only to the context's cluster, and do not mix with the file's.
    has_own_cluster = config.get("bootstrap.servers", options.bootstrap) != options.bootstrap
    has_own_login = "security.protocol" in config and not config.keys().isdisjoint(("sasl.jaas.config", "sasl.username"))
    if has_own_cluster or has_own_login:
        return {"bootstrap.servers": options.bootstrap} | config
    return _with_context_registry(options, chosen | config)


def _with_context_registry(options: argparse.Namespace, config: dict[str, str]) -> dict[str, str]:
    """Add the context's CA and login for the context's registry, unless the worker has its own."""
    own = {name: text for name, text in config.items() if is_of_registry(name)}
    added = registry_settings(options, config.get(URL), own)
    return {PREFIX + name.removeprefix(PREFIX): text for name, text in added.items() if name not in own} | config


async def _serve(plan: WorkerPlan, files: list[ConnectorFile], on_serving: Callable[[str], None] | None) -> None:
    providers = ConfigProviders.of(plan.config)
    config = providers.resolved(plan.config)
    is_announced = False

    def announce(url: str, port: int, detail: str) -> None:
        nonlocal plan, is_announced
        if is_announced:
            return
        plan, is_announced = replace(plan, host=on_port(plan.host, port)), True
        if on_serving is None:
            print_line(f"Odradek moves data at {url}   cluster: {plan.config['bootstrap.servers']}   {detail}   stop: Ctrl-C")
        else:
            on_serving(url)

    async def active(wait: Wait) -> None:
        # As in the registry: objects created at startup are long-lived, so the garbage collector need not scan them.
        gc.disable()
        async with serving_worker(replace(plan, standby_status=lambda: role.status), Catalog.installed()) as worker:
            gc.freeze()
            gc.set_threshold(YOUNG_OBJECTS, *gc.get_threshold()[1:])
            gc.enable()
            for file in files:
                await _create(worker, file)
            announce(worker.url, worker.port, "connectors are not persisted" if plan.is_alone else f"group: {worker.group}")
            stopped = asyncio.ensure_future(wait())
            await asyncio.wait([stopped, worker.ended], return_when=asyncio.FIRST_COMPLETED)
            stopped.cancel()
            if worker.ended.done():
                worker.ended.result()

    async def passive(wait: Wait) -> None:
        gc.enable()
        async with serving_passive("connect", lambda: role.notice("Connect worker"), plan.host, plan.access, config) as served:
            announce(served.url, served.port, "passive")
            await wait()

    async with ClusterRole(ClientSettings(config, providers=providers).admin()) as role:
        await role.wait_for_standbys()
        await serve_by_role("connect", role, active=active, passive=passive)


async def _create(worker: ServingWorker, file: ConnectorFile) -> None:
    try:
        await worker.connectors.put(file.name, file.config)
    except HttpRefusal as refusal:
        first, *rest = refusal.message.partition("\nYou can also find")[0].split("\n")
        raise CommandFailed(f"the connector {file.name} was not created: {first}", why="\n        ".join(rest) or None) from refusal
