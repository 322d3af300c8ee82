"""Dispatches request frames to their handlers and sends the responses.

The APIs that make up almost all traffic have fast paths that create no message objects (`broker/frame_paths.py`). Other requests are
decoded by the generated codec and passed to their handler (`broker/handlers/by_key.py`), which is imported on first use. A protocol error
by the peer closes its connection with one log line. A bug in a handler returns UNKNOWN_SERVER_ERROR and is logged with its traceback. This
is the only place that turns exceptions into error codes.

A large request is decoded on a thread, and a large response is encoded in time slices.

mypyc compiles this module.
"""

from __future__ import annotations

import asyncio
import importlib
import inspect
import logging
from collections.abc import Awaitable, Coroutine, Mapping
from concurrent.futures import Executor
from functools import partial
from typing import Any, Final, cast, final

from librt.strings import read_i16_be, read_i32_be

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, ProtocolViolation, RequestRefused
from odradek.broker.background import Tasks
from odradek.broker.handlers import unsupported as refusals
from odradek.broker.handlers.by_key import handler_on
from odradek.broker.handlers.signature import Handler
from odradek.broker.node import Node
from odradek.broker.requests.context import RequestContext, context_of
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN, FramePath
from odradek.broker.requests.large_responses import with_encoded_arrays
from odradek.broker.requests.message_size import is_large
from odradek.broker.requests.named_things import NamesLimit
from odradek.broker.requests.response_errors import report_errors
from odradek.broker.requests.response_frame import encode_response
from odradek.broker.requests.same_turn import PROMPT_APIS, Handling, drive
from odradek.broker.requests.slices import timed
from odradek.config.broker.own_settings import REQUEST_MAX_NAMES
from odradek.net.frame_connection import FrameConnection, FrameHandler
from odradek.net.lanes import OTHER
from odradek.net.output import HeldResponse
from odradek.net.scheduler import stopped_clock
from odradek.protocol import api_keys, apis
from odradek.protocol.headers import decode_request_header
from odradek.protocol.message import Message

log = logging.getLogger(__name__)
request_log = logging.getLogger("odradek.request")

# The smallest request header: key, version, correlation id, and the length of a null client id.
REQUEST_HEADER_SIZE_MIN: Final = 10

# The fast paths of these APIs parse frames of any size.
PARSED_IN_PLACE: Final = frozenset(
    {
        api_keys.PRODUCE,
        api_keys.FETCH,
        api_keys.SHARE_FETCH,
        api_keys.SHARE_ACKNOWLEDGE,
        api_keys.OFFSET_COMMIT,
        api_keys.ADD_PARTITIONS_TO_TXN,
        api_keys.END_TXN,
    }
)
# A task starts after its turn, so its lane is charged this estimate. That limits how many tasks start together.
TASK_START_S: Final = 0.00025

UNENCODABLE = "the response does not exist in the version of the request"


@final
class ServedApi:
    """An API that a listener serves, with its request count. `path`, if set, gets its frames first."""

    __slots__ = ("name", "path", "requests_count", "version_max", "version_min")

    def __init__(self, name: str, version_min: int, version_max: int, path: FramePath | None) -> None:
        self.name = name
        self.path = path
        self.version_min = version_min
        self.version_max = version_max
        self.requests_count = 0


def served_apis(paths: Mapping[int, FramePath], *, is_controller: bool) -> list[ServedApi | None]:
    """Return the APIs of a broker or controller listener, indexed by API key."""
    served: list[ServedApi | None] = [None] * (max(apis.API_BY_KEY) + 1)
    for key, entry in apis.API_BY_KEY.items():
        if entry.is_on_controller if is_controller else entry.is_on_broker:
            served[key] = ServedApi(entry.name, entry.version_min, entry.version_max, paths.get(key))
    return served


