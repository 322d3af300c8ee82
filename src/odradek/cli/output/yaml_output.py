"""`-o yaml`: what a command prints with `-o json`, one object a line, as items of one list in YAML.

Every JSON object is YAML already, though none that people like to read. The commands know nothing of this: standard output is rewritten
line by line, so that a list that goes on for long is seen as it grows.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from io import TextIOBase
from typing import Final, TextIO, cast, final

# What is surely a text when it stands without quotes.
_PLAIN: Final = re.compile(r"[A-Za-z_][\w./@+-]*(?: [\w./@+-]+)*", re.ASCII)
_OTHER_MEANING: Final = frozenset(("true", "false", "yes", "no", "on", "off", "y", "n", "null"))
# JSON leaves these as they are, and YAML does not allow them.
_UNPRINTABLE: Final = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


@contextmanager
def yaml_output() -> Iterator[None]:
    """Rewrite what is printed inside."""
    translated = _Translated(sys.stdout)
    with redirect_stdout(cast("TextIO", translated)):
        yield
    translated.end()


@final
class _Translated(TextIOBase):
    """Takes lines of JSON, and writes an item for each."""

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
        """A list without items is a list too."""
        if self._is_empty:
            self._stream.write("[]\n")


def item_text(value: object) -> str:
    """One item of a list, with its line ends."""
    return "\n".join(_item(value)) + "\n"


def _item(value: object) -> list[str]:
    first, *others = _block(value)
    return [f"- {first}", *(f"  {line}" for line in others)]


def _block(value: object) -> list[str]:
    """The lines of a value; a single one where it fits behind a name."""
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
