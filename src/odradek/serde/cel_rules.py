"""Runs `CEL` (Common Expression Language) rules: conditions such as `message.total > 0`, and transforms.

As in Confluent's serializers, a rule may start with a guard: `message.country == 'DE' ; size(message.zip) == 5` does not apply to other
countries.
"""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final

from odradek.base.cache_eviction import memoize
from odradek.serde.errors import MissingLibrary
from odradek.serde.losses import report_loss

if TYPE_CHECKING:
    from cel import Program

CEL: Final = "CEL"
PROGRAMS_MAX: Final = 1_000


def carried_out(rule: Mapping[str, Any], value: Any) -> Any:
    """Evaluates the rule. If its guard is false, a condition passes and a transform changes nothing.

    Raises:
        TypeError: the value is not a mapping.
    """
    if not isinstance(value, Mapping):
        raise TypeError(f"CEL needs fields by name, and this is a {type(value).__name__}")
    guard, separator, expression = _parts(str(rule.get("expr") or ""))
    if _reads_decimal(guard + expression, value):
        report_loss(f"the rule {rule.get('name')}", "CEL computes with decimals as floating-point numbers")
    context = {"message": dict(value)}
    if separator and not _program(guard).execute(context):
        return True if rule.get("kind") == "CONDITION" else value
    return _program(expression).execute(context)


def _reads_decimal(text: str, value: Any) -> bool:
    if isinstance(value, Mapping):
        return any(str(name) in text and _reads_decimal(text, one) for name, one in value.items())
    return any(_reads_decimal(text, one) for one in value) if isinstance(value, list) else isinstance(value, Decimal)


def _parts(text: str) -> tuple[str, bool, str]:
    """Splits the guard from the expression. Semicolons in string literals are ignored."""
    quote = ""
    position = 0
    while position < len(text):
        letter = text[position]
        if quote:
            if letter == "\\":
                position += 1
            elif letter == quote:
                quote = ""
        elif letter in "'\"":
            quote = letter
        elif letter == ";":
            return text[:position], True, text[position + 1 :]
        position += 1
    return "", False, text


@memoize(PROGRAMS_MAX)
def _program(text: str) -> Program:
    try:
        import cel
    except ImportError as error:
        raise MissingLibrary(CEL) from error
    return cel.compile(text.strip())
