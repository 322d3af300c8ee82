"""Normalizes Protobuf schemas for `normalize=true`, so that equivalent schemas are equal.

Each construct gets one spelling and order. Messages keep their order, because records identify their message by index.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from odradek.schema.parsed_schema import InvalidSchema
from odradek.schema.protobuf.descriptor_writing import default_text
from odradek.schema.protobuf.elements import (
    SCALARS,
    Aggregate,
    Constant,
    Enum,
    Extend,
    Extensions,
    Field,
    File,
    Message,
    Oneof,
    Option,
    Range,
    Reserved,
    Service,
    Value,
    Values,
    Word,
    ordered_field_options,
    ordered_imports,
)
from odradek.schema.protobuf.field_types import map_entry_of
from odradek.schema.protobuf.names import OWN_PATH, Library, joined
from odradek.schema.protobuf.option_values import options_as_message, options_from_message


def normalized_file(file: File, library: Library, *, custom_options_first: bool = False) -> File:
    """Normalize `file`, the library's own file. Unknown names are left as they are.

    Options are sorted by name without parentheses, as in Confluent's registry. Earlier Odradek releases put `custom_options_first`.
    """
    return _Normalizing(file.package, library, custom_options_first).file(file)


class _Normalizing:
    def __init__(self, package: str, library: Library, custom_options_first: bool) -> None:
        self._parentheses = "" if custom_options_first else "()"
        self._package = package
        self._library = library
        self._names = library.names_in(OWN_PATH)

    def file(self, file: File) -> File:
        return File(
            syntax=file.syntax.removeprefix("proto2"),
            package=file.package,
            imports=ordered_imports(sorted(set(file.imports), key=lambda each: each.path)),
            options=self._options(file.options, self._package),
            messages=tuple(self._message(each, self._package) for each in file.messages),
            enums=tuple(self._enum(each, self._package) for each in file.enums),
            extends=tuple(self._extend(each, self._package) for each in file.extends),
            services=tuple(self._service(each) for each in file.services),
        )

    def _message(self, message: Message, outer: str) -> Message:
        scope = joined(outer, message.name)
        return replace(
            message,
            reserved=_one_by_one(message.reserved),
            options=self._options(message.options, scope),
            fields=self._fields(message.fields, scope),
            oneofs=tuple(sorted((self._oneof(each, scope) for each in message.oneofs), key=_first_number)),
            groups=self._fields(message.groups, scope),
            extensions=tuple(
                sorted(
                    (
                        Extensions((each,), self._options(extensions.options, scope))
                        for extensions in message.extensions
                        for each in extensions.ranges
                    ),
                    key=lambda extensions: extensions.ranges[0].first,
                )
            ),
            extends=tuple(self._extend(each, scope) for each in message.extends),
            messages=tuple(self._message(each, scope) for each in message.messages if not each.is_map_entry),
            enums=tuple(self._enum(each, scope) for each in message.enums),
        )

    def _fields(self, fields: Iterable[Field], scope: str) -> tuple[Field, ...]:
        return tuple(sorted((self._field(each, scope) for each in fields), key=lambda field: field.number))

    def _field(self, field: Field, scope: str) -> Field:
        options = ordered_field_options(_plain_default(each, field.type) for each in self._options(field.options, scope))
        if field.body is not None:
            return replace(field, options=options, body=self._message(field.body, scope))
        entry = map_entry_of(self._names.find(field.type, scope))
        if entry is not None:
            key, value = entry.fields
            return replace(field, label="", map_key=key.type, type=self._type(value.type, f"{scope}.{entry.name}"), options=options)
        return replace(field, type=self._type(field.type, scope), options=options)

    def _type(self, name: str, scope: str) -> str:
        declaration = None if name in SCALARS else self._names.find(name, scope)
        return f".{declaration.full_name}" if declaration else name

    def _oneof(self, oneof: Oneof, scope: str) -> Oneof:
        fields, groups = self._fields(oneof.fields, scope), self._fields(oneof.groups, scope)
        return replace(oneof, options=self._options(oneof.options, scope), fields=fields, groups=groups)

    def _extend(self, extend: Extend, scope: str) -> Extend:
        fields, groups = self._fields(extend.fields, scope), self._fields(extend.groups, scope)
        return replace(extend, type=self._type(extend.type, scope), fields=fields, groups=groups)

    def _enum(self, enum: Enum, scope: str) -> Enum:
        constants = [replace(each, options=self._options(each.options, scope)) for each in enum.constants]
        options = self._options(enum.options, scope)
        return replace(enum, reserved=_one_by_one(enum.reserved), options=options, constants=tuple(sorted(constants, key=_unsigned)))

    def _service(self, service: Service) -> Service:
        procedures = tuple(
            replace(
                each,
                request=self._type(each.request, self._package),
                response=self._type(each.response, self._package),
                options=self._options(each.options, self._package),
            )
            for each in service.procedures
        )
        return replace(service, options=self._options(service.options, self._package), procedures=procedures)

    def _options(self, options: tuple[Option, ...], scope: str) -> tuple[Option, ...]:
        if not options:
            return ()
        merged = options_as_message(options, self._names, scope)
        return tuple(sorted(options_from_message(_sorted(merged)), key=lambda option: option.name.strip(self._parentheses)))


def _plain_default(option: Option, type_name: str) -> Option:
    """`default = 0x10` is `default = 16`."""
    if option.name == "default" and isinstance(option.value, Word) and type_name in SCALARS:
        # Stored schemas may have invalid defaults.
        with suppress(InvalidSchema):
            return replace(option, value=Word(default_text(option.value, type_name)))
    return option


def _sorted(message: Aggregate) -> Aggregate:
    return Aggregate(tuple(sorted(((name, _sorted_inside(value)) for name, value in message.fields), key=lambda field: field[0])))


def _sorted_inside(value: Value) -> Value:
    if isinstance(value, Values):
        return Values(tuple(_sorted_inside(each) for each in value.values))
    return _sorted(value) if isinstance(value, Aggregate) else value


def _one_by_one(reserved: Iterable[Reserved]) -> tuple[Reserved, ...]:
    """Numbers first, then names."""
    values = {value for each in reserved for value in each.values}
    ranges = sorted((value for value in values if isinstance(value, Range)), key=lambda each: (each.first, each.last))
    names = sorted((value for value in values if not isinstance(value, Range)), key=lambda each: each.value)
    return tuple(Reserved((value,)) for value in (*ranges, *names))


def _first_number(oneof: Oneof) -> int:
    return min((field.number for field in (*oneof.fields, *oneof.groups)), default=0)


def _unsigned(constant: Constant) -> int:
    """Negative numbers come last: the first constant of an enum in proto3 has to be 0."""
    return constant.number & 0xFFFF_FFFF
