"""Compares two Protobuf schemas, using the difference names of Confluent's registry.

Messages and enums are matched by name and scope. Fields are matched by number, regardless of their oneof, and so are enum constants.
Imported types are compared when a field uses them on both sides. They may be mutually recursive, so each pair is queued and compared once,
and incompatibilities are then propagated to the fields that use it. `old` is the writer's schema and `new` the reader's.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from odradek.schema.parsed_schema import Difference
from odradek.schema.protobuf.elements import Enum, Field, File, Message
from odradek.schema.protobuf.field_types import FieldType, Kind, label_of, name_without_package, read_each_other, type_of
from odradek.schema.protobuf.names import OWN_PATH, Declaration, Library, joined
from odradek.schema.protobuf.oneof_differences import compare_oneofs

INCOMPATIBLE_KINDS: Final = frozenset(
    {
        "PACKAGE_CHANGED",
        "MESSAGE_REMOVED",
        "REQUIRED_FIELD_ADDED",
        "REQUIRED_FIELD_REMOVED",
        "FIELD_KIND_CHANGED",
        "FIELD_SCALAR_KIND_CHANGED",
        "FIELD_NAMED_TYPE_CHANGED",
        "FIELD_NUMERIC_LABEL_CHANGED",
        "ONEOF_FIELD_REMOVED",
        "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        "FIELD_MOVED_TO_EXISTING_ONEOF",
    }
)

_Pair = tuple[str, str]
_ROOT: Final[_Pair] = ("", "")


class _Place(NamedTuple):
    """A file or a message with its full name, and the path of the file that it is in."""

    element: File | Message
    full_name: str
    path: str

    def inside(self, message: Message) -> _Place:
        return _Place(message, joined(self.full_name, message.name), self.path)


def compare_files(old: Library, new: Library) -> Sequence[Difference]:
    """Every change, compatible or not (`INCOMPATIBLE_KINDS`)."""
    return _Comparison(old, new).all()


class _Comparison:
    def __init__(self, old: Library, new: Library) -> None:
        self._old = old
        self._new = new
        # A dictionary, because the same change can be seen from several fields.
        self._found: dict[Difference, None] = {}
        self._waiting: list[tuple[Declaration, Declaration]] = []
        self._current = _ROOT
        self._incompatible: list[_Pair] = []
        # For each pair of imported types, the fields that use it, and the pairs that these belong to.
        self._users: dict[_Pair, list[tuple[_Pair, Difference]]] = {}

    def all(self) -> Sequence[Difference]:
        old, new = self._old.file(OWN_PATH), self._new.file(OWN_PATH)
        assert old is not None
        assert new is not None
        if old.package != new.package:
            packages = f"the old schema has {f'the package {old.package}' if old.package else 'no package'}"
            self._add("PACKAGE_CHANGED", "#/", f"{packages}, the new one has {new.package or 'none'}")
        self._types(_Place(old, old.package, OWN_PATH), _Place(new, new.package, OWN_PATH), "#")
        while self._waiting:
            old_type, new_type = self._waiting.pop()
            if isinstance(old_type.element, Message) and isinstance(new_type.element, Message):
                self._current = (old_type.full_name, new_type.full_name)
                path = "#/" + name_without_package(old_type, self._old).replace(".", "/")
                self._message(
                    _Place(old_type.element, old_type.full_name, old_type.path),
                    _Place(new_type.element, new_type.full_name, new_type.path),
                    path,
                )
        self._pass_on()
        return list(self._found)

    def _add(self, kind: str, path: str, explanation: str) -> None:
        self._found[Difference(kind, path, explanation)] = None
        if kind in INCOMPATIBLE_KINDS:
            self._incompatible.append(self._current)

    def _pass_on(self) -> None:
        """Propagates an incompatible imported type to the fields that use it, and to their messages."""
        visited = set()
        while self._incompatible:
            pair = self._incompatible.pop()
            if pair not in visited:
                visited.add(pair)
                for user, difference in self._users.get(pair, ()):
                    self._found[difference] = None
                    self._incompatible.append(user)

    def _types(self, old: _Place, new: _Place, path: str) -> None:
        """Compares the messages and enums of one scope."""
        old_messages = {each.name: each for each in old.element.messages if not each.is_map_entry}
        new_messages = {each.name: each for each in new.element.messages if not each.is_map_entry}
        for name in old_messages:
            if name not in new_messages:
                self._add("MESSAGE_REMOVED", f"{path}/{name}", f"the old schema has the message {name}, the new one does not")
        positions = {name: position for position, name in enumerate(old_messages, 1)}
        for position, (name, message) in enumerate(new_messages.items(), 1):
            if name not in old_messages:
                self._add("MESSAGE_ADDED", f"{path}/{name}", f"the new schema has the message {name}, the old one does not")
                continue
            if position != positions[name]:
                explanation = f"the message {name} is number {positions[name]} in the old schema and number {position} in the new one"
                self._add("MESSAGE_MOVED", f"{path}/{name}", explanation)
            self._message(old.inside(old_messages[name]), new.inside(message), f"{path}/{name}")
        self._enums({each.name: each for each in old.element.enums}, {each.name: each for each in new.element.enums}, path)

    def _enums(self, old: Mapping[str, Enum], new: Mapping[str, Enum], path: str) -> None:
        for name in old:
            if name not in new:
                self._add("ENUM_REMOVED", f"{path}/{name}", f"the old schema has the enum {name}, the new one does not")
        for name, enum in new.items():
            if name not in old:
                self._add("ENUM_ADDED", f"{path}/{name}", f"the new schema has the enum {name}, the old one does not")
                continue
            # Several constants may share a number; the first one is its name.
            before = {each.number: each.name for each in reversed(old[name].constants)}
            after = {each.number: each.name for each in reversed(enum.constants)}
            for number in sorted(before.keys() | after.keys()):
                place = f"{path}/{name}/{number}"
                if number not in after:
                    self._add("ENUM_CONST_REMOVED", place, f"the old enum {name} has {before[number]} = {number}, the new one does not")
                elif number not in before:
                    self._add("ENUM_CONST_ADDED", place, f"the new enum {name} has {after[number]} = {number}, the old one does not")
                elif before[number] != after[number]:
                    self._add(
                        "ENUM_CONST_CHANGED",
                        place,
                        f"{number} in the enum {name} is {before[number]} in the old schema, {after[number]} in the new",
                    )

    def _message(self, old: _Place, new: _Place, path: str) -> None:
        assert isinstance(old.element, Message)
        assert isinstance(new.element, Message)
        for difference in compare_oneofs(old.element, new.element, path):
            self._add(difference.kind, difference.path, difference.explanation)
        before = {field.number: (field, oneof) for field, oneof in old.element.all_fields()}
        after = {field.number: (field, oneof) for field, oneof in new.element.all_fields()}
        for number in sorted(before.keys() | after.keys()):
            if number in before and number in after:
                field, oneof = after[number]
                place = f"{path}/{oneof.name}/{number}" if oneof else f"{path}/{number}"
                self._field(before[number][0], field, old, new, place)
                continue
            field, oneof = before.get(number) or after[number]
            if oneof is None:
                side, other, change = ("old", "new", "REMOVED") if number in before else ("new", "old", "ADDED")
                kind, label = ("REQUIRED_FIELD", "required field") if label_of(field) == "required" else ("FIELD", "field")
                explanation = f"the {side} {new.element.name} has the {label} {number} ({field.name}), the {other} one does not"
                self._add(f"{kind}_{change}", f"{path}/{number}", explanation)
        self._types(old, new, path)

    def _field(self, old: Field, new: Field, old_message: _Place, new_message: _Place, path: str) -> None:
        """Compares two fields with the same number."""
        if old.name != new.name:
            self._add("FIELD_NAME_CHANGED", path, f"field {new.number} is {old.name} in the old schema and {new.name} in the new one")
        old_type = type_of(old, old_message.full_name, old_message.path, self._old)
        new_type = type_of(new, new_message.full_name, new_message.path, self._new)
        labels = (label_of(old), label_of(new))
        if old_type.kind == new_type.kind == Kind.SCALAR and all(labels) and labels[0] != labels[1]:
            is_text = {old_type.name, new_type.name} <= {"string", "bytes"}
            explanation = f"field {new.number} ({new.name}) is {labels[0]} in the old schema and {labels[1]} in the new one"
            self._add("FIELD_STRING_OR_BYTES_LABEL_CHANGED" if is_text else "FIELD_NUMERIC_LABEL_CHANGED", path, explanation)
        self._type(old_type, new_type, old_message, new_message, path, f"field {new.number} ({new.name})")

    def _type(self, old: FieldType, new: FieldType, old_message: _Place, new_message: _Place, path: str, subject: str) -> None:
        explanation = f"{subject} is written as {old.text} and read as {new.text}"
        if old.kind != new.kind:
            self._add("FIELD_KIND_CHANGED", path, explanation)
        elif old.kind is Kind.SCALAR:
            if not read_each_other(old.name, new.name):
                self._add("FIELD_SCALAR_KIND_CHANGED", path, f"{explanation}, which are encoded differently")
        elif old.map_value and new.map_value:
            if not read_each_other(old.map_key, new.map_key):
                self._add("FIELD_SCALAR_KIND_CHANGED", path, f"{explanation}, whose keys are encoded differently")
            self._type(old.map_value, new.map_value, old_message, new_message, path, f"the value of {subject}")
        elif old.kind is Kind.GROUP:
            assert old.message is not None
            assert new.message is not None
            assert isinstance(old.message.element, Message)
            assert isinstance(new.message.element, Message)
            self._message(
                old_message.inside(old.message.element), new_message.inside(new.message.element), f"{path}/{new.message.element.name}"
            )
        elif old.name != new.name:
            self._add("FIELD_NAMED_TYPE_CHANGED", path, explanation)
        elif old.message and new.message and (old.message.path, new.message.path) != (OWN_PATH, OWN_PATH):
            self._use(
                old.message, new.message, Difference("FIELD_NAMED_TYPE_CHANGED", path, f"{explanation}, whose fields are incompatible")
            )

    def _use(self, old: Declaration, new: Declaration, difference: Difference) -> None:
        """Queues two imported messages for comparison. `difference` is reported if they are incompatible."""
        pair = (old.full_name, new.full_name)
        if pair not in self._users:
            self._waiting.append((old, new))
        self._users.setdefault(pair, []).append((self._current, difference))
