"""What a SQL server needs before it may take work from the others."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Mapping
from functools import partial
from http.client import HTTPException
from urllib.parse import urlsplit

from odradek.cli.common.joining_service import ANY_NAME, PROBE_S, Dependencies, Permission, Problem, registry_problem
from odradek.net.http_client import HttpClient
from odradek.net.server_choice import choose_server
from odradek.security.acl import AclOperation, ResourceKind
from odradek.sql.runtime.server.connectors import connect_tls
from odradek.sql.runtime.server.settings import CONNECT_URL, REGISTRY_URL, SqlSettings, hidden


def dependencies_of(settings: SqlSettings, client: Mapping[str, str]) -> Dependencies:
    prefix = f"{settings.topic_prefix}query_"
    permissions = [
        Permission(AclOperation.READ, ResourceKind.GROUP, prefix + ANY_NAME, f"the groups {prefix}*"),
        Permission(AclOperation.WRITE, ResourceKind.TRANSACTIONAL_ID, prefix + ANY_NAME, f"the transactional ids {prefix}*"),
    ]
    topic_operations = (AclOperation.READ, AclOperation.WRITE, AclOperation.CREATE)
    permissions += [Permission(operation, ResourceKind.TOPIC, prefix + ANY_NAME, f"the topics {prefix}*") for operation in topic_operations]
    probes: list[Callable[[], Problem | None]] = []
    if url := settings[REGISTRY_URL]:
        probes.append(partial(registry_problem, settings.registry | {"schema.registry.url": url}))
        permissions.append(Permission(AclOperation.CREATE_TOKENS, ResourceKind.USER, f"User:{ANY_NAME}", "the owners of queries"))
    if CONNECT_URL.name in settings.given:
        probes.append(partial(_connect_problem, settings))
    return Dependencies(client=client, is_peer_group=lambda group: group.startswith(prefix), probes=probes, permissions=permissions)


def _connect_problem(settings: SqlSettings) -> Problem | None:
    """Any response suffices, because connector statements use their callers' credentials."""
    url = settings[CONNECT_URL]
    try:
        address = urlsplit(choose_server(url, connect_tls(settings)))
        is_tls = address.scheme == "https"
        client = HttpClient(address.hostname or "", address.port, is_tls=is_tls, timeout_s=PROBE_S, tls=connect_tls(settings))
        client.request("GET", f"{address.path.rstrip('/')}/livez", None, {})
    except ssl.SSLCertVerificationError as error:
        return Problem(f"the certificate of the Connect worker at {hidden('', url)} is not accepted: {error.verify_message}")
    except (OSError, HTTPException, ValueError) as error:
        return Problem(f"the Connect worker at {hidden('', url)} is not available: {error}", may_pass=True)
    return None
