"""Splits `.proto` text into tokens, with positions for error messages.

A dotted name (`.shop.Order`) is one token. Comments and whitespace are dropped. The last token is empty.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from odradek.schema.parsed_schema import InvalidSchema

_BLANK: Final = re.compile(r"(?:[ \t\r\n\f\v\ufeff]+|//[^\n]*|/\*.*?\*/)*", re.DOTALL)
_TOKEN: Final = re.compile(
    r"""(?P<name>\.?[A-Za-z_][A-Za-z0-9_]*(?:\.[A-Za-z_][A-Za-z0-9_]*)*)
      | (?P<number>\.?[0-9](?:[eE][+-][0-9]|[A-Za-z0-9_.])*)
      | (?P<string>"(?:[^"\\\n]|\\[^\n])*"|'(?:[^'\\\n]|\\[^\n])*')
      | (?P<sign>[][(){}<>=;:,.+-]|/(?!\*))""",
    re.VERBOSE,
)
_ESCAPE: Final = re.compile(rb"\\(?:([0-7]{1,3})|[xX]([0-9A-Fa-f]{1,2})|u([0-9A-Fa-f]{4})|U([0-9A-Fa-f]{8})|(.))", re.DOTALL)
_ESCAPED: Final = dict(zip(b"abfnrtv\\'\"?", b"\a\b\f\n\r\t\v\\'\"?", strict=True))
# No Protobuf integer has more digits, and Python rejects integers with thousands.
_INTEGER: Final = re.compile(r"0[xX][0-9A-Fa-f]{1,32}|0[0-7]{0,32}|[1-9][0-9]{0,32}")


class Token(NamedTuple):
    # `name`, `number`, `string`, `sign`, or `end` after the last token
    kind: str
    text: str
    offset: int


def place_in(text: str, offset: int) -> str:
    """The line and column of `offset` as an error prefix. It is empty if there is no text, as for descriptors."""
    if offset < 0:
        return ""
    before = text[:offset]
    return f"line {before.count(chr(10)) + 1}, column {offset - before.rfind(chr(10))}: "


class Tokens:
    """The tokens of a text, with common parser operations."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens = self._read_all()
        self._next = 0

    def _read_all(self) -> list[Token]:
        text = self._text
        tokens: list[Token] = []
        position = 0
        while True:
            blank = _BLANK.match(text, position)
            assert blank is not None
            position = blank.end()
            if position == len(text):
                return [*tokens, Token("end", "", position)]
            found = _TOKEN.match(text, position)
            if found is None:
                raise self._unreadable(position)
            assert found.lastgroup is not None
            tokens.append(Token(found.lastgroup, found.group(), position))
            position = found.end()

    def _unreadable(self, position: int) -> InvalidSchema:
        if self._text.startswith("/*", position):
            return self.fault("unterminated comment", position)
        if self._text[position] in "\"'":
            return self.fault("unterminated string", position)
        return self.fault(f"unexpected character {self._text[position]!r}", position)

    def fault(self, message: str, offset: int | None = None) -> InvalidSchema:
        """Builds an error with a position, which defaults to that of the next token."""
        return InvalidSchema(place_in(self._text, self.next.offset if offset is None else offset) + message)

    def expected(self, what: str) -> InvalidSchema:
        """Builds an error for a next token that is not `what`."""
        return self.fault(f"expected {what}, found {self.next.text or 'the end of the schema'}")

    @property
    def next(self) -> Token:
        return self._tokens[self._next]

    @property
    def after_next(self) -> Token:
        return self._tokens[min(self._next + 1, len(self._tokens) - 1)]

    def take(self) -> Token:
        token = self._tokens[self._next]
        if token.kind != "end":
            self._next += 1
        return token

    def skip(self, text: str) -> bool:
        """Consumes the next token if it is `text`, and returns whether it did."""
        if self.next.text == text:
            self._next += 1
            return True
        return False

    def expect(self, text: str) -> None:
        if not self.skip(text):
            raise self.expected(f"'{text}'")

    def identifier(self, what: str) -> str:
        """A name without dots."""
        if self.next.kind != "name" or "." in self.next.text:
            raise self.expected(what)
        return self.take().text

    def name(self, what: str) -> str:
        """A name that may have dots."""
        if self.next.kind != "name":
            raise self.expected(what)
        return self.take().text

    def integer(self, what: str) -> int:
        """An optionally negative integer in any base."""
        is_negative = self.skip("-")
        if self.next.kind != "number" or not _INTEGER.fullmatch(self.next.text):
            raise self.expected(what)
        number = integer_of(self.take().text)
        return -number if is_negative else number

    def string(self, what: str) -> str:
        """Adjacent string literals are concatenated."""
        if self.next.kind != "string":
            raise self.expected(what)
        content = b""
        while self.next.kind == "string":
            content += self._unescaped(self.take())
        return content.decode("utf-8", "surrogateescape")

    def _unescaped(self, token: Token) -> bytes:
        def replaced(escape: re.Match[bytes]) -> bytes:
            octal, hexadecimal, short, long, letter = escape.groups()
            if octal or hexadecimal:
                return bytes([int(octal, 8) & 0xFF if octal else int(hexadecimal, 16)])
            if short or long:
                code = int(short or long, 16)
                if code > 0x10FFFF or 0xD800 <= code < 0xE000:
                    raise self.fault(f"{escape.group().decode()} is not a valid character", token.offset)
                return chr(code).encode()
            if letter[0] not in _ESCAPED:
                raise self.fault(f"{token.text} has an unknown escape \\{letter.decode('utf-8', 'replace')}", token.offset)
            return bytes([_ESCAPED[letter[0]]])

        return _ESCAPE.sub(replaced, token.text[1:-1].encode("utf-8", "surrogatepass"))


def integer_of(text: str) -> int:
    """Parses an integer literal: octal after a leading zero, hexadecimal after `0x`."""
    if text[:2] in ("0x", "0X"):
        return int(text, 16)
    return int(text, 8 if text[0] == "0" else 10)


def is_integer(text: str) -> bool:
    return _INTEGER.fullmatch(text) is not None
