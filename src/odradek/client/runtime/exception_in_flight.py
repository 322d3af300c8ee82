"""Finds the exception that makes a program close its client, as in `finally: client.close()`."""

from __future__ import annotations

import sys
from typing import final


@final
class ExceptionInFlight:
    """Create it when the client starts. An exception that the program was handling then is not a reason for closing."""

    def __init__(self) -> None:
        self._earlier = _current()

    def find(self) -> BaseException | None:
        """Call this in the program's own thread or task."""
        for error in _current():
            if error is not None and error not in self._earlier:
                return error
        return None


def _current() -> tuple[BaseException | None, BaseException | None]:
    # Exit hooks see an uncaught exception only as `last_exc`.
    return sys.exception(), getattr(sys, "last_exc", None)
