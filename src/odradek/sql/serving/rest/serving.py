"""Runs an engine with its HTTP API, and optionally the PostgreSQL protocol."""

from __future__ import annotations

import logging
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from odradek.base.errors import StartRefused
from odradek.config.value_text import given_text
from odradek.net.default_tls import default_context
from odradek.net.loopback import is_loopback
from odradek.net.renewing_tls import RenewingContext
from odradek.services.state_replicas import REPLICAS_CHECK_S, StateReplicas
from odradek.sql.runtime.running.peers import Peers
from odradek.sql.runtime.server.settings import (
    ACCESS_VALIDATOR,
    ALLOWED_HEADERS,
    ALLOWED_METHODS,
    ALLOWED_ORIGINS,
    AUTHENTICATION,
    CONNECTIONS_MAX,
    USER_PERCENT_MAX,
    SqlSettings,
)
from odradek.sql.serving.rest.application import Application
from odradek.sql.serving.rest.exchange import DELIMITED, KSQL_JSON, PROTOBUF
from odradek.sql.serving.sessions.engine import Engine
from odradek.streams.assignment.task_id import HostInfo
from odradek.web.access.settings import AccessSettings, open_access
from odradek.web.host import ORIGIN_HEADERS, Host, HostSettings
from odradek.web.http2_serving import serving_http2
from odradek.web.negotiation import JSON_TYPE, MediaTypes
from odradek.web.passive import serving_passive
from odradek.web.periodic import repeating
from odradek.web.security_settings import reject_unenforced
from odradek.web.serving import ServerAddress, TlsFiles, bound_sockets
from odradek.web.start_gate import StartGate

log = logging.getLogger("odradek.sql")

# These select how credentials are found, and restrict nothing.
_HARMLESS: Final = ("authentication.realm", "ksql.connect.basic.auth.credentials.source")
_WILDCARDS: Final = ("0.0.0.0", "::", "", "*")


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOptions:
    """`advertised` is where the other servers reach this one, and its port 0 means the bound port. `tls_ca` verifies them."""

    address: ServerAddress
    advertised: HostInfo | None = None
    postgres_port: int | None = None
    # The default is the host of `address`.
    postgres_host: str | None = None
    # Whether a free port replaces `postgres_port` if that is in use.
    may_move_postgres_port: bool = False
    access: AccessSettings = field(default_factory=AccessSettings)
    allowed_hosts: Sequence[str] = ()
    tls: TlsFiles | None = None
    tls_ca: Path | None = None
    # More CAs as PEM, which verify only servers on this machine.
    loopback_ca: str = ""


@dataclass(frozen=True, slots=True)
class SqlServer:
    engine: Engine
    url: str
    postgres_port: int | None


@asynccontextmanager
async def serving_sql(settings: SqlSettings, options: ServerOptions) -> AsyncIterator[SqlServer]:
    """Serve for the duration of the block. Raises StartRefused, and ClientError if the cluster is unreachable."""
    _check_security_settings(settings, options)
    _check_authentication(settings, options)
    async with AsyncExitStack() as stack:
        sockets = [stack.enter_context(one) for one in bound_sockets(options.address)]
        access = await stack.enter_async_context(open_access("sql", options.access, access_client(settings)))
        peers = _peers(options, sockets[0].getsockname()[1])
        names = [peers.endpoint.host, *options.allowed_hosts]
        hosting = HostSettings(
            address=options.address,
            tls=options.tls,
            allowed_hosts=names,
            origins=settings[ALLOWED_ORIGINS],
            origin_methods=[one.upper() for one in settings[ALLOWED_METHODS]] or ["*"],
            origin_headers=settings[ALLOWED_HEADERS] or ORIGIN_HEADERS,
        )
        engine = Engine(settings, peers, access)
        application = Application(engine)
        gate = StartGate(Host(application, hosting, access))
        # The listener opens first for the probes, and also closes first.
        services = await stack.enter_async_context(AsyncExitStack())
        served = await stack.enter_async_context(serving_http2(gate, hosting, sockets, logging.getLogger(__name__)))
        stack.callback(gate.close)
        await services.enter_async_context(engine)
        services.push_async_callback(application.subscriptions.close)
        await services.enter_async_context(repeating(_state_replicas(engine).complete, REPLICAS_CHECK_S))
        postgres_port = None
        if options.postgres_port is not None:
            from odradek.sql.serving.postgres.server import serving_postgres

            sessions = partial(engine.session, shows_tombstones=False)
            serving_at = partial(
                serving_postgres,
                sessions,
                access=access,
                tls=options.tls,
                connections_max=settings[CONNECTIONS_MAX],
                user_percent_max=settings[USER_PERCENT_MAX],
            )
            postgres_port = await _open_postgres_port(services, serving_at, options)
        gate.open()
        stack.callback(engine.services.activity.stop_all)
        yield SqlServer(engine, served.url, postgres_port)


