"""Recognizes which arguments a serializer or deserializer expects.

kafka-python, aiokafka, confluent-kafka and Odradek each call a serializer differently, and a call in the wrong form often succeeds:
`orjson.dumps(topic, value)` serializes the topic's name.

The form is decided at construction, without a call: from `called_with`, the class, the signature and the parameters that the code reads.
Release 0.3 called every function with `(topic, data)`, and 0.4 chose by the parameters' names. A function that fits both gets the call
of 0.4, and `serializer_fallback.py` handles its failure.
"""

from __future__ import annotations

import dis
import inspect
import warnings
from collections.abc import Callable, Sequence
from enum import Enum, auto
from functools import partial
from inspect import Parameter
from types import CodeType
from typing import Any, Final, Literal, NamedTuple, TypeVar

from odradek.base.errors import Misuse
from odradek.client.signatures import signature_of

Method = Literal["serialize", "deserialize"]

# Parameter names are compared without leading and trailing underscores, so the empty name stands for `_`.
_TOPIC_NAMES: Final = frozenset({"topic", "topic_name", ""})
_POSSIBLE_TOPIC_NAMES: Final = frozenset({"t", "name", "subject"})
_DATA_NAMES: Final = frozenset(
    {"b", "body", "d", "data", "event", "k", "key", "m", "message", "msg", "o", "obj", "payload", "raw", "record", "v", "val", "value"}
)
_CONTEXT_NAMES: Final = frozenset({"c", "context", "ctx", "serialization_context"})
_FALLBACK_NAMES: Final = frozenset({"default", "default_value", "empty", "fallback", "missing", "on_error", "otherwise"})
# Release 0.4 did not know the names that these sets add.
_TOPIC_SYNONYMS: Final = frozenset({"channel", "dest", "destination", "queue", "source", "stream", "target", "to"})
_TOPIC_HINTS: Final = _POSSIBLE_TOPIC_NAMES | _TOPIC_SYNONYMS
_DATA_HINTS: Final = _DATA_NAMES | {"content", "item", "s", "self", "text"}
_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_FORMS: Final = "pass a function of (data), (topic, data) or (data, ctx)"
STATE_THE_FORM: Final = 'state its form, as in odradek.client.called_with(function, "data") or called_with(function, "topic", "data")'


class Form(Enum):
    """The arguments of a call."""

    # (data): aiokafka and kafka-python.
    DATA = auto()
    # (data, ctx): confluent-kafka.
    DATA_AND_CONTEXT = auto()
    # (topic, data): Odradek's functions.
    TOPIC_AND_DATA = auto()
    # The same, but the parameter names do not confirm it.
    PRESUMED_TOPIC_AND_DATA = auto()
    # (topic, data): the `Serializer` and `Deserializer` objects of kafka-python 2.
    METHOD_OF_TOPIC_AND_DATA = auto()
    # (topic, headers, data): those of kafka-python 3.
    METHOD_WITH_HEADERS = auto()
    # (topic, data, *, is_key, headers): `RecordSerializer` and `RecordDeserializer`.
    RECORD = auto()


class Hint(Enum):
    """What the signature suggests about a function that accepts the data first, and also `(topic, data)`."""

    DATA_FIRST = auto()
    TOPIC_FIRST = auto()
    NEITHER = auto()


class Recognized(NamedTuple):
    function: Callable[..., Any]
    form: Form
    # None unless `(topic, data)` is the fallback for `form`.
    hint: Hint | None = None
    # Whether the call may be wrong without failing.
    is_ambiguous: bool = False


_STATED_FORMS: Final = {("data",): Form.DATA, ("topic", "data"): Form.TOPIC_AND_DATA, ("data", "ctx"): Form.DATA_AND_CONTEXT}
Result = TypeVar("Result")


class _Stated:
    def __init__(self, recognized: Recognized) -> None:
        self.recognized = recognized

    def __call__(self, *arguments: Any) -> Any:
        return self.recognized.function(*arguments)


def called_with(function: Callable[..., Result], *arguments: Literal["topic", "data", "ctx"]) -> Callable[..., Result]:
    """State the arguments of a serializer or deserializer, as in `value_serializer=called_with(encode, "topic", "data")`.

    The other forms are `"data"` alone and `"data", "ctx"`. The client then calls the function once per record, and only in this form.

    Raises:
        Misuse: the arguments are none of these forms, or the function does not accept them.
    """
    form = _STATED_FORMS.get(arguments)
    if form is None:
        raise Misuse(f'called_with got {arguments}: pass "data", or "topic", "data", or "data", "ctx"')
    if not callable(function) or not _accepts(function, len(arguments)):
        raise Misuse(f"{function!r} cannot be called with ({', '.join(arguments)})")
    return _Stated(Recognized(function, form))


