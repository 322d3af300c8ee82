"""Accepts PostgreSQL clients: TLS, the startup message, authentication and cancel requests."""

from __future__ import annotations

import asyncio
import hmac
import ipaddress
import logging
import secrets
import shlex
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.settings import CONNECTIONS_MAX, USER_PERCENT_MAX
from odradek.sql.serving.postgres.authentication import Authenticator
from odradek.sql.serving.postgres.backend import Backend
from odradek.sql.serving.postgres.connection import Connection
from odradek.sql.serving.postgres.system_catalog.catalog_functions import Identity
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.channel import STARTUP_BYTES_MAX, Channel, open_channel
from odradek.sql.serving.postgres.wire.messages import INT32, Body, PostgresError, violation
from odradek.sql.serving.sessions.session import EngineSession
from odradek.web.access.access import Access
from odradek.web.access.caller import Caller
from odradek.web.periodic import repeating
from odradek.web.serving import ServerAddress, TlsFiles, bound_sockets

log = logging.getLogger(__name__)

# Beyond the limit, so that an administrator can still connect and end sessions.
ADMIN_CONNECTIONS: Final = 3
# The most clients that have not authenticated yet. A new one displaces the oldest, so that idle sockets cannot lock users out.
STARTING_MAX: Final = 256
STARTUP_TIMEOUT_S: Final = 30
_CLOSE_TIMEOUT_S: Final = 2
_LOGIN_CHECK_S: Final = 1.0
_ACCEPT_RETRY_S: Final = 0.5
_CANCEL_REQUEST: Final = 80_877_102


@asynccontextmanager
async def serving_postgres(
    new_session: Callable[[Caller], EngineSession],
    address: ServerAddress,
    access: Access,
    tls: TlsFiles | None = None,
    *,
    connections_max: int = CONNECTIONS_MAX.default,
    user_percent_max: int = 100,
) -> AsyncIterator[int]:
    """Serve clients for the duration of the `async with` block, which receives the port.

    `user_percent_max` is the share of the connections for a user who is not an administrator. With `tls`, clients must use it.

    Raises:
        StartRefused: the address cannot be bound, or the certificate cannot be loaded.
    """
    server = _Server(new_session, access, None if tls is None else tls.context(), connections_max, user_percent_max)
    sockets = bound_sockets(address)
    try:
        for one in sockets:
            one.setblocking(False)
            server.start_task(asyncio.create_task(server.accept(one), name="postgres listener"))
        async with repeating(server.end_revoked, _LOGIN_CHECK_S):
            yield sockets[0].getsockname()[1]
    finally:
        await server.stop()
        for one in sockets:
            one.close()


