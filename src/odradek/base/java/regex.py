"""Translates Java's regular expressions for Python's `re` and for RE2. Every failure is an `re.error`.

Flags and character classes are resolved here, so the result does not depend on an engine's defaults. A construct that the engine lacks is
an error. `(?P<name>`, `(?P=name)`, `[[:alpha:]]` and an unmatched `[` in a class are accepted as in Python and RE2.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from functools import lru_cache
from typing import Final, final

from odradek.base.java import character_sets as sets
from odradek.base.java.character_sets import Ranges

# With these flags, `\w`, `\d`, `\s`, `\b` and `(?i)` cover Unicode. Unlike Java's `U`, our `w` leaves POSIX classes ASCII.
UNICODE_WORDS: Final = "uw"
CLASS_DEPTH_MAX: Final = 50
# A Unicode category expands to hundreds of ranges.
RANGES_MAX: Final = 100_000

_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_COMMENTS: Final = re.compile(r"(?:\s|#[^\n\r]*)*+", re.ASCII)
_FLAGS: Final = re.compile(r"\(\?([adimsuxU]*)(?:-([dimsuxU]*))?([:)])")
_GROUP: Final = re.compile(r"\((?:\?(?:P?<(\w+)>|<?[=!]|>))?")
_VERBATIM: Final = re.compile(r"[|*+?]|\{[0-9]*,[0-9]*\}|\{[0-9]+\}|\(\?P=\w+\)|\(\?#[^)]*\)|\\A")
_REFERENCE: Final = re.compile(r"\\k<(\w+)>|\\([1-9][0-9]?)")
_SPECIAL: Final = re.compile(r"[.^$]|\\[bBzZR]")
_SET: Final = re.compile(r"\\(?:([dwshvDWSHV])|([pP])(?:\{(\^?)([\w=]+)\}|([A-Z])))")
_POSIX: Final = re.compile(rf"\[:(\^?)({'|'.join(sets.POSIX)}):\]")
_CHARACTER: Final = re.compile(
    r"\\u(?P<pair>[dD][89abAB]H{2}\\u[dD][c-fC-F]H{2})|\\(?P<hex>xH{2}|uH{4}|UH{8}|[xu]\{H{1,6}\})|\\(?P<octal>0[0-3]?[0-7]{0,2})"
    r"|\\c(?P<control>[?-z])|\\(?P<letter>[tnrfaeb])|(?P<plain>\\[^0-9A-Za-z]|[^\\])".replace("H", "[0-9a-fA-F]")
)
_REPLACEMENT: Final = re.compile(r"\\(.)|\$(\d{1,9})|\$\{(\w+)\}|([^\\$]+)|.", re.DOTALL | re.ASCII)


@lru_cache(maxsize=512)
def compile_pattern(pattern: str, flags: str = "") -> re.Pattern[str]:
    """Compile for Python's `re`. `flags` are the letters of Java's inline flags."""
    try:
        return re.compile(translate(pattern, flags))
    except (re.error, OverflowError, RecursionError) as error:
        # A position would refer to the translation.
        raise re.error(error.msg if isinstance(error, re.error) else "the expression is too large") from None


def compile_subscription(pattern: str) -> re.Pattern[str]:
    """Compile a pattern of topic names, whose text a consumer may also send to the group coordinator's RE2."""
    compile_pattern(pattern)
    return re.compile(translate(pattern, "d", for_re2=True))


def translate(pattern: str, flags: str = "", *, for_re2: bool = False) -> str:
    """The pattern for Python's `re`, or for RE2, where `$` does not match before a final line break."""
    text = _QUOTED.sub(lambda found: found[0] if found[1] is None else "".join(rf"\x{{{ord(one):x}}}" for one in found[1]), pattern)
    try:
        return _Translator(text, flags, for_re2, nests_classes=True).expression()
    except _UnclosedClass:
        return _Translator(text, flags, for_re2, nests_classes=False).expression()


