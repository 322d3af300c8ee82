"""Responses that are written in the turn in which their request comes, without a task and a walk through the application.

uvicorn's protocol has parsed the request; where the application knows the answer at once, nothing else is done for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

# The head and body of a response but for the status line and the date; None where the request has to go the usual way.
AtOnce = Callable[[str, Sequence[tuple[bytes, bytes]]], bytes | None]

_STATUS_LINE: Final = b"HTTP/1.1 200 OK\r\n"


def with_answers_at_once(protocol: type[asyncio.Protocol], at_once: AtOnce) -> type[asyncio.Protocol]:
    """A protocol of uvicorn's, with joined writes, that asks `at_once` first. Without httptools it stays as it is."""
    if not hasattr(protocol, "on_headers_complete"):
        return protocol

    class Answering(protocol):  # type: ignore[misc, valid-type]
        # Whether the request that is being read has its response already.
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
            # As after every response: a connection that stays silent is closed, and others may be read again.
            self.on_response_complete()

    return Answering
