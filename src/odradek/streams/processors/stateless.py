"""Stateless stream operators. Each function takes its configuration and then the node; the DSL binds the first part with `partial`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy
from functools import partial
from typing import Any

from odradek.streams.context import SavedContext
from odradek.streams.errors import StreamsError
from odradek.streams.processors import mistakes
from odradek.streams.processors.copies import is_mutable_data
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import NodeContext, Process


def pass_through(node: NodeContext) -> Process:
    return node.forward


def filter_records(predicate: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(predicate.shortest(node.context), node, mistakes.has_run, use)

    def by_value(key: Any, value: Any) -> None:
        if function(value):
            forward(key, value)

    def by_key_and_value(key: Any, value: Any) -> None:
        if function(key, value):
            forward(key, value)

    return by_value if predicate.omits_key else by_key_and_value


def filter_not(predicate: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(predicate.with_key(node.context), node, mistakes.has_run, use)

    def process(key: Any, value: Any) -> None:
        if not function(key, value):
            forward(key, value)

    return process


def drop_null_keys(node: NodeContext) -> Process:
    forward = node.forward

    def process(key: Any, value: Any) -> None:
        if key is None:
            node.drop("null-key-repartition")
        else:
            forward(key, value)

    return process


def map_values(mapper: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(mapper.shortest(node.context), node, mistakes.value_check(), use)
    if mapper.omits_key:
        return lambda key, value: forward(key, function(value))
    return lambda key, value: forward(key, function(key, value))


def select_key(selector: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(selector.shortest(node.context), node, mistakes.value_check(), use)
    if selector.omits_key:
        return lambda key, value: forward(function(value), value)
    return lambda key, value: forward(function(key, value), value)


def map_records(mapper: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(mapper.with_key(node.context), node, mistakes.is_pair, use)

    def process(key: Any, value: Any) -> None:
        new_key, new_value = function(key, value)
        forward(new_key, new_value)

    return process


def flat_map_values(mapper: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(mapper.with_key(node.context), node, mistakes.is_list, use)

    def process(key: Any, value: Any) -> None:
        for result in function(key, value):
            forward(key, result)

    return process


def flat_map(mapper: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(mapper.with_key(node.context), node, mistakes.is_list_of_pairs, use)

    def process(key: Any, value: Any) -> None:
        for new_key, new_value in function(key, value):
            forward(new_key, new_value)

    return process


def peek(action: UserFunction, node: NodeContext) -> Process:
    function: mistakes.Function

    def use(bare: mistakes.Function) -> None:
        nonlocal function
        function = bare

    forward, function = node.forward, mistakes.checked(action.with_key(node.context), node, mistakes.has_run, use)

    def process(key: Any, value: Any) -> None:
        function(key, value)
        forward(key, value)

    return process


def branch(branches: Sequence[tuple[str, UserFunction | None]], node: NodeContext) -> Process:
    """Forward to the first child whose predicate accepts the record. The default branch has no predicate."""

    def use(position: int, bare: mistakes.Function) -> None:
        targets[position] = bare, targets[position][1]

    targets = [
        (
            None
            if predicate is None
            else mistakes.checked(predicate.with_key(node.context), node, mistakes.has_run, partial(use, position)),
            node.children[name],
        )
        for position, (name, predicate) in enumerate(branches)
    ]

    def process(key: Any, value: Any) -> None:
        for accepts, child in targets:
            if accepts is None or accepts(key, value):
                child(key, value)
                return

    return process


def map_batches(mapper: Callable[[list[Any]], Iterable[Any]], size_max: int, node: NodeContext) -> Process:
    """Buffer values until the task has processed its current batch of input, and map them with one call."""
    context, forward = node.context, node.forward
    mapper = mistakes.checked(mapper, node, mistakes.is_list)
    pending: list[tuple[Any, Any, SavedContext]] = []

    def apply(batch: list[tuple[Any, Any, SavedContext]], forwards: bool = True) -> None:
        try:
            values = [value for _, value, _ in batch]
            # The function may modify the values before it fails, and a second attempt needs the original ones.
            results = list(mapper(deepcopy(values) if node.may_skip and len(batch) > 1 else values))
            if len(results) != len(batch):
                raise ValueError(f"the function returned {len(results)} results for {len(batch)} values")
        except Exception as error:
            context.load(batch[0][2])
            if len(batch) == 1 or isinstance(error, StreamsError):
                node.handle(error)
                return
            # Halving finds the records at fault, so that the error names them and a handler skips no others.
            apply(batch[: len(batch) // 2], node.may_skip)
            apply(batch[len(batch) // 2 :], node.may_skip)
            if not node.may_skip:
                context.load(batch[0][2])
                node.handle(error)
            return
        if forwards:
            for (key, _, saved), result in zip(batch, results, strict=True):
                context.record, context.timestamp, context.headers = saved
                forward(key, result)

    def drain() -> None:
        if pending:
            batch, saved = pending.copy(), context.save()
            pending.clear()
            apply(batch)
            context.load(saved)

    def process(key: Any, value: Any) -> None:
        if pending and value is pending[-1][1] and is_mutable_data(value.__class__):
            node.warn_once("a batch has the same object twice, so a change to it affects both records; create a new object for each")
        pending.append((key, value, (context.record, context.timestamp, context.headers)))
        if len(pending) >= size_max:
            drain()

    node.on_drain = drain
    return process
