"""Downloads objects directly from the socket of a store that does not use TLS.

obstore receives into its own buffers, then zeroes and fills new memory for Python, which is a third of a node's cost per megabyte of remote
reads. Here the socket fills reused buffers that are sent to the consumer as they are. obstore only signs the URL.

This module reports no errors. Anything unexpected ends the stream early, and obstore fetches the rest, retries where useful, and reports
the error. Only obstore is then used for a while.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Final, final
from urllib.parse import urlsplit

from odradek.base.spare_buffers import SpareBuffers
from odradek.storage.tiered.reading.pieces import CACHED_BYTES_MAX, PIECE_BYTES, PIECES_AHEAD_MAX

# Enough buffers for all cached pieces and those being read ahead.
SPARES_MAX: Final = CACHED_BYTES_MAX // PIECE_BYTES + PIECES_AHEAD_MAX
# The timeout for connecting and for each read.
SILENCE_S_MAX: Final = 5.0
PAUSE_S: Final = 60.0


@final
class PlainDownloads:
    """`sign` returns a presigned URL for an object, and may raise any exception. May be used by several threads."""

    __slots__ = ("_now_s", "_paused_until_s", "_sign", "_spares")

    def __init__(self, sign: Callable[[str], str], now_s: Callable[[], float] = time.monotonic) -> None:
        self._sign = sign
        self._now_s = now_s
        self._spares = SpareBuffers(SPARES_MAX, PIECE_BYTES)
        self._paused_until_s = now_s()

    def stream(self, name: str, start: int, end: int) -> Iterator[memoryview]:
        """Stream an object's bytes from `start` up to `end`, stopping early at any error."""
        if self._now_s() < self._paused_until_s:
            return
        try:
            address = urlsplit(self._sign(name))
            if address.scheme != "http" or address.hostname is None:
                raise HTTPException(f"unsupported scheme {address.scheme}")
            with closing(HTTPConnection(address.hostname, address.port, timeout=SILENCE_S_MAX)) as connection:
                headers = {"Range": f"bytes={start}-{end - 1}", "Accept-Encoding": "identity"}
                connection.request("GET", f"{address.path}?{address.query}", headers=headers)
                response = connection.getresponse()
                if not _is_range(response, start, end):
                    raise HTTPException(f"status {response.status}")
                while start < end:
                    chunk = self._spares.view(min(PIECE_BYTES, end - start))
                    received = response.readinto(chunk)
                    start += received
                    yield chunk[:received]
                    if received < len(chunk):
                        raise HTTPException("the response was truncated")
        except Exception:  # obstore hits the same error and reports it
            self._paused_until_s = self._now_s() + PAUSE_S


def _is_range(response: HTTPResponse, start: int, end: int) -> bool:
    """Whether the response is exactly the requested range. A server may return the whole object, or less than requested."""
    if response.getheader("Content-Encoding", "identity") != "identity" or response.length != end - start:
        return False
    if response.status == 200:
        return start == 0
    return response.status == 206 and response.getheader("Content-Range", "").startswith(f"bytes {start}-{end - 1}/")
