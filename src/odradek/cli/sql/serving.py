"""Runs the server of `odradek sql serve` until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from odradek.base.errors import SettingError, StartRefused
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS
from odradek.cli.common.joining_service import check_dependencies, follow_running_server
from odradek.cli.common.service_options import access_settings, context_certificates, tls_files
from odradek.cli.problems import ExitCode
from odradek.cli.sql.dependencies import dependencies_of
from odradek.cli.sql.engine_options import PORT_DEFAULT, context_connect, context_registry, engine_settings, read_settings
from odradek.services.cluster_role import ClusterRole
from odradek.sql.runtime.running.garbage_collection import tuned_garbage_collector
from odradek.sql.runtime.server.settings import ADVERTISED_LISTENER, LISTENERS, SERVICE_ID, SqlSettings
from odradek.sql.serving.rest.serving import ServerOptions, access_client, serving_passive_sql, serving_sql
from odradek.storage.files.descriptors import raise_descriptor_limit
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.runtime.time_sharing import quick_thread_switches
from odradek.supervisor.address_table import psql_url
from odradek.supervisor.announcement import ServerReport
from odradek.supervisor.client_listener import HOST_DEFAULT
from odradek.supervisor.ready_output import print_line
from odradek.web.passive import Wait, serve_by_role
from odradek.web.serving import ServerAddress, TlsFiles

# ksqlDB applies these to its listener too.
_LISTENER_TLS: Final = ("ssl.enabled.protocols", "ssl.cipher.suites")


def run_server(options: argparse.Namespace, on_serving: Callable[[str, str | None], None] | None = None) -> int:
    """Return the exit code. If `on_serving` is set, it receives the addresses and no startup line is printed."""
    raise_descriptor_limit()
    from_file = read_settings(options.file)
    chosen = engine_settings(options, from_file)
    if chosen[BOOTSTRAP_SERVERS] == options.bootstrap:
        chosen = context_registry(options, chosen) | context_connect(options, chosen) | chosen
    settings = SqlSettings(chosen)
    # `odradek up` has planned the access and the dependencies of its own server.
    is_joining, client = on_serving is None, access_client(settings)
    has_peer = is_joining and follow_running_server(options, "sql", client, f"{settings.topic_prefix}_command_topic")
    server, given = server_options(options, settings), {**from_file, **dict(options.set)}
    if server.tls is not None and (names := [name for name in _LISTENER_TLS if given.get(name)]):
        raise SettingError(
            f"{', '.join(names)}: the HTTPS listener does not enforce this. To apply it only to Kafka, add the prefix ksql.streams."
        )
    if is_joining:
        check_dependencies(options, dependencies_of(settings, client), has_peer=has_peer)
    asyncio.run(_serve(settings, server, on_serving))
    return ExitCode.DONE


def server_options(options: argparse.Namespace, settings: SqlSettings) -> ServerOptions:
    """The options override `listeners` and `ksql.advertised.listener`."""
    is_tls, listener = _listener(LISTENERS.name, settings[LISTENERS] or f"http://{HOST_DEFAULT}:{PORT_DEFAULT}")
    tls = tls_files(options)
    if tls is None and is_tls:
        if settings.given.get("ssl.keystore.type", "").upper() != "PEM" or "ssl.keystore.location" not in settings.given:
            raise StartRefused("an https listener needs --tls-certificate, or ssl.keystore.location with ssl.keystore.type=PEM")
        tls = TlsFiles(certificate=settings.given["ssl.keystore.location"], password=settings.given.get("ssl.key.password"))
    advertised = None if not (url := settings[ADVERTISED_LISTENER]) else _listener(ADVERTISED_LISTENER.name, url)[1]
    return ServerOptions(
        address=ServerAddress(options.host or listener.host, listener.port if options.port is None else options.port),
        advertised=HostInfo(options.advertised_host, 0) if options.advertised_host else advertised,
        postgres_port=options.postgres_port,
        postgres_host=options.postgres_host,
        may_move_postgres_port=options.or_free_postgres_port,
        access=access_settings(options),
        allowed_hosts=options.allowed_host,
        tls=tls,
        tls_ca=options.tls_ca,
        loopback_ca=context_certificates(options),
    )


def _listener(name: str, text: str) -> tuple[bool, HostInfo]:
    try:
        url = urlsplit(text)
        if "," in text or url.scheme not in ("http", "https") or not url.hostname or url.port is None:
            raise ValueError(text)
    except ValueError:
        raise SettingError(f"{name}={text} must be one URL such as http://127.0.0.1:8088") from None
    return url.scheme == "https", HostInfo(url.hostname, url.port)


async def _serve(settings: SqlSettings, options: ServerOptions, on_serving: Callable[[str, str | None], None] | None) -> None:
    is_announced = False

    def announce(url: str, postgres_port: int | None) -> None:
        nonlocal options, is_announced
        if is_announced:
            return
        # The next server keeps the free ports that this one chose.
        address = replace(options.address, port=urlsplit(url).port or 0)
        options, is_announced = replace(options, address=address, postgres_port=postgres_port), True
        postgres_url = None
        if postgres_port is not None:
            postgres_url = psql_url(options.postgres_host or urlsplit(url).hostname or HOST_DEFAULT, postgres_port)
        if on_serving is not None:
            on_serving(url, postgres_url)
        else:
            print_line(f"Odradek serves SQL at {ServerReport(url, postgres_url)}   service: {settings[SERVICE_ID]}   stop: Ctrl-C")

    async def active(wait: Wait) -> None:
        async with serving_sql(settings, options) as server:
            stopped = asyncio.ensure_future(wait())
            await asyncio.sleep(0)
            announce(server.url, server.postgres_port)
            with tuned_garbage_collector(), quick_thread_switches():
                await stopped

    async def passive(wait: Wait) -> None:
        async with serving_passive_sql(settings, options, lambda: role.notice("SQL server")) as (url, postgres_port):
            announce(url, postgres_port)
            await wait()

    async with ClusterRole(access_client(settings)) as role:
        await serve_by_role("sql", role, active=active, passive=passive)
