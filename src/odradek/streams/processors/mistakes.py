"""Detects common bugs in the application's functions from their first results.

A bug that no working program can have raises TopologyError, which no error handler skips. Anything else is logged once per task.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, Final, TypeAlias

from odradek.streams.errors import TopologyError
from odradek.streams.processors.node import NodeContext

Function: TypeAlias = Callable[..., Any]
Check: TypeAlias = Callable[[NodeContext, Any], None]

CHECKED_RESULTS: Final = 100
_NONE_RESULTS: Final = 3
_LAZY: Final = frozenset({CoroutineType, AsyncGeneratorType, GeneratorType})
_USE_ASYNC: Final = "use map_values_async, flat_map_values_async, filter_async or foreach_async"


def checked(function: Function, node: NodeContext, check: Check, replace: Callable[[Function], None] | None = None) -> Function:
    """Wrap a function so that `check` sees its results. After the first ones, `replace` receives the bare function, which is faster."""
    count = 0

    def call(*arguments: Any) -> Any:
        nonlocal count
        result = function(*arguments)
        check(node, result)
        count += 1
        if count == CHECKED_RESULTS and replace is not None:
            replace(function)
        return result

    return call


def has_run(node: NodeContext, result: Any) -> None:
    """For a function whose result is only tested or ignored."""
    if type(result) not in _LAZY:
        return
    if inspect.iscoroutine(result):
        result.close()
    if not inspect.isgenerator(result):
        raise TopologyError(f"operator {node.name} ({node.location}) got a coroutine, which it would never run; {_USE_ASYNC}")
    raise TopologyError(
        f"operator {node.name} ({node.location}) got a generator, which it would never run; "
        "use any() or all() in a predicate, and context.forward() in a processor"
    )


def is_processed(node: NodeContext, result: Any) -> None:
    has_run(node, result)
    if result is not None:
        node.warn_once("process() returned a value, which is ignored; pass results to self.context.forward()")


def is_aggregate(node: NodeContext, result: Any) -> None:
    has_run(node, result)
    if result is None:
        node.warn_once("the aggregator returned None, which deletes the key; if that is not intended, add the missing return")


def is_pair(node: NodeContext, result: Any) -> None:
    if isinstance(result, str | bytes | Mapping | set):
        node.warn_once(f"a {type(result).__name__} is unpacked as a (key, value) pair; return pairs, or use map_values or flat_map_values")


def is_list(node: NodeContext, result: Any) -> None:
    if result is None:
        raise TypeError("the function returned None; add the missing return, or return [] for no results")
    if isinstance(result, str | bytes | Mapping) or hasattr(type(result), "columns"):
        node.warn_once(f"the function returned a {type(result).__name__}, whose characters, keys or columns become records; return a list")


def is_list_of_pairs(node: NodeContext, result: Any) -> None:
    is_list(node, result)
    if isinstance(result, list | tuple) and result:
        is_pair(node, result[0])


def value_check() -> Check:
    """A mapper may return None for some records, but hardly for all of the first ones."""
    first: list[bool] = []

    def check(node: NodeContext, result: Any) -> None:
        if inspect.iscoroutine(result):
            node.warn_once(f"the function returned a coroutine, which this operator does not run; {_USE_ASYNC}")
        if len(first) < _NONE_RESULTS:
            first.append(result is None)
            if sum(first) == _NONE_RESULTS:
                node.warn_once("the function has returned only None so far; if that is not intended, add the missing return")

    return check