@final
class Dispatcher:
    """The dispatcher of one node. `tasks` owns the tasks of delayed requests."""

    __slots__ = ("_decoding_pool", "_handlers", "_names_limit", "_node", "_on_broker", "_on_controller", "_tasks", "controller_listeners")

    def __init__(
        self, node: Node, paths: Mapping[int, FramePath], tasks: Tasks, controller_listeners: frozenset[str], decoding_pool: Executor
    ) -> None:
        """`paths` are the fast paths for the broker's listeners, by API key."""
        self._node = node
        self._tasks = tasks
        self._decoding_pool = decoding_pool
        self._names_limit = NamesLimit(node.settings[REQUEST_MAX_NAMES], REQUEST_MAX_NAMES.default)
        self._handlers: dict[int, Handler] = {}
        self._on_broker = served_apis(paths, is_controller=False)
        self._on_controller = served_apis({}, is_controller=True)
        self.controller_listeners = controller_listeners

    def handler_for(self, listener_name: str) -> FrameHandler:
        """Return the frame handler for a listener."""
        return self.on_controller_frame if listener_name in self.controller_listeners else self.on_broker_frame

    def on_broker_frame(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        """Serve the frame `data[start:end]` from a broker listener."""
        self._on_frame(connection, data, start, end, self._on_broker)

    def on_controller_frame(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        """Serve the frame `data[start:end]` from a controller listener."""
        self._on_frame(connection, data, start, end, self._on_controller)

    def _on_frame(self, connection: FrameConnection, data: bytes, start: int, end: int, served: list[ServedApi | None]) -> None:
        if end - start < REQUEST_HEADER_SIZE_MIN:
            connection.close(f"a request of {end - start} bytes is shorter than its header")
            return
        api_key = int(read_i16_be(data, start))
        api_version = int(read_i16_be(data, start + 2))
        api = served[api_key] if 0 <= api_key < len(served) else None
        if api is None:
            connection.close(f"API key {api_key} is not supported on listener {connection.listener_name}")
            return
        api.requests_count += 1
        if not api.version_min <= api_version <= api.version_max:
            self._refuse_version(connection, data, start, end, api_key, api_version, api.name)
            return
        try:
            path = api.path
            is_large_frame = end - start >= LARGE_REQUEST_SIZE_MIN
            # The decoding thread checks the other frames.
            if end - start > self._names_limit.names_max and (not is_large_frame or (path is not None and api_key in PARSED_IN_PLACE)):
                self._names_limit.check(data, start, end, api_key, api_version, served is self._on_controller)
            if path is None or not path.handle(connection, data, start, end):
                self.serve_by_handler(connection, data[start:end])
        except ProtocolViolation as error:
            connection.close(f"{api.name} version {api_version} cannot be read: {error}")
        except Exception as error:  # a bug in a fast path: close only this connection
            request_log.error("request failed", extra={"api": api.name, "version": api_version}, exc_info=error)
            connection.close(f"{api.name} version {api_version} failed without a response")

    def use_paths(self, paths: Mapping[int, FramePath]) -> None:
        """Replace the fast paths of the broker's listeners."""
        for key, api in enumerate(self._on_broker):
            if api is not None:
                api.path = paths.get(key)

    def serve_by_handler(self, connection: FrameConnection, frame: bytes) -> None:
        """Serve a frame with its API's general handler.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        api_key, api_version = int(read_i16_be(frame, 0)), int(read_i16_be(frame, 2))
        if len(frame) >= LARGE_REQUEST_SIZE_MIN:
            connection.budget.used += len(frame)
            self._tasks.create_task(self._serve_large(connection, frame, api_key, api_version, _block(connection)), name="response")
            return
        context, request = _read(connection, frame, api_key, api_version)
        self._handle(connection, context, request)

    async def _serve_large(self, connection: FrameConnection, frame: bytes, api_key: int, api_version: int, held: HeldResponse) -> None:
        decode = partial(self._names_limit.decode, frame, api_key, api_version, connection.listener_name in self.controller_listeners)
        try:
            header, request = await asyncio.get_running_loop().run_in_executor(self._decoding_pool, decode)
        except Exception as error:  # the connection must not stay blocked, whatever has failed
            name = apis.API_BY_KEY[api_key].name
            if not isinstance(error, ProtocolViolation):
                request_log.error("request failed", extra={"api": name, "version": api_version}, exc_info=error)
            connection.close(f"{name} version {api_version} cannot be read: {error}")
            held.fulfil([])
            connection.budget.give_back(len(frame))
            return
        connection.budget.give_back(len(frame))
        context = context_of(connection, api_key, api_version, header.correlation_id, header.client_id)
        await self._node.slices.next_slice()
        now_s = self._node.slices.now_s
        started_s = now_s()
        outcome = self._call_handler(context, request)
        connection.note_task_time(api_key, context.client_id, now_s() - started_s)
        self._start_task(connection, context, request, outcome, held)

    def _refuse_version(
        self, connection: FrameConnection, data: bytes, start: int, end: int, api_key: int, api_version: int, name: str
    ) -> None:
        if api_key != api_keys.API_VERSIONS:
            connection.close(f"{name} version {api_version} is not supported")
            return
        # KIP-511: a client that tries an unsupported version learns the supported range from a version 0 response.
        correlation_id = int(read_i32_be(data, start + 4))
        context = context_of(connection, api_key, 0, correlation_id, None)
        handler_module = importlib.import_module("odradek.broker.handlers.api_versions")
        connection.send(encode_response(context, handler_module.unsupported_version_response()))

    # General handlers

    def _handle(self, connection: FrameConnection, context: RequestContext, request: Message) -> None:
        """Call the handler. A delayed response blocks only this connection, which keeps its responses in order."""
        outcome = self._call_handler(context, request)
        if context.api_key in PROMPT_APIS and inspect.iscoroutine(outcome):
            self._finish_in_turn(connection, context, request, outcome)
        elif inspect.isawaitable(outcome):
            self._start_task(connection, context, request, outcome, _block(connection))
        else:
            self._respond(connection, context, request, cast(Message, outcome), None)

    def _call_handler(self, context: RequestContext, request: Message) -> object:
        """Return the response, or an awaitable of it."""
        try:
            return self._handler(context.api_key)(self._node, request, context)
        except Exception as error:  # the boundary where every failure becomes an error code
            return refusal_for(error, request, context)

    def _respond(
        self, connection: FrameConnection, context: RequestContext, request: Message, response: Message, held: HeldResponse | None
    ) -> None:
        if is_large(response):
            self._start_task(connection, context, request, response, _block(connection) if held is None else held)
        else:
            _send(connection, _encoded(response, request, context), held)

    def _finish_in_turn(self, connection: FrameConnection, context: RequestContext, request: Message, handling: Handling) -> None:
        """Drive a coordinator request without a task, so that it can respond in this turn if it waits only for this turn's writes."""
        is_over = False
        held: HeldResponse | None = None

        def done(response: Message | Exception) -> None:
            nonlocal is_over
            is_over = True
            if isinstance(response, Exception):
                response = refusal_for(response, request, context)
            scheduler = connection.scheduler
            if held is None or scheduler is None:
                self._respond(connection, context, request, response, held)
            else:
                # The end of a rebalance completes the requests of all members together.
                lane = scheduler.lanes[connection.lanes[context.api_key]]
                scheduler.submit(lane, partial(self._respond, connection, context, request, response, held))

        drive(handling, done, self._tasks)
        if not is_over:
            held = _block(connection)

    def _start_task(
        self, connection: FrameConnection, context: RequestContext, request: Message, outcome: object, held: HeldResponse
    ) -> None:
        now_s = self._node.slices.now_s
        scheduler = connection.scheduler
        if scheduler is not None and now_s is not stopped_clock and connection.lanes[context.api_key] == OTHER:
            scheduler.lanes[OTHER].left_s -= TASK_START_S
        task = self._tasks.create_task(self._finish_later(connection, context, request, outcome, held), name="response")
        if inspect.iscoroutine(outcome):
            # During shutdown the task can be cancelled before its first step, which leaves the handler's coroutine unstarted.
            handling = cast("Coroutine[Any, Any, Any]", outcome)
            task.add_done_callback(lambda _: handling.close())

    async def _finish_later(
        self, connection: FrameConnection, context: RequestContext, request: Message, outcome: object, held: HeldResponse
    ) -> None:
        on_ran = partial(connection.note_task_time, context.api_key, context.client_id)
        encoded = await timed(self._encoded_outcome(context, request, outcome), self._node.slices.now_s, on_ran)
        _send(connection, encoded, held)

    async def _encoded_outcome(self, context: RequestContext, request: Message, outcome: object) -> bytes | None:
        try:
            if inspect.isawaitable(outcome):
                response = await cast("Awaitable[Message]", outcome)
            else:
                response = cast(Message, outcome)
        except Exception as error:  # the boundary where every failure becomes an error code
            response = refusal_for(error, request, context)
        if is_large(response):
            response = await self._node.slices.finish(with_encoded_arrays(response, context))
        return _encoded(response, request, context)

    def _handler(self, api_key: int) -> Handler:
        handler = self._handlers.get(api_key)
        if handler is None:
            handler = self._handlers[api_key] = handler_on(self._node, api_key)
        return handler


def _block(connection: FrameConnection) -> HeldResponse:
    """Reserve the slot of a later response, and hold back the connection's next request."""
    connection.is_blocked = True
    return connection.hold()


def _send(connection: FrameConnection, encoded: bytes | None, held: HeldResponse | None) -> None:
    if encoded is None:
        connection.close(UNENCODABLE)
    if held is not None:
        connection.is_blocked = False
        held.fulfil([] if encoded is None else [encoded])
    elif encoded is not None:
        connection.send(encoded)


def _read(connection: FrameConnection, frame: bytes, api_key: int, api_version: int) -> tuple[RequestContext, Message]:
    """Decode a request. `frame` must end with it, because the codec reads to the end of its input."""
    header, position = decode_request_header(frame, 0)
    context = context_of(connection, api_key, api_version, header.correlation_id, header.client_id)
    # Trailing bytes are ignored, as in Kafka: librdkafka sends three when it requests all topics.
    request, _ = apis.request_type(api_key).decode(frame, position, api_version)
    return context, request


def refusal_for(error: Exception, request: Message, context: RequestContext) -> Message:
    """Return the error response for `error`."""
    if isinstance(error, RequestRefused):
        return refusals.refusal(request, context, error.code, error.message)
    request_log.error("request failed", extra={"api": type(request).__name__, "version": context.api_version}, exc_info=error)
    return refusals.refusal(request, context, ErrorCode.UNKNOWN_SERVER_ERROR, None)


def _encoded(response: Message, request: Message, context: RequestContext) -> bytes | None:
    """Encode `response`. If its version cannot represent it, which is a bug, encode an error response instead.

    Returns None if that fails too, and the connection must then be closed.
    """
    if context.on_error is not None:
        report_errors(context.on_error, context.api_key, response)
    try:
        return encode_response(context, response)
    except Misuse as error:
        refusal = refusal_for(error, request, context)
    report_errors(context.on_error, context.api_key, refusal)
    try:
        return encode_response(context, refusal)
    except Misuse as error:
        extra = {"api": type(request).__name__, "version": context.api_version}
        request_log.error("error response cannot be encoded", extra=extra, exc_info=error)
        return None
