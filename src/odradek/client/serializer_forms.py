"""The rule that decides which arguments a serializer or deserializer gets. It is applied once, at construction, without a call.

A call in the wrong form often succeeds: `orjson.dumps(topic, value)` serializes the topic's name. A function is therefore rejected if
its signature leaves the position of the data open.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from enum import Enum, auto
from inspect import Parameter
from typing import Any, Final, Literal, TypeVar

from odradek.base.errors import Misuse
from odradek.client.signatures import accepts, fits, is_from, parameters_of

Method = Literal["serialize", "deserialize"]
Result = TypeVar("Result")

_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_REMEDY: Final = (
    "pass a function of (data), (topic, data) or (data, ctx) with these parameter names, "
    'or state its form, as in odradek.client.called_with(function, "topic", "data")'
)


class Form(Enum):
    """The arguments of a call."""

    # (data): aiokafka and kafka-python.
    DATA = auto()
    # (data, ctx): confluent-kafka.
    DATA_AND_CONTEXT = auto()
    # (topic, data): Odradek's functions.
    TOPIC_AND_DATA = auto()
    # (topic, data): the `Serializer` and `Deserializer` objects of kafka-python 2.
    METHOD_OF_TOPIC_AND_DATA = auto()
    # (topic, headers, data): those of kafka-python 3.
    METHOD_WITH_HEADERS = auto()
    # (topic, data, *, is_key, headers): `RecordSerializer` and `RecordDeserializer`.
    RECORD = auto()


_STATED_FORMS: Final = {("data",): Form.DATA, ("topic", "data"): Form.TOPIC_AND_DATA, ("data", "ctx"): Form.DATA_AND_CONTEXT}


class Recognized:
    """A function and its form. `called_with` returns one in place of the function, so it is callable."""

    def __init__(self, function: Callable[..., Any], form: Form) -> None:
        self.function = function
        self.form = form

    def __call__(self, *arguments: Any) -> Any:
        return self.function(*arguments)


def called_with(function: Callable[..., Result], *arguments: Literal["topic", "data", "ctx"]) -> Callable[..., Result]:
    """State the arguments of a serializer or deserializer, as in `value_serializer=called_with(encode, "topic", "data")`.

    The other forms are `"data"` alone and `"data", "ctx"`.

    Raises:
        Misuse: the arguments are none of these forms, or the function does not accept them.
    """
    form = _STATED_FORMS.get(arguments)
    if form is None:
        raise Misuse(f'called_with got {arguments}: pass "data", or "topic", "data", or "data", "ctx"')
    if not callable(function) or not accepts(function, len(arguments)):
        raise Misuse(f"{function!r} cannot be called with ({', '.join(arguments)})")
    return Recognized(function, form)


def recognize(given: Any, method: Method, argument: str) -> Recognized:
    """Return the function to call for `given`, and its form. Raises Misuse, whose message calls it `argument`."""
    try:
        recognized = given if isinstance(given, Recognized) else _recognize(given, method)
        # The caller of a `(topic, data)` deserializer can await the record's value.
        may_be_async = method == "deserialize" and recognized.form not in (Form.DATA, Form.DATA_AND_CONTEXT)
        if _is_async(recognized.function) and not may_be_async:
            raise Misuse("is asynchronous: pass a plain function, or the class without Async in its name")
    except Misuse as problem:
        name = getattr(given, "__qualname__", type(given).__qualname__)
        raise Misuse(f"{argument} ({name}) {problem}") from None
    return recognized


def _recognize(given: Any, method: Method) -> Recognized:
    # A class such as `int` is a deserializer itself. One whose instances do the work is not.
    if isinstance(given, type) and any(inspect.isfunction(inspect.getattr_static(given, name, None)) for name in (method, "__call__")):
        raise Misuse(f'is a class: pass an instance, such as {given.__name__}(), or called_with({given.__name__}, "data")')
    function = getattr(given, method, None)
    if function is not None:
        form = _method_form(function, is_kafka_python=is_from(given, "kafka.serializer"))
        if form is Form.RECORD or not (callable(given) and is_from(given, "confluent_kafka")):
            return Recognized(function, form or _function_form(function))
    if not callable(given):
        raise Misuse(f"is not callable and has no method `{method}`: {_REMEDY}")
    return Recognized(given, _function_form(given))


def _method_form(function: Callable[..., Any], *, is_kafka_python: bool) -> Form | None:
    """The form of a `serialize` or `deserialize` method, or None if the rule for functions applies."""
    parameters = parameters_of(function)
    # The methods of compiled serdes have no signature.
    if parameters is None or any(parameter.name == "is_key" for parameter in parameters):
        return Form.RECORD
    names = [parameter.name.lstrip("_") for parameter in parameters if parameter.kind in _POSITIONAL]
    if len(names) >= 3 and names[1] == "headers":
        return Form.METHOD_WITH_HEADERS
    if is_kafka_python:
        return Form.METHOD_OF_TOPIC_AND_DATA if len(names) >= 2 and fits(parameters, 2) else Form.METHOD_WITH_HEADERS
    return Form.RECORD if len(names) != 1 and any(parameter.kind is Parameter.VAR_KEYWORD for parameter in parameters) else None


def _function_form(function: Callable[..., Any]) -> Form:
    parameters = parameters_of(function)
    # Many functions that are written in C have no signature.
    if parameters is None:
        return Form.DATA
    names = [parameter.name.lstrip("_") for parameter in parameters if parameter.kind in _POSITIONAL]
    if not names and is_from(function, "confluent_kafka"):
        return Form.DATA_AND_CONTEXT
    first, second = [*names, None, None][:2]
    # The empty name is that of `_`, an unused parameter, which cannot be the data.
    starts_with_topic = first in ("topic", "")
    if fits(parameters, 1) and second != "ctx":
        may_get_data_second = fits(parameters, 2) and (starts_with_topic or second in ("data", "value"))
        if not may_get_data_second:
            return Form.DATA
    elif fits(parameters, 2) and starts_with_topic != (second in ("ctx", "context", "")):
        return Form.TOPIC_AND_DATA if starts_with_topic else Form.DATA_AND_CONTEXT
    raise Misuse(f"takes ({', '.join(parameter.name for parameter in parameters)}): {_REMEDY}")


def _is_async(function: Callable[..., Any]) -> bool:
    if is_from(function, "confluent_kafka"):
        return any(base.__name__.startswith("Async") for base in type(function).__mro__)
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
