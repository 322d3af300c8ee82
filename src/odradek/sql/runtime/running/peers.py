"""Requests to the other servers of the service."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import HTTPException
from typing import Final, TypeVar

import msgspec

from odradek.client import ClientError
from odradek.net.loopback import is_loopback
from odradek.sql.runtime.running.peer_keys import PeerKeys
from odradek.streams.assignment.task_id import HostInfo, parse_host
from odradek.streams.query.model import Page, Query, StoreUnavailable
from odradek.web.application import Reply
from odradek.web.exchange import exchanged

T = TypeVar("T")

KEY_HEADER: Final = "x-odradek-peer-key"
_TIMEOUT_S: Final = 5.0


class TableRead(msgspec.Struct, frozen=True):
    """The body of `/internal/read`."""

    application_id: str
    query: Query
    partitions: frozenset[int]


@dataclass(frozen=True, slots=True)
class TablePage(Page):
    """The response of `/internal/read`. `faults` has the topic, partition and offset metadata of each task with a fault."""

    faults: tuple[tuple[str, int, dict[str, int]], ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Peers:
    """`endpoint` is this server's advertised address. A server that requires authentication has `keys`.

    Any member of a query's group can advertise any address, so requests go only to loopback or to a server that `--tls-ca` verifies.
    """

    endpoint: HostInfo
    tls: ssl.SSLContext | None = None
    # A server on this machine may use the other scheme, so that one without a certificate can join.
    loopback_tls: ssl.SSLContext | None = None
    _with_other_scheme: set[HostInfo] = field(default_factory=set)
    has_ca: bool = False
    keys: PeerKeys | None = None

    async def admits(self, headers: Mapping[str, str]) -> bool:
        """Whether a request comes from a server of this service. Raises ClientError and TimeoutError."""
        return self.keys is None or (KEY_HEADER in headers and await self.keys.accepts(headers[KEY_HEADER]))

    async def _send(self, host: HostInfo, route: str, body: object) -> Reply:
        headers = {"Content-Type": "application/json"}
        if self.keys is not None and host in self.keys.published_s:
            headers[KEY_HEADER] = self.keys.key_for(host)
        data, is_local = msgspec.json.encode(body), is_loopback(host.host)

        async def attempt(*, is_other_scheme: bool) -> Reply:
            scheme = "https" if (self.tls is not None) != is_other_scheme else "http"
            tls = (self.loopback_tls or self.tls) if is_local else self.tls
            return await exchanged(f"{scheme}://{host}", "POST", f"/internal/{route}", data, headers, timeout_s=_TIMEOUT_S, tls=tls)

        is_other_scheme = host in self._with_other_scheme
        try:
            return await attempt(is_other_scheme=is_other_scheme)
        except (OSError, HTTPException) as error:
            if not is_local or isinstance(error, ConnectionRefusedError | TimeoutError | ssl.SSLCertVerificationError):
                raise
        reply = await attempt(is_other_scheme=not is_other_scheme)
        if is_other_scheme:
            self._with_other_scheme.discard(host)
        else:
            self._with_other_scheme.add(host)
        return reply

    async def post(self, host: HostInfo, route: str, body: object, kind: type[T]) -> T:
        """Call one of the routes under `/internal`, which never forward. Raises StoreUnavailable."""
        if parse_host(str(host)) != host:
            raise StoreUnavailable(f"a group member advertises the invalid address {str(host)!r}")
        if self.keys is not None and not is_loopback(host.host) and not (self.tls and self.has_ca):
            raise StoreUnavailable(f"the server at {host} cannot be verified, so it gets no key; pass --tls-certificate and --tls-ca")
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                if self.keys is not None and host not in self.keys.published_s:
                    await self.keys.publish(host)
                reply = await self._send(host, route, body)
                if self.keys is not None and reply.status == 403:
                    await self.keys.publish(host)
                    reply = await self._send(host, route, body)
            if reply.status != 200:
                raise StoreUnavailable(f"the server at {host} answered {reply.status}: {reply.body[:300].decode(errors='replace')}")
            return msgspec.json.decode(reply.body, type=kind)
        except ClientError as error:
            raise StoreUnavailable(f"the key for the server at {host} cannot be published: {error}") from error
        except (OSError, HTTPException, msgspec.DecodeError) as error:
            raise StoreUnavailable(f"the server at {host} did not answer: {str(error) or 'timed out'}") from error
