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

import yaml

# Strings that PyYAML would leave unquoted, but that other YAML parsers may read as a number or a boolean.
_AMBIGUOUS: Final = re.compile(r"[-+]?\.?\d[\d_.]*([eE][-+]?\d+)?|0[oO]\d+|[yYnN]")


@final
class _Dumper(yaml.SafeDumper):  # type: ignore[misc]
    def represent_str(self, data: str) -> yaml.ScalarNode:
        # Only double quotes escape every control code. Between single quotes, U+0085 would be read back as a space.
        needs_quotes = not data.isprintable() or _AMBIGUOUS.fullmatch(data)
        return self.represent_scalar("tag:yaml.org,2002:str", data, style='"' if needs_quotes else None)


_Dumper.add_representer(str, _Dumper.represent_str)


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
    text: str = yaml.dump([value], Dumper=_Dumper, allow_unicode=True, sort_keys=False, width=sys.maxsize)
    return text