def recognize(given: Any, method: Method, argument: str, *, prefers_data: bool = False) -> Recognized:
    """Return the function to call for `given`, and its form. `argument` names it in errors.

    With `prefers_data`, a function that accepts a single argument is called with the data, whatever its parameters are named.

    Raises:
        Misuse: `given` has no known form.
    """
    try:
        recognized = _recognize(given, method, prefers_data)
        # The caller of a `(topic, data)` deserializer can await the record's value.
        may_be_async = method == "deserialize" and recognized.form is not Form.DATA and recognized.form is not Form.DATA_AND_CONTEXT
        if _is_async(recognized.function) and not may_be_async:
            raise Misuse("is asynchronous: pass a plain function, or the class without Async in its name")
    except Misuse as problem:
        name = getattr(given, "__qualname__", type(given).__qualname__)
        raise Misuse(f"{argument} ({name}) {problem}") from None
    return recognized


def warn_if_ambiguous(recognized: Recognized, argument: str) -> None:
    """Issue a Python warning at the application's line that passed the function."""
    if not recognized.is_ambiguous:
        return
    level, frame = 1, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__", "").startswith("odradek."):
        level, frame = level + 1, frame.f_back
    name = getattr(recognized.function, "__qualname__", type(recognized.function).__qualname__)
    warnings.warn(f"{argument} ({name}) gets the data first, but may expect (topic, data): {STATE_THE_FORM}", stacklevel=level)


def reads_second_parameter(function: Callable[..., Any]) -> bool:
    """Whether the function names a second positional parameter, and may read it."""
    names = [parameter.name for parameter in _parameters(function) or () if parameter.kind in _POSITIONAL]
    return len(names) > 1 and not _ignores(function, names[1])


def is_from(given: object, package: str) -> bool:
    """Whether the class of `given`, or a base class, is defined in `package`."""
    return _is_subclass_from(type(given), package)


def _is_subclass_from(kind: type, package: str) -> bool:
    return any(f"{base.__module__}.".startswith(f"{package}.") for base in kind.__mro__)


def _recognize(given: Any, method: Method, prefers_data: bool) -> Recognized:
    if isinstance(given, _Stated):
        return given.recognized
    if isinstance(given, type) and _needs_instance(given, method, prefers_data):
        raise Misuse(f"is a class: pass an instance, such as {given.__name__}()")
    function = getattr(given, method, None)
    if callable(given) and is_from(given, "confluent_kafka") and not (function is not None and _takes_is_key(function)):
        is_overridden = not type(given).__call__.__module__.startswith("confluent_kafka.")
        return _verified(given, Form.DATA_AND_CONTEXT) if is_overridden else Recognized(given, Form.DATA_AND_CONTEXT)
    if function is not None and not (prefers_data and callable(given)):
        form = _method_form(function, is_kafka_python=is_from(given, "kafka.serializer"))
        return _recognize_function(function, prefers_data=False) if form is None else Recognized(function, form)
    if not callable(given):
        raise Misuse(f"is not callable and has no method `{method}`: {_FORMS}")
    return _recognize_function(given, prefers_data)


def _recognize_function(function: Callable[..., Any], prefers_data: bool) -> Recognized:
    form = _function_form(function, prefers_data)
    if form not in (Form.DATA, Form.DATA_AND_CONTEXT) or (prefers_data and _accepts(function, 1)):
        return Recognized(function, form)
    return _verified(function, form)


def _verified(function: Callable[..., Any], form: Form) -> Recognized:
    """Decide between `form`, which has the data first, and `(topic, data)`, as far as that is possible without a call."""
    if not _accepts(function, 2):
        return Recognized(function, form)
    if form is Form.DATA and not _accepts(function, 1):
        return Recognized(function, Form.PRESUMED_TOPIC_AND_DATA)
    if hasattr(function, "__wrapped__") and not _accepts(function, 0):
        # The wrapper has its own parameters, and may pass them on in any order.
        signature = signature_of(function, follow_wrapped=False)
        own = [] if signature is None else list(signature.parameters.values())
        return Recognized(function, Form.TOPIC_AND_DATA) if _is_async(function) else _with_open_form(function, form, own)
    parameters = _parameters(function) or []
    names = [parameter.name for parameter in parameters if parameter.kind in (*_POSITIONAL, Parameter.VAR_POSITIONAL)]
    if len(names) < 2:
        return _with_open_form(function, form, parameters)
    if _ignores(function, names[1]):
        return Recognized(function, form)
    # No release has called an asynchronous function in another form.
    if _ignores(function, names[0]) or (_is_async(function) and not is_from(function, "confluent_kafka")):
        return Recognized(function, Form.TOPIC_AND_DATA)
    return _with_open_form(function, form, parameters)


