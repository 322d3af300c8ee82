"""Adapts the application's functions, which may omit the key and may accept the record's metadata."""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable
from functools import wraps
from typing import Any

from odradek.streams.context import TaskContext
from odradek.streams.errors import TopologyError

_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)


class UserFunction:
    """A function whose parameters were counted when the topology was built.

    With `operands=1` it takes (value), (key, value) or (key, value, record). With `operands=2`, as for an aggregator or a joiner, it
    takes (a, b), (key, a, b) or (key, a, b, record). Parameters with defaults do not count, so `str.split` takes only the value.
    """

    def __init__(self, function: Callable[..., Any], operands: int = 1, *, is_async: bool = False) -> None:
        if not callable(function):
            raise TopologyError(f"expected a function, not {function!r:.80}")
        if inspect.iscoroutinefunction(function) and not is_async:
            raise TopologyError(f"{function.__name__} is an async function, but this operator needs a plain one; use an async operator")
        self.function, self._operands = function, operands
        self._extra = _required_parameters(function, operands) - operands
        if not 0 <= self._extra <= 2:
            name, given = getattr(function, "__name__", repr(function)), "value" if operands == 1 else "a, b"
            raise TopologyError(f"{name} must take ({given}), (key, {given}) or (key, {given}, record)")
        self.omits_key = self._extra == 0
        self.parameter_count = operands + self._extra
        # If this is set, a function with two operands gets the task's context in place of the metadata, which need not be created then.
        self.needs_only_timestamp = False

    def shortest(self, context: TaskContext) -> Callable[..., Any]:
        """Like `with_key`, but a function that omits the key stays as it is."""
        return self.function if self.omits_key else self.with_key(context)

    def with_key(self, context: TaskContext) -> Callable[..., Any]:
        """Return the function in the form that takes the key and the operands."""
        function, metadata = self.function, context.metadata
        if self._extra == 1:
            return function
        if self._extra == 2 and self.needs_only_timestamp:
            return lambda key, first, second: function(key, first, second, context)
        if self._extra == 2:
            return lambda *arguments: function(*arguments, metadata())
        if self._operands == 1:
            return lambda key, value: function(value)
        return lambda key, first, second: function(first, second)


def with_all_arguments(function: Callable[..., Any]) -> Callable[[Any, Any, Any], Any]:
    """Return a source's or sink's function in the form that takes the key, the value and the record's metadata."""
    count = UserFunction(function).parameter_count

    @wraps(function)
    def call(key: Any, value: Any, record: Any) -> Any:
        return function(value) if count == 1 else function(key, value) if count == 2 else function(key, value, record)

    return call


def _required_parameters(function: Callable[..., Any], least: int) -> int:
    try:
        parameters = inspect.signature(function, annotation_format=Format.FORWARDREF).parameters.values()
    except TypeError, ValueError:
        return least
    positional = [parameter for parameter in parameters if parameter.kind in _POSITIONAL]
    required = sum(parameter.default is parameter.empty for parameter in positional)
    accepts_more = len(positional) >= least or any(parameter.kind is parameter.VAR_POSITIONAL for parameter in parameters)
    return max(required, least) if accepts_more else required
