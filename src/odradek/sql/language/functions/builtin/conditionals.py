"""Functions that choose among their arguments."""

from __future__ import annotations

from typing import Any, Final

from odradek.sql.language.functions.signatures import Library

library: Final = Library("CONDITIONAL")
other_library: Final = Library("OTHER")


@library.declare("IFNULL", "T value, T fallback -> T", "IFNULL(NULL, 'none')", accepts_null=True)
@library.declare("COALESCE", "T first, T others... -> T", "COALESCE(NULL, 2, 3)", accepts_null=True)
def _coalesce(*values: Any) -> Any:
    """Returns the first argument that is not NULL."""
    for value in values:
        if value is not None:
            return value
    return None


@library.declare("NULLIF", "T value, T other -> T", "NULLIF(0, 0)", accepts_null=True)
def _null_if(value: Any, other: Any) -> Any:
    """Returns NULL if the arguments are equal, and otherwise the first argument."""
    return None if value == other else value


@other_library.declare("AS_VALUE", "T key -> T", "AS_VALUE(1)")
def _as_value(value: Any) -> Any:
    """Returns its argument. In a persistent query, this copies a key column into the record value."""
    return value
