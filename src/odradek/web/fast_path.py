"""Answers some requests in the event loop iteration in which they arrive, without a task or the ASGI application.

uvicorn's protocol parses the request. If the application can answer it immediately, nothing else runs, which makes schema lookups cheaper.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

# Returns a response without its status line and date, or None if the request needs the normal path.
AtOnce = Callable[[str, Sequence[tuple[bytes, bytes]]], bytes | None]

_STATUS_LINE: Final = b"HTTP/1.1 200 OK\r\n"


def with_answers_at_once(protocol: type[asyncio.Protocol], at_once: AtOnce) -> type[asyncio.Protocol]:
    """Extend a uvicorn protocol that has joined writes, so that it tries `at_once` first. Without httptools it is unchanged."""
    if not hasattr(protocol, "on_headers_complete"):
        return protocol

    class Answering(protocol):  # type: ignore[misc, valid-type]
        # Whether the request being parsed has already been answered.
        is_answered = False

        def on_headers_complete(self) -> None:
            response = None
            is_free = self.cycle is None or self.cycle.response_complete
            if is_free and self.parser.get_method() == b"GET" and self.parser.should_keep_alive():
                response = at_once(self.url.decode("latin-1"), self.headers)
            if response is None:
                super().on_headers_complete()
                return
            self.is_answered = True
            head = b"".join(b"%s: %s\r\n" % header for header in self.server_state.default_headers)
            self.transport.write_whole(_STATUS_LINE + head + response)

        def on_body(self, body: bytes) -> None:
            if not self.is_answered:
                super().on_body(body)

        def on_message_complete(self) -> None:
            if not self.is_answered:
                super().on_message_complete()
                return
            self.is_answered = False
            # As after any response, start the keep-alive timeout and resume reading.
            self.on_response_complete()

    return Answering
