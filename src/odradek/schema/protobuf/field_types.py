"""Classifies fields by their wire representation: scalar, message, map or group. Enums count as scalars."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from odradek.schema.protobuf.elements import SCALARS, Enum, Field, Message, Word
from odradek.schema.protobuf.names import Declaration, Library


class Kind(StrEnum):
    SCALAR = "scalar"
    MESSAGE = "message"
    MAP = "map"
    GROUP = "group"


# The scalars in each group are wire-compatible.
_SCALAR_GROUPS: Final[Mapping[str, int]] = {
    name: group
    for group, names in enumerate(
        [
            ("int32", "int64", "uint32", "uint64", "bool", "enum"),
            ("sint32", "sint64"),
            ("string", "bytes"),
            ("fixed32", "sfixed32"),
            ("fixed64", "sfixed64"),
            ("float",),
            ("double",),
        ]
    )
    for name in names
}


@dataclass(frozen=True, slots=True)
class FieldType:
    """`text` is for messages. `name` is the scalar's name (`enum` for all enums), or the message's name without its package."""

    kind: Kind
    text: str
    name: str = ""
    message: Declaration | None = None
    map_key: str = ""
    map_value: FieldType | None = None


def type_of(field: Field, scope: str, path: str, library: Library) -> FieldType:
    """`scope` is the full name of the message that has the field, `path` that of its file."""
    if field.body is not None:
        return FieldType(Kind.GROUP, f"group {field.type}", message=Declaration(f"{scope}.{field.type}", field.body, path))
    value = _type_called(field.type, scope, path, library)
    if field.map_key:
        return FieldType(Kind.MAP, f"map<{field.map_key}, {value.text}>", map_key=field.map_key, map_value=value)
    entry = map_entry_of(value.message)
    if entry is not None and value.message is not None:
        key, content = (type_of(each, value.message.full_name, value.message.path, library) for each in entry.fields)
        return FieldType(Kind.MAP, f"map<{key.text}, {content.text}>", map_key=key.name, map_value=content)
    return value


def map_entry_of(declaration: Declaration | None) -> Message | None:
    """The entry message, if a map was written as a repeated message."""
    message = declaration.element if declaration else None
    return message if isinstance(message, Message) and message.is_map_entry and len(message.fields) == 2 else None


def _type_called(name: str, scope: str, path: str, library: Library) -> FieldType:
    if name in SCALARS:
        return FieldType(Kind.SCALAR, name, name)
    declaration = library.names_in(path).find(name, scope)
    if declaration is None:
        # This happens only in a stored schema whose references are missing.
        return FieldType(Kind.MESSAGE, name, name.removeprefix("."))
    if isinstance(declaration.element, Enum):
        return FieldType(Kind.SCALAR, f"enum {declaration.full_name}", "enum")
    return FieldType(Kind.MESSAGE, f"message {declaration.full_name}", name_without_package(declaration, library), declaration)


def name_without_package(declaration: Declaration, library: Library) -> str:
    file = library.file(declaration.path)
    return declaration.full_name.removeprefix(f"{file.package}.") if file and file.package else declaration.full_name


def read_each_other(old: str, new: str) -> bool:
    """Whether two scalars are wire-compatible."""
    return _SCALAR_GROUPS[old] == _SCALAR_GROUPS[new]


def label_of(field: Field) -> str:
    """`required`, `optional`, `repeated`, or empty. Editions express `required` as a feature."""
    for option in field.options:
        if option.path == ("features", "field_presence") and option.value == Word("LEGACY_REQUIRED"):
            return "required"
    return field.label
