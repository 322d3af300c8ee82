"""The services that the overview checks: only those in the console's settings, with the signed-in user's credentials."""

from __future__ import annotations

import ssl
from functools import partial

from odradek.console.settings import ClusterSettings
from odradek.health.readings import Locator
from odradek.health.servers import CONNECT, MIRROR, REGISTRY, SQL, STREAMS, Server, Service, ServiceKind
from odradek.net.server_choice import split_urls


def service_locators(cluster: ClusterSettings, tls: ssl.SSLContext, authorization: str | None) -> list[tuple[ServiceKind, Locator]]:
    async def locate(kind: ServiceKind, urls: str) -> Service:
        return Service(kind, [Server(url, tls, authorization) for url in split_urls(urls)])

    configured = [
        (REGISTRY, cluster.registry),
        (CONNECT, cluster.connect),
        (SQL, cluster.sql),
        *((STREAMS, url) for url in cluster.streams),
        *((MIRROR, url) for url in cluster.mirrors),
    ]
    return [(kind, partial(locate, kind, urls)) for kind, urls in configured if urls]
