"""Semantic checks for new schemas. protoc also rejects everything that is rejected here.

Stored schemas are not checked. Neither are options, because an undefined option does not affect reading data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final, Protocol

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf.descriptor_writing import default_text
from odradek.schema.protobuf.elements import (
    CONSTANT_NUMBER_MAX,
    FIELD_NUMBER_MAX,
    SCALARS,
    Constant,
    Enum,
    Extend,
    Field,
    File,
    Message,
    Range,
    Reserved,
    Word,
)
from odradek.schema.protobuf.names import OWN_PATH, Library, joined
from odradek.schema.protobuf.tokens import place_in

# Reserved for Protobuf implementations.
IMPLEMENTATION_NUMBERS: Final = Range(19_000, 19_999)
MAP_KEYS: Final = SCALARS - {"double", "float", "bytes"}
_PROTO3: Final = "proto3"


def check_file(file: File, library: Library, text: str) -> None:
    """Checks `file`, the main file of `library`. `text` is its source.

    Raises:
        InvalidSchema: the file breaks a rule.
    """
    _Checking(file, library, text).file()


class _Checking:
    def __init__(self, file: File, library: Library, text: str) -> None:
        self._file = file
        self._library = library
        self._text = text

    def _fault(self, offset: int, message: str) -> InvalidSchema:
        return InvalidSchema(place_in(self._text, offset) + message)

    def file(self) -> None:
        file = self._file
        for each in file.imports:
            self._library.file(each.path)  # raises if a referenced file is invalid
        named: list[_Named] = [*file.messages, *file.enums, *file.services, *_constants(file.enums), *_extending(file.extends)]
        self._names(named, file.package)
        for message in file.messages:
            self._message(message, file.package)
        for enum in file.enums:
            self._enum(enum)
        self._extends(file.extends, file.package)
        for service in file.services:
            self._names(service.procedures, service.name)
            for procedure in service.procedures:
                for name in (procedure.request, procedure.response):
                    self._type(name, file.package, procedure.offset, f"rpc {procedure.name}", is_message=True)

    def _names(self, elements: Iterable[_Named], scope: str) -> None:
        """Names must be unique in a scope. Enum constants share the scope of their enum."""
        seen: dict[str, _Named] = {}
        for element in elements:
            if element.name in seen:
                where = place_in(self._text, seen[element.name].offset).removesuffix(": ")
                raise self._fault(element.offset, f"{joined(scope, element.name)} is already defined{f', at {where}' if where else ''}")
            seen[element.name] = element

    def _message(self, message: Message, outer: str) -> None:
        scope = joined(outer, message.name)
        fields = [field for field, _ in message.all_fields()]
        groups = [field.body for field in fields if field.body]
        named: list[_Named] = [
            *fields,
            *message.oneofs,
            *message.messages,
            *groups,
            *message.enums,
            *_constants(message.enums),
            *_extending(message.extends),
        ]
        self._names(named, scope)
        numbers: dict[int, Field] = {}
        for field in fields:
            if field.number in numbers:
                raise self._fault(
                    field.offset, f"{field.name} and {numbers[field.number].name} of {scope} both have the number {field.number}"
                )
            numbers[field.number] = field
            self._field(field, scope)
        self._none_reserved(fields, message.reserved, scope)
        for oneof in message.oneofs:
            if not oneof.fields and not oneof.groups:
                raise self._fault(oneof.offset, f"the oneof {oneof.name} of {scope} has no fields")
            for field in (*oneof.fields, *oneof.groups):
                if field.label or field.map_key:
                    raise self._fault(field.offset, f"{field.name} is in a oneof, whose fields cannot have labels or be maps")
        for inner in (*message.messages, *groups):
            self._message(inner, scope)
        for enum in message.enums:
            self._enum(enum)
        self._extends(message.extends, scope)

    def _field(self, field: Field, scope: str) -> None:
        if not 1 <= field.number <= FIELD_NUMBER_MAX:
            raise self._fault(field.offset, f"{field.name} has the number {field.number}; the range is 1 to {FIELD_NUMBER_MAX}")
        if IMPLEMENTATION_NUMBERS.first <= field.number <= IMPLEMENTATION_NUMBERS.last:
            taken = f"{IMPLEMENTATION_NUMBERS.first} to {IMPLEMENTATION_NUMBERS.last} are reserved by Protobuf"
            raise self._fault(field.offset, f"{field.name} has the number {field.number}, but {taken}")
        if field.map_key and (field.label or field.map_key not in MAP_KEYS):
            problem = f"a map cannot be {field.label}" if field.label else f"{field.map_key} cannot be the key of a map"
            raise self._fault(field.offset, f"{field.name} is invalid: {problem}")
        default = next((option.value for option in field.options if option.name == "default"), None)
        if self._file.syntax == _PROTO3 and (field.label == "required" or field.body or default):
            what = "has a default" if default else "is a group" if field.body else "is required"
            raise self._fault(field.offset, f"{field.name} {what}, which proto3 does not support")
        if default and field.type in SCALARS:
            try:
                default_text(default, field.type)
            except InvalidSchema as fault:
                raise self._fault(field.offset, str(fault)) from None
        if field.body is None:
            self._type(field.type, scope, field.offset, field.name)

    def _type(self, name: str, scope: str, offset: int, user: str, *, is_message: bool = False) -> None:
        declaration = None if name in SCALARS else self._library.names_in(OWN_PATH).find(name, scope)
        if declaration is None and (is_message or name not in SCALARS):
            # An import without a reference is only an error if a type is missing. Files that define options are often imported that way.
            missing = [each.path for each in self._file.imports if self._library.file(each.path) is None]
            hint = f'; "{missing[0]}" is imported, but no reference has this name' if missing else ""
            raise self._fault(offset, f"{user} has the type {name}, which is neither in this schema nor in what it imports{hint}")
        if declaration is not None and is_message and not isinstance(declaration.element, Message):
            raise self._fault(offset, f"{user} needs a message, and {name} is an enum")

    def _extends(self, extends: Iterable[Extend], scope: str) -> None:
        for extend in extends:
            self._type(extend.type, scope, extend.offset, "extend", is_message=True)
            for field in (*extend.fields, *extend.groups):
                self._field(field, scope)

    def _enum(self, enum: Enum) -> None:
        if not enum.constants:
            raise self._fault(enum.offset, f"the enum {enum.name} has no constants")
        if self._file.syntax == _PROTO3 and enum.constants[0].number:
            raise self._fault(enum.constants[0].offset, f"the first constant of the enum {enum.name} must be 0 in proto3")
        may_repeat = any(option.name == "allow_alias" and option.value == Word("true") for option in enum.options)
        uses = Counter(constant.number for constant in enum.constants)
        for constant in enum.constants:
            if abs(constant.number) > CONSTANT_NUMBER_MAX + (constant.number < 0):
                raise self._fault(constant.offset, f"{constant.name} = {constant.number} does not fit 32 bits")
            if uses[constant.number] > 1 and not may_repeat:
                raise self._fault(constant.offset, f"several constants of {enum.name} are {constant.number}, which requires allow_alias")
        self._none_reserved(enum.constants, enum.reserved, enum.name)

    def _none_reserved(self, elements: Iterable[Field | Constant], reserved: Iterable[Reserved], scope: str) -> None:
        """Rejects reserved names and numbers. Both lists can be long, so they are sorted and scanned together."""
        values = [value for each in reserved for value in each.values]
        names = {value.value for value in values if not isinstance(value, Range)}
        ranges = sorted((value.first, value.last) for value in values if isinstance(value, Range))
        passed, last_reserved = 0, -CONSTANT_NUMBER_MAX - 2
        for element in sorted(elements, key=lambda each: each.number):
            while passed < len(ranges) and ranges[passed][0] <= element.number:
                last_reserved = max(last_reserved, ranges[passed][1])
                passed += 1
            if element.number <= last_reserved or element.name in names:
                raise self._fault(element.offset, f"{element.name} = {element.number} is reserved in {scope}")


class _Named(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def offset(self) -> int: ...


def _constants(enums: Iterable[Enum]) -> list[_Named]:
    return [constant for enum in enums for constant in enum.constants]


def _extending(extends: Iterable[Extend]) -> list[_Named]:
    return [field for extend in extends for field in (*extend.fields, *extend.groups)]
