"""Reports a TRUNCATE that does not reach the target. Debezium skips these silently, although the target then keeps deleted rows."""

from __future__ import annotations

import logging

log = logging.getLogger("odradek.connect")


def warn_of_skipped_truncate(source: object) -> None:
    """`source` is the table, or its topic."""
    log.warning("a TRUNCATE was skipped, so its rows remain downstream", extra={"source": str(source)})