def _with_open_form(function: Callable[..., Any], form: Form, parameters: Sequence[Parameter]) -> Recognized:
    """Choose the fallback of a function that may read both of its arguments."""
    positional = [parameter for parameter in parameters if parameter.kind in _POSITIONAL]
    if len(positional) < 2:
        # Only the error of a call shows that a hidden signature needs two arguments.
        names_data = bool(positional) and positional[0].name in _DATA_HINTS
        return Recognized(function, form, Hint.NEITHER if names_data else Hint.TOPIC_FIRST)
    first, second = (parameter.name.strip("_") for parameter in positional[:2])
    # After the data, `key` is usually an encryption key or a field's name.
    may_be_data = second in _DATA_HINTS and second != "key" and not isinstance(positional[1].default, bool)
    if first in ("topic", "topic_name") or (first in _TOPIC_SYNONYMS and may_be_data):
        return Recognized(function, Form.PRESUMED_TOPIC_AND_DATA)
    if _is_option(positional[1]):
        return Recognized(function, form, is_ambiguous=may_be_data and first not in _DATA_HINTS)
    if first in _TOPIC_HINTS or (may_be_data and first not in _DATA_HINTS):
        hint = Hint.TOPIC_FIRST
    elif second == "ctx" or (first in _DATA_HINTS and not may_be_data):
        hint = Hint.DATA_FIRST
    else:
        hint = Hint.NEITHER
    return Recognized(function, form, hint, is_ambiguous=hint is not Hint.DATA_FIRST and _code_of(function) is not None)


def _is_option(parameter: Parameter) -> bool:
    """Whether the parameter has a default such as `"utf-8"`, `8` or `False`. An empty default could represent absent data."""
    default = parameter.default
    if default is Parameter.empty:
        return False
    has_content = isinstance(default, str | bytes | int | float | tuple | list | dict) and bool(default)
    return has_content or isinstance(default, bool) or callable(default) or parameter.name in _FALLBACK_NAMES


def _accepts(function: Callable[..., Any], count: int) -> bool:
    """Whether the function itself, rather than one that it wraps, may accept `count` positional arguments."""
    signature = signature_of(function, follow_wrapped=False)
    try:
        if signature is not None:
            signature.bind(*range(count))
    except TypeError:
        return False
    return True


def _takes_is_key(function: Callable[..., Any]) -> bool:
    return any(parameter.name == "is_key" for parameter in _parameters(function) or ())


def _needs_instance(given: type, method: Method, prefers_data: bool) -> bool:
    """A class such as `int` is a deserializer itself. One whose instances do the work is not."""
    has_method = inspect.isfunction(inspect.getattr_static(given, method, None))
    if not has_method and not inspect.isfunction(inspect.getattr_static(given, "__call__", None)):
        return False
    takes_data = _required_count(_parameters(given) or ()) > 0 and not _is_subclass_from(given, "confluent_kafka")
    return not takes_data or (has_method and not prefers_data)


def _is_async(function: Callable[..., Any]) -> bool:
    if is_from(function, "confluent_kafka"):
        return any(base.__name__.startswith("Async") for base in type(function).__mro__)
    code = _code_of(function)
    return code is not None and bool(code.co_flags & inspect.CO_COROUTINE)


def _method_form(function: Callable[..., Any], *, is_kafka_python: bool) -> Form | None:
    """The form of a `serialize` or `deserialize` method, or None if it has that of a function."""
    parameters = _parameters(function)
    if parameters is None or _takes_is_key(function):
        return Form.RECORD
    positional = [parameter for parameter in parameters if parameter.kind in _POSITIONAL]
    names = [parameter.name.strip("_") for parameter in positional]
    if len(names) >= 3 and (names[1] == "headers" or (_required_count(positional) == 3 and names[2] != "headers")):
        return Form.METHOD_WITH_HEADERS
    if not is_kafka_python and any(parameter.kind is Parameter.VAR_KEYWORD for parameter in parameters):
        return Form.RECORD
    if is_kafka_python and _required_count(positional) <= 2:
        return Form.METHOD_OF_TOPIC_AND_DATA if len(names) >= 2 else Form.METHOD_WITH_HEADERS
    return None


