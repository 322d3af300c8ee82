"""The ways to read a CSV cell as a boolean, a number or a date. A reading returns the standard spelling, or None if it does not apply."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from datetime import date, time
from functools import partial
from typing import Final

# Longer integers are ids, which spreadsheets and many JSON readers would round.
DIGITS_MAX: Final = 15
DECIMAL_SEPARATORS: Final = (".", ",")
DATE_ORDERS: Final = ("dmy", "mdy", "ymd")
# A zero before another digit marks a code, and a plus sign a phone number.
_NUMBERS: Final = {
    mark: re.compile(
        rf"([-\u2212]|\+(?=\d*[{mark}]))?(0|[1-9]\d*|[1-9]\d{{0,2}}([{group}' \u00a0\u202f\u2019])\d{{3}}(?:\3\d{{3}})*)?"
        rf"(?:[{mark}](\d+))?([eE][-+]?\d{{1,3}})?",
        re.ASCII,
    )
    for mark, group in (".,", ",.")
}
_ACCOUNTING_NEGATIVE: Final = re.compile(r"\(\d[\d., ]*[.,]\d+\)|\d[\d., ]*[.,]\d+-")
_INFINITY: Final = re.compile(r"[-+]?inf(inity)?", re.IGNORECASE)
_MONTHS: Final = "january february march april may june july august september october november december"
_MONTH_NUMBERS: Final = {name[:length]: number for number, name in enumerate(_MONTHS.split(), 1) for length in (3, 4, None)}
_TIME: Final = (
    r"(?:(?:,?\s|T)(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)(?P<fraction>[.,]\d+)?)?"
    r"\s?(?P<half>[AP]M)?\s?(?P<zone>Z|UTC|[+-]\d\d(?::?\d\d)?)?)?"
)
_DATE: Final = re.compile(
    r"(\d{1,4}|[a-z]{3,9})(?:st|nd|rd|th)?[-/. ] ?(\d\d?|[a-z]{3,9})(?:st|nd|rd|th)?[-/., ] ?(\d{1,4})" + _TIME, re.IGNORECASE
)


def _boolean(cell: str) -> str | None:
    return cell.lower() if cell.lower() in ("true", "false") else None


def _number(separator: str, cell: str) -> str | None:
    if _ACCOUNTING_NEGATIVE.fullmatch(cell):
        cell = "-" + cell.strip("()-")
    if (found := _NUMBERS[separator].fullmatch(cell)) is None:
        return "-" * cell.startswith("-") + "Infinity" if _INFINITY.fullmatch(cell) else None
    sign, whole, group, fraction, exponent = found.groups("")
    whole = whole.replace(group, "")
    if not fraction and (not whole or len(whole) > DIGITS_MAX):
        return None
    text = f"{'-' if sign.strip('+') else ''}{whole or 0}{fraction and '.'}{fraction}{exponent}"
    return None if exponent and math.isinf(float(text)) else text


def _date(order: str, has_short_years: bool, cell: str) -> str | None:
    """A month's name or a leading year of four digits overrides `order`."""
    if (found := _DATE.fullmatch(cell)) is None:
        return None
    first, second, _ = parts = found.group(1, 2, 3)
    if first.isalpha() or len(first) == 4:
        order = "mdy" if first.isalpha() else "ymd"
    elif second.isalpha() and order == "mdy":
        order = "dmy"
    year, month, day = (parts[order.index(one)] for one in "ymd")
    if len(year) == 2 and has_short_years:
        # The same rule as in strptime.
        year = ("20" if year < "69" else "19") + year
    try:
        return (
            date(int(year), int(_MONTH_NUMBERS.get(month.lower(), month)), int(day)).isoformat() + _time(found) if len(year) == 4 else None
        )
    except ValueError:
        return None


def _time(found: re.Match[str]) -> str:
    if found["hour"] is None:
        return ""
    hour = int(found["hour"]) if found["half"] is None else int(found["hour"]) % 12 + 12 * (found["half"].upper() == "PM")
    zone = (found["zone"] or "").upper().replace("UTC", "Z")
    # PostgreSQL omits the minutes of an offset.
    zone += ":00" * (len(zone) == len("+02"))
    return f"T{time(hour, int(found['minute']), int(found['second'] or 0))}{(found['fraction'] or '').replace(',', '.')}{zone}"


def readings(decimal_separator: str | None, date_order: str | None) -> Mapping[str, Callable[[str], str | None]]:
    """Return the readings that the options allow, by separator or order. Years of two digits need an explicit order."""
    return {
        "boolean": _boolean,
        **{one: partial(_number, one) for one in DECIMAL_SEPARATORS if decimal_separator in (None, one)},
        **{one: partial(_date, one, date_order is not None) for one in ([date_order] if date_order else DATE_ORDERS[:2])},
    }


def looks_like_date(cell: str) -> bool:
    return any(_date(order, True, cell) for order in DATE_ORDERS)
