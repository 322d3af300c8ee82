"""Sends one HTTP request to another server, for example to forward a write to the leader."""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from odradek.net.http_client import HttpClient
from odradek.web.application import Reply

TIMEOUT_S: Final = 60.0


async def exchanged(
    url: str,
    method: str,
    target: str,
    body: bytes,
    headers: Mapping[str, str],
    *,
    timeout_s: float = TIMEOUT_S,
    handed_on: tuple[str, ...] = (),
    tls: ssl.SSLContext | None = None,
) -> Reply:
    """Request `target` from the server at `url`. The reply keeps the response headers listed in `handed_on`.

    `tls` verifies an HTTPS server. The default uses the system's certificate authorities.

    Raises:
        OSError, HTTPException: the server is unreachable or does not speak HTTP.
    """
    loop = asyncio.get_running_loop()
    result: asyncio.Future[Reply] = loop.create_future()

    def settle(reply: Reply | None, error: Exception | None) -> None:
        if result.done():
            return
        if reply is not None:
            result.set_result(reply)
        else:
            assert error is not None, "there is a response, or a reason"
            result.set_exception(error)

    def run() -> None:
        reply, error = None, None
        try:
            reply = _exchange(url, method, target, body, headers, timeout_s, handed_on, tls)
        except Exception as raised:  # re-raised in the waiting caller
            error = raised
        # The loop may have closed, in which case no caller is waiting.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(settle, reply, error)

    # Not the loop's executor, which is joined at shutdown: a server must be able to stop while its peer is unresponsive.
    threading.Thread(target=run, name="exchange", daemon=True).start()
    return await result


def _exchange(
    url: str,
    method: str,
    target: str,
    body: bytes,
    headers: Mapping[str, str],
    timeout_s: float,
    handed_on: tuple[str, ...],
    tls: ssl.SSLContext | None,
) -> Reply:
    address = urlsplit(url)
    client = HttpClient(address.hostname or "", address.port, is_tls=address.scheme == "https", timeout_s=timeout_s, tls=tls)
    response = client.request(method, target, body or None, headers)
    kept = {name: text for name in handed_on if (text := response.headers.get(name)) is not None}
    return Reply(response.body, response.status, kept, media_type=response.headers.get("content-type"))
