"""Syntax highlighting of JSON for terminals. Highlighting adds only escape sequences and leaves the text unchanged."""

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
    """Return whether to colour `stream`. With `--color auto`, a terminal is coloured unless NO_COLOR is set or TERM is dumb."""
    if choice != AUTO:
        return choice == ALWAYS
    return stream.isatty() and not environment.get("NO_COLOR") and environment.get("TERM") != "dumb"


def coloured_json(text: str) -> str:
    """Highlight a JSON object or array. Any other text is returned unchanged."""
    return _TOKEN.sub(_coloured, text) if text[:1] in ("{", "[") else text


def _coloured(token: re.Match[str]) -> str:
    text, colon, number, constant = token.groups()
    if text is not None:
        return f"{_TEXT if colon is None else _NAME}{text}{_END}{colon or ''}"
    return f"{_NUMBER}{number}{_END}" if number is not None else f"{_CONSTANT}{constant}{_END}"
