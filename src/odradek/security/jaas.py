"""Parses the value of `sasl.jaas.config`, such as `some.package.PlainLoginModule required user_anna="secret";`.

The syntax is that of Kafka's JaasConfig: names and values are bare words or quoted with `"` or `'`, quoted text has Java's escapes, and
`//` and `/* */` start comments. Bare words may contain more characters than in Java. Error messages never repeat a value.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import Misuse
from odradek.base.quick_dataclass import dataclass

_GAP: Final = r"(?>(?:\s|//[^\r\n]*+|/\*.*?\*/)*)"
_QUOTED: Final = r"""  "(?:[^"\\]|\\.)*+"  |  '(?:[^'\\]|\\.)*+'  """
_NAME: Final = rf"""{_QUOTED} | (?>(?:[^\s;"'=/]|/(?![/*]))+)"""
_VALUE: Final = rf"""{_QUOTED} | (?>(?:[^\s;"'/]|/(?![/*]))+)"""
_FLAGS: Final = re.VERBOSE | re.DOTALL | re.IGNORECASE
_MODULE: Final = re.compile(rf"""{_GAP} ({_NAME}) {_GAP} (["']?) (?:required|requisite|sufficient|optional) \b \2""", _FLAGS)
_OPTION: Final = re.compile(rf"{_GAP} ({_NAME}) {_GAP} = {_GAP} ({_VALUE})", _FLAGS)
_END: Final = re.compile(rf"{_GAP} (;?) {_GAP} \Z", _FLAGS)
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{0,2}|[4-7][0-7]?)|(.))", re.DOTALL)
_CONTROL_CHARACTERS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


@dataclass(frozen=True, slots=True)
class LoginModule:
    """One JAAS entry. `name` is the Java class without its package, such as `PlainLoginModule`."""

    name: str
    options: Mapping[str, str]
    package: str = ""

    def __repr__(self) -> str:
        return f"LoginModule({self.name}, {', '.join(self.options)})"


def parse_login_module(text: str, *, needs_semicolon: bool = True) -> LoginModule:
    """Parse the only entry in `text`.

    Raises:
        Misuse: the syntax is invalid.
    """
    module = _MODULE.match(text)
    if module is None:
        raise Misuse('it must start with a login module and "required", as in: PlainLoginModule required user_anna="...";')
    options, position = {}, module.end()
    while (option := _OPTION.match(text, position)) is not None:
        options[_unquoted(option[1])] = _unquoted(option[2])
        position = option.end()
    end = _END.match(text, position)
    if end is None or (needs_semicolon and not end[1]):
        after = f" after {list(options)[-1]}" if options else ""
        raise Misuse(f'it cannot be parsed{after}: each option has the form name="value", and the last one is followed by ;')
    package, _, name = _unquoted(module[1]).rpartition(".")
    return LoginModule(name, options, package)


def _unquoted(token: str) -> str:
    if token[0] not in "\"'":
        return token
    return _ESCAPE.sub(lambda escape: chr(int(escape[1], 8)) if escape[1] else _CONTROL_CHARACTERS.get(escape[2], escape[2]), token[1:-1])
