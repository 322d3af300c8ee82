"""Trouble on request: a broker that is slow, refuses, loses a request or loses its response.

    with kafka.faults.fail("Produce", "NOT_LEADER_OR_FOLLOWER", times=2):
        ...

A fault stands between the sockets and the node, and concerns the requests of clients of one API, by the name in Kafka's protocol; nodes
among themselves, and what a test asks through this package, are spared. It ends after `times` requests, with its `with` block, with
`remove()` or with `faults.clear()`; of several for one API, the oldest acts.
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

# What happens to a request: its frame is a copy, so that it can wait.
Effect = Callable[[FrameHandler, FrameConnection, bytes], None]


class Dispatching(Protocol):
    """Who knows what becomes of the frames of each listener."""

    def handler_for(self, listener_name: str) -> FrameHandler: ...


@final
class Fault:
    """One kind of trouble. `hits` counts the requests that it has met."""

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
        """All is well again. No error if it is already."""
        self._faults.remove(self)

    @property
    def is_over(self) -> bool:
        """Whether it has met as many requests as it should."""
        return self._times is not None and self.hits >= self._times

    def meets(self, api_key: int) -> bool:
        return api_key == self._api_key and not self.is_over

    def strike(self, handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
        self.hits += 1
        self._effect(handler, connection, frame)


@final
class Faults:
    """The faults of a node, or of all nodes of a cluster. Tests add them in their thread, the nodes meet them in theirs."""

    def __init__(self) -> None:
        # Replaced as a whole, so that a node sees either the old or the new one.
        self._active: tuple[Fault, ...] = ()

    def delay(self, api: str, seconds: float, *, times: int | None = None) -> Fault:
        """The node does not look at these requests before `seconds` have passed; the requests behind them wait too."""
        return self._add(api, times, partial(_delay, seconds))

    def fail(self, api: str, error: str | int, *, times: int | None = None) -> Fault:
        """The node responds with `error` (`"REQUEST_TIMED_OUT"`, or its number) and does nothing else."""
        return self._add(api, times, partial(_fail, _error_code(error)))

    def lose_request(self, api: str, *, times: int | None = None) -> Fault:
        """The connection breaks before the request arrives: it has no effect."""
        return self._add(api, times, _lose_request)

    def lose_response(self, api: str, *, times: int | None = None) -> Fault:
        """The connection breaks before the response leaves: the request has had its effect, and the client cannot know."""
        return self._add(api, times, _lose_response)

    def clear(self) -> None:
        """Remove all of them."""
        self._active = ()

    def remove(self, fault: Fault) -> None:
        self._active = tuple(one for one in self._active if one is not fault)

    def _add(self, api: str, times: int | None, effect: Effect) -> Fault:
        fault = Fault(self, _api_key(api), times, effect)
        self._active = (*self._active, fault)
        return fault

    def before(self, dispatcher: Dispatching, listener_name: str) -> Dispatching:
        """A dispatcher in which the requests of one listener meet these faults first."""
        return _FaultyDispatcher(self, dispatcher, listener_name)

    def on_frame(self, handler: FrameHandler, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        """The requests of a client come here."""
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
    connection.close("a fault of the test has lost the request")


def _lose_response(handler: FrameHandler, connection: FrameConnection, frame: bytes) -> None:
    def break_off() -> None:
        connection.outgoing.clear()
        connection.outgoing_size = 0
        connection.close("a fault of the test has lost the response")

    # Responses leave in order, and this slot is never filled. What the request does is done in this turn, or goes on without a client.
    connection.hold()
    handler(connection, frame, 0, len(frame))
    asyncio.get_running_loop().call_soon(break_off)


def _api_key(name: str) -> int:
    key = KEY_BY_NAME.get(name)
    if key is None:
        raise ValueError(f"there is no API {name!r}{_nearest(name, KEY_BY_NAME)}")
    return key


def _error_code(error: str | int) -> ErrorCode:
    if isinstance(error, int):
        return ErrorCode(error)
    if error not in ErrorCode.__members__:
        raise ValueError(f"there is no error {error!r}{_nearest(error, ErrorCode.__members__)}")
    return ErrorCode[error]


def _nearest(name: str, names: Iterable[str]) -> str:
    found = difflib.get_close_matches(name, names, n=1)
    return f"; did you mean {found[0]}?" if found else ""
