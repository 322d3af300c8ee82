"""Sends internal requests to the leader. They are signed, so that only workers of the cluster can make them."""

from __future__ import annotations

from http.client import HTTPException

from odradek.connect.plugin.errors import RetriableError
from odradek.connect.worker import signing
from odradek.connect.worker.connectors import Connectors
from odradek.web.exchange import exchanged
from odradek.web.paths import quoted_segment


async def ask_leader(connectors: Connectors, method: str, connector: str, what: str, body: bytes) -> None:
    """`what` is the last path segment, after the connector name.

    Raises:
        RetriableError: the leader is unknown or unreachable, or has rejected the request.
    """
    place = connectors.membership.place
    key = connectors.store.state.configs.session_key
    if not place.leader_url or key is None:
        raise RetriableError(f"there is currently no leader to handle the {what} of the connector")
    headers = {"Content-Type": "application/json", **signing.signed(key, body)}
    try:
        reply = await exchanged(
            place.leader_url, method, f"/connectors/{quoted_segment(connector)}/{what}", body, headers, tls=connectors.peer_tls
        )
    except (OSError, HTTPException) as error:
        raise RetriableError(f"cannot reach the leader at {place.leader_url}: {error}") from error
    if reply.status >= 300:
        raise RetriableError(f"the leader rejected the {what}: {reply.body.decode(errors='replace')}")
