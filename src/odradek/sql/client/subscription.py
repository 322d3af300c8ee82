"""Subscriptions to a materialized view or a followed table, for asyncio and for threads."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from contextlib import suppress
from typing import Any, Final, Generic, Self, final, overload

from odradek.base.errors import Misuse
from odradek.net.server_choice import split_urls
from odradek.sql.client.batch_feed import BatchFeed, FeedRequest
from odradek.sql.client.batches import Batch, RowT
from odradek.sql.client.server_address import checked_tls, credential_headers

_HEADERS: Final = {"Accept": "text/event-stream", "User-Agent": "odradek"}


class _ConcurrentRead(Misuse):
    """Unlike other errors, it leaves the subscription open for its first reader."""


@overload
def subscribe(
    server: str,
    name: str,
    *,
    after: str | None = ...,
    allow_incomplete: bool = ...,
    reconnect_timeout_s: float | None = ...,
    user: tuple[str, str] | None = ...,
    token: str | None = ...,
    tls_ca: str | None = ...,
) -> Subscription[dict[str, Any]]: ...


@overload
def subscribe(
    server: str,
    name: str,
    *,
    value: type[RowT],
    after: str | None = ...,
    allow_incomplete: bool = ...,
    reconnect_timeout_s: float | None = ...,
    user: tuple[str, str] | None = ...,
    token: str | None = ...,
    tls_ca: str | None = ...,
) -> Subscription[RowT]: ...


@overload
def subscribe(
    server: str,
    name: str,
    model: type[RowT],
    *,
    after: str | None = ...,
    allow_incomplete: bool = ...,
    reconnect_timeout_s: float | None = ...,
    user: tuple[str, str] | None = ...,
    token: str | None = ...,
    tls_ca: str | None = ...,
) -> Subscription[RowT]: ...


def subscribe(
    server: str,
    name: str,
    model: type[Any] = dict,
    *,
    value: type[Any] | None = None,
    after: str | None = None,
    allow_incomplete: bool = False,
    reconnect_timeout_s: float | None = 300.0,
    user: tuple[str, str] | None = None,
    token: str | None = None,
    tls_ca: str | None = None,
) -> Subscription[Any]:
    """Subscribe to the materialized view or followed table `name`, at the SQL server with the URL `server`, or at several with commas.

    Rows are instances of `value`: `dict`, a dataclass, or a msgspec or pydantic model. `model` is its former name.
    `after` is the position of an earlier batch. If that is no longer valid, the first batch is a snapshot.
    With `allow_incomplete`, a wrong or stale result is a warning instead of an error.

    The subscription connects when it is first read. It replaces a lost connection for up to `reconnect_timeout_s`, or forever with None.
    `user`, `token` and `tls_ca` are those of `connect`.
    """
    if value is not None:
        if model is not dict:
            raise Misuse("value= and model both set the class of the rows: pass only one of them")
        if not isinstance(value, type):
            raise Misuse(f"value= must be dict, a dataclass, or a msgspec or pydantic model, not {value!r}; a subscription needs no serde")
        model = value
    if not isinstance(model, type):
        raise Misuse(f"the model must be dict, a dataclass or a pydantic model, not {model!r}; pass a position as after=")
    if not isinstance(after, str | None):
        raise Misuse(f"after must be the position of a batch, not a {type(after).__name__}")
    if token is not None and not (token.isascii() and token.isprintable()):
        raise Misuse("the token must be printable ASCII, without a line break")
    request = FeedRequest(
        urls=split_urls(server),
        tls=checked_tls(server, tls_ca),
        headers=_HEADERS | credential_headers(user, token),
        name=name,
        allow_incomplete=allow_incomplete,
        reconnect_timeout_s=reconnect_timeout_s,
    )
    return Subscription(BatchFeed(request, model, after), after)


@final
class Subscription(Generic[RowT]):
    """Iterate over it with `for` or `async for` for its batches, inside `with` or `async with`. One task or thread may read at a time.

    Reading raises SqlError if the result is wrong or stale, access is denied, the view is dropped, or no server responds in time.
    That closes the subscription. `position` is that of the last batch that was returned.
    """

    def __init__(self, feed: BatchFeed[RowT], position: str | None) -> None:
        self.position = position
        self._feed = feed
        # Guards `_is_closed` and the choice of the loop. It is reentrant because a signal handler may call `close`.
        self._lock = threading.RLock()
        self._is_closed = False
        self._loop: asyncio.AbstractEventLoop | None = None
        # Blocking reads run the loop in this thread.
        self._thread: threading.Thread | None = None
        # Set during a read, which its expiry interrupts.
        self._reading: asyncio.Timeout | None = None

    def get(self, *, timeout_s: float | None = None) -> Batch[RowT] | None:
        """Block until the next batch. Return None after `timeout_s`, or once the subscription is closed."""
        with self._lock:
            if self._is_closed:
                return None
            filling = asyncio.run_coroutine_threadsafe(self._fill(timeout_s), self._own_loop())
        try:
            with suppress(concurrent.futures.CancelledError):
                filling.result()
        except _ConcurrentRead:
            raise
        except Exception:
            self.close()
            raise
        finally:
            # This matters after Ctrl-C.
            filling.cancel()
        return self._take()

    def _own_loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(target=_run_loop, args=(self._loop,), name="odradek-subscription", daemon=True)
            self._thread.start()
        if self._thread is None:
            raise Misuse("this subscription was read with asyncio, so it cannot block")
        return self._loop

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Batch[RowT]:
        batch = self.get()
        if batch is None:
            raise StopIteration
        return batch

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Batch[RowT]:
        with self._lock:
            self._loop = self._loop or asyncio.get_running_loop()
        if self._loop is not asyncio.get_running_loop() and not self._is_closed:
            raise Misuse("this subscription was read in another event loop, or by blocking")
        try:
            await self._fill(None)
        except _ConcurrentRead:
            raise
        except Exception:
            self.close()
            raise
        batch = self._take()
        if batch is None:
            raise StopAsyncIteration
        return batch

    async def _fill(self, timeout_s: float | None) -> None:
        if self._is_closed:
            return
        if self._reading is not None:
            raise _ConcurrentRead("another task or thread is reading this subscription")
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s) as self._reading:
                    await self._feed.fill()
        finally:
            self._reading = None
            if self._is_closed:
                self._feed.disconnect()

    def _take(self) -> Batch[RowT] | None:
        batch, self._feed.batch = self._feed.batch, None
        if batch is None or self._is_closed:
            return None
        self.position = batch.position
        return batch

    def close(self) -> None:
        """End the iteration, and release the connection. Any task or thread may call this, also during a read."""
        thread = self._stop()
        if thread is not None and thread is not threading.current_thread():
            thread.join()

    def _stop(self) -> threading.Thread | None:
        """Return the thread that is about to end, if there is one."""
        with self._lock:
            was_closed, self._is_closed = self._is_closed, True
            if self._loop is not None and not was_closed:
                # The application may have closed its loop already.
                with suppress(RuntimeError):
                    self._loop.call_soon_threadsafe(self._release)
            return self._thread

    def _release(self) -> None:
        if self._reading is None:
            self._feed.disconnect()
        elif not self._reading.expired():
            self._reading.reschedule(0)
        if self._thread is not None:
            asyncio.get_running_loop().stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self._stop()


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    # The runner cancels a waiting read, and ends the threads that have resolved host names.
    with asyncio.Runner(loop_factory=lambda: loop):
        loop.run_forever()
