"""Finds out by experiment whether a function takes its data first, or after the topic.

The signature `(a, b=None)` fits both, and the wrong call often succeeds. A call *encodes* the data if its result changes when a stand-in
replaces the data. A `Trial` keeps the only call that does. A record that neither call encodes decides nothing.

Where calls cannot distinguish two kinds of released function, the trial follows the signature with a warning, or else fails.
"""

from __future__ import annotations

import copy
import logging
import pickle
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn

from odradek.base.dependency_errors import DependencyUnavailable, WouldWait
from odradek.base.errors import Misuse
from odradek.client.serializer_forms import STATE_THE_FORM, Doubt, has_fallback, option_default

log = logging.getLogger("odradek.client")

# Digits are valid as text, JSON, a number, hexadecimal and base64, so most functions accept them.
_MARKER: Final = "73190462"
_CONTEXT_TEXT: Final = "<serialization context on trial>"
_CONTEXT_ATTRIBUTES: Final = ("topic", "field", "headers")
# Each record of a trial costs several calls, so an assumed form becomes final after this many.
_ASSUMED_RECORDS_MAX: Final = 20


class UnknownForm(Misuse):
    """The function's form cannot be determined. The record is not at fault."""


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
        self._option = option_default(function)
        self._reads_context = False
        self._assumed_count = 0

    def call(self, topic: str, data: Any, context: Any = None) -> Any:
        """Raises UnknownForm, or whatever the function raises."""
        if self._takes_topic:
            return self._function(topic, data)
        if self._takes_topic is None:
            return self._call_with_null(topic, context) if data is None else self._decide(topic, data, context)
        if data is None:
            return None
        return self._function(data) if context is None else self._function(data, context)

    def _decide(self, topic: str, data: Any, context: Any) -> Any:
        headers = [] if context is None else context.headers
        given_headers = list(headers)
        data_first, data_first_encodes, is_conclusive = self._try_data_first(data, context)
        if is_conclusive:
            self._takes_topic = False
            return data_first.result
        with_topic = partial(self._function, topic)
        # An option such as a buffer may be changed by the function.
        second = data.copy() if type(data) in (dict, list, bytearray) else data
        topic_first = _attempt(with_topic, second)
        topic_first_encodes = _encodes(with_topic, data, topic_first)
        # `parse(raw, default=None)` returns its second argument when it cannot parse the topic's name.
        returns_second = topic_first.result is second

        if isinstance(data_first.error, _NotAContext):
            headers[:] = given_headers
            # A function can also inspect its context, as with `vars`.
            if not topic_first_encodes or _is_same(topic_first, _attempt(with_topic, _detached(context))):
                return self._call_with_real_context(data, context, topic_first)
        if data_first_encodes and not (topic_first_encodes and self._encodes_context(data, context, data_first)):
            if topic_first_encodes and not returns_second:
                self._assume_option(is_flag=self._is_second_a_flag(with_topic, data, topic_first))
            elif context is None and topic_first.error is not None and self._may_take_topic(with_topic):
                self._assume(takes_topic=False)
                return data_first.result
            self._takes_topic = False
            self._check_repeatable(data_first, _attempt(partial(self._call_detached, context), data))
            return data_first.result

        # The first call has not encoded this record, but the record may be invalid.
        if context is None and self._is_second_an_option(with_topic, data, topic_first, returns_second=returns_second):
            if data_first.error is not None:
                return self._common_result(data_first, topic_first)
            self._assume(takes_topic=False)
            return data_first.result
        if not topic_first_encodes:
            return self._common_result(data_first, topic_first)
        may_return_default = returns_second and data_first.error is None
        if context is None and (may_return_default or self._option is not None):
            self._assume(takes_topic=True)
        else:
            self._takes_topic = True
            self._check_repeatable(topic_first, _attempt(with_topic, second))
        return topic_first.result

    def _encodes_context(self, data: Any, context: Any, data_first: _Outcome) -> bool:
        """Whether the result depends on a context whose attributes were not read, as when the function hashes its text."""
        if context is None or self._reads_context:
            return False
        return not _is_same(data_first, _attempt(partial(self._function, data), self._sample))

    def _encodes_sample(self, call: Callable[[Any], Any]) -> bool:
        return _encodes(call, self._sample, _attempt(call, self._sample))

    def _may_take_topic(self, with_topic: Callable[[Any], Any]) -> bool:
        return self._option is None and self._encodes_sample(with_topic)

    def _is_second_an_option(self, with_topic: Callable[[Any], Any], data: Any, topic_first: _Outcome, *, returns_second: bool) -> bool:
        if has_fallback(self._function):
            return True
        if self._option is not None:
            # A deserializer's data is always bytes, and no serializer's data defaults to a flag of another type.
            needs_same_type = isinstance(self._sample, bytes) or isinstance(self._option, bool)
            if returns_second or (needs_same_type and type(data) is not type(self._option)):
                return True
        return self._is_second_a_flag(with_topic, data, topic_first) and self._encodes_sample(self._function)

    def _is_second_a_flag(self, with_topic: Callable[[Any], Any], data: Any, topic_first: _Outcome) -> bool:
        """Whether any true value has the effect of data that is not a flag itself."""
        return not isinstance(data, int) and all(_is_same(topic_first, _attempt(with_topic, other)) for other in (self._sample, True))

    def _try_data_first(self, data: Any, context: Any) -> tuple[_Outcome, bool, bool]:
        """Return the outcome, whether the call encodes the data, and whether that rules out the other form."""
        if context is None:
            outcome = _attempt(self._function, data)
            if self._doubt is Doubt.ARGUMENT_COUNT:
                return outcome, outcome.error is None, outcome.error is None
            encodes = _encodes(self._function, data, outcome)
            return outcome, encodes, encodes and self._doubt is Doubt.BUILT_IN
        watched = _WatchedContext(context)
        outcome = _attempt(lambda given: self._function(given, watched), data)
        self._reads_context = bool(watched.read_names)
        if watched.was_misused or _CONTEXT_TEXT.encode() in _fingerprint(outcome.result):
            return _Outcome(error=_NotAContext()), False, False
        if outcome.error is None and watched.read_names and not all(hasattr(data, name) for name in watched.read_names):
            return outcome, True, True
        return outcome, _encodes(partial(self._call_detached, context), data, outcome), False

    def _call_detached(self, context: Any, data: Any) -> Any:
        """Call with the data first, without adding headers to the record."""
        return self._function(data) if context is None else self._function(data, _WatchedContext(_detached(context)))

    def _call_with_real_context(self, data: Any, context: Any, topic_first: _Outcome) -> Any:
        """For a function that needs more than a watched context, but does not encode its second argument."""
        outcome = _attempt(lambda given: self._function(given, context), data)
        if _encodes(lambda given: self._function(given, _detached(context)), data, outcome):
            self._assume(takes_topic=False)
            return outcome.result
        return self._common_result(topic_first, outcome)

    def _common_result(self, first: _Outcome, second: _Outcome) -> Any:
        """The result or error for a record that neither call encodes, which is usually an invalid one."""
        errors = [error for error in (first.error, second.error) if error is not None]
        if errors:
            # An argument in the wrong position usually causes one of these, so another error says more about the record.
            error = min(errors, key=lambda error: isinstance(error, TypeError | AttributeError))
            error.add_note(f"The form of {self._argument} is not known yet. If the record is valid, {STATE_THE_FORM}.")
            raise error
        if not _is_same(first, second):
            raise self._undecidable()
        return second.result

    def _assume_option(self, *, is_flag: bool = False) -> None:
        """Both calls encode the data. Only the call without a topic would ever use the second parameter's default. Raises UnknownForm."""
        if self._option is None and not is_flag:
            raise self._undecidable()
        self._assume(takes_topic=False)

    def _assume(self, *, takes_topic: bool) -> None:
        """Use a form without proof. The next records can still prove the other one."""
        if self._assumed_count == 0:
            position = "second" if takes_topic else "first"
            log.warning("a function's form is uncertain: %s gets the data as its %s argument; %s", self._argument, position, STATE_THE_FORM)
        self._assumed_count += 1
        if self._assumed_count >= _ASSUMED_RECORDS_MAX:
            self._takes_topic = takes_topic

    def _check_repeatable(self, first: _Outcome, repeated: _Outcome) -> None:
        if isinstance(first.result, bytes | str) and not _is_same(first, repeated):
            log.warning("trial calls may have changed a function's state: %s gives varying results; %s", self._argument, STATE_THE_FORM)

    def _call_with_null(self, topic: str, context: Any) -> Any:
        """Only a `(topic, data)` function gets nulls. A null shows nothing, so a sample stands in until real data arrives."""
        if self._takes_null is None:
            self._takes_null = self._encodes_nulls(topic, context)
        return self._function(topic, None) if self._takes_null else None

    def _encodes_nulls(self, topic: str, context: Any) -> bool:
        with_topic = partial(self._function, topic)
        if has_fallback(self._function) or _attempt(with_topic, None).result is None:
            return False
        _, data_first_encodes, is_conclusive = self._try_data_first(self._sample, context and _detached(context))
        if is_conclusive:
            return False
        topic_first = _attempt(with_topic, self._sample)
        topic_first_encodes = _encodes(with_topic, self._sample, topic_first)
        if data_first_encodes and topic_first_encodes:
            self._assume_option()
        if data_first_encodes:
            return False
        if topic_first_encodes or topic_first.error is not None:
            return True
        self._assume(takes_topic=False)
        return False

    def _undecidable(self) -> UnknownForm:
        return UnknownForm(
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
        if name not in _CONTEXT_ATTRIBUTES:
            self._reject()
        self.read_names.add(name)
        return getattr(self._context, name)

    def __setattr__(self, name: str, value: object) -> None:
        if name in self.__slots__:
            object.__setattr__(self, name, value)
        elif name in _CONTEXT_ATTRIBUTES:
            setattr(self._context, name, value)
        else:
            self._reject()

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


def _detached(context: Any) -> Any:
    """A context whose headers are not the record's."""
    return type(context)(context.topic, context.field, copy.copy(context.headers))


def _is_same(first: _Outcome, second: _Outcome) -> bool:
    return first.error is None and second.error is None and _fingerprint(first.result) == _fingerprint(second.result)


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
