"""Converts messages between text format (`name: "x", number: 1`) and the binary format, using their schema.

`google/protobuf/descriptor.proto` is such a schema, so one codec handles descriptors, their options and custom options.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf.elements import IS_MAP_ENTRY, SCALARS, Aggregate, Enum, Field, Message, Text, Value, Values, Word, listed
from odradek.schema.protobuf.names import Declaration, Library, Names
from odradek.schema.protobuf.tokens import integer_of, is_integer
from odradek.schema.protobuf.wire_format import (
    GROUP_END,
    GROUP_START,
    INTEGER_RANGES,
    PACKED_AS,
    SIZED,
    VARINT,
    read_fields,
    write_number,
    write_scalar,
    write_sized,
)

# A descriptor needs two levels for each nesting level of its schema, and options need some more.
MESSAGE_DEPTH_MAX: Final = 100


class _Member(NamedTuple):
    """A field, or an extension, of the message that is read or written."""

    # in brackets for an extension
    name: str
    field: Field
    type: Declaration | None


class MessageCodec:
    """Handles all messages of a library. Extensions are resolved with `names`."""

    def __init__(self, library: Library, names: Names) -> None:
        self._library = library
        self._names = names
        self._members: dict[str, dict[str | int, _Member]] = {}

    def encode(self, message: Declaration, value: Aggregate) -> bytes:
        """Encodes `value`. Unknown fields and values of the wrong type are skipped."""
        members = self._members_of(message)
        encoded = []
        for name, each in value.fields:
            member = members.get(name)
            if member is not None:
                try:
                    encoded.append((member.field.number, b"".join(self._encoded(member, single) for single in listed(each))))
                except ValueError:
                    continue
        return b"".join(content for _, content in sorted(encoded, key=lambda field: field[0]))

    def _encoded(self, member: _Member, value: Value) -> bytes:
        number, type_name = member.field.number, member.field.type
        if member.type is not None and isinstance(member.type.element, Message):
            if not isinstance(value, Aggregate):
                raise ValueError(f"{member.name} is a message")
            content = self.encode(member.type, value)
            if member.field.body is not None:
                return write_number(number << 3 | GROUP_START) + content + write_number(number << 3 | GROUP_END)
            return write_sized(number, content)
        if isinstance(value, Text) and type_name in ("string", "bytes"):
            return write_sized(number, value.value.encode("utf-8", "surrogateescape"))
        if not isinstance(value, Word):
            raise ValueError(f"{member.name} is not a valid {type_name}")
        if member.type is not None and isinstance(member.type.element, Enum):
            return write_scalar(number, "enum", _constant_number(member.type.element, value.value))
        if type_name not in INTEGER_RANGES and type_name not in PACKED_AS:
            raise ValueError(f"the type {type_name} is not known")
        return write_scalar(number, type_name, number_of(value.value, type_name))

    def decode(self, message: Declaration, data: bytes, depth: int = 0) -> Aggregate:
        """The inverse of `encode`. Unknown fields are skipped.

        Raises:
            InvalidSchema: the bytes are not a valid message of this type.
        """
        if depth > MESSAGE_DEPTH_MAX:
            raise InvalidSchema(f"messages in the descriptor may be nested at most {MESSAGE_DEPTH_MAX} deep")
        members = self._members_of(message)
        fields: dict[str, list[Value]] = {}
        for number, shape, content in read_fields(data):
            member = members.get(number)
            if member is not None:
                fields.setdefault(member.name, []).extend(self._decoded(member, shape, content, depth))
        is_repeated = {name: member.field.label == "repeated" or bool(member.field.map_key) for name, member in members.items()}
        # If a singular field occurs more than once, the last value wins.
        return Aggregate(
            tuple(
                (name, values[-1] if len(values) == 1 or not is_repeated[name] else Values(tuple(values)))
                for name, values in fields.items()
                if values
            )
        )

    def _decoded(self, member: _Member, shape: int, content: int | bytes, depth: int) -> Iterator[Value]:
        if member.type is not None and isinstance(member.type.element, Message):
            if isinstance(content, bytes):
                yield self.decode(member.type, content, depth + 1)
        elif member.field.type in ("string", "bytes"):
            if isinstance(content, bytes):
                yield Text(content.decode("utf-8", "surrogateescape"))
        elif shape == SIZED:
            assert isinstance(content, bytes)
            yield from (_word(member, each) for each in _unpacked(member, content))
        else:
            yield _word(member, content)

    def _members_of(self, message: Declaration) -> dict[str | int, _Member]:
        """Its fields and extensions, by name and by number."""
        if message.full_name not in self._members:
            assert isinstance(message.element, Message)
            names = self._library.names_in(message.path)
            found = [_Member(field.name, field, field_type(field, message, names)) for field, _ in message.element.all_fields()]
            for extension in self._names.extensions.values():
                if extension.extendee == message.full_name:
                    type_names = self._library.names_in(extension.path)
                    found.append(
                        _Member(f"[{extension.full_name}]", extension.field, type_names.find(extension.field.type, extension.scope))
                    )
            self._members[message.full_name] = {key: member for member in found for key in (member.name, member.field.number)}
        return self._members[message.full_name]


def field_type(field: Field, message: Declaration, names: Names) -> Declaration | None:
    """The message or enum that a field of `message` holds; None for a scalar, and for a name that is not known."""
    if field.map_key:
        return Declaration(f"{message.full_name}.{entry_name(field.name)}", map_entry(field), message.path)
    return None if field.type in SCALARS else names.find(field.type, message.full_name)


def map_entry(field: Field) -> Message:
    """The entry message that represents a map on the wire."""
    fields = (Field("", field.map_key, "key", 1), Field("", field.type, "value", 2))
    return Message(entry_name(field.name), options=(IS_MAP_ENTRY,), fields=fields)


def entry_name(field_name: str) -> str:
    """`unit_prices` gives `UnitPricesEntry`."""
    return "".join(part[:1].upper() + part[1:] for part in field_name.split("_")) + "Entry"


def number_of(word: str, type_name: str) -> int | float:
    """Parses a literal as a value of a scalar type.

    Raises:
        ValueError: the literal is not valid for the type.
    """
    if type_name == "bool":
        return ("false", "true").index(word)
    if type_name in ("float", "double"):
        return float(integer_of(word) if is_integer(word) else word.rstrip("fF") if word[-3:].lower() != "inf" else word)
    unsigned = word.removeprefix("-")
    if not is_integer(unsigned):
        raise ValueError(f"{word} is not a valid {type_name}")
    return -integer_of(unsigned) if word[0] == "-" else integer_of(unsigned)


def _constant_number(enum: Enum, word: str) -> int:
    for constant in enum.constants:
        if constant.name == word:
            return constant.number
    return int(number_of(word, "enum"))


def _word(member: _Member, content: int | bytes) -> Word:
    type_name = member.field.type
    if isinstance(content, bytes):
        if type_name not in PACKED_AS or struct.calcsize(PACKED_AS[type_name][1]) != len(content):
            raise InvalidSchema(f"{member.name} in the descriptor is not a valid {type_name}")
        return Word(str(struct.unpack(PACKED_AS[type_name][1], content)[0]))
    if type_name == "bool":
        return Word("true" if content else "false")
    if type_name.startswith("sint"):
        return Word(str(content >> 1 ^ -(content & 1)))
    if not type_name.startswith("uint") and content >> 63:
        content -= 1 << 64
    if member.type is not None and isinstance(member.type.element, Enum):
        return Word(next((constant.name for constant in member.type.element.constants if constant.number == content), str(content)))
    return Word(str(content))


def _unpacked(member: _Member, content: bytes) -> Iterator[int | bytes]:
    """Decodes a packed repeated field."""
    if member.field.type in PACKED_AS:
        size = struct.calcsize(PACKED_AS[member.field.type][1])
        yield from (content[start : start + size] for start in range(0, len(content), size))
        return
    tag = write_number(member.field.number << 3 | VARINT)
    ends = [index + 1 for index, byte in enumerate(content) if byte < 0x80]
    for start, end in zip([0, *ends], ends, strict=False):
        yield from (value for _, _, value in read_fields(tag + content[start:end]))