def replacement_parts(replacement: str, group_count: int, group_numbers: Mapping[str, int], *, is_strict: bool = True) -> list[str | int]:
    """Split a replacement into text and group numbers. An invalid reference raises ValueError, or stays text if not `is_strict`."""
    parts: list[str | int] = []
    for found in _REPLACEMENT.finditer(replacement):
        escaped, digits, name, literal = found.groups("")
        if name in group_numbers:
            parts.append(group_numbers[name])
        elif digits and int(digits[0]) <= group_count:
            # `$12` is group 1 followed by a 2 unless there are 12 groups.
            length = max(length for length in range(1, len(digits) + 1) if int(digits[:length]) <= group_count)
            parts += [int(digits[:length]), digits[length:]]
        elif escaped or literal or not is_strict:
            parts.append(escaped or found[0])
        else:
            raise ValueError(f"Illegal group reference or escape in the replacement '{replacement[:100]}'")
    return parts


def expand(found: re.Match[str], replacement: str, *, is_strict: bool = True) -> str:
    """The replacement for one match. See `replacement_parts`."""
    parts = replacement_parts(replacement, found.re.groups, found.re.groupindex, is_strict=is_strict)
    return "".join(part if isinstance(part, str) else found[part] or "" for part in parts)


class _UnclosedClass(re.error):
    pass


