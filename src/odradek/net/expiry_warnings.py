"""The log lines of nodes and services about certificates that expire."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import final

from odradek.security.certificate_expiry import DAY_MS, CertificateExpiry

log = logging.getLogger(__name__)
_EXPIRY_HELP = "replace it, or remove an unused CA from the truststore"


@final
class ExpiryWarnings:
    """Logs each certificate once a day when its expiry is near or past."""

    def __init__(self) -> None:
        self._logged: set[tuple[CertificateExpiry, int]] = set()

    def check(self, expiries: Iterable[CertificateExpiry], now_ms: int) -> None:
        due = {(expiry, (expiry.expires_ms - now_ms) // DAY_MS) for expiry in expiries if expiry.is_near(now_ms)}
        for expiry, days_left in sorted(due - self._logged):
            extra = {"store": expiry.store, "subject": expiry.subject, "expiry": expiry.date}
            if days_left < 0:
                log.error("certificate has expired", extra={**extra, "help": _EXPIRY_HELP})
            else:
                log.warning("certificate expires soon", extra={**extra, "help": _EXPIRY_HELP})
        self._logged = due
