"""Parses options, whose values can be messages in Protobuf's text format."""

from __future__ import annotations

from odradek.schema.protobuf.elements import Aggregate, Option, Text, Value, Values, Word, listed
from odradek.schema.protobuf.tokens import Tokens

# Deeper than any realistic option, and well below Python's recursion limit.
VALUE_NESTING_MAX = 32


def parse_option_statement(tokens: Tokens) -> Option:
    """Parses `option a = b;` after its first token."""
    option = _option(tokens)
    tokens.expect(";")
    return option


def parse_bracketed_options(tokens: Tokens) -> tuple[Option, ...]:
    """`[a = b, c = d]`, or nothing."""
    options: list[Option] = []
    if tokens.skip("["):
        while not options or tokens.skip(","):
            options.append(_option(tokens))
        tokens.expect("]")
    return tuple(options)


def _option(tokens: Tokens) -> Option:
    path: list[str] = []
    while not path or tokens.next.text[:1] == "." or tokens.next.text == "(":
        if path:
            tokens.skip(".")
        if tokens.skip("("):
            path.append(f"({tokens.name('the name of an extension')})")
            tokens.expect(")")
        else:
            path += tokens.name("the name of an option").removeprefix(".").split(".")
    tokens.expect("=")
    return Option(tuple(path), _value(tokens, 0))


def _value(tokens: Tokens, depth: int) -> Value:
    if depth > VALUE_NESTING_MAX:
        raise tokens.fault(f"values of options may be nested at most {VALUE_NESTING_MAX} deep")
    if tokens.next.kind == "string":
        return Text(tokens.string("a value"))
    if tokens.next.text in ("{", "<"):
        return _aggregate(tokens, depth)
    if tokens.skip("["):
        values: list[Value] = []
        while not tokens.skip("]"):
            if values:
                tokens.expect(",")
            values.append(_value(tokens, depth + 1))
        return Values(tuple(values))
    sign = "-" if tokens.skip("-") else ""
    if not sign:
        tokens.skip("+")
    if tokens.next.kind not in ("name", "number"):
        raise tokens.expected("a value")
    return Word(sign + tokens.take().text)


def _aggregate(tokens: Tokens, depth: int) -> Aggregate:
    end = "}" if tokens.take().text == "{" else ">"
    fields: dict[str, Value] = {}
    while not tokens.skip(end):
        name = _field_name(tokens)
        if not tokens.skip(":") and tokens.next.text not in ("{", "<"):
            raise tokens.expected("':'")
        value = _value(tokens, depth + 1)
        fields[name] = value if name not in fields else Values(listed(fields[name]) + listed(value))
        if not tokens.skip(","):
            tokens.skip(";")
    return Aggregate(tuple(fields.items()))


def _field_name(tokens: Tokens) -> str:
    if not tokens.skip("["):
        return tokens.identifier("the name of a field")
    name = tokens.name("the name of an extension")
    if tokens.skip("/"):
        name += "/" + tokens.name("the name of a type")
    tokens.expect("]")
    return f"[{name}]"
