"""Writes the code's limits and defaults into the pages that quote them.

A page puts a comment directly after the number. The comment names a constant below `odradek`, and optionally the unit to divide it by:

    The server keeps 512<!--=sql.serving.reads.plans.PLANS_MAX--> plans.
    A segment has at most 1<!--=config.topic.settings.SEGMENT_BYTES.default/GiB--> GiB.

Readers do not see the comment. If the constant changes, `make check` fails until this command has rewritten the number.
"""

from __future__ import annotations

import argparse
import pkgutil
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
UNITS: Final = {
    "KiB": 2**10,
    "MiB": 2**20,
    "GiB": 2**30,
    "million": 1_000_000,
    "ms_per_second": 1_000,
    "ms_per_minute": 60_000,
    "ms_per_hour": 3_600_000,
    "ms_per_day": 86_400_000,
    "s_per_minute": 60,
    "s_per_hour": 3_600,
    "s_per_day": 86_400,
    "percent": 0.01,
}
_QUOTE: Final = re.compile(r"(?P<number>\d+(?:,\d{3})*(?:\.\d+)?)?(?P<comment><!--=(?P<name>[^/>]*?)(?:/(?P<unit>[^>]*?))?-->)")


class InvalidQuote(Exception):
    """A comment does not follow a number, or does not name a numeric constant and a known unit."""


def constant_named(name: str) -> object:
    """Import the constant with this path below `odradek`."""
    try:
        return pkgutil.resolve_name(f"odradek.{name}")
    except (ImportError, AttributeError, ValueError) as error:
        raise InvalidQuote(f"{name} cannot be imported ({error})") from error


def with_current_values(text: str, lookup: Callable[[str], object] = constant_named) -> str:
    """Return the page with each quoted number replaced by its constant's value.

    Raises:
        InvalidQuote: a comment is malformed, or its constant no longer exists.
    """

    def current_quote(quote: re.Match[str]) -> str:
        comment = quote["comment"]
        if quote["number"] is None:
            raise InvalidQuote(f"{comment} must directly follow a number in digits")
        unit = quote["unit"]
        if unit is not None and unit not in UNITS:
            raise InvalidQuote(f"{comment} has an unknown unit; use one of {', '.join(UNITS)}")
        value = lookup(quote["name"])
        if isinstance(value, bool) or not isinstance(value, int | float):
            raise InvalidQuote(f"{comment} names {value!r}, which is not a number")
        if unit is not None:
            value /= UNITS[unit]
        number = f"{value:,}" if isinstance(value, int) else f"{value:,.12g}"
        return number + comment

    return _QUOTE.sub(current_quote, text)


def main() -> None:
    """Rewrite the pages, or only compare them."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="only compare")
    options = parser.parse_args()
    problems = []
    for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
        name = page.relative_to(ROOT)
        text = page.read_text(encoding="utf-8")
        try:
            current_text = with_current_values(text)
        except InvalidQuote as error:
            problems.append(f"{name}: {error}")
            continue
        if current_text == text:
            continue
        if options.check:
            problems.append(f"{name} quotes an outdated number; run python -m tools.generate_limits")
        else:
            page.write_text(current_text, encoding="utf-8")
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
