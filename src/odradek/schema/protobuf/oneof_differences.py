"""Compares the oneofs of two versions of a message.

A reader keeps at most one field of a oneof. So fields may be moved into a oneof only if existing data cannot have two of them set: they
were in the same oneof before, or there is only one.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.schema.parsed_schema import Difference
from odradek.schema.protobuf.elements import Field, Message


def compare_oneofs(old: Message, new: Message, path: str) -> Iterator[Difference]:
    """Fields are matched by number. `path` is the path of the message."""
    old_oneofs = {field.number: oneof.name if oneof else "" for field, oneof in old.all_fields()}
    new_oneofs = {field.number: oneof.name if oneof else "" for field, oneof in new.all_fields()}
    old_names, new_names = {each.name for each in old.oneofs}, {each.name for each in new.oneofs}
    for oneof in old.oneofs:
        members = [*oneof.fields, *oneof.groups]
        removed = [field for field in members if field.number not in new_oneofs]
        if oneof.name not in new_names:
            yield Difference(
                "ONEOF_REMOVED", f"{path}/{oneof.name}", f"the old {old.name} has the oneof {oneof.name}, the new one does not"
            )
            if removed == members:
                continue
        for field in removed:
            explanation = (
                f"the oneof {oneof.name} of the old {old.name} has {_named(field)}, the new {new.name} does not and would find none set"
            )
            yield Difference("ONEOF_FIELD_REMOVED", f"{path}/{oneof.name}/{field.number}", explanation)
    for oneof in new.oneofs:
        place = f"{path}/{oneof.name}"
        if oneof.name not in old_names:
            yield Difference("ONEOF_ADDED", place, f"the new {new.name} has the oneof {oneof.name}, the old one does not")
        members = [*oneof.fields, *oneof.groups]
        for field in members:
            if field.number not in old_oneofs:
                explanation = f"the oneof {oneof.name} of the new {new.name} has {_named(field)}, the old {old.name} does not"
                yield Difference("ONEOF_FIELD_ADDED", f"{place}/{field.number}", explanation)
        yield from _joined_fields(members, old_oneofs, place, f"the oneof {oneof.name} of the new {new.name}", f"the old {old.name}")
    for field, new_oneof in new.all_fields():
        if new_oneof is None and old_oneofs.get(field.number):
            explanation = f"{_named(field)} is in the oneof {old_oneofs[field.number]} of the old {old.name}, and in none of the new one"
            yield Difference("ONEOF_FIELD_MOVED_TO_TOP_LEVEL", f"{path}/{field.number}", explanation)


def _joined_fields(members: list[Field], old_oneofs: dict[int, str], path: str, new_place: str, old_message: str) -> Iterator[Difference]:
    """Reports members of a new oneof that could previously be set at the same time."""
    kept = [field for field in members if field.number in old_oneofs]
    plain = [field for field in kept if not old_oneofs[field.number]]
    origins = {old_oneofs[field.number] for field in kept} - {""}
    if len(plain) + len(origins) < 2:
        return
    fields = " and ".join(_named(field) for field in kept)
    explanation = f"{old_message} can hold {fields} side by side, but {new_place} keeps only one of them"
    yield Difference("FIELD_MOVED_TO_EXISTING_ONEOF" if origins else "MULTIPLE_FIELDS_MOVED_TO_ONEOF", path, explanation)


def _named(field: Field) -> str:
    return f"field {field.number} ({field.name})"