@asynccontextmanager
async def serving_passive_sql(
    settings: SqlSettings, options: ServerOptions, message: Callable[[], str]
) -> AsyncIterator[tuple[str, int | None]]:
    """Reject all clients with `message` during the block. Yields the URL and the PostgreSQL port, and raises as `serving_sql` does."""
    _check_security_settings(settings, options)
    _check_authentication(settings, options)
    names = [*options.allowed_hosts, *([] if options.advertised is None else [options.advertised.host])]
    host = HostSettings(address=options.address, tls=options.tls, allowed_hosts=names)
    media_types = MediaTypes((JSON_TYPE, KSQL_JSON, DELIMITED, PROTOBUF))
    async with AsyncExitStack() as stack:
        served = await stack.enter_async_context(
            serving_passive("sql", message, host, options.access, access_client(settings), media_types)
        )
        postgres_port = None
        if options.postgres_port is not None:
            from odradek.sql.serving.postgres.passive_server import rejecting_postgres

            postgres_port = await _open_postgres_port(stack, partial(rejecting_postgres, tls=options.tls, message=message), options)
        yield served.url, postgres_port


async def _open_postgres_port(
    stack: AsyncExitStack, serving_at: Callable[[ServerAddress], AbstractAsyncContextManager[int]], options: ServerOptions
) -> int:
    host = options.postgres_host or options.address.host
    try:
        return await stack.enter_async_context(serving_at(ServerAddress(host, options.postgres_port or 0)))
    except StartRefused as error:
        if not options.may_move_postgres_port:
            raise
        port = await stack.enter_async_context(serving_at(ServerAddress(host, 0)))
        log.warning("the PostgreSQL listener uses another port; give its clients the address printed below", extra={"reason": str(error)})
        return port


def _state_replicas(engine: Engine) -> StateReplicas:
    services = engine.services
    topics = services.commands.topic, services.plans.topic, services.summaries.topic, engine.settings.peer_topic
    return StateReplicas(services.cluster.admin, dict.fromkeys(topics, services.cluster.intended_replicas))


def access_client(settings: SqlSettings) -> dict[str, str]:
    """The server's own Kafka address and credentials."""
    admin = settings.validated_streams.admin("odradek-sql")
    return {name: given_text(name, value) for name, value in admin.items() if value is not None}


def _check_security_settings(settings: SqlSettings, options: ServerOptions) -> None:
    """`SqlSettings` has rejected the unknown and unsupported names."""
    ignored = {name: settings.given[name] for name in settings.without_effect}

    def is_harmless(name: str) -> bool:
        return name in _HARMLESS or ignored[name].lower() == "false" or all("License" in one for one in ignored[name].split(","))

    reject_unenforced(settings.given, lambda name: name not in ignored or is_harmless(name))
    if settings[ACCESS_VALIDATOR].lower() != "off" and not options.access.has_acls:
        raise StartRefused(f"ksql.access.validator.enable={settings[ACCESS_VALIDATOR]} needs --kafka-acls")


def _check_authentication(settings: SqlSettings, options: ServerOptions) -> None:
    if options.postgres_port is not None and settings.given.get("ksql.queries.file"):
        raise StartRefused("a headless server accepts no statements, so it cannot have --postgres-port")
    if options.access.needs_login:
        return
    if settings[AUTHENTICATION].upper() != "NONE":
        raise StartRefused("authentication.method=BASIC needs --users FILE or --kafka-acls, because JAAS login modules are not supported")
    if settings.given.get("ksql.queries.file"):
        return
    if settings.has_credentials:
        raise StartRefused(
            "the SQL server acts with its own credentials, so its callers must authenticate: pass --kafka-acls or --users FILE"
        )
    if not is_loopback(options.address.host):
        log.warning("the SQL server has no authentication and is not limited to loopback; pass --users FILE")


def _peers(options: ServerOptions, port: int) -> Peers:
    host = options.address.host
    advertised = options.advertised or HostInfo(socket.getfqdn() if host in _WILDCARDS else host, port)

    def new_context(more_certificates: str = "") -> ssl.SSLContext:
        context = default_context(options.tls_ca)
        if more_certificates:
            context.load_verify_locations(cadata=more_certificates)
        return context

    try:
        tls = RenewingContext(new_context, [options.tls_ca]) if options.tls else None
        has_own_ca = options.tls_ca or options.loopback_ca
        loopback_tls = RenewingContext(partial(new_context, options.loopback_ca), [options.tls_ca]) if has_own_ca else tls
    except OSError as error:
        raise StartRefused(f"--tls-ca {options.tls_ca} cannot be used: {error}; it must be a readable file in PEM format") from error
    endpoint = HostInfo(advertised.host, advertised.port or port)
    return Peers(endpoint=endpoint, tls=tls, loopback_tls=loopback_tls, has_ca=options.tls_ca is not None)
