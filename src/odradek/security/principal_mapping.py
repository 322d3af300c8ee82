"""Maps certificate subjects to user names with `ssl.principal.mapping.rules` (KIP-371, `SslPrincipalMapper`).

An example is `RULE:^CN=(.*?),.*$/$1/L,DEFAULT`. The first rule whose pattern matches the whole subject wins, and DEFAULT returns the
subject unchanged. A subject without a matching rule is rejected.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, final

from odradek.base.errors import Misuse
from odradek.base.java.regex import compile_pattern, expand

_PART: Final = r"((?:\\.|[^\\/])*)"
_RULE: Final = re.compile(rf"\s*(?:(DEFAULT)|RULE:{_PART}/{_PART}/([LU]?))\s*(?:,|\Z)")


@final
class PrincipalMapping:
    """The rules of one listener."""

    __slots__ = ("_rules",)

    def __init__(self, text: str) -> None:
        """Raises Misuse if a rule is invalid."""
        self._rules: list[Callable[[str], str | None]] = []
        position = 0
        while position < len(text.rstrip()):
            match = _RULE.match(text, position)
            if match is None:
                raise Misuse(f"{text[position:].strip()!r} is neither DEFAULT nor RULE:pattern/replacement/, optionally followed by L or U")
            self._rules.append(str if match[1] else _rule(match[2], match[3], match[4]))
            position = match.end()

    def name_of(self, subject: str) -> str | None:
        """Return the user name without `User:`, or None if no rule matches."""
        return next((name for rule in self._rules if (name := rule(subject)) is not None), None)


def _rule(pattern_text: str, replacement: str, letter_case: str) -> Callable[[str], str | None]:
    try:
        pattern = compile_pattern(pattern_text)
    except re.error as error:
        raise Misuse(f"{pattern_text!r} is not a valid regular expression: {error}") from error

    def apply(subject: str) -> str | None:
        if (found := pattern.fullmatch(subject)) is None:
            return None
        name = expand(found, replacement, is_strict=False)
        return name.lower() if letter_case == "L" else name.upper() if letter_case == "U" else name

    return apply
