"""Runs `JSONATA` rules, which transform JSON. Most are migrations, such as `$merge([$sift($, function($v, $k) {$k != 'street'}), {'road':
street}])`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from odradek.base.cache_eviction import memoize
from odradek.serde.errors import MissingLibrary

if TYPE_CHECKING:
    from jsonata import Jsonata

JSONATA: Final = "JSONATA"
EXPRESSIONS_MAX: Final = 1_000


def carried_out(rule: Mapping[str, Any], value: Any) -> Any:
    """Evaluates the expression. The value must contain only JSON types, so no bytes or dates."""
    # Passing bindings, even empty ones, makes the evaluation thread-safe.
    return _expression(str(rule.get("expr") or "")).evaluate(value, {})


@memoize(EXPRESSIONS_MAX)
def _expression(text: str) -> Jsonata:
    try:
        import jsonata
    except ImportError as error:
        raise MissingLibrary(JSONATA) from error
    return jsonata.Jsonata(text)
