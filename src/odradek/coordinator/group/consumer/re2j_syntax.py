"""Translates regular expressions from RE2J, which Apache Kafka uses, to C++ RE2.

The syntax differs in three ways: RE2J has no `\\C` (any byte), requires unique group names, and allows nested repetitions that expand to
more than a thousand copies. RE2 accepts such repetitions once they are expanded.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final, final

# Parentheses and braces are literal inside quotations, escapes and character classes, so each of those is one token.
_PIECES: Final = re.compile(
    r"\\Q.*?(?:\\E|\Z)|\\[pP]\{[^}]*\}|\\x\{[^}]*\}|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*\]|\(\?P?<\w+>|\{\d+(?:,\d*)?\}\??|.",
    re.DOTALL,
)
_GROUP_NAME: Final = re.compile(r"\(\?P?<(\w+)>")
_COUNT: Final = re.compile(r"\{(\d+)(,?)(\d*)\}\??")
# RE2's limit on the copies made by nested repetitions. Both libraries apply it to a single repetition.
COPIES_MAX: Final = 1_000
# Maximum tokens after expansion. RE2 spends a tenth of a second on slightly larger expressions and then rejects them.
PIECES_MAX: Final = 50_000
# Maximum nesting depth of groups. Apache Kafka overflows its stack somewhere above this.
DEPTH_MAX: Final = 5_000


class NotAnExpression(ValueError):
    """The regular expression is invalid. The message gives the reason."""


@final
@dataclass(slots=True)
class _Group:
    """An open group: its text so far, the copies that its repetitions make, and its token count after expansion."""

    text: list[str] = field(default_factory=list)
    copies: int = 1
    pieces_count: int = 0

    def add(self, text: str, *, copies: int = 1, pieces_count: int = 1) -> None:
        self.text.append(text)
        self.copies = max(self.copies, copies)
        self.pieces_count += pieces_count
        if self.pieces_count > PIECES_MAX:
            raise NotAnExpression("it is too large")


def for_re2(expression: str) -> str:
    """Translate an RE2J expression to RE2. The capture groups may differ, but it matches the same strings.

    Raises:
        NotAnExpression: RE2J would reject it, or it is too large. Errors that both libraries detect are left to RE2.
    """
    names: set[str] = set()
    opened = [_Group()]
    # The operand of a repetition at this position.
    last = _Group()
    for piece in _PIECES.findall(expression):
        if piece == r"\C":
            raise NotAnExpression(r"invalid escape sequence: \C")
        if piece[0] == "(":
            _note_name(piece, names)
            if len(opened) > DEPTH_MAX:
                raise NotAnExpression("its groups are nested too deeply")
            opened.append(_Group([piece]))
            last = _Group()
        elif piece == ")" and len(opened) > 1:
            last = opened.pop()
            last.text.append(piece)
            opened[-1].add("".join(last.text), copies=last.copies, pieces_count=last.pieces_count)
        elif last.text and (count := _COUNT.fullmatch(piece)):
            _repeat(opened[-1], last, count)
            last = _Group()
        else:
            opened[-1].add(piece)
            last = _Group([piece], pieces_count=1)
    return "".join(piece for group in opened for piece in group.text)


def _note_name(piece: str, names: set[str]) -> None:
    named = _GROUP_NAME.match(piece)
    if named is None:
        return
    if named[1] in names:
        raise NotAnExpression(f"duplicate capture group name: {named[1]}")
    names.add(named[1])


def _repeat(group: _Group, last: _Group, count: re.Match[str]) -> None:
    """Apply the repetition `count` to the group's last token, expanding it only if RE2 would reject it."""
    least, most = int(count[1]), int(count[3] or count[1])
    more = last.pieces_count * max(most - 1, 0)
    if last.copies == 1 or last.copies * most <= COPIES_MAX or max(least, most) > COPIES_MAX:
        group.add(count[0], copies=last.copies * most, pieces_count=more)
        return
    text = "".join(last.text)
    group.text.pop()
    is_open = bool(count[2]) and not count[3]
    rest = f"{text}*" if is_open else f"(?:{text}" * (most - least) + ")?" * (most - least)
    group.add(text * least + rest, pieces_count=more)
