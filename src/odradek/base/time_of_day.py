"""Parses a time of day in ISO 8601 format."""

from datetime import time


def parse_time_of_day(text: str) -> time:
    """Like `time.fromisoformat`, which would silently turn 24:00:00, the end of a day, into its start. Raises ValueError."""
    parsed = time.fromisoformat(text)
    if text.removeprefix("T").startswith("24"):
        raise ValueError("hour must be in 0..23")
    return parsed
