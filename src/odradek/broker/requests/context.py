"""The request context: the client's identity, its connection, and the fields of the request header.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from odradek.net.frame_connection import ErrorListener, FrameConnection
from odradek.security.client_identity import ClientIdentity, anonymous_client


@final
class RequestContext:
    """The context of one request; treat it as immutable. `dialled_host` and `dialled_port` are the local address of the connection.

    For a request forwarded to a controller, `identity` is the original client, not the forwarding broker.

    This is not a frozen dataclass because those set each field through `object`, which is too slow for an object that every request
    creates.
    """

    __slots__ = (
        "api_key",
        "api_version",
        "client_host",
        "client_id",
        "client_port",
        "connection_id",
        "correlation_id",
        "dialled_host",
        "dialled_port",
        "identity",
        "is_forwarded",
        "is_from_follower",
        "listener_name",
        "on_error",
    )

    def __init__(
        self,
        *,
        api_key: int,
        api_version: int,
        correlation_id: int,
        client_id: str | None,
        listener_name: str,
        client_host: str,
        client_port: int,
        dialled_host: str,
        dialled_port: int,
        connection_id: int,
        identity: ClientIdentity | None = None,
        is_forwarded: bool = False,
        on_error: ErrorListener | None = None,
    ) -> None:
        self.api_key = api_key
        self.api_version = api_version
        self.correlation_id = correlation_id
        self.client_id = client_id
        self.listener_name = listener_name
        self.client_host = client_host
        self.client_port = client_port
        self.dialled_host = dialled_host
        self.dialled_port = dialled_port
        self.connection_id = connection_id
        self.identity = identity or anonymous_client(client_host, listener_name)
        self.is_forwarded = is_forwarded
        self.on_error = on_error
        # The one mutable field: the fetch path sets it once it has authorized a follower.
        self.is_from_follower = False

    @property
    def principal(self) -> str:
        """The client's principal, such as `User:anna`."""
        return self.identity.principal


def context_of(connection: FrameConnection, api_key: int, api_version: int, correlation_id: int, client_id: str | None) -> RequestContext:
    """Create the context of a request received on `connection`."""
    return RequestContext(
        api_key=api_key,
        api_version=api_version,
        correlation_id=correlation_id,
        client_id=client_id,
        listener_name=connection.listener_name,
        client_host=connection.client_host,
        client_port=connection.client_port,
        dialled_host=connection.dialled_host,
        dialled_port=connection.dialled_port,
        connection_id=connection.connection_id,
        identity=connection.identity,
        on_error=connection.on_error,
    )
