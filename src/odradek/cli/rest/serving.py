"""Converts the options and the context of `odradek rest` to the proxy's settings, and runs it until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import gc
import logging
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial

from odradek.base.errors import Misuse, SettingError, StartRefused
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.cluster_registry import URL, is_of_registry
from odradek.cli.node.companion_choice import REST
from odradek.cli.node.run import print_line
from odradek.cli.problems import ExitCode
from odradek.net.loopback import is_loopback
from odradek.rest.callers import Callers
from odradek.rest.serving import serving_rest
from odradek.rest.settings import ProxySettings, is_connection_setting
from odradek.storage.files.descriptors import raise_descriptor_limit
from odradek.web.serving import ServerAddress, TlsFiles, stopped_by_signal

log = logging.getLogger("odradek.rest")


def run_proxy(options: argparse.Namespace, on_serving: Callable[[str], None] | None = None) -> int:
    """Run the proxy and return the exit code. If `on_serving` is set, it receives the URL and no startup line is printed."""
    raise_descriptor_limit()
    asyncio.run(_serve(options, proxy_settings(options), on_serving))
    return ExitCode.DONE


def proxy_settings(options: argparse.Namespace) -> ProxySettings:
    """Raises StartRefused if the options are invalid, or would expose the cluster."""
    if options.tls_key is not None and options.tls_certificate is None:
        raise StartRefused("--tls-key needs --tls-certificate")
    context, given = options.client_settings, parse_assignments(options.set, option="--set")
    for name, value in ((URL, options.registry), ("schema.registry.ssl.truststore.location", options.tls_ca)):
        if value is not None and given.setdefault(name, str(value)) != str(value):
            raise SettingError(f"--set {name} contradicts --registry or --tls-ca")
    # Saved credentials are used only for the address that they were saved with.
    is_saved_registry = URL in context and given.get(URL, context[URL]) == context[URL]
    saved = {name: one for name, one in context.items() if is_connection_setting(name) or (is_saved_registry and is_of_registry(name))}
    try:
        settings = ProxySettings(options.bootstrap, saved | given)
    except Misuse as error:
        raise SettingError(str(error)) from error
    if not settings.has_sasl and not options.allow_anonymous:
        if not is_loopback(options.host):
            raise SettingError("the proxy would open a cluster without SASL to the network; listen on 127.0.0.1, or add --allow-anonymous")
        if settings.client.keys() & {"ssl.keystore.location", "ssl.keystore.key"}:
            raise SettingError("all callers would share the proxy's client certificate; use a SASL listener, or add --allow-anonymous")
    return settings


async def _serve(options: argparse.Namespace, settings: ProxySettings, on_serving: Callable[[str], None] | None) -> None:
    key = None if options.tls_key is None else str(options.tls_key)
    tls = None if options.tls_certificate is None else TlsFiles(certificate=str(options.tls_certificate), key=key)
    serving_at = partial(serving_rest, Callers(settings), tls=tls, allowed_hosts=[options.host, *options.allowed_host])
    async with AsyncExitStack() as stack:
        try:
            served = await stack.enter_async_context(serving_at(ServerAddress(options.host, options.port)))
        except StartRefused as error:
            if not options.or_free_port:
                raise
            served = await stack.enter_async_context(serving_at(ServerAddress(options.host, 0)))
            log.warning(f"the {REST.title} uses another port; give its clients the address printed below", extra={"reason": str(error)})
        gc.freeze()
        if on_serving is None:
            registry = "" if settings.registry_urls else "   schemas: not used without --registry"
            print_line(f"Odradek REST proxy is ready at {served.url}   cluster: {settings.bootstrap}{registry}   stop: Ctrl-C")
        else:
            on_serving(served.url)
        await stopped_by_signal()
