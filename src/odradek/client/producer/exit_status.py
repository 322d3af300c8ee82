"""Fails the process at its exit if records were lost and no call could raise that, because the program did not close its producer.

An exit hook cannot set the exit status, and `os._exit` would skip the other hooks and lose the buffers of open files. But Python exits with
status 120 if it cannot flush a standard stream, which is its own way to report buffered data that was lost.
"""

from __future__ import annotations

import atexit
import os
import sys
from collections.abc import Callable
from typing import Any, Final, TextIO, final

from odradek.client.errors import DeliveryFailed

_EXIT_STATUS: Final = 120
_REMEDY: Final = "use the producer in a `with` block, or call close(), to handle this as DeliveryFailed"

_checks: Final[dict[object, Callable[[], DeliveryFailed | None]]] = {}


def watch(owner: object, find_failure: Callable[[], DeliveryFailed | None]) -> None:
    """Call `find_failure` at the exit, unless `forget` is called with the same `owner` first."""
    _checks[owner] = find_failure


def forget(owner: object) -> None:
    _checks.pop(owner, None)


def forget_all() -> None:
    """A forked child is not responsible for its parent's records."""
    _checks.clear()


@final
class _StreamThatFailsAtExit:
    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def flush(self) -> None:
        self._stream.flush()
        # The remaining exit hooks run before this becomes true.
        if sys.is_finalizing():
            raise OSError("records were not delivered")


def exit_worker_if_records_were_lost() -> None:
    """For the last hook of a forked worker, which is about to call `os._exit` itself."""
    if _print_failures():
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(_EXIT_STATUS)


def _fail_if_records_were_lost() -> None:
    if _print_failures():
        sys.stderr = _StreamThatFailsAtExit(sys.stderr)


def _print_failures() -> bool:
    failures = [failure for find_failure in list(_checks.values()) if (failure := find_failure()) is not None]
    for failure in failures:
        print(f"error: {failure}\n  help: {_REMEDY}", file=sys.stderr)
    return bool(failures)


# Hooks run in reverse order, so this one follows those that flush the producers.
atexit.register(_fail_if_records_were_lost)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=forget_all)
