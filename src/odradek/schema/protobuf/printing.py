"""Prints the canonical text of a `.proto` file, as Confluent's registry does.

Elements are grouped by kind, in a fixed order and separated by blank lines. Nested elements are indented by two spaces, including their
blank lines.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.schema.protobuf.elements import (
    CONSTANT_NUMBER_MAX,
    FIELD_NUMBER_MAX,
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
    Procedure,
    Range,
    Reserved,
    Service,
    Text,
    Value,
    Values,
    Word,
)

_ESCAPES: Final = {
    **{code: f"\\{code:03o}" for code in (*range(0x20), 0x7F)},
    **{0xDC00 + byte: f"\\{byte:03o}" for byte in range(0x80, 0x100)},
    **{ord(character): f"\\{letter}" for character, letter in zip("\a\b\f\n\r\t\v\\'\"", "abfnrtv\\'\"", strict=True)},
}


def print_file(file: File) -> str:
    """The whole text; parsing it gives `file` back."""
    head = []
    if file.syntax:
        head.append(f'edition = "{file.syntax}";' if file.is_edition else f'syntax = "{file.syntax}";')
    if file.package:
        head.append(f"package {file.package};")
    imports = [f"import {each.kind} {quoted(each.path)};" if each.kind else f"import {quoted(each.path)};" for each in file.imports]
    types = _joined([*(_message(each) for each in file.messages), *(_enum(each) for each in file.enums)])
    extends = _joined(_extend(each) for each in file.extends)
    services = _joined(_service(each) for each in file.services)
    lines = _sections([head, imports, _options(file.options), types, extends, services])
    return "\n".join([*lines, ""])


def quoted(text: str) -> str:
    """A string with its quotes."""
    return f'"{text.translate(_ESCAPES)}"'


def _message(message: Message) -> list[str]:
    return _body(f"message {message.name}", _message_sections(message))


def _message_sections(message: Message) -> list[list[str]]:
    return [
        [_reserved(each, FIELD_NUMBER_MAX) for each in message.reserved],
        _options(message.options),
        _joined(_field(each) for each in message.fields),
        _joined(_oneof(each) for each in message.oneofs),
        _joined(_group(each) for each in message.groups),
        _joined(_extensions(each) for each in message.extensions),
        _joined(_extend(each) for each in message.extends),
        _joined([*(_message(each) for each in message.messages), *(_enum(each) for each in message.enums)]),
    ]


def _enum(enum: Enum) -> list[str]:
    reserved = [_reserved(each, CONSTANT_NUMBER_MAX) for each in enum.reserved]
    constants = _joined(_constant(each) for each in enum.constants)
    return _body(f"enum {enum.name}", [[*reserved, *_options(enum.options), *constants]])


def _constant(constant: Constant) -> list[str]:
    return _ended(f"{constant.name} = {constant.number}", constant.options)


def _field(field: Field) -> list[str]:
    label = f"{field.label} " if field.label else ""
    type_name = f"map<{field.map_key}, {field.type}>" if field.map_key else field.type
    return _ended(f"{label}{type_name} {field.name} = {field.number}", field.options)


def _group(field: Field) -> list[str]:
    assert field.body is not None
    label = f"{field.label} " if field.label else ""
    options = _bracketed(field.options)
    head = [f"{label}group {field.type} = {field.number}{options[0]}", *options[1:]]
    return [*head[:-1], *_body(head[-1], _message_sections(field.body))]


def _oneof(oneof: Oneof) -> list[str]:
    fields = _joined(_field(each) for each in oneof.fields)
    return _body(f"oneof {oneof.name}", [_options(oneof.options), fields, _joined(_group(each) for each in oneof.groups)])


def _extend(extend: Extend) -> list[str]:
    return _body(
        f"extend {extend.type}", [[*_joined(_field(each) for each in extend.fields), *_joined(_group(each) for each in extend.groups)]]
    )


def _extensions(extensions: Extensions) -> list[str]:
    return _ended(f"extensions {', '.join(_range(each, FIELD_NUMBER_MAX) for each in extensions.ranges)}", extensions.options)


def _reserved(reserved: Reserved, number_max: int) -> str:
    spelled = []
    for value in reserved.values:
        match value:
            case Range():
                spelled.append(_range(value, number_max))
            case Text(text):
                spelled.append(quoted(text))
            case Word(name):
                spelled.append(name)
    return f"reserved {', '.join(spelled)};"


def _range(numbers: Range, number_max: int) -> str:
    if numbers.first == numbers.last:
        return str(numbers.first)
    return f"{numbers.first} to {'max' if numbers.last == number_max else numbers.last}"


def _service(service: Service) -> list[str]:
    return _body(f"service {service.name}", [_options(service.options), _joined(_procedure(each) for each in service.procedures)])


def _procedure(procedure: Procedure) -> list[str]:
    request = f"{'stream ' if procedure.is_request_streamed else ''}{procedure.request}"
    response = f"{'stream ' if procedure.is_response_streamed else ''}{procedure.response}"
    signature = f"rpc {procedure.name} ({request}) returns ({response})"
    if not procedure.options:
        return [f"{signature};"]
    return [f"{signature} {{", *_indented(_options(procedure.options)), "};"]


def _options(options: Iterable[Option]) -> list[str]:
    """Prints options as separate statements."""
    lines = []
    for option in options:
        first, *rest = _option(option)
        lines += [f"option {first}", *rest]
        lines[-1] += ";"
    return lines


def _bracketed(options: Sequence[Option]) -> list[str]:
    """Prints a field's options, starting with the space before the bracket. Without options, the result is one empty line."""
    if not options:
        return [""]
    if len(options) == 1:
        lines = _option(options[0])
        return [f" [{lines[0]}", *lines[1:-1], f"{lines[-1]}]"] if len(lines) > 1 else [f" [{lines[0]}]"]
    return [" [", *_separated([_option(each) for each in options]), "]"]


def _option(option: Option) -> list[str]:
    first, *rest = _value(option.value)
    return [f"{option.name} = {first}", *rest]


def _value(value: Value) -> list[str]:
    match value:
        case Text(text):
            return [quoted(text)]
        case Word(word):
            return [word]
        case Values(values):
            return ["[", *_separated([_value(each) for each in values]), "]"]
        case Aggregate(fields):
            return ["{", *_separated([[f"{name}: {first}", *rest] for name, each in fields for first, *rest in [_value(each)]]), "}"]


def _separated(items: Sequence[list[str]]) -> list[str]:
    """Indents the items and separates them with commas."""
    for item in items[:-1]:
        item[-1] += ","
    return _indented(_joined(items))


def _ended(statement: str, options: Sequence[Option]) -> list[str]:
    first, *rest = _bracketed(options)
    lines = [statement + first, *rest]
    lines[-1] += ";"
    return lines


def _body(head: str, sections: Iterable[list[str]]) -> list[str]:
    # The separating blank lines are not indented here, only when the enclosing block is.
    lines = _sections(_indented(section) for section in sections)
    return [f"{head} {{", *lines, "}"] if lines else [f"{head} {{}}"]


def _sections(sections: Iterable[list[str]]) -> list[str]:
    lines: list[str] = []
    for section in sections:
        if section and lines:
            lines.append("")
        lines += section
    return lines


def _joined(blocks: Iterable[list[str]]) -> list[str]:
    return [line for block in blocks for line in block]


def _indented(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" for line in lines]
