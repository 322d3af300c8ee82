"""Calls a function whose code does not show whether the data or the topic comes first.

The function gets the data first. It gets `(topic, data)` only if that call fails as a misplaced argument would, or returns the second
argument instead of the record. The first record that is encoded fixes the form. Every call passes a real record.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable
from typing import Any, Final

from odradek.base.dependency_errors import DependencyUnavailable, WouldWait
from odradek.client.serializer_forms import STATE_THE_FORM, Hint

_ARGUMENT_ERRORS: Final = (TypeError, AttributeError, LookupError, ValueError, AssertionError)
_CONTEXT_CLASS: Final = "SerializationContext"
_PICKLE_PROTOCOLS: Final = range(pickle.HIGHEST_PROTOCOL + 1)
# None in JSON, as text, in MessagePack and as a pickle.
_ENCODED_NULLS: Final = frozenset({b"null", b"None", b"\xc0", *(pickle.dumps(None, protocol) for protocol in _PICKLE_PROTOCOLS)})
_SCHEMA_ID_BYTES: Final = 5


class FallbackCaller:
    """The context of a call is None unless the function takes one after the data."""

    def __init__(self, function: Callable[..., Any], hint: Hint, argument: str) -> None:
        self._function = function
        self._hint = hint
        self._argument = argument
        self._takes_topic: bool | None = None

    def call(self, topic: str, data: Any, context: Any = None) -> Any:
        """Raises whatever the function raises."""
        if self._takes_topic:
            return self._function(topic, data)
        if data is None:
            return None
        try:
            result = self._function(data) if context is None else self._function(data, context)
        except WouldWait, DependencyUnavailable:
            raise
        except Exception as error:
            if self._takes_topic is False:
                raise
            error.add_note(f"{self._argument} got the data as its first argument. If that is wrong, {STATE_THE_FORM}.")
            if not self._suggests_other_form(error, data):
                raise
            return self._call_after_error(topic, data, error)
        if self._takes_topic is False:
            return result
        if self._is_second_argument(result, context):
            return self._call_after_empty_result(topic, data, result)
        self._takes_topic = False
        return result

    def _suggests_other_form(self, error: Exception, data: object) -> bool:
        """An invalid record or an outage must not swap the arguments, because the swapped call may succeed."""
        if _CONTEXT_CLASS in str(error):
            return True
        if not isinstance(error, _ARGUMENT_ERRORS):
            return False
        if self._hint is Hint.TOPIC_FIRST:
            return True
        if self._hint is Hint.DATA_FIRST:
            return False
        is_used_as_name = isinstance(error, AttributeError) and error.obj is data and hasattr(str, error.name or "")
        is_looked_up = isinstance(error, KeyError) and any(key is data for key in error.args)
        return is_used_as_name or is_looked_up or "unhashable" in str(error) or "NoneType" in str(error)

    def _is_second_argument(self, result: object, context: object) -> bool:
        """Whether the result represents the context, or the None of an omitted argument."""
        encoded = _as_bytes(result)
        if context is not None:
            parts = result if isinstance(result, tuple | list) else [result]
            return any(part is context for part in parts) or _CONTEXT_CLASS.encode() in encoded
        if result is None:
            return self._hint is not Hint.DATA_FIRST
        return encoded in _ENCODED_NULLS

    def _call_after_error(self, topic: str, data: Any, first_error: Exception) -> Any:
        try:
            result = self._function(topic, data)
        except _ARGUMENT_ERRORS as error:
            # A misplaced argument usually causes one of these errors, so the second one then describes the record.
            is_misplaced = isinstance(first_error, TypeError | AttributeError | KeyError)
            if _CONTEXT_CLASS in str(first_error) or (is_misplaced and isinstance(error, ValueError)):
                raise
            raise first_error from first_error.__cause__
        if is_topic_name(result, topic, data):
            raise first_error
        self._takes_topic = True
        return result

    def _call_after_empty_result(self, topic: str, data: Any, first_result: Any) -> Any:
        try:
            result = self._function(topic, data)
        except _ARGUMENT_ERRORS as error:
            is_null_record = isinstance(data, bytes | str) and (not data or _as_bytes(data) in _ENCODED_NULLS)
            needs_data_first = isinstance(error, AttributeError) and error.obj is topic
            if is_null_record or needs_data_first or self._hint is Hint.DATA_FIRST:
                return first_result
            raise
        if is_topic_name(result, topic, data):
            return first_result
        # A lookup with a default returns its second argument, or None, in either form.
        if result is not data and result is not None:
            self._takes_topic = True
        return result


def is_topic_name(result: object, topic: str, data: object) -> bool:
    """Whether `result` is only the topic's name, as text, JSON, MessagePack, Avro or a pickle, although the data does not contain it."""
    encoded, name = _as_bytes(result), topic.encode()
    if name not in encoded:
        return False
    size = len(name)
    texts = (name, b'"%b"' % name, b"'%b'" % name)
    packed = (bytes([0xA0 + size]) if size < 32 else bytes([0xD9, size % 256])) + name
    avro = bytes([size * 2 % 256]) + name
    pickles = [pickle.dumps(topic, protocol) for protocol in _PICKLE_PROTOCOLS]
    is_framed = encoded.startswith(b"\0") and encoded[_SCHEMA_ID_BYTES:] in (avro, texts[1])
    if not (is_framed or encoded.rstrip(b"\n") in texts or encoded in (packed, *pickles)):
        return False
    return topic not in repr((data, getattr(data, "__dict__", None)))


def _as_bytes(result: object) -> bytes:
    """Empty unless the result is text or bytes."""
    if isinstance(result, str):
        return result.encode(errors="replace")
    return bytes(result) if isinstance(result, bytes | bytearray | memoryview) else b""
