"""Fault injection: makes a broker delay or reject requests, or lose requests or responses.

    with kafka.faults.fail("Produce", "NOT_LEADER_OR_FOLLOWER", times=2):
        ...

A fault intercepts client requests of one API, named as in Kafka's protocol. Traffic between nodes, and this package's own requests, are not
affected. A fault ends after `times` requests, with its `with` block, with `remove()` or with `faults.clear()`. If several faults apply to
one API, the oldest takes effect.
"""

from __future__ import annotations

import asyncio
import difflib
from collections.abc import Callable, Iterable
from functools import partial
from types import TracebackType
from typing import Final, Protocol, Self, final

from librt.strings import read_i16_be

from odradek.base.error_codes import ErrorCode
from odradek.broker.dispatch import REQUEST_HEADER_SIZE_MIN
from odradek.broker.handlers.unsupported import refusal
from odradek.broker.requests.context import context_of
from odradek.broker.requests.response_frame import encode_response
from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.protocol import apis
from odradek.protocol.headers import decode_request_header

KEY_BY_NAME: Final = {entry.name: key for key, entry in apis.API_BY_KEY.items()}

# The action applied to a request. The frame is a copy, so that the action can be deferred.
Effect = Callable[[FrameHandler, FrameConnection, bytes], None]


class Dispatching(Protocol):
    """Supplies the frame handler of each listener."""

    def handler_for(self, listener_name: str) -> FrameHandler: ...


@final
class Fault:
    """An injected fault. `hits` counts the requests that it has affected."""

    def __init__(self, faults: Faults, api_key: int, times: int | None, effect: Effect) -> None:
        self.hits = 0
        self._faults = faults
        self._api_key = api_key
        self._times = times
        self._effect = effect

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.remove()

    def remove(self) -> None:
        """End the fault. Does nothing if it has already ended."""
        self._faults.remove(self)

    @property
    def is_over(self) -> bool:
        """Whether the fault has affected its maximum number of requests."""
        return self._times is not None and self.hits >= self._times

    def meets(self, api_key: int) -> bool:
        return api_key == self._api_key and not self.is_over

    def strike(self, handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
        self.hits += 1
        self._effect(handler, connection, frame)


@final
class Faults:
    """The faults of a node or a cluster. Tests add them from their own thread, and the node threads apply them."""

    def __init__(self) -> None:
        # Replaced atomically, so that a node sees either the old or the new tuple.
        self._active: tuple[Fault, ...] = ()

    def delay(self, api: str, seconds: float, *, times: int | None = None) -> Fault:
        """Delay these requests by `seconds`. Later requests on the same connection wait too."""
        return self._add(api, times, partial(_delay, seconds))

    def fail(self, api: str, error: str | int, *, times: int | None = None) -> Fault:
        """Respond with `error`, such as `"REQUEST_TIMED_OUT"` or its code, without processing the request."""
        return self._add(api, times, partial(_fail, _error_code(error)))

    def lose_request(self, api: str, *, times: int | None = None) -> Fault:
        """Close the connection before the request is processed, so that it has no effect."""
        return self._add(api, times, _lose_request)

    def lose_response(self, api: str, *, times: int | None = None) -> Fault:
        """Process the request, but close the connection before the response is sent, so that the client cannot know the outcome."""
        return self._add(api, times, _lose_response)

    def clear(self) -> None:
        """Remove all faults."""
        self._active = ()

    def remove(self, fault: Fault) -> None:
        self._active = tuple(one for one in self._active if one is not fault)

    def _add(self, api: str, times: int | None, effect: Effect) -> Fault:
        fault = Fault(self, _api_key(api), times, effect)
        self._active = (*self._active, fault)
        return fault

    def before(self, dispatcher: Dispatching, listener_name: str) -> Dispatching:
        """Wrap a dispatcher so that these faults apply to the requests of one listener."""
        return _FaultyDispatcher(self, dispatcher, listener_name)

    def on_frame(self, handler: FrameHandler, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        """Apply the first matching fault to a client request, or pass the request on."""
        entry = apis.API_BY_KEY.get(int(read_i16_be(data, start))) if end - start >= REQUEST_HEADER_SIZE_MIN else None
        if entry is not None and entry.version_min <= int(read_i16_be(data, start + 2)) <= entry.version_max:
            for fault in self._active:
                if fault.meets(entry.key):
                    fault.strike(handler, connection, data[start:end])
                    if fault.is_over:
                        self.remove(fault)
                    return
        handler(connection, data, start, end)


@final
class _FaultyDispatcher:
    def __init__(self, faults: Faults, dispatcher: Dispatching, listener_name: str) -> None:
        self._faults = faults
        self._dispatcher = dispatcher
        self._listener_name = listener_name

    def handler_for(self, listener_name: str) -> FrameHandler:
        handler = self._dispatcher.handler_for(listener_name)
        return partial(self._faults.on_frame, handler) if listener_name == self._listener_name else handler


def _delay(seconds: float, handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
    def go_on() -> None:
        if connection.close_reason is None:
            connection.is_blocked = False
            handler(connection, frame, 0, len(frame))
            connection.request_flush()

    connection.is_blocked = True
    asyncio.get_running_loop().call_later(seconds, go_on)


def _fail(code: ErrorCode, handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
    header, position = decode_request_header(frame, 0)
    context = context_of(connection, header.api_key, header.api_version, header.correlation_id, header.client_id)
    request, _ = apis.request_type(header.api_key).decode(frame, position, header.api_version)
    connection.send(encode_response(context, refusal(request, context, code, None)))


def _lose_request(handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
    connection.close("an injected fault dropped the request")


def _lose_response(handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
    def break_off() -> None:
        connection.outgoing.clear()
        connection.outgoing_size = 0
        connection.close("an injected fault dropped the response")

    # Responses are sent in order, and this slot is never filled. The request completes in this loop iteration or after the disconnect.
    connection.hold()
    handler(connection, frame, 0, len(frame))
    asyncio.get_running_loop().call_soon(break_off)


def _api_key(name: str) -> int:
    key = KEY_BY_NAME.get(name)
    if key is None:
        raise ValueError(f"unknown API {name!r}{_nearest(name, KEY_BY_NAME)}")
    return key


def _error_code(error: str | int) -> ErrorCode:
    if isinstance(error, int):
        return ErrorCode(error)
    if error not in ErrorCode.__members__:
        raise ValueError(f"unknown error {error!r}{_nearest(error, ErrorCode.__members__)}")
    return ErrorCode[error]


def _nearest(name: str, names: Iterable[str]) -> str:
    found = difflib.get_close_matches(name, names, n=1)
    return f"; did you mean {found[0]}?" if found else ""
