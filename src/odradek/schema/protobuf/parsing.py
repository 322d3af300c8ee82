"""Parses `.proto` text with the grammar of proto2, proto3 and edition 2023.

`checks.py` finds semantic errors, such as duplicate field numbers.
"""

from __future__ import annotations

from typing import Final

from odradek.schema.protobuf.elements import (
    CONSTANT_NUMBER_MAX,
    FIELD_NUMBER_MAX,
    IMPORT_KINDS,
    Constant,
    Enum,
    Extend,
    Extensions,
    Field,
    File,
    Import,
    Message,
    Oneof,
    Option,
    Procedure,
    Range,
    Reserved,
    Service,
    Text,
    Word,
    ordered_field_options,
    ordered_imports,
)
from odradek.schema.protobuf.option_parsing import parse_bracketed_options, parse_option_statement
from odradek.schema.protobuf.tokens import Tokens

# The same limit as in protoc.
MESSAGE_NESTING_MAX: Final = 31
LABELS: Final = ("optional", "required", "repeated")
SYNTAXES: Final = ("proto2", "proto3")
EDITIONS: Final = ("2023",)


def parse_file(text: str) -> File:
    """Parses a whole file.

    Raises:
        InvalidSchema: the text has a syntax error.
    """
    tokens = Tokens(text)
    syntax = _syntax(tokens)
    package = ""
    imports: list[Import] = []
    options: list[Option] = []
    messages: list[Message] = []
    enums: list[Enum] = []
    extends: list[Extend] = []
    services: list[Service] = []
    while tokens.next.kind != "end":
        offset = tokens.next.offset
        match tokens.take().text:
            case ";":
                pass
            case "package" if not package:
                package = tokens.name("the name of the package")
                tokens.expect(";")
            case "import":
                kind = tokens.take().text if tokens.next.text in IMPORT_KINDS else ""
                imports.append(Import(tokens.string("the path of a file"), kind, offset))
                tokens.expect(";")
            case "option":
                options.append(parse_option_statement(tokens))
            case "message":
                messages.append(_message(tokens, 1))
            case "enum":
                enums.append(_enum(tokens))
            case "extend":
                extends.append(_extend(tokens, 1))
            case "service":
                services.append(_service(tokens))
            case "package":
                raise tokens.fault("there is a second package", offset)
            case "syntax" | "edition":
                raise tokens.fault("syntax or edition may appear only once, as the first statement", offset)
            case other:
                raise tokens.fault(f"expected message, enum, import, option, package, extend or service, found {other}", offset)
    return File(syntax, package, ordered_imports(imports), tuple(options), tuple(messages), tuple(enums), tuple(extends), tuple(services))


def _syntax(tokens: Tokens) -> str:
    while tokens.skip(";"):
        pass
    statement = tokens.next.text
    if statement not in ("syntax", "edition") or tokens.after_next.text != "=":
        return ""
    tokens.take()
    tokens.expect("=")
    offset = tokens.next.offset
    syntax = tokens.string(f"the {statement}")
    known = SYNTAXES if statement == "syntax" else EDITIONS
    if syntax not in known:
        raise tokens.fault(f'{statement} "{syntax}" is not supported, only {" and ".join(known)}', offset)
    tokens.expect(";")
    return syntax


def _message(tokens: Tokens, depth: int) -> Message:
    offset = tokens.next.offset
    return _message_body(tokens, tokens.identifier("the name of the message"), offset, depth)


def _message_body(tokens: Tokens, name: str, offset: int, depth: int) -> Message:
    if depth > MESSAGE_NESTING_MAX:
        raise tokens.fault(f"messages may be nested at most {MESSAGE_NESTING_MAX} deep", offset)
    reserved: list[Reserved] = []
    options: list[Option] = []
    fields: list[Field] = []
    oneofs: list[Oneof] = []
    groups: list[Field] = []
    extensions: list[Extensions] = []
    extends: list[Extend] = []
    messages: list[Message] = []
    enums: list[Enum] = []
    tokens.expect("{")
    while not tokens.skip("}"):
        match tokens.next.text:
            case ";":
                tokens.take()
            case "message":
                tokens.take()
                messages.append(_message(tokens, depth + 1))
            case "enum":
                tokens.take()
                enums.append(_enum(tokens))
            case "option":
                tokens.take()
                options.append(parse_option_statement(tokens))
            case "oneof":
                tokens.take()
                oneofs.append(_oneof(tokens, depth))
            case "reserved":
                tokens.take()
                reserved.append(_reserved(tokens, FIELD_NUMBER_MAX))
            case "extensions":
                tokens.take()
                extensions.append(Extensions(_ranges(tokens, FIELD_NUMBER_MAX), parse_bracketed_options(tokens)))
                tokens.expect(";")
            case "extend":
                tokens.take()
                extends.append(_extend(tokens, depth + 1))
            case _:
                field = _field(tokens, depth)
                (fields if field.body is None else groups).append(field)
    # Keyword arguments, because swapping two of these tuples would go unnoticed.
    return Message(
        name=name,
        reserved=tuple(reserved),
        options=tuple(options),
        fields=tuple(fields),
        oneofs=tuple(oneofs),
        groups=tuple(groups),
        extensions=tuple(extensions),
        extends=tuple(extends),
        messages=tuple(messages),
        enums=tuple(enums),
        offset=offset,
    )


