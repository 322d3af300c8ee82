"""Removes extension declarations, extension ranges and custom options, for `format=ignore_extensions`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from odradek.schema.protobuf.elements import Enum, Field, File, Message, Option


def without_extensions(file: File) -> File:
    services = [
        replace(
            service,
            options=_standard(service.options),
            procedures=tuple(replace(each, options=_standard(each.options)) for each in service.procedures),
        )
        for service in file.services
    ]
    return replace(
        file,
        options=_standard(file.options),
        messages=tuple(_message(each) for each in file.messages),
        enums=tuple(_enum(each) for each in file.enums),
        extends=(),
        services=tuple(services),
    )


def _message(message: Message) -> Message:
    oneofs = [
        replace(each, options=_standard(each.options), fields=_fields(each.fields), groups=_fields(each.groups)) for each in message.oneofs
    ]
    return replace(
        message,
        options=_standard(message.options),
        fields=_fields(message.fields),
        oneofs=tuple(oneofs),
        groups=_fields(message.groups),
        extensions=(),
        extends=(),
        messages=tuple(_message(each) for each in message.messages),
        enums=tuple(_enum(each) for each in message.enums),
    )


def _fields(fields: Iterable[Field]) -> tuple[Field, ...]:
    return tuple(replace(each, options=_standard(each.options), body=_message(each.body) if each.body else None) for each in fields)


def _enum(enum: Enum) -> Enum:
    constants = tuple(replace(each, options=_standard(each.options)) for each in enum.constants)
    return replace(enum, options=_standard(enum.options), constants=constants)


def _standard(options: Iterable[Option]) -> tuple[Option, ...]:
    return tuple(each for each in options if not each.path[0].startswith("("))
