"""Word boundaries in regular expressions, for text in any script.

RE2 has no lookaround, and its `\\b` knows only ASCII. So each character of the text becomes a *cell* that starts and ends with a mark:
a letter for a word character, and a newline for any other. Between two cells, RE2's own assertions then see the kind of both neighbors.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, final

from odradek.sql.language.functions.regexes import compile_re2

ALPHANUMERIC: Final = r"\pL\p{Nl}\p{Nd}\p{Mc}"
_WORD_START: Final = r"(?m:^)\b"
_WORD_END: Final = r"(?m:$)\b"
ASSERTIONS: Final = {r"\m": _WORD_START, "[[:<:]]": _WORD_START, r"\M": _WORD_END, "[[:>:]]": _WORD_END, r"\y": r"\b", r"\Y": r"\B"}
# A cell is a mark, NUL, the character and the mark. The NUL keeps a match from starting inside a cell.
_CELL_LENGTH: Final = 4
_CACHED_CELLS_MAX: Final = 10_000


def cell_pattern(atom: str) -> str:
    """`atom` is a pattern that matches one character."""
    return rf"(?:[a\n]\x00{atom}[a\n])"


@final
class _Cells(dict[int, str]):
    def __missing__(self, code: int) -> str:
        mark = "a" if _WORD_CHARACTER.fullmatch(chr(code)) else "\n"
        cell = f"{mark}\0{chr(code)}{mark}"
        if len(self) < _CACHED_CELLS_MAX:
            self[code] = cell
        return cell


_WORD_CHARACTER: Final = compile_re2(f"[{ALPHANUMERIC}_]", r"\w")
_CELLS: Final = _Cells()


@final
class CellMatch:
    """A match in the cells, with the positions and groups of the original text."""

    def __init__(self, found: Any, text: str) -> None:
        self._found = found
        self._text = text

    def start(self, group: int = 0) -> int:
        return int(self._found.start(group)) // _CELL_LENGTH

    def end(self, group: int = 0) -> int:
        return int(self._found.end(group)) // _CELL_LENGTH

    def span(self) -> tuple[int, int]:
        return self.start(), self.end()

    def __getitem__(self, group: int) -> str | None:
        return None if self._found.start(group) < 0 else self._text[self.start(group) : self.end(group)]

    def groups(self) -> tuple[str | None, ...]:
        return tuple(self[group] for group in range(1, self._found.re.groups + 1))


def matches_in_cells(expression: Any, text: str, skipped: int) -> Iterator[CellMatch]:
    for found in expression.finditer(text.translate(_CELLS), skipped * _CELL_LENGTH):
        # Only an empty match can be inside a cell.
        if found.start() % _CELL_LENGTH == 0:
            yield CellMatch(found, text)
