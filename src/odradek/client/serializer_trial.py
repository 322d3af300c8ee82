"""Finds out by experiment whether a function takes its data first, or after the topic.

The signature `(a, b=None)` fits both, and the wrong call often succeeds. A call *encodes* the data if its result changes when a stand-in
replaces the data. A `Trial` keeps the only call that does, and fails if both do. A record that neither call encodes decides nothing.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn

from odradek.base.dependency_errors import DependencyUnavailable, WouldWait
from odradek.base.errors import Misuse
from odradek.client.serializer_forms import STATE_THE_FORM, Doubt

# Digits are valid as text, JSON, a number, hexadecimal and base64, so most functions accept them.
_MARKER: Final = "73190462"
_CONTEXT_TEXT: Final = "<serialization context on trial>"


class _Outcome(NamedTuple):
    result: Any = None
    error: Exception | None = None


class Trial:
    """Calls `function` as `(topic, data)`, or with the data first. The context of a call is None unless the latter form takes one."""

    def __init__(self, function: Callable[..., Any], doubt: Doubt, argument: str, *, reads_bytes: bool) -> None:
        self._function = function
        self._doubt = doubt
        self._argument = argument
        self._sample = _MARKER.encode() if reads_bytes else _MARKER
        self._takes_topic: bool | None = None
        self._takes_null: bool | None = None

    def call(self, topic: str, data: Any, context: Any = None) -> Any:
        """Raises Misuse if both forms encode the data, and otherwise whatever the function raises."""
        if self._takes_topic:
            return self._function(topic, data)
        if self._takes_topic is None:
            return self._call_with_null(topic, context) if data is None else self._decide(topic, data, context)
        if data is None:
            return None
        return self._function(data) if context is None else self._function(data, context)

    def _decide(self, topic: str, data: Any, context: Any) -> Any:
        data_first, data_first_encodes, is_conclusive = self._try_data_first(data, context)
        if is_conclusive:
            self._takes_topic = False
            return data_first.result
        with_topic = partial(self._function, topic)
        # An option such as a buffer may be changed by the function.
        topic_first = _attempt(with_topic, data.copy() if type(data) in (dict, list, bytearray) else data)
        topic_first_encodes = _encodes(with_topic, data, topic_first)
        # `parse(raw, default=None)` returns its second argument when it cannot parse the topic's name.
        if data_first_encodes and topic_first_encodes and topic_first.result is not data:
            raise self._undecidable()
        if data_first_encodes or topic_first_encodes:
            self._takes_topic = not data_first_encodes
            return data_first.result if data_first_encodes else topic_first.result
        return self._common_result(data_first, topic_first)

    def _try_data_first(self, data: Any, context: Any) -> tuple[_Outcome, bool, bool]:
        """Return the outcome, whether the call encodes the data, and whether that rules out the other form."""
        if context is None:
            outcome = _attempt(self._function, data)
            if self._doubt is Doubt.ARGUMENT_COUNT:
                return outcome, outcome.error is None, outcome.error is None
            encodes = _encodes(self._function, data, outcome)
            return outcome, encodes, encodes and self._doubt is Doubt.BUILT_IN
        watched = _WatchedContext(context)

        def with_context(given: Any) -> Any:
            return self._function(given, watched)

        outcome = _attempt(with_context, data)
        if watched.was_misused or _CONTEXT_TEXT.encode() in _fingerprint(outcome.result):
            return _Outcome(error=_NotAContext()), False, False
        if outcome.error is None and watched.read_names and not all(hasattr(data, name) for name in watched.read_names):
            return outcome, True, True
        return outcome, _encodes(with_context, data, outcome), False

    def _common_result(self, data_first: _Outcome, topic_first: _Outcome) -> Any:
        """The result or error for a record that neither call encodes, which is usually an invalid one."""
        errors = [error for error in (data_first.error, topic_first.error) if error is not None and not isinstance(error, _NotAContext)]
        if errors:
            # An argument in the wrong position usually causes one of these, so another error says more about the record.
            error = min(errors, key=lambda error: isinstance(error, TypeError | AttributeError))
            error.add_note(f"The form of {self._argument} is not known yet. If the record is valid, {STATE_THE_FORM}.")
            raise error
        if data_first.error is None and _fingerprint(data_first.result) != _fingerprint(topic_first.result):
            raise self._undecidable()
        return topic_first.result

    def _call_with_null(self, topic: str, context: Any) -> Any:
        """Only a `(topic, data)` function gets nulls. A null shows nothing, so a sample stands in until real data arrives."""
        if self._takes_null is None:
            self._takes_null = self._encodes_nulls(topic, context)
        return self._function(topic, None) if self._takes_null else None

    def _encodes_nulls(self, topic: str, context: Any) -> bool:
        with_topic = partial(self._function, topic)
        if _attempt(with_topic, None).result is None:
            return False
        _, data_first_encodes, is_conclusive = self._try_data_first(self._sample, context)
        if is_conclusive:
            return False
        topic_first = _attempt(with_topic, self._sample)
        topic_first_encodes = _encodes(with_topic, self._sample, topic_first)
        if data_first_encodes and topic_first_encodes:
            raise self._undecidable()
        return not data_first_encodes and (topic_first_encodes or topic_first.error is not None)

    def _undecidable(self) -> Misuse:
        return Misuse(
            f"{self._argument} accepts the data as its first and as its second argument, with different results: {STATE_THE_FORM}"
        )


class _NotAContext(Exception):
    """The function treats its second argument as data."""


class _WatchedContext:
    """A serialization context that records how it is used, and cannot be encoded."""

    __slots__ = ("_context", "read_names", "was_misused")

    def __init__(self, context: Any) -> None:
        self._context = context
        self.read_names: set[str] = set()
        self.was_misused = False

    def __getattr__(self, name: str) -> Any:
        if name not in ("topic", "field", "headers"):
            self._reject()
        self.read_names.add(name)
        return getattr(self._context, name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """The function may check the context with `isinstance`."""
        return type(self._context)

    def __repr__(self) -> str:
        return _CONTEXT_TEXT

    def _reject(self, *arguments: object) -> NoReturn:
        self.was_misused = True
        raise _NotAContext

    __reduce_ex__ = __iter__ = __getitem__ = _reject


def _attempt(call: Callable[[Any], Any], data: Any) -> _Outcome:
    try:
        return _Outcome(call(data))
    except (WouldWait, DependencyUnavailable):
        # These say nothing about the form.
        raise
    except Exception as error:
        return _Outcome(error=error)


def _encodes(call: Callable[[Any], Any], data: Any, outcome: _Outcome) -> bool:
    """Whether `outcome`, which `call` gave for `data`, depends on the data."""
    if outcome.error is not None:
        return False
    expected = _fingerprint(outcome.result)
    stand_ins = (_MARKER.encode(), b"") if isinstance(data, bytes) else (_MARKER, "")
    accepts_a_stand_in = False
    for stand_in in stand_ins:
        if type(data) is type(stand_in) and data == stand_in:
            continue
        replaced = _attempt(call, stand_in)
        if replaced.error is not None:
            continue
        accepts_a_stand_in = True
        found = _fingerprint(replaced.result)
        if found == expected:
            continue
        if _MARKER.encode() in found + expected or _fingerprint(_attempt(call, stand_in).result) == found:
            return True
        # The result has a time or a nonce, so a difference proves nothing. An encoder still rejects what it cannot encode.
        return _attempt(call, _WatchedContext(object())).error is not None
    return not accepts_a_stand_in


def _fingerprint(result: object) -> bytes:
    """Bytes that are equal for equal results. `==` would not do for arrays, NaN or classes without `__eq__`."""
    try:
        return pickle.dumps(result)
    except Exception:
        return ascii(result).encode()