def _function_form(function: Callable[..., Any], prefers_data: bool) -> Form:
    parameters = _parameters(function)
    if parameters is None:
        # Many functions that are written in C have no signature.
        return Form.DATA
    positional = [parameter for parameter in parameters if parameter.kind in _POSITIONAL]
    has_varargs = any(parameter.kind is Parameter.VAR_POSITIONAL for parameter in parameters)
    required = _required_count(positional)
    needs_keyword = any(parameter.kind is Parameter.KEYWORD_ONLY and parameter.default is Parameter.empty for parameter in parameters)
    if required > 2 or needs_keyword or not (positional or has_varargs):
        if _accepts(function, 2):
            # A decorator supplies the other arguments.
            return Form.PRESUMED_TOPIC_AND_DATA
        raise Misuse(f"takes ({', '.join(parameter.name for parameter in parameters)}): {_FORMS}")
    if len(positional) >= 2 and _is_context(positional[1]) and positional[0].name.strip("_") not in _TOPIC_NAMES:
        return Form.DATA_AND_CONTEXT
    if required == 2:
        return _form_of_two(function, positional[0].name, positional[1].name)
    if prefers_data or (len(positional) == 1 and not has_varargs):
        return Form.DATA
    if not positional:
        return Form.DATA if _code_of(function) is None else Form.PRESUMED_TOPIC_AND_DATA
    return _form_with_optional([parameter.name for parameter in positional])


def _form_of_two(function: Callable[..., Any], first: str, second: str) -> Form:
    """Distinguish `(topic, data)` from `(data, ctx)`."""
    if first.strip("_") in _TOPIC_NAMES:
        return Form.PRESUMED_TOPIC_AND_DATA if second.strip("_") in _CONTEXT_NAMES else Form.TOPIC_AND_DATA
    if _ignores(function, second):
        return Form.DATA_AND_CONTEXT
    if first.strip("_") in _DATA_NAMES and second.strip("_") not in _DATA_NAMES:
        return Form.DATA_AND_CONTEXT
    return Form.TOPIC_AND_DATA if _ignores(function, first) else Form.PRESUMED_TOPIC_AND_DATA


def _form_with_optional(names: Sequence[str]) -> Form:
    """Distinguish `(topic, data=None)` from `(data, option=None)`."""
    first = names[0].strip("_")
    if first in _TOPIC_NAMES:
        # The data itself may be called a topic.
        return Form.PRESUMED_TOPIC_AND_DATA
    if first in _POSSIBLE_TOPIC_NAMES and len(names) > 1 and names[1].strip("_") in _DATA_NAMES:
        return Form.PRESUMED_TOPIC_AND_DATA
    return Form.DATA


def _is_context(parameter: Parameter) -> bool:
    name = parameter.name.strip("_")
    if name == "ctx" or "SerializationContext" in str(parameter.annotation):
        return True
    return name in _CONTEXT_NAMES and parameter.default is Parameter.empty


def _parameters(function: Callable[..., Any]) -> list[Parameter] | None:
    signature = signature_of(function)
    return None if signature is None else list(signature.parameters.values())


def _required_count(parameters: Sequence[Parameter]) -> int:
    return sum(parameter.default is Parameter.empty for parameter in parameters)


def _code_of(function: Any) -> CodeType | None:
    """The code that a call runs, or None if it is not written in Python."""
    function = inspect.unwrap(function)
    if isinstance(function, partial):
        return _code_of(function.func)
    if not inspect.isroutine(function):
        function = inspect.getattr_static(type(function), "__call__", None)
    code = getattr(function, "__code__", None)
    return code if isinstance(code, CodeType) else None


def _ignores(function: Callable[..., Any], parameter: str) -> bool:
    """Whether the function never reads this parameter, which therefore cannot be the data."""
    code = _code_of(function)
    if code is None or parameter not in code.co_varnames or parameter in code.co_cellvars:
        return False
    # Cython's code objects have no instructions, and these functions read variables without naming them.
    if not any(code.co_code) or {"locals", "vars", "eval"} & set(code.co_names):
        return False
    for instruction in dis.get_instructions(code):
        # One instruction can load two variables.
        names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
        if "LOAD_FAST" in instruction.opname and parameter in names:
            return False
    return True
