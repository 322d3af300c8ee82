"""Lists all changes between two schemas, whether they are compatible or not.

Avro and JSON Schema are compared as JSON. Lists of named objects (fields) are compared by name, and lists of scalars (symbols, `required`,
unions) by content. Protobuf has its own comparison, which explains each change in a sentence.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from odradek.schema.parsed_schema import Difference, ParsedSchema

Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Change:
    """`change` is added, removed, changed or moved. For Protobuf it is the kind of difference, and `new` has the explanation."""

    change: str
    path: str
    old: object = None
    new: object = None


@runtime_checkable
class _KnowsChanges(Protocol):
    def changes_from(self, old: ParsedSchema) -> Sequence[Difference]: ...


def changes(old: ParsedSchema, new: ParsedSchema) -> list[Change]:
    """The changes from `old` to `new`, in schema order."""
    if old.schema_type != new.schema_type:
        return [Change("changed", "/", str(old.schema_type), str(new.schema_type))]
    if isinstance(new, _KnowsChanges):
        return [Change(one.kind.lower(), one.path, new=one.explanation) for one in new.changes_from(old)]
    return list(_changes((), json.loads(old.canonical_text), json.loads(new.canonical_text)))


def _changes(path: Path, old: object, new: object) -> Iterator[Change]:
    if isinstance(old, dict) and isinstance(new, dict):
        yield from _by_name(path, old, new)
    elif isinstance(old, list) and isinstance(new, list):
        yield from _of_lists(path, old, new)
    elif _text(old) != _text(new):
        yield Change("changed", _written(path), old, new)


def _of_lists(path: Path, old: list[object], new: list[object]) -> Iterator[Change]:
    old_by_name, new_by_name = _named(old), _named(new)
    if old_by_name is not None and new_by_name is not None:
        yield from _by_name(path, old_by_name, new_by_name)
        common = [[name for name in names if name in others] for names, others in ((old_by_name, new_by_name), (new_by_name, old_by_name))]
        if common[0] != common[1]:
            yield Change("moved", _written(path), common[0], common[1])
    elif not any(isinstance(one, dict | list) for one in (*old, *new)):
        yield from (Change("removed", _written(path), old=one) for one in old if one not in new)
        yield from (Change("added", _written(path), new=one) for one in new if one not in old)
        if old != new and len(old) == len(new) and all(one in old for one in new):
            yield Change("moved", _written(path), old, new)
    elif len(old) == len(new):
        for index, (one, other) in enumerate(zip(old, new, strict=True)):
            yield from _changes((*path, str(index)), one, other)
    else:
        yield Change("changed", _written(path), old, new)


def _by_name(path: Path, old: Mapping[str, object], new: Mapping[str, object]) -> Iterator[Change]:
    for name, value in old.items():
        if name in new:
            yield from _changes((*path, name), value, new[name])
        else:
            yield Change("removed", _written((*path, name)), old=value)
    yield from (Change("added", _written((*path, name)), new=value) for name, value in new.items() if name not in old)


def _named(values: list[object]) -> dict[str, object] | None:
    """Indexes the values by name. Returns None unless each has a unique name."""
    named: dict[str, object] = {one["name"]: one for one in values if isinstance(one, dict) and isinstance(one.get("name"), str)}
    return named if len(named) == len(values) else None


def _text(value: object) -> str:
    # In Python true is 1, and 1 is 1.0.
    return json.dumps(value, sort_keys=True)


def _written(path: Path) -> str:
    return "/" + "/".join(one.replace("~", "~0").replace("/", "~1") for one in path)
