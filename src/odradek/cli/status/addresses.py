"""Finds the services of a command's cluster: at the URLs of its context, or else where `odradek up --all` puts them by default.

    service_locators("127.0.0.1:9092", {})      # the registry at http://127.0.0.1:8081, Connect at 8083, and so on

`ServiceContext` decides which URL gets the context's login. The console and the REST proxy are only probed, which needs none.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from odradek.config.client.context_settings import BOOTSTRAP_SERVERS
from odradek.health.readings import Locator
from odradek.health.servers import CONNECT, CONSOLE, REGISTRY, REST, SQL, Server, Service, ServiceKind, in_daemon_thread
from odradek.net.server_choice import split_urls
from odradek.supervisor import server_kinds
from odradek.web.clients.context import ServiceContext
from odradek.web.clients.usage import SETTING_BY_SERVICE, authorization_for, default_url

_PROBED_PORTS: Final = {CONSOLE.name: server_kinds.CONSOLE.port_default, REST.name: server_kinds.REST.port_default}


def service_locators(bootstrap: str, context: Mapping[str, str]) -> list[tuple[ServiceKind, Locator]]:
    saved = {BOOTSTRAP_SERVERS: bootstrap, **context}
    services = ServiceContext(saved)

    async def locate(kind: ServiceKind) -> Service:
        # This can read certificates, and probe whether a port has TLS.
        find = _probed if kind.name in _PROBED_PORTS else _of_context
        return await in_daemon_thread(lambda: find(kind, services, saved))

    return [(kind, partial(locate, kind)) for kind in (REGISTRY, CONNECT, SQL, CONSOLE, REST)]


def _of_context(kind: ServiceKind, services: ServiceContext, saved: Mapping[str, str]) -> Service:
    setting = SETTING_BY_SERVICE[kind.name]
    urls = services.url(setting) or default_url(saved[BOOTSTRAP_SERVERS], kind.name)
    servers = [
        Server(url, services.tls(setting, url), authorization_for(services, kind.name, url)) for url in split_urls(urls or "") if urls
    ]
    return Service(kind, servers, is_guessed=setting not in saved)


def _probed(kind: ServiceKind, services: ServiceContext, saved: Mapping[str, str]) -> Service:
    """A context has no URL for these, so only the default cluster on this machine has them."""
    if default_url(saved[BOOTSTRAP_SERVERS], REGISTRY.name) is None:
        return Service(kind, [], is_guessed=True)
    tls = services.generated_tls()
    url = f"{'http' if tls is None else 'https'}://127.0.0.1:{_PROBED_PORTS[kind.name]}"
    return Service(kind, [Server(url, tls)], is_guessed=True)
