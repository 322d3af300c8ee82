"""Finds changes to the keywords that the compatibility check ignores, as Confluent's does, although they can reject existing data."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.json_value import JsonValue
from odradek.schema.json_schema.keywords import FORMS, Draft, Form

_UNCHECKED: Final = frozenset({"format", "contains", "propertyNames", "if", "then", "else", "patternProperties"})
_BY_NAME: Final = (Form.SCHEMAS_BY_NAME, Form.DEFINITIONS, Form.DEPENDENCIES)
_NESTED: Final = (Form.SCHEMA, Form.SCHEMAS, Form.SCHEMA_OR_SCHEMAS)


def unchecked_changes(old: JsonValue, new: JsonValue) -> Iterator[str]:
    """Yield the path of each such change in the subschemas that both versions have."""
    pending = [("#", old, new)]
    while pending:
        path, before, after = pending.pop()
        if isinstance(before, list) and isinstance(after, list):
            pending += [(f"{path}/{index}", *pair) for index, pair in enumerate(zip(before, after, strict=False))]
        if not (isinstance(before, dict) and isinstance(after, dict)):
            continue
        for keyword in before | after:
            one, other, form = before.get(keyword), after.get(keyword), FORMS[Draft.DRAFT_7].get(keyword)
            if keyword in _UNCHECKED:
                if one != other:
                    yield f"{path}/{keyword}"
            elif form in _NESTED:
                pending.append((f"{path}/{keyword}", one, other))
            elif form in _BY_NAME and isinstance(one, dict) and isinstance(other, dict):
                pending += [(f"{path}/{keyword}/{name}", one[name], other[name]) for name in one if name in other]
