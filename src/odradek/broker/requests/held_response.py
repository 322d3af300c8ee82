"""A coordinator's response, which is sent once its records are committed. Compiled by mypyc."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import final

from odradek.coordinator.shard import Response, code_of
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import HeldResponse

log = logging.getLogger(__name__)


@final
class DeferredResponse:
    """A pending response that blocks the connection's next request. `encode` turns the coordinator's result into a frame."""

    __slots__ = ("_api_key", "_connection", "_encode", "_held", "_is_given")

    def __init__(self, connection: FrameConnection, api_key: int, encode: Callable[[Response], bytes]) -> None:
        self._connection = connection
        self._api_key = api_key
        self._encode = encode
        self._held: HeldResponse | None = None
        self._is_given = False

    def wait_for(self, is_asked: bool) -> bool:
        """Reserve the response's slot if the coordinator accepted the request (`is_asked`) and has not responded. Returns `is_asked`."""
        if is_asked and not self._is_given:
            self._held = self._connection.hold()
            self._connection.is_blocked = True
        return is_asked

    def give(self, response: Response) -> None:
        """Send the response. Called once, possibly before `wait_for`."""
        self._is_given = True
        on_error = self._connection.on_error
        if on_error is not None and code_of(response) != 0:
            on_error(self._api_key, int(code_of(response)), None)
        _respond(self._connection, self._held, lambda: self._encode(response))


@final
class GatheredResponse:
    """The response to a request whose parts finish separately. It blocks the connection's next request until all of them have."""

    __slots__ = ("_connection", "_encode", "_held", "_pending_count")

    def __init__(self, connection: FrameConnection, encode: Callable[[], bytes]) -> None:
        self._connection = connection
        self._encode = encode
        self._held: HeldResponse | None = None
        # The unfinished parts, plus one until `finish`.
        self._pending_count = 1

    def expect_part(self) -> None:
        self._pending_count += 1

    def finish(self) -> None:
        """Call once, after every part has been started."""
        if self._pending_count > 1:
            self._held = self._connection.hold()
            self._connection.is_blocked = True
        self.finish_part()

    def finish_part(self) -> None:
        self._pending_count -= 1
        if self._pending_count == 0:
            _respond(self._connection, self._held, self._encode)


def _respond(connection: FrameConnection, held: HeldResponse | None, encode: Callable[[], bytes]) -> None:
    pieces = []
    try:
        pieces.append(encode())
    except Exception:
        log.exception("response could not be encoded")
        connection.close("a response could not be encoded")
    if held is None:
        connection.send_pieces(pieces)
    else:
        connection.is_blocked = False
        held.fulfil(pieces)
