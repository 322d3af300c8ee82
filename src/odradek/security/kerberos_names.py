"""Maps Kerberos principals to user names with `sasl.kerberos.principal.to.local.rules` (`KerberosShortNamer`, KIP-203).

`RULE:[2:$1@$0](kafka@EXAMPLE\\.COM)s/@.*//` applies to principals with two components. It builds the string in brackets, where `$0` is the
realm. That string must fully match the expression in parentheses. `s` then substitutes, and `/L` or `/U` changes the case. `DEFAULT`
returns the first component of a principal in the default realm. The first matching rule wins, and a principal without one is rejected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final, final

from odradek.base.errors import Misuse
from odradek.base.java.regex import compile_pattern, expand

_PRINCIPAL: Final = re.compile(r"([^/@]*)(?:/([^/@]*))?@([^/@]*)")
_RULE: Final = re.compile(
    r"RULE:\[(?P<parts>\d+):(?P<format>[^\]]*)\](?:\((?P<match>[^)]*)\))?"
    r"(?:s/(?P<pattern>[^/]*)/(?P<replacement>[^/]*)/(?P<all>g)?)?/?(?P<case>[LU])?"
)
_DEFAULT: Final = "DEFAULT"
_PARAMETER: Final = re.compile(r"\$(\d*)")
# In a Java replacement, `$1` is a group and a backslash escapes the next character.
_REPLACED: Final = re.compile(r"\$(\d)|\\(.)", re.DOTALL)

# Takes the realm followed by the components. Returns None if the rule does not match.
Rule = Callable[[Sequence[str]], str | None]


@final
class LocalNames:
    """The rules of one listener."""

    __slots__ = ("_rules",)

    def __init__(self, rules: Sequence[str], default_realm: str) -> None:
        """Raises Misuse if a rule is invalid."""
        self._rules = [_rule(text.strip(), default_realm) for text in rules]

    def name_of(self, principal: str) -> str | None:
        """Return the user name without `User:`, or None if no rule matches.

        Raises:
            Misuse: the matching rule produces a name that contains `/` or `@`.
        """
        found = _PRINCIPAL.fullmatch(principal)
        if found is None:
            return None if "@" in principal else principal
        parts = [found[3], found[1], *([] if found[2] is None else [found[2]])]
        name = next((name for rule in self._rules if (name := rule(parts)) is not None), None)
        if name is not None and ("/" in name or "@" in name):
            raise Misuse(f"a rule maps it to {name!r}, which is not a simple name")
        return name


def _rule(text: str, default_realm: str) -> Rule:
    if text == _DEFAULT:
        return lambda parts: parts[1] if parts[0] == default_realm else None
    found = _RULE.fullmatch(text)
    if found is None:
        raise Misuse(f"{text!r} is neither DEFAULT nor RULE:[parts:format](expression)s/pattern/replacement/g/L")
    form, parts_count = found["format"], int(found["parts"])
    if any(not number or int(number) > parts_count for number in _PARAMETER.findall(form)):
        raise Misuse(f"{text!r} has a $ that is not followed by a number from 0 to {parts_count}")
    wanted, pattern = (_compiled(found[name]) for name in ("match", "pattern"))
    replacement, count, case = found["replacement"], 0 if found["all"] else 1, found["case"]
    if pattern is not None and any(mark[1] and int(mark[1]) > pattern.groups for mark in _REPLACED.finditer(replacement)):
        raise Misuse(f"{text!r} refers to a group that {found['pattern']!r} does not have")

    def apply(parts: Sequence[str]) -> str | None:
        if len(parts) - 1 != parts_count:
            return None
        name = _PARAMETER.sub(lambda number: parts[int(number[1])], form)
        if wanted is not None and wanted.fullmatch(name) is None:
            return None
        if pattern is not None:
            name = pattern.sub(lambda match: expand(match, replacement, is_strict=False), name, count=count)
        return name.lower() if case == "L" else name.upper() if case == "U" else name

    return apply


def _compiled(text: str | None) -> re.Pattern[str] | None:
    try:
        return None if text is None else compile_pattern(text)
    except re.error as error:
        raise Misuse(f"{text!r} is not a valid regular expression: {error}") from error
