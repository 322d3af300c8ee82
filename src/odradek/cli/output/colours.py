"""Colours for a terminal: JSON with its names, texts and numbers apart. What is coloured reads the same without its colours."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Final, TextIO

AUTO: Final = "auto"
ALWAYS: Final = "always"
NEVER: Final = "never"
CHOICES: Final = (AUTO, ALWAYS, NEVER)
_NAME, _TEXT, _NUMBER, _CONSTANT, _END = "\x1b[34m", "\x1b[32m", "\x1b[36m", "\x1b[35m", "\x1b[0m"
_TOKEN: Final = re.compile(r'("(?:[^"\\]|\\.)*")(\s*:)?|(-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)|(true|false|null)')


def is_coloured(choice: str, stream: TextIO, environment: Mapping[str, str] = os.environ) -> bool:
    """Whether `stream` gets colours, by `--color` or by itself: a terminal does, unless NO_COLOR is set or it cannot show them."""
    if choice != AUTO:
        return choice == ALWAYS
    return stream.isatty() and not environment.get("NO_COLOR") and environment.get("TERM") != "dumb"


def coloured_json(text: str) -> str:
    """Objects and lists in JSON with colours; any other text as it is."""
    return _TOKEN.sub(_coloured, text) if text[:1] in ("{", "[") else text


def _coloured(token: re.Match[str]) -> str:
    text, colon, number, constant = token.groups()
    if text is not None:
        return f"{_TEXT if colon is None else _NAME}{text}{_END}{colon or ''}"
    return f"{_NUMBER}{number}{_END}" if number is not None else f"{_CONSTANT}{constant}{_END}"
