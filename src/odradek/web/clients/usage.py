"""Requests from the registry, Connect and SQL which topics and groups they use."""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections.abc import Collection, Mapping
from http import HTTPStatus
from http.client import HTTPException
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.core.address import parse_addresses
from odradek.config.client.context_settings import BOOTSTRAP_SERVERS, CONNECT_URL, REGISTRY_URL, SQL_URL
from odradek.net.http_client import HttpClient
from odradek.net.loopback import is_loopback
from odradek.net.server_choice import choose_server
from odradek.services.core.usage import USAGE_PATH, Usage, Use, parse_uses
from odradek.web.access.access import basic_authorization
from odradek.web.clients.context import DEFAULT_PORTS, ServiceContext

SETTING_BY_SERVICE: Final = {"registry": REGISTRY_URL, "connect": CONNECT_URL, "sql": SQL_URL}
# The topics which show that a cluster has a service.
STATE_TOPIC_BY_SERVICE: Final = {"registry": "_schemas", "connect": "connect-configs", "sql": "_confluent-ksql-.*_command_topic"}
# In place of a URL: the cluster lacks the service, or SQL runs in the command's process.
NONE: Final = "none"
LOCAL: Final = "local"
TIMEOUT_S: Final = 10.0


def default_url(bootstrap: str, service: str) -> str | None:
    """The default ports serve only the default cluster."""
    first = parse_addresses(bootstrap)[0]
    is_default = is_loopback(first.host) and first.port == DEFAULT_PORTS[BOOTSTRAP_SERVERS]
    return f"http://127.0.0.1:{DEFAULT_PORTS[SETTING_BY_SERVICE[service]]}" if is_default else None


async def reported_usage(
    admin: AdminClient, bootstrap: str, context: Mapping[str, str], given_urls: Mapping[str, str | None]
) -> tuple[Usage, list[str]]:
    """Return what the known services report, and a note for each that could not be reached. Raises ClientError.

    `given_urls` override the URLs of `context` by service.
    """
    context = {BOOTSTRAP_SERVERS: bootstrap, **context}
    cluster = await admin.describe_topics(None)
    usage, notes = Usage(), []
    for service in SETTING_BY_SERVICE:
        if (urls := _urls(bootstrap, context, service, given_urls.get(service), cluster.topics)) is None:
            continue
        try:
            cluster_id = (await admin.describe_cluster()).cluster_id
            usage.add(await asyncio.to_thread(_request, context, service, urls, cluster_id))
        except (OSError, HTTPException, ValueError) as error:
            notes.append(f"the service `{service}` did not report its topics, so they are guessed: {error}")
    return usage, notes


async def usage_before_change(
    admin: AdminClient, bootstrap: str, context: Mapping[str, str], given_urls: Mapping[str, str | None]
) -> tuple[Usage, list[str]]:
    """Like `reported_usage`, with a note if the cluster has SQL at an unknown address. The topics of its views cannot be guessed."""
    usage, notes = await reported_usage(admin, bootstrap, context, given_urls)
    topics = (await admin.describe_topics(None)).topics
    url = given_urls.get("sql") or _urls(bootstrap, {BOOTSTRAP_SERVERS: bootstrap, **context}, "sql", None, topics)
    if url is None and _has_state_topic("sql", topics):
        notes.append(f"the SQL server's address is not known, so its views and queries are not protected; use a context with {SQL_URL}")
    return usage, notes


def _has_state_topic(service: str, topics: Collection[str]) -> bool:
    return any(re.fullmatch(STATE_TOPIC_BY_SERVICE[service], name) for name in topics)


def _urls(bootstrap: str, context: Mapping[str, str], service: str, given: str | None, topics: Collection[str]) -> str | None:
    if given:
        return None if given in (NONE, LOCAL) else given
    setting = SETTING_BY_SERVICE[service]
    if not _has_state_topic(service, topics) and setting not in context:
        return None
    return ServiceContext(context).url(setting) or default_url(bootstrap, service)


def _request(context: Mapping[str, str], service: str, url: str, cluster_id: str | None) -> list[Use]:
    document = usage_document(context, service, url)
    return [] if document is None else parse_uses(document, cluster_id)


def usage_document(context: Mapping[str, str], service: str, urls: str) -> Any:
    """A service's response, or None if it lacks the route. Raises OSError, HTTPException or ValueError."""
    services, setting = ServiceContext(context), SETTING_BY_SERVICE[service]
    url = choose_server(urls, services.tls(setting, urls))
    address = urlsplit(url)
    headers = {"Accept": "application/json"}
    if (authorization := authorization_for(services, service, url)) is not None:
        headers["Authorization"] = authorization

    tls = services.tls(setting, url)
    client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=TIMEOUT_S, tls=tls)
    status, _, body = client.request("GET", address.path.rstrip("/") + USAGE_PATH, None, headers)
    # Other implementations and earlier releases lack the route.
    if status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
        return None
    if status != HTTPStatus.OK:
        raise HTTPException(f"HTTP status {status}")
    return json.loads(body)


def authorization_for(services: ServiceContext, service: str, url: str) -> str | None:
    """The Authorization header for one URL: from its own credentials, the service's token variable, or the context."""
    address = urlsplit(url)
    if address.username:
        return basic_authorization(unquote(address.username), unquote(address.password or ""))
    if token := os.environ.get(f"ODRADEK_{service.upper()}_TOKEN", "").strip():
        return f"Bearer {token}"
    if (login := services.login(SETTING_BY_SERVICE[service], url)) is None:
        return None
    user, secret = login
    return basic_authorization(user, secret) if user else f"Bearer {secret}"
