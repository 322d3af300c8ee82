"""Parses nested field paths such as `a.b`, in which backticks enclose names that contain dots (KIP-821)."""

from __future__ import annotations

import re
from typing import Final

from odradek.base.errors import SettingError

_STEP: Final = re.compile(r"`((?:[^`\\]|\\.)+)`|([^.`]+)")


def path_of(text: str, syntax_version: str) -> tuple[str, ...]:
    """Split a path into field names. In syntax V1, the whole text is one name.

    Raises:
        SettingError: a backtick or a dot is misplaced.
    """
    if syntax_version.upper() == "V1":
        return (text,)
    found, position = [], 0
    while position < len(text):
        step = _STEP.match(text, position)
        if step is None or (step.end() < len(text) and text[step.end()] != "."):
            raise SettingError(f"field={text} is not a valid path: separate steps with dots, and put `names.with.dots` in backticks")
        found.append(step[1].replace("\\`", "`") if step[1] else step[2])
        position = step.end() + 1
    if not found or text.endswith("."):
        raise SettingError(f"field={text} is not a valid path: it ends with a dot")
    return tuple(found)
