"""`-o yaml`: converts a command's JSON lines to the items of one YAML list.

JSON is valid YAML, but harder to read. The commands are unaware of the conversion. stdout is converted line by line, so long-running output
appears as it is printed.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from io import TextIOBase
from typing import Final, TextIO, cast, final

# Strings that are safe without quotes.
_PLAIN: Final = re.compile(r"[A-Za-z_][\w./@+-]*(?: [\w./@+-]+)*", re.ASCII)
_OTHER_MEANING: Final = frozenset(("true", "false", "yes", "no", "on", "off", "y", "n", "null"))
# JSON does not escape these characters, but YAML requires it.
_UNPRINTABLE: Final = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


@contextmanager
def yaml_output() -> Iterator[None]:
    """Convert everything printed in this context to YAML."""
    translated = _Translated(sys.stdout)
    with redirect_stdout(cast("TextIO", translated)):
        yield
    translated.end()


@final
class _Translated(TextIOBase):
    """A text stream that writes each JSON line as a YAML list item."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._rest = ""
        self._is_empty = True

    def write(self, text: str) -> int:
        *lines, self._rest = (self._rest + text).split("\n")
        for line in lines:
            try:
                item = json.loads(line)
            except ValueError:
                self._stream.write(line + "\n")
                continue
            self._is_empty = False
            self._stream.write(item_text(item))
        return len(text)

    def flush(self) -> None:
        self._stream.flush()

    def isatty(self) -> bool:
        return self._stream.isatty()

    def fileno(self) -> int:
        return self._stream.fileno()

    def end(self) -> None:
        """Write an empty list if there were no items."""
        if self._is_empty:
            self._stream.write("[]\n")


def item_text(value: object) -> str:
    """Format one list item, including its final newline."""
    return "\n".join(_item(value)) + "\n"


def _item(value: object) -> list[str]:
    first, *others = _block(value)
    return [f"- {first}", *(f"  {line}" for line in others)]


def _block(value: object) -> list[str]:
    """Return the YAML lines of a value. A value that fits after a key is a single line."""
    if isinstance(value, dict) and value:
        return [line for name, member in value.items() for line in _member(str(name), member)]
    if isinstance(value, list) and value:
        if not any(isinstance(member, dict | list) for member in value):
            return [f"[{', '.join(map(_scalar, value))}]"]
        return [line for member in value for line in _item(member)]
    return [_scalar(value)]


def _member(name: str, value: object) -> list[str]:
    lines = _block(value)
    if isinstance(value, dict | list) and value and not lines[0].startswith("["):
        return [f"{_scalar(name)}:", *(f"  {line}" for line in lines)]
    return [f"{_scalar(name)}: {lines[0]}"]


def _scalar(value: object) -> str:
    if isinstance(value, str) and _PLAIN.fullmatch(value) and value.lower() not in _OTHER_MEANING:
        return value
    text = json.dumps(value, ensure_ascii=False)
    return _UNPRINTABLE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)
