"""The functions that return a `jsonb` document with one member set, inserted or deleted."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from odradek.sql.language.functions.standard.documents import decoded, encoded
from odradek.sql.language.functions.standard.library import revise
from odradek.sql.sqlstates import INVALID_PARAMETER, INVALID_TEXT, NULL_NOT_ALLOWED, DataError

_Path: TypeAlias = Sequence[str | None]
# Changes an object or an array in place, at a key or an index. The index counts from the start, and can be outside the array.
_Change: TypeAlias = Callable[[Any, Any], None]
_INDEX: Final = re.compile(r"\s*[+-]?[0-9]{1,18}", re.ASCII)


def _container(text: str) -> Any:
    if text[0] not in "[{":
        raise DataError("a JSON container is required, but the value is a scalar", sqlstate=INVALID_PARAMETER)
    return decoded(text)


def _index(array: list[Any], step: str, position: int) -> int:
    if not _INDEX.fullmatch(step) or not -(2**31) <= int(step) < 2**31:
        raise DataError(f'path element at position {position} is not an integer: "{step[:100]}"', sqlstate=INVALID_TEXT)
    index = int(step)
    return index + len(array) if index < 0 else index


def _has(container: Any, key: Any) -> bool:
    if isinstance(container, dict):
        return key in container
    return key in range(len(container))


def _changed(text: str, path: _Path, change: _Change, *, can_add: bool) -> str:
    """The document is unchanged unless every step before the last one exists."""
    document = current = _container(text)
    if not document and not can_add:
        return text
    for position, step in enumerate(path, 1):
        if step is None:
            raise DataError(f"path element at position {position} is null", sqlstate=NULL_NOT_ALLOWED)
        if not isinstance(current, dict | list):
            break
        key: Any = step if isinstance(current, dict) else _index(current, step, position)
        if position == len(path) and (can_add or _has(current, key)):
            change(current, key)
            return encoded(document)
        if not _has(current, key):
            break
        current = current[key]
    return text


def _set(text: str, path: _Path, value: str, creates_missing: bool = True) -> str:
    def change(container: Any, key: Any) -> None:
        if isinstance(container, dict) or _has(container, key):
            container[key] = decoded(value)
        else:
            container.insert(max(key, 0), decoded(value))

    return _changed(text, path, change, can_add=creates_missing)


def _insert(text: str, path: _Path, value: str, is_after: bool = False) -> str:
    def change(container: Any, key: Any) -> None:
        if isinstance(container, list):
            container.insert(max(key + is_after, 0), decoded(value))
        elif key in container:
            raise DataError("cannot replace existing key. Use jsonb_set", sqlstate=INVALID_PARAMETER)
        else:
            container[key] = decoded(value)

    return _changed(text, path, change, can_add=True)


def _delete(text: str, path: _Path) -> str:
    return _changed(text, path, lambda container, key: container.pop(key), can_add=False)


def _delete_element(text: str, index: int) -> str:
    if text[0] != "[":
        raise DataError("a JSON array is required to delete by an index", sqlstate=INVALID_PARAMETER)
    return _delete(text, [str(index)])


def _set_lax(
    text: str | None, path: _Path | None, value: str | None, creates_missing: bool | None = True, treatment: str | None = "use_json_null"
) -> str | None:
    if text is None or path is None or creates_missing is None:
        return None
    if treatment == "use_json_null" or (value is not None and treatment is not None):
        return _set(text, path, value or "null", creates_missing)
    if treatment == "delete_key":
        return _delete(text, path)
    if treatment == "return_target":
        return text
    if treatment == "raise_exception":
        raise DataError("JSON value must not be null", sqlstate=NULL_NOT_ALLOWED)
    raise DataError("null_value_treatment must be delete_key, return_target, use_json_null or raise_exception", sqlstate=INVALID_PARAMETER)


revise("jsonb_set", "jsonb, text[], jsonb, bool? -> jsonb", _set)
revise("jsonb_set_lax", "jsonb, text[], jsonb, bool?, text? -> jsonb", _set_lax, accepts_null=True)
revise("jsonb_insert", "jsonb, text[], jsonb, bool? -> jsonb", _insert)
revise("#- jsonb_delete_path", "jsonb, text[] -> jsonb", _delete)
revise("- jsonb_delete", "jsonb, int -> jsonb", _delete_element)
