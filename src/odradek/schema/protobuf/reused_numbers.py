"""Finds field numbers to which a new Protobuf schema gives another meaning, so that a reader would take one field's value for another's.

Comparing two versions misses that if a version in between has dropped the field. A new name for an existing number is a rename.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from odradek.schema.parsed_schema import Difference
from odradek.schema.positional_numbers import is_shifted
from odradek.schema.protobuf.elements import Enum, Field, File, Message

REUSED_KIND: Final = "FIELD_NUMBER_REUSED"
# Connect and SQL give unnamed structs this name. Their readers match the fields by name.
_GENERATED_PREFIX: Final = "ConnectDefault"

FieldsByNumber = Mapping[int, Field]
# The fields of each message, by the message's path in its file. An enum counts as a message whose fields are its constants.
FieldsByMessage = Mapping[str, FieldsByNumber]


def fields_by_message(scope: File | Message, scope_path: str = "#") -> dict[str, FieldsByNumber]:
    found = {f"{scope_path}/{enum.name}": _constants_as_fields(enum) for enum in scope.enums}
    for message in scope.messages:
        path = f"{scope_path}/{message.name}"
        if not message.name.startswith(_GENERATED_PREFIX):
            found[path] = {field.number: field for field, _ in message.all_fields()}
        found |= fields_by_message(message, path)
    return found


def _constants_as_fields(enum: Enum) -> FieldsByNumber:
    # Aliases share a number, and their order has no meaning.
    constants = sorted(enum.constants, key=lambda constant: constant.name)
    return {constant.number: Field(label="", type="constant", name=constant.name, number=constant.number) for constant in constants}


def moved_numbers(new: FieldsByMessage, previous: FieldsByMessage) -> Iterator[Difference]:
    """The numbers that pass from one field to another, while at least one of those fields is in both versions."""
    for path, fields in new.items():
        old_fields = previous.get(path, {})
        if _is_shifted(old_fields, fields):
            continue
        common_names = _numbers_by_name(old_fields).keys() & _numbers_by_name(fields).keys()
        for number, field in fields.items():
            old = old_fields.get(number)
            if old is not None and old.name != field.name and {old.name, field.name} & common_names:
                yield _reuse(path, old, field)


def added_numbers(new: FieldsByMessage, previous: FieldsByMessage) -> set[tuple[str, int]]:
    """The message path and the number of each field that the previous version lacks."""
    return {(path, number) for path, fields in new.items() for number in fields if number not in previous.get(path, {})}


def revived_numbers(new: FieldsByMessage, earlier: FieldsByMessage, added: set[tuple[str, int]]) -> list[Difference]:
    """Those of `added` that an earlier version has used for another field. The numbers that it has are removed from `added`."""
    differences = []
    for path, number in sorted(added):
        old = earlier.get(path, {}).get(number)
        if old is None:
            continue
        added.remove((path, number))
        field = new[path][number]
        if _declaration(old) != _declaration(field) and not _is_shifted(earlier[path], new[path]):
            differences.append(_reuse(path, old, field))
    return differences


def _is_shifted(old: FieldsByNumber, new: FieldsByNumber) -> bool:
    return is_shifted(_numbers_by_name(old), _numbers_by_name(new))


def _numbers_by_name(fields: FieldsByNumber) -> dict[str, int]:
    return {field.name: number for number, field in fields.items()}


def _declaration(field: Field) -> str:
    # Normalization qualifies the name of a type.
    type_name = field.type.rpartition(".")[2]
    if field.map_key:
        type_name = f"map<{field.map_key}, {type_name}>"
    if field.label == "repeated":
        type_name = f"repeated {type_name}"
    return f"{type_name} {field.name}"


def _reuse(path: str, old: Field, new: Field) -> Difference:
    explanation = (
        f"number {new.number} is {_declaration(old)} in the old schema and {_declaration(new)} in the new one, "
        f"so existing records would be misread; give {new.name} a number that has never been used here"
    )
    return Difference(REUSED_KIND, f"{path}/{new.number}", explanation)
