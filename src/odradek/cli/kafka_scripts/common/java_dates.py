"""Formats times with the subset of Java's SimpleDateFormat patterns that scripts use, such as `yyyy-MM-dd HH:mm:ss:SSS`."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

from odradek.cli.kafka_scripts.common.script_options import OptionMistake

_PART: Final = re.compile(r"'((?:[^']|'')*)'|([A-Za-z])\2*|[^A-Za-z']+")
_NUMBERS: Final = {"y": "year", "M": "month", "d": "day", "H": "hour", "m": "minute", "s": "second"}


def formatted(pattern: str, moment_s: float) -> str:
    """Format a timestamp in local time.

    Raises:
        OptionMistake: the pattern has an unsupported letter.
    """
    moment = datetime.fromtimestamp(moment_s)

    def part(found: re.Match[str]) -> str:
        text, letter = found[0], found[2]
        if letter is None:
            return text if found[1] is None else found[1].replace("''", "'") or "'"
        if letter == "S":
            number = moment.microsecond // 1000
        elif letter in _NUMBERS:
            number = getattr(moment, _NUMBERS[letter])
        else:
            raise OptionMistake(f"Illegal pattern character '{letter}'", f"choose from {', '.join(_NUMBERS)} and S")
        if letter == "y" and len(text) == 2:
            number %= 100
        return f"{number:0{len(text)}}"

    return _PART.sub(part, pattern)
