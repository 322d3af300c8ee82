"""Reissues the node's certificate with the CA in `odradek.ssl.renewal.authority`. Listeners and services then reload the file."""

from __future__ import annotations

import datetime
import logging
from pathlib import Path
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.config.broker.own_settings import SSL_RENEWAL_AUTHORITY
from odradek.config.broker.table import SSL_KEYSTORE_LOCATION
from odradek.config.settings import Settings
from odradek.net.credential_files import replace_credentials

log = logging.getLogger(__name__)

FAILURE_LOG_INTERVAL_MS: Final = 3_600_000


@final
class CertificateRenewal:
    def __init__(self, settings: Settings) -> None:
        """Raises SettingError if renewal cannot work with `settings`."""
        try:
            from odradek.security.self_signed import renewed_if_due
        except ImportError as error:
            raise SettingError(
                f"{SSL_RENEWAL_AUTHORITY.name} needs a library that is not installed: {install_command('security')}"
            ) from error
        keystore = settings[SSL_KEYSTORE_LOCATION]
        if not keystore:
            raise SettingError(f"{SSL_RENEWAL_AUTHORITY.name} needs a PEM file in {SSL_KEYSTORE_LOCATION.name}")
        self._renewed_if_due = renewed_if_due
        self._keystore = Path(keystore)
        self._authority = Path(settings[SSL_RENEWAL_AUTHORITY] or "")
        self._failure_logged_ms: int | None = None

    def renew_if_due(self, now_ms: int) -> None:
        """Blocks on the disk. After a failure, the old file is intact."""
        now = datetime.datetime.fromtimestamp(now_ms / 1_000, datetime.UTC)
        try:
            renewed = self._renewed_if_due(self._keystore.read_bytes(), self._authority.read_bytes(), now)
            if renewed is not None:
                replace_credentials(self._keystore, renewed)
                log.info("certificate was renewed", extra={"file": str(self._keystore)})
        except (OSError, ValueError) as error:
            if self._failure_logged_ms is None or now_ms - self._failure_logged_ms >= FAILURE_LOG_INTERVAL_MS:
                self._failure_logged_ms = now_ms
                log.warning(
                    "certificate cannot be renewed",
                    extra={
                        "file": str(self._keystore),
                        "reason": str(error),
                        "help": "the node must be able to read the CA's key and to write to the keystore's folder; it keeps retrying",
                    },
                )
