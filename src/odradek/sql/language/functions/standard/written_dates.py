"""Dates that name the month or end with the year. The date order says whether three numbers start with the month or the day."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.sqlstates import DATETIME_OVERFLOW, DataError

MONTHS: Final = ("January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December")
DAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_MONTH_NUMBERS: Final = {spelling.lower(): number for number, name in enumerate(MONTHS, 1) for spelling in (name, name[:3])}
_WEEKDAY: Final = rf"(?:(?:{'|'.join(f'{name}|{name[:3]}' for name in DAYS)}),? +)?"
_MONTH: Final = rf"(?P<month>{'|'.join(_MONTH_NUMBERS)})"
_DAY: Final = r"(?P<day>\d\d?)"
_YEAR: Final = r"(?P<year>\d{4})"
_FORMS: Final = [
    re.compile(rf"{form}(?P<rest> .*)?", re.ASCII | re.IGNORECASE)
    for form in (
        rf"{_WEEKDAY}{_MONTH} +{_DAY}(?P<clock> \d\d?:[\d:.]+)?,? +{_YEAR}",
        rf"{_WEEKDAY}{_DAY} +{_MONTH},? +{_YEAR}",
        rf"{_DAY}-{_MONTH}-{_YEAR}",
        rf"{_MONTH}-{_DAY}-{_YEAR}",
        rf"{_YEAR}(?P<mark>[- ]){_MONTH}(?P=mark){_DAY}",
        rf"(?P<month>\d\d?)(?P<mark>[-/]){_DAY}(?P=mark){_YEAR}",
    )
]


def with_iso_date(text: str, date_order: str) -> str:
    """Rewrite the date at the start of the text. Return other text as it is."""
    if text[4:5] == "-" and text[7:8] == "-":
        return text
    for form in _FORMS:
        found = form.fullmatch(text.strip(" "))
        if found is not None:
            fields = found.groupdict("")
            if fields["month"].isdigit() and date_order == "YMD":
                raise DataError(
                    f'date/time field value out of range: "{text[:100]}". The DateStyle expects the year first', sqlstate=DATETIME_OVERFLOW
                )
            if fields["month"].isdigit() and date_order == "DMY":
                fields["day"], fields["month"] = fields["month"], fields["day"]
            month = _MONTH_NUMBERS.get(fields["month"].lower(), fields["month"])
            return f"{fields['year']}-{month}-{fields['day']}{fields.get('clock', '')}{fields['rest']}"
    return text
