"""Builds the descriptor that protoc would generate from a file's canonical text, for `format=serialized`.

There is one difference: the nested messages that maps and groups generate come after the declared ones. Records identify their message by
index, and the indexes are counted in the text.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf.elements import (
    SCALARS,
    Aggregate,
    Enum,
    Extend,
    Field,
    File,
    Message,
    Option,
    Procedure,
    Range,
    Reserved,
    Service,
    Text,
    Value,
    Values,
    Word,
)
from odradek.schema.protobuf.message_codec import MessageCodec, entry_name, map_entry, number_of
from odradek.schema.protobuf.names import OWN_PATH, Library, Names, joined
from odradek.schema.protobuf.option_values import options_as_message
from odradek.schema.protobuf.printing import quoted
from odradek.schema.protobuf.well_known_files import DESCRIPTOR_PATH

# The file name that clients use. A client renames the file to its import path when it loads it.
FILE_NAME: Final = "default"


def write_descriptor(file: File, library: Library) -> bytes:
    """A FileDescriptorProto.

    Raises:
        InvalidSchema: a type is not known.
    """
    names = library.names_in(OWN_PATH)
    schema = library.names_in(DESCRIPTOR_PATH).type_called("google.protobuf.FileDescriptorProto")
    assert schema is not None
    return MessageCodec(library, names).encode(schema, _DescriptorText(file, names).file())


class _DescriptorText:
    """The descriptor in Protobuf's text format."""

    def __init__(self, file: File, names: Names) -> None:
        self._file = file
        self._names = names

    def file(self) -> Aggregate:
        file = self._file
        groups = [group.body for extend in file.extends for group in extend.groups if group.body]
        return _record(
            name=Text(FILE_NAME),
            package=Text(file.package) if file.package else None,
            dependency=_texts(each.path for each in file.imports),
            public_dependency=_numbers(index for index, each in enumerate(file.imports) if each.kind == "public"),
            weak_dependency=_numbers(index for index, each in enumerate(file.imports) if each.kind == "weak"),
            message_type=Values(tuple(self._message(each, file.package) for each in (*file.messages, *groups))),
            enum_type=Values(tuple(self._enum(each, file.package) for each in file.enums)),
            service=Values(tuple(self._service(each) for each in file.services)),
            extension=self._extensions(file.extends, file.package),
            options=self._options(file.options, file.package),
            syntax=Text("editions" if file.is_edition else file.syntax) if file.syntax not in ("", "proto2") else None,
            edition=Word(f"EDITION_{file.syntax}") if file.is_edition else None,
        )

    def _message(self, message: Message, outer: str) -> Aggregate:
        scope = joined(outer, message.name)
        fields = list(message.all_fields())
        added = [map_entry(field) if field.map_key else field.body for field, _ in fields if field.map_key or field.body]
        added += [group.body for extend in message.extends for group in extend.groups]
        nested = [self._message(each, scope) for each in (*message.messages, *added) if each]
        synthetic = self._synthetic_oneofs(message)
        positions: dict[str | None, int] = {
            name: index for index, name in enumerate([*(each.name for each in message.oneofs), *synthetic.values()])
        }
        oneofs = [_record(name=Text(each.name), options=self._options(each.options, scope)) for each in message.oneofs]
        return _record(
            name=Text(message.name),
            field=Values(
                tuple(
                    self._field(field, scope, positions.get(oneof.name if oneof else synthetic.get(field.name))) for field, oneof in fields
                )
            ),
            nested_type=Values(tuple(nested)),
            enum_type=Values(tuple(self._enum(each, scope) for each in message.enums)),
            extension=self._extensions(message.extends, scope),
            extension_range=Values(
                tuple(
                    _record(start=_number(each.first), end=_number(each.last + 1), options=self._options(extensions.options, scope))
                    for extensions in message.extensions
                    for each in extensions.ranges
                )
            ),
            oneof_decl=Values((*oneofs, *(_record(name=Text(each)) for each in synthetic.values()))),
            reserved_range=_reserved_ranges(message.reserved, behind_end=1),
            reserved_name=_reserved_names(message.reserved),
            options=self._options(message.options, scope),
        )

    def _synthetic_oneofs(self, message: Message) -> dict[str, str]:
        """The synthetic oneof of each proto3 `optional` field, by field name."""
        if self._file.syntax != "proto3":
            return {}
        taken = {field.name for field, _ in message.all_fields()} | {oneof.name for oneof in message.oneofs}
        names = {}
        for field in message.fields:
            if field.label == "optional":
                name = field.name if field.name.startswith("_") else f"_{field.name}"
                while name in taken:
                    name = f"X{name}"
                taken.add(name)
                names[field.name] = name
        return names

    def _field(self, field: Field, scope: str, oneof_index: int | None, extendee: str | None = None) -> Aggregate:
        values = {option.name: option.value for option in field.options}
        json_name, default = values.get("json_name"), values.get("default")
        if field.map_key:
            type_name, full_name, element = "message", f"{scope}.{entry_name(field.name)}", None
        elif field.type in SCALARS:
            type_name, full_name, element = field.type, "", None
        else:
            declaration = self._names.find(field.type, scope)
            if declaration is None:
                raise InvalidSchema(f"the field {scope}.{field.name} has the type {field.type}, which is not known")
            full_name, element = declaration.full_name, declaration.element
            type_name = "enum" if isinstance(element, Enum) else "group" if field.body else "message"
        label = "repeated" if field.map_key else field.label or "optional"
        is_proto3_optional = field.label == "optional" and self._file.syntax == "proto3"
        return _record(
            name=Text(field.name),
            extendee=Text(f".{extendee}") if extendee else None,
            number=_number(field.number),
            label=Word(f"LABEL_{label.upper()}"),
            type=Word(f"TYPE_{type_name.upper()}"),
            type_name=Text(f".{full_name}") if full_name else None,
            default_value=Text(default_text(default, type_name)) if default else None,
            options=self._options([each for each in field.options if each.name not in ("default", "json_name")], scope),
            oneof_index=None if oneof_index is None else _number(oneof_index),
            json_name=json_name or Text(default_json_name(field.name)),
            proto3_optional=Word("true") if is_proto3_optional else None,
        )

    def _extensions(self, extends: tuple[Extend, ...], scope: str) -> Values:
        fields = []
        for extend in extends:
            extendee = self._names.find(extend.type, scope)
            if extendee is None:
                raise InvalidSchema(f"{extend.type} is extended, which is not known")
            fields += [self._field(each, scope, None, extendee.full_name) for each in (*extend.fields, *extend.groups)]
        return Values(tuple(fields))

    def _enum(self, enum: Enum, scope: str) -> Aggregate:
        constants = [
            _record(name=Text(each.name), number=_number(each.number), options=self._options(each.options, scope))
            for each in enum.constants
        ]
        return _record(
            name=Text(enum.name),
            value=Values(tuple(constants)),
            options=self._options(enum.options, scope),
            reserved_range=_reserved_ranges(enum.reserved, behind_end=0),
            reserved_name=_reserved_names(enum.reserved),
        )

    def _service(self, service: Service) -> Aggregate:
        options = self._options(service.options, self._file.package)
        return _record(name=Text(service.name), method=Values(tuple(self._method(each) for each in service.procedures)), options=options)

    def _method(self, procedure: Procedure) -> Aggregate:
        return _record(
            name=Text(procedure.name),
            input_type=self._message_name(procedure.request),
            output_type=self._message_name(procedure.response),
            options=self._options(procedure.options, self._file.package),
            client_streaming=Word("true") if procedure.is_request_streamed else None,
            server_streaming=Word("true") if procedure.is_response_streamed else None,
        )

    def _message_name(self, name: str) -> Text:
        declaration = self._names.find(name, self._file.package)
        if declaration is None:
            raise InvalidSchema(f"a service uses {name}, which is not known")
        return Text(f".{declaration.full_name}")

    def _options(self, options: tuple[Option, ...] | list[Option], scope: str) -> Aggregate | None:
        return options_as_message(options, self._names, scope) if options else None


