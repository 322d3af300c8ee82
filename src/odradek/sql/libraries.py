"""Checks for the libraries of the `sql` extra without importing them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from importlib.util import find_spec
from typing import Final

from odradek.base.errors import ExplainedError
from odradek.base.install_hint import install_command

LIBRARIES: Final = ("msgspec", "sortedcontainers", "mmh3", "starlette", "uvicorn", "hypercorn")


@cache
def has_column_libraries() -> bool:
    """Without them, views and persistent queries read each record as a row."""
    return all(map(find_spec, ("numpy", "pyarrow")))


def require_sql_libraries(what: str, names: Sequence[str] = LIBRARIES) -> None:
    """Raise ExplainedError if a library is missing."""
    if missing := [name for name in names if find_spec(name) is None]:
        verb = "is" if len(missing) == 1 else "are"
        raise ExplainedError(f"{what} needs {' and '.join(missing)}, which {verb} not installed", help_line=install_command("sql"))
