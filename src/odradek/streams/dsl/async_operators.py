"""The stream operators that await a function."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar, overload

from odradek.client import Retry
from odradek.streams.dsl.handles import StreamHandle
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.processors.async_calls import CallPolicy, async_operator
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import Operator
from odradek.streams.records import RecordMetadata
from odradek.streams.serdes.inference import element_type, inferred_serde, result_type

if TYPE_CHECKING:
    from odradek.streams.dsl.stream import Stream

K = TypeVar("K")
V = TypeVar("V")
V2 = TypeVar("V2")

_CONCURRENCY: Final = 16
_TIMEOUT_MS: Final = 60_000


class AsyncOperators(StreamHandle[K, V]):
    """Each task runs up to `concurrency` calls at a time, and those for one key in order. Results keep the order of the input.

    An attempt that exceeds `timeout` fails with TimeoutError. `retry` repeats failed attempts, and the last error goes to the processing
    exception handler. A function can see a record again if its result was not committed.
    """

    @overload
    def map_values_async(
        self,
        mapper: Callable[[V], Awaitable[V2]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    @overload
    def map_values_async(
        self,
        mapper: Callable[[K, V], Awaitable[V2]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    @overload
    def map_values_async(
        self,
        mapper: Callable[[K, V, RecordMetadata], Awaitable[V2]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    def map_values_async(
        self,
        mapper: Callable[..., Awaitable[Any]],
        *,
        concurrency: int = _CONCURRENCY,
        timeout: Duration = _TIMEOUT_MS,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Any:
        """Replace each value."""
        operator = _operator(mapper, lambda value, result: (result,), _policy(concurrency, timeout, retry))
        return self._apply("KSTREAM-MAPVALUES-", name, operator, value_serde=inferred_serde(result_type(mapper)))

    @overload
    def flat_map_values_async(
        self,
        mapper: Callable[[V], Awaitable[Iterable[V2]]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    @overload
    def flat_map_values_async(
        self,
        mapper: Callable[[K, V], Awaitable[Iterable[V2]]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    @overload
    def flat_map_values_async(
        self,
        mapper: Callable[[K, V, RecordMetadata], Awaitable[Iterable[V2]]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V2]: ...
    def flat_map_values_async(
        self,
        mapper: Callable[..., Awaitable[Any]],
        *,
        concurrency: int = _CONCURRENCY,
        timeout: Duration = _TIMEOUT_MS,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Any:
        """Replace each value with any number of values."""
        operator = _operator(mapper, lambda value, result: result, _policy(concurrency, timeout, retry))
        return self._apply("KSTREAM-FLATMAPVALUES-", name, operator, value_serde=inferred_serde(element_type(result_type(mapper))))

    @overload
    def filter_async(
        self,
        predicate: Callable[[V], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V]: ...
    @overload
    def filter_async(
        self,
        predicate: Callable[[K, V], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V]: ...
    @overload
    def filter_async(
        self,
        predicate: Callable[[K, V, RecordMetadata], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Stream[K, V]: ...
    def filter_async(
        self,
        predicate: Callable[..., Awaitable[Any]],
        *,
        concurrency: int = _CONCURRENCY,
        timeout: Duration = _TIMEOUT_MS,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> Any:
        """Keep the records for which the predicate is true."""
        operator = _operator(predicate, lambda value, result: (value,) if result else (), _policy(concurrency, timeout, retry))
        return self._apply("KSTREAM-FILTER-", name, operator)

    @overload
    def foreach_async(
        self,
        action: Callable[[V], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> None: ...
    @overload
    def foreach_async(
        self,
        action: Callable[[K, V], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> None: ...
    @overload
    def foreach_async(
        self,
        action: Callable[[K, V, RecordMetadata], Awaitable[object]],
        *,
        concurrency: int = ...,
        timeout: Duration = ...,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> None: ...
    def foreach_async(
        self,
        action: Callable[..., Awaitable[Any]],
        *,
        concurrency: int = _CONCURRENCY,
        timeout: Duration = _TIMEOUT_MS,
        retry: Retry | None = None,
        name: str | None = None,
    ) -> None:
        """Call a function for each record."""
        self._apply("KSTREAM-FOREACH-", name, _operator(action, lambda value, result: (), _policy(concurrency, timeout, retry)))


def _policy(concurrency: int, timeout: Duration, retry: Retry | None) -> CallPolicy:
    timeout_ms = to_ms(timeout, "timeout")
    if concurrency < 1 or timeout_ms < 1:
        raise TopologyError(f"concurrency and timeout must be positive, not {concurrency} and {timeout}")
    if retry is not None and not isinstance(retry, Retry):
        raise TopologyError(f"retry must be a Retry, such as Retry(attempts=3), not {retry!r}")
    return CallPolicy(concurrency=concurrency, timeout_ms=timeout_ms, retry=retry)


def _operator(function: Callable[..., Awaitable[Any]], values_of: Callable[[Any, Any], Iterable[Any]], policy: CallPolicy) -> Operator:
    """`values_of` maps the input value and the function's result to the values to forward."""
    count = UserFunction(function, is_async=True).parameter_count

    async def call(key: Any, value: Any, record: RecordMetadata) -> list[tuple[Any, Any]]:
        result = await (function(value) if count == 1 else function(key, value) if count == 2 else function(key, value, record))
        return [(key, each) for each in values_of(value, result)]

    return async_operator(call, policy)