def _field(tokens: Tokens, depth: int) -> Field:
    offset = tokens.next.offset
    label = tokens.take().text if tokens.next.text in LABELS else ""
    if tokens.next.text == "group" and tokens.after_next.kind == "name":
        return _group(tokens, label, offset, depth)
    map_key = ""
    if tokens.next.text == "map" and tokens.after_next.text == "<":
        tokens.take()
        tokens.take()
        map_key = tokens.name("the type of the map's keys")
        tokens.expect(",")
        type_name = tokens.name("the type of the map's values")
        tokens.expect(">")
    else:
        type_name = tokens.name("a field")
    name = tokens.identifier(f"the name of the field after its type {type_name}")
    tokens.expect("=")
    number = tokens.integer("the number of the field")
    options = ordered_field_options(parse_bracketed_options(tokens))
    tokens.expect(";")
    return Field(label, type_name, name, number, options, map_key, None, offset)


def _group(tokens: Tokens, label: str, offset: int, depth: int) -> Field:
    tokens.take()
    type_name = tokens.identifier("the name of the group")
    tokens.expect("=")
    number = tokens.integer("the number of the group")
    options = ordered_field_options(parse_bracketed_options(tokens))
    body = _message_body(tokens, type_name, offset, depth + 1)
    return Field(label, type_name, type_name.lower(), number, options, "", body, offset)


def _fields(tokens: Tokens, depth: int, options: list[Option] | None = None) -> tuple[tuple[Field, ...], tuple[Field, ...]]:
    """Parses fields and groups up to the closing brace. Options are allowed only if `options` is given."""
    fields: list[Field] = []
    groups: list[Field] = []
    tokens.expect("{")
    while not tokens.skip("}"):
        if tokens.skip(";"):
            continue
        if options is not None and tokens.skip("option"):
            options.append(parse_option_statement(tokens))
            continue
        field = _field(tokens, depth)
        (fields if field.body is None else groups).append(field)
    return tuple(fields), tuple(groups)


def _oneof(tokens: Tokens, depth: int) -> Oneof:
    offset = tokens.next.offset
    name = tokens.identifier("the name of the oneof")
    options: list[Option] = []
    fields, groups = _fields(tokens, depth, options)
    return Oneof(name, tuple(options), fields, groups, offset)


def _extend(tokens: Tokens, depth: int) -> Extend:
    offset = tokens.next.offset
    return Extend(tokens.name("the message that is extended"), *_fields(tokens, depth), offset)


def _enum(tokens: Tokens) -> Enum:
    offset = tokens.next.offset
    name = tokens.identifier("the name of the enum")
    reserved: list[Reserved] = []
    options: list[Option] = []
    constants: list[Constant] = []
    tokens.expect("{")
    while not tokens.skip("}"):
        if tokens.skip(";"):
            continue
        place = tokens.next.offset
        if tokens.after_next.text != "=" and tokens.skip("option"):
            options.append(parse_option_statement(tokens))
        elif tokens.after_next.text != "=" and tokens.skip("reserved"):
            reserved.append(_reserved(tokens, CONSTANT_NUMBER_MAX))
        else:
            constant_name = tokens.identifier("a constant")
            tokens.expect("=")
            constants.append(Constant(constant_name, tokens.integer("the number of the constant"), parse_bracketed_options(tokens), place))
            tokens.expect(";")
    return Enum(name, tuple(reserved), tuple(options), tuple(constants), offset)


def _reserved(tokens: Tokens, number_max: int) -> Reserved:
    values: list[Range | Text | Word] = []
    if tokens.next.kind in ("string", "name"):
        while not values or tokens.skip(","):
            is_text = tokens.next.kind == "string"
            values.append(Text(tokens.string("a name")) if is_text else Word(tokens.identifier("a name")))
    else:
        values += _ranges(tokens, number_max)
    tokens.expect(";")
    return Reserved(tuple(values))


def _ranges(tokens: Tokens, number_max: int) -> tuple[Range, ...]:
    ranges: list[Range] = []
    while not ranges or tokens.skip(","):
        first = last = tokens.integer("a number or a range")
        if tokens.skip("to"):
            last = number_max if tokens.skip("max") else tokens.integer("the end of the range")
        ranges.append(Range(first, last))
    return tuple(ranges)


def _service(tokens: Tokens) -> Service:
    offset = tokens.next.offset
    name = tokens.identifier("the name of the service")
    options: list[Option] = []
    procedures: list[Procedure] = []
    tokens.expect("{")
    while not tokens.skip("}"):
        if tokens.skip("option"):
            options.append(parse_option_statement(tokens))
        elif not tokens.skip(";"):
            tokens.expect("rpc")
            procedures.append(_procedure(tokens))
    return Service(name, tuple(options), tuple(procedures), offset)


def _procedure(tokens: Tokens) -> Procedure:
    offset = tokens.next.offset
    name = tokens.identifier("the name of the rpc")
    is_request_streamed, request = _message_in_parentheses(tokens)
    tokens.expect("returns")
    is_response_streamed, response = _message_in_parentheses(tokens)
    options: list[Option] = []
    if tokens.skip("{"):
        while not tokens.skip("}"):
            if not tokens.skip(";"):
                tokens.expect("option")
                options.append(parse_option_statement(tokens))
    else:
        tokens.expect(";")
    return Procedure(name, request, response, is_request_streamed, is_response_streamed, tuple(options), offset)


def _message_in_parentheses(tokens: Tokens) -> tuple[bool, str]:
    tokens.expect("(")
    is_streamed = tokens.after_next.kind == "name" and tokens.skip("stream")
    name = tokens.name("a message")
    tokens.expect(")")
    return is_streamed, name
