"""The time that NOW() returns. In every mode it moves while the views run, and ends at `END`, for which DuckDB computes the results."""

import re
from datetime import UTC, datetime

END = "2021-10-31T01:30:00"
END_MS = int(datetime.fromisoformat(END).replace(tzinfo=UTC).timestamp()) * 1_000
_HOUR_MS = 3_600_000
_EARLIER_MS = (
    *range(500, 12_000, 1_500),
    1,
    _HOUR_MS,
    2 * _HOUR_MS,
    25 * _HOUR_MS,
    *range(5_184 * _HOUR_MS, 5_220 * _HOUR_MS, 6 * _HOUR_MS),
)


def with_time(text, time):
    """Replace the clock in a query with an expression."""
    text = text.replace("CURRENT_DATE", "CAST(NOW() AS DATE)").replace("UNIX_TIMESTAMP()", "UNIX_TIMESTAMP(NOW())")
    return re.sub(r"NOW\(\)|CURRENT_TIMESTAMP", time, text)


def stopping_at(case, stop_ms):
    """For a clock that a test cannot stop: return the case whose queries reach `END` at this time, and stay there."""
    shift = f"{'-' if stop_ms > END_MS else '+'} INTERVAL '{abs(stop_ms - END_MS)} milliseconds'"
    time = f"LEAST(NOW() {shift}, TIMESTAMP '{END}')"
    return case._replace(views=[view._replace(text=with_time(view.text, time)) for view in case.views])


def readings(rng):
    """The successive times of a clock that jumps ahead, and steps back once."""
    times = sorted(END_MS - one for one in rng.sample(_EARLIER_MS, 7))
    times.insert(rng.randrange(2, len(times)), times[0])
    return [*times, END_MS]
