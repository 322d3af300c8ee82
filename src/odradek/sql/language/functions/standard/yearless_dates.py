"""The dates that `to_date` returns for a template without a year, as in `to_date(name, 'Month')`. PostgreSQL puts them in 1 BC.

They can be compared, printed and formatted, and have the fields of their year. Other calculations with them are out of range.
"""

from __future__ import annotations

from datetime import date
from typing import Final

from odradek.sql.language.functions.standard.timestamps import EPOCH, date_text

# The calendar repeats after 400 years, with its weekdays. Python has no year before 1, so this year stands in for 1 BC.
EQUIVALENT_YEAR: Final = 400
CYCLE_DAYS: Final = 146_097
_FIRST_DAY: Final = (date(EQUIVALENT_YEAR, 1, 1) - EPOCH.date()).days - CYCLE_DAYS
DAYS: Final = range(_FIRST_DAY, _FIRST_DAY + 366)
TEXT_BY_DAYS: Final = {days: f"0001{date_text(days + CYCLE_DAYS)[4:]} BC" for days in DAYS}
# These fields are the same in the equivalent year.
FIELDS: Final = frozenset(("day", "month", "quarter", "week", "dow", "isodow", "doy"))
TEMPLATE_KEYS: Final = frozenset(("", "Q", "MM", "MON", "MONTH", "IW", "WW", "W", "DDD", "DD", "D", "ID", "DAY", "DY"))