@final
class _Server:
    def __init__(
        self,
        new_session: Callable[[Caller], EngineSession],
        access: Access,
        tls: ssl.SSLContext | None,
        connections_max: int,
        user_percent_max: int,
    ) -> None:
        self._new_session = new_session
        self._authenticator = Authenticator(access)
        self._tls = tls
        self._connections_max = connections_max
        self._user_connections_max = max(1, connections_max * user_percent_max // 100)
        self._tasks: set[asyncio.Task[None]] = set()
        # In the order of their arrival.
        self._starting: dict[socket.socket, asyncio.Task[None]] = {}
        # By process id, with the secret of their cancel requests.
        self._connections: dict[int, tuple[bytes, Connection]] = {}
        self._reserved_count = ADMIN_CONNECTIONS if access.needs_login else 0

    def start_task(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def end_revoked(self) -> None:
        for _, connection in self._connections.values():
            connection.end_if_revoked()

    async def accept(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                client, peer = await loop.sock_accept(listener)
            except OSError as error:
                log.warning(
                    "cannot accept a PostgreSQL connection",
                    extra={
                        "error": str(error),
                        "help": "if the process has run out of file descriptors, raise ulimit -n; the server retries",
                    },
                )
                await asyncio.sleep(_ACCEPT_RETRY_S)
                continue
            if len(self._starting) >= STARTING_MAX:
                self._starting.pop(next(iter(self._starting))).cancel()
            self._starting[client] = asyncio.create_task(self._serve(client, *peer[:2]), name="postgres connection")
            self.start_task(self._starting[client])
            # `sock_accept` does not yield while clients are waiting, and a task must start before it can clean up.
            await asyncio.sleep(0)

    async def _serve(self, client: socket.socket, host: str, port: int) -> None:
        channel: Channel | None = None
        connection: Connection | None = None
        try:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            async with asyncio.timeout(STARTUP_TIMEOUT_S):
                channel, start = await open_channel(client, self._tls)
                connection = await self._start(channel, Body(await channel.receive_startup(start)), host, port)
            self._starting.pop(client, None)
            if connection is not None:
                await connection.serve()
        except PostgresError as error:
            error.is_fatal = True
            if channel is not None:
                channel.send(error.encoded())
        except OSError, EOFError:
            log.debug("PostgreSQL client disconnected", extra={"client": host})
        except Exception:
            log.exception("PostgreSQL connection failed unexpectedly")
        finally:
            if connection is not None:
                del self._connections[connection.process_id]
            try:
                if channel is None:
                    client.close()
                else:
                    await channel.close(_CLOSE_TIMEOUT_S)
            finally:
                self._starting.pop(client, None)

    async def _start(self, channel: Channel, body: Body, host: str, port: int) -> Connection | None:
        """Handle the first message. Return None if it was a cancel request."""
        version = body.int32()
        if version == _CANCEL_REQUEST:
            secret, target = self._connections.get(body.int32(), (b"", None))
            if target is not None and hmac.compare_digest(secret, body.take(4)):
                target.cancel()
            return None
        parameters = _startup_parameters(channel, version, body)
        if self._tls is not None and not channel.is_encrypted:
            raise PostgresError(messages.INVALID_AUTHORIZATION, "this server requires TLS", hint="Connect with sslmode=verify-full.")
        user = parameters.pop("user", "")
        if not user:
            raise PostgresError(messages.INVALID_AUTHORIZATION, "no user name specified in startup packet")
        caller = await self._authenticate(channel, user, host)
        user = caller.principal.removeprefix("User:") if caller.has_acls else user
        engine_session = self._new_session(caller)
        session = engine_session.registered = engine_session.activity.new_session("postgres", caller, user)
        session.database = database = parameters.pop("database", "") or user
        session.client_host, session.client_port = host, port
        backend = Backend(engine_session, Identity(user, database, session.process_id), channel.send)
        channel.send(messages.authentication(0))
        try:
            await backend.apply_startup(_options(parameters.pop("options", "")) | parameters)
        except SqlError as error:
            raise PostgresError(messages.INVALID_VALUE, error.message, hint=error.hint) from None
        if (rejection := self._limit_error(caller, user)) is not None:
            engine_session.activity.metrics.rejections["connections"] += 1
            raise rejection
        backend.report_settings()
        secret, connection = self._connections[session.process_id] = secrets.token_bytes(4), Connection(channel, backend, session)
        channel.send(messages.message(b"K", INT32.pack(session.process_id) + secret))
        return connection

    def _limit_error(self, caller: Caller, user: str) -> PostgresError | None:
        if len(self._connections) >= self._connections_max + (self._reserved_count if caller.is_admin else 0):
            message = f"too many clients: the limit is {self._connections_max}"
            return PostgresError(messages.TOO_MANY_CONNECTIONS, message, hint=f"Close one, or increase {CONNECTIONS_MAX.name}.")
        count = sum(connection.caller.principal == caller.principal for _, connection in self._connections.values())
        if count >= self._user_connections_max and not caller.is_admin:
            message = f'too many connections for user "{user}": the limit is {self._user_connections_max}'
            return PostgresError(messages.TOO_MANY_CONNECTIONS, message, hint=f"Close one, or increase {USER_PERCENT_MAX.name}.")
        return None

    async def _authenticate(self, channel: Channel, user: str, host: str) -> Caller:
        async def challenge(request: bytes) -> bytes:
            channel.send(request)
            await channel.flush()
            kind, data = await channel.receive(STARTUP_BYTES_MAX)
            if kind != b"p":
                raise violation(f"expected a password response, got message type {kind[0]}")
            return data

        is_private = channel.is_encrypted or ipaddress.ip_address(host).is_loopback
        try:
            last, caller = await self._authenticator.authenticate(user, host, challenge, is_private=is_private)
        except PostgresError:
            log.info("PostgreSQL authentication failed", extra={"user": user[:100], "client": host})
            raise
        channel.send(last)
        return caller


def _startup_parameters(channel: Channel, version: int, body: Body) -> dict[str, str]:
    if version >> 16 != 3:
        raise PostgresError(
            messages.NOT_SUPPORTED, f"unsupported frontend protocol {version >> 16}.{version & 0xFFFF}: server supports 3.0"
        )
    parameters: dict[str, str] = {}
    while name := body.string():
        parameters[name] = body.string()
    body.end()
    extensions = [name for name in parameters if name.startswith("_pq_.")]
    if version & 0xFFFF or extensions:
        channel.send(messages.message(b"v", INT32.pack(3 << 16) + INT32.pack(len(extensions)) + b"".join(map(messages.string, extensions))))
    return {name: value for name, value in parameters.items() if name not in extensions}


def _options(text: str) -> dict[str, str]:
    """Parse the settings in libpq's `options`, as in `-c statement_timeout=5s`."""
    try:
        words = [word.removeprefix("-c").removeprefix("--") for word in shlex.split(text)]
        return dict(word.split("=", 1) for word in words if word)
    except ValueError:
        raise PostgresError(messages.SYNTAX_ERROR, "options must have the form -c name=value") from None