def default_json_name(name: str) -> str:
    """`unit_price` gives `unitPrice`."""
    first, *rest = name.split("_")
    return first + "".join(part[:1].upper() + part[1:] for part in rest)


def _record(**fields: Value | None) -> Aggregate:
    return Aggregate(tuple((name, value) for name, value in fields.items() if value is not None))


def _number(number: int) -> Word:
    return Word(str(number))


def _numbers(numbers: Iterable[int]) -> Values:
    return Values(tuple(_number(each) for each in numbers))


def _texts(texts: Iterable[str]) -> Values:
    return Values(tuple(Text(each) for each in texts))


def _reserved_ranges(reserved: Iterable[Reserved], *, behind_end: int) -> Values:
    """The end is exclusive in messages and inclusive in enums."""
    ranges = [value for each in reserved for value in each.values if isinstance(value, Range)]
    return Values(tuple(_record(start=_number(each.first), end=_number(each.last + behind_end)) for each in ranges))


def _reserved_names(reserved: Iterable[Reserved]) -> Values:
    return _texts(value.value for each in reserved for value in each.values if not isinstance(value, Range))


def default_text(default: Value, type_name: str) -> str:
    """Formats a default as in descriptors: numbers in decimal, bytes with C escapes, and everything else unchanged."""
    if isinstance(default, Text):
        return quoted(default.value)[1:-1] if type_name == "bytes" else default.value
    if not isinstance(default, Word):
        raise InvalidSchema("the default of a field must be a single value")
    if type_name in ("enum", "bool"):
        return default.value
    try:
        number = number_of(default.value, type_name)
    except ValueError:
        raise InvalidSchema(f"the default {default.value} is not a valid {type_name}") from None
    if isinstance(number, int):
        return str(number)
    short = f"{number:.15g}"
    return short if float(short) == number else f"{number:.17g}"
