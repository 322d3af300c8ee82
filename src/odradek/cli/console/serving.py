"""Converts the options and saved contexts of `odradek console` to the console's settings, and runs it until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace

from odradek.base.errors import Misuse, SettingError
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, CONNECT_URL, ENVIRONMENT, SQL_URL
from odradek.cli.common.cluster_registry import PREFIX, URL
from odradek.cli.common.context_services import ContextServices
from odradek.cli.common.provided_settings import resolved_settings
from odradek.cli.common.service_options import audit_log, peer_tls, tls_files
from odradek.cli.console.oidc_options import oidc_settings
from odradek.cli.context.store import Contexts, contexts_path, read_contexts
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.core.address import parse_addresses
from odradek.config.client.context_settings import is_of_registry
from odradek.console.serving import serving_console
from odradek.console.settings import ClusterSettings, ConsoleSettings
from odradek.net.loopback import is_loopback
from odradek.net.server_choice import split_urls
from odradek.supervisor.ready_output import print_line
from odradek.web.serving import ServerAddress, stopped_by_signal


def run_console(options: argparse.Namespace, on_serving: Callable[[str], None] | None = None) -> int:
    """Run the console and return the exit code. If `on_serving` is set, it receives the URL and no startup line is printed."""
    asyncio.run(_serve(options, console_settings(options, os.environ), on_serving))
    return ExitCode.DONE


async def _serve(options: argparse.Namespace, settings: ConsoleSettings, on_serving: Callable[[str], None] | None) -> None:
    async with audit_log("console", options, settings.clusters[0].client) as audit, serving_console(settings, audit) as served:
        if on_serving is None:
            url = served.url + settings.base_path
            print_line(f"Odradek console is ready at {url}   cluster: {settings.clusters[0].bootstrap}   stop: Ctrl-C")
        else:
            on_serving(served.url)
        await stopped_by_signal()


def console_settings(options: argparse.Namespace, environment: Mapping[str, str]) -> ConsoleSettings:
    """Raises StartRefused or CommandFailed if the options are invalid."""
    try:
        contexts = read_contexts(contexts_path(environment))
    except CommandFailed:
        if not options.is_cluster_given or options.all_contexts:
            raise
        contexts = Contexts()
    chosen = _chosen_cluster(options, contexts, environment)
    # Saved contexts are personal, so a console that others can reach does not offer them by accident.
    is_personal = is_loopback(options.host) and not options.allowed_host
    others = [
        _other_cluster(name, settings, environment)
        for name in (contexts.body_by_name if is_personal or options.all_contexts else ())
        if name != chosen.name and "/" not in name and (settings := contexts.settings(name)).get(BOOTSTRAP_SERVERS)
    ]
    return ConsoleSettings(
        clusters=[chosen, *others],
        address=ServerAddress(options.host, options.port),
        tls=tls_files(options),
        is_read_only=options.read_only,
        allows_anonymous=options.allow_anonymous,
        allowed_hosts=options.allowed_host,
        base_path=options.base_path.rstrip("/"),
    )


def _other_cluster(name: str, settings: Mapping[str, str], environment: Mapping[str, str]) -> ClusterSettings:
    # One context with an unset variable must not stop the console. Its pages report the error if they need that setting.
    with suppress(SettingError):
        settings = resolved_settings(settings, environment)
    return _cluster(name, settings[BOOTSTRAP_SERVERS], settings, context=name)


def _chosen_cluster(options: argparse.Namespace, contexts: Contexts, environment: Mapping[str, str]) -> ClusterSettings:
    wanted = options.context or (None if options.is_cluster_given else environment.get(ENVIRONMENT) or contexts.current)
    context = contexts.spelt(wanted) if wanted else None
    given = parse_assignments(options.set, option="--set")
    oidc = {name: given.pop(name) for name in list(given) if name.startswith("oidc.")}
    try:
        first = parse_addresses(options.bootstrap)[0]
    except Misuse as error:
        raise CommandFailed(f"--bootstrap: {error}", code=ExitCode.WRONG_USAGE) from error
    name = context or ("local" if is_loopback(first.host) else first.host)
    if context is None and contexts.spelt(name) is not None:
        name = f"{first.host}-{first.port}"
    cluster = _cluster(name, options.bootstrap, {**options.context_settings, **options.client_settings, **given}, context=context)
    if unused := given.keys() - cluster.connection_settings.keys() - {"sasl.mechanism"}:
        help_line = "it takes security.protocol, sasl.mechanism, ssl.* and oidc.*; users enter their credentials in the browser"
        raise CommandFailed(f"the console does not use the setting {min(unused)}", help_line=help_line, code=ExitCode.WRONG_USAGE)
    if options.registry is not None and options.registry != cluster.registry:
        # Saved credentials are used only for the address that they were saved with.
        cluster = replace(cluster, registry=options.registry, registry_client={})
    peer_tls(options)
    services_ca = None if options.tls_ca is None else str(options.tls_ca)
    return replace(
        cluster,
        connect=options.connect or cluster.connect,
        sql=options.sql or cluster.sql,
        oidc=oidc_settings(oidc, environment) if oidc else None,
        streams=options.streams,
        mirrors=options.mirror,
        services_ca=services_ca,
    )


def _cluster(name: str, bootstrap: str, settings: Mapping[str, str], *, context: str | None) -> ClusterSettings:
    urls = [one.strip() for one in settings.get(URL, "").split(",") if one.strip()]
    return ClusterSettings(
        name=name,
        bootstrap=bootstrap,
        context=context,
        client={key: value for key, value in settings.items() if not is_of_registry(key)},
        registry=",".join(url if "://" in url else f"http://{url}" for url in urls) or None,
        connect=_saved_url(settings, CONNECT_URL),
        services_certificates=_certificates(settings),
        sql=_saved_url(settings, SQL_URL),
        registry_client={
            key.removeprefix(PREFIX) if ".auth." in key else key: value
            for key, value in settings.items()
            if is_of_registry(key) and key != URL
        },
    )


def _saved_url(settings: Mapping[str, str], name: str) -> str | None:
    url = settings.get(name) or None
    return url and ",".join(split_urls(url))


def _certificates(settings: Mapping[str, str]) -> str | None:
    services = ContextServices(argparse.Namespace(context_settings=settings))
    try:
        return next(filter(None, (services.certificates(name, settings.get(name, "")) for name in (URL, CONNECT_URL, SQL_URL))), None)
    except SettingError:
        # One broken context must not stop the console. Its pages report the error when they connect.
        return None