@final
class _Translator:
    def __init__(self, text: str, flags: str, for_re2: bool, *, nests_classes: bool) -> None:
        self._text = text
        self._position = 0
        self._flags = frozenset(flags)
        self._for_re2 = for_re2
        self._nests_classes = nests_classes
        self._range_count = 0

    def expression(self) -> str:
        parts: list[str] = []
        # The flags outside each open group.
        outer: list[frozenset[str]] = []
        group_count = 0
        while self._peek():
            if found := self._take(_VERBATIM):
                parts.append(found[0])
            elif found := self._take(_FLAGS):
                if found[3] == ":":
                    outer.append(self._flags)
                    parts.append("(?:")
                self._flags = self._flags.union(found[1].replace("U", "Uuw")).difference((found[2] or "").replace("U", "Uuw"))
            elif found := self._take(_GROUP):
                outer.append(self._flags)
                group_count += bool(found[1]) or found[0] == "("
                parts.append(f"(?P<{found[1]}>" if found[1] else found[0])
            elif self._skip(")"):
                self._flags = outer.pop() if outer else self._flags
                parts.append(")")
            elif found := self._take(_REFERENCE):
                reference = f"(?P={found[1]})" if found[1] else found[0]
                if len(found[2] or "") == 2 and int(found[2]) > group_count:
                    reference, self._position = reference[:-1], self._position - 1
                parts.append(f"(?{'' if 'i' not in self._flags else 'i' if 'u' in self._flags else 'ai'}:{reference})")
            elif found := self._take(_SPECIAL):
                parts.append(self._special(found[0][-1]))
            else:
                text = sets.class_text(self._class(1) if self._skip("[") else self._member(is_in_class=False))
                parts.append(f"(?i:{text})" if self._flags >= {"i", "u"} else text)
        return "".join(parts)

    def _special(self, name: str) -> str:
        """A dot, an anchor or `\\R`."""
        breaks = "\n" if "d" in self._flags else "\n\r\x85\u2028\u2029"
        outside_crlf, crlf = ("", "") if "d" in self._flags else (r"(?!(?<=\r)\n)", r"\r\n|")
        is_multiline = "m" in self._flags and name in "^$"
        match name:
            case ".":
                return "(?s:.)" if "s" in self._flags else "." if "d" in self._flags else f"[^{breaks}]"
            case "R":
                return "(?:\r\n|[\n-\r\x85\u2028\u2029])"
            case "b" | "B" if self._for_re2:
                if "w" in self._flags:
                    raise re.error("word boundaries are not supported with (?U)")
                return "\\" + name
            case "b" | "B":
                # Python's `\B` does not match empty text.
                return rf"(?{'=' if name == 'b' else '!'}(?{'u' if 'w' in self._flags else 'a'}:\b))"
            case _ if self._for_re2:
                return f"(?m:{name})" if is_multiline else "^" if name == "^" else "$"
            case "^":
                return rf"(?:(?<![^{breaks}]){outside_crlf}(?!\Z))" if is_multiline else "^"
            case "z":
                return r"\Z"
        return rf"(?:(?![^{breaks}]){outside_crlf})" if is_multiline else rf"(?:(?=(?:{crlf}[{breaks}])?\Z){outside_crlf})"

    def _class(self, depth: int) -> Ranges:
        """The class whose opening bracket was just read."""
        if depth > CLASS_DEPTH_MAX:
            raise re.error(f"character classes are nested more than {CLASS_DEPTH_MAX} deep")
        is_negated = self._skip("^")
        start = self._position
        # The operands of `&&`, each a list of its members.
        operands: list[list[Ranges]] = [[]]
        while self._position == start or not self._skip("]"):
            if not self._peek():
                raise _UnclosedClass("unterminated character set")
            if found := self._take(_POSIX):
                operands[-1].append(self._named(found[2], is_negated=bool(found[1])))
            elif self._skip("&&"):
                operands.append([])
            else:
                operands[-1].append(self._class(depth + 1) if self._nests_classes and self._skip("[") else self._member(is_in_class=True))
        excluded = [sets.complement(sets.union(one for member in members for one in member)) for members in operands if members]
        outside = self._counted(sets.union(one for ranges in excluded for one in ranges))
        return outside if is_negated else sets.complement(outside)

    def _member(self, *, is_in_class: bool) -> Ranges:
        """A character, a predefined class, or in a class also a range."""
        if found := self._take(_SET):
            if not found[1]:
                return self._named(found[4] or found[5], is_negated=(found[2] == "P") != bool(found[3]))
            ranges = self._counted(sets.shorthand(found[1].lower(), is_unicode="w" in self._flags))
            return sets.complement(ranges) if found[1].isupper() else ranges
        low = high = self._character()
        ends = ("-]", "-[") if self._nests_classes else ("-]",)
        if is_in_class and self._peek(2) not in ends and self._skip("-") and (high := self._character()) < low:
            raise re.error("bad character range")
        return sets.in_both_cases([(low, high)]) if "i" in self._flags else [(low, high)]

    def _named(self, name: str, *, is_negated: bool) -> Ranges:
        if "U" in self._flags and name.lower() in sets.POSIX:
            raise re.error("POSIX classes are not supported with (?U)")
        ranges = self._counted(sets.named(name, ignores_case="i" in self._flags))
        return sets.complement(ranges) if is_negated else ranges

    def _character(self) -> int:
        if (found := self._take(_CHARACTER)) is None:
            raise re.error(f"bad or unsupported escape {self._peek(2)}" if self._peek() else "unterminated character set")
        text = found[found.lastgroup or 0]
        match found.lastgroup:
            case "pair":
                return ord(bytes.fromhex(text.replace("\\u", "")).decode("utf-16-be"))
            case "hex":
                if (code := int(text.strip("xuU{}"), 16)) > sys.maxunicode:
                    raise re.error(f"bad escape {found[0]}")
                return code
            case "octal":
                return int(text, 8)
            case "control":
                return ord(text.upper()) ^ 64
            case "letter":
                return ord("\t\n\r\f\a\x1b\b"["tnrfaeb".index(text)])
        return ord(text[-1])

    def _counted(self, ranges: Ranges) -> Ranges:
        self._range_count += len(ranges)
        if self._range_count > RANGES_MAX:
            raise re.error(f"the character classes have more than {RANGES_MAX:,} ranges")
        return ranges

    def _peek(self, length: int = 1) -> str:
        if "x" in self._flags:
            self._take(_COMMENTS)
        return self._text[self._position : self._position + length]

    def _skip(self, text: str) -> bool:
        if is_next := self._peek(len(text)) == text:
            self._position += len(text)
        return is_next

    def _take(self, token: re.Pattern[str]) -> re.Match[str] | None:
        if found := token.match(self._text, self._position):
            self._position = found.end()
        return found
