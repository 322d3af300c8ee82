"""TLS contexts that pick up renewed certificates, keys and certificate authorities without a restart.

The files are checked whenever a connection is made. If the new files are unusable, one error is logged and the old ones stay in use.
The services report when the certificates of all contexts in their process expire.
"""

from __future__ import annotations

import logging
import os
import ssl
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self, final

from odradek.base.errors import OdradekError, StartRefused
from odradek.net.cipher_suites import forward_secret_suites
from odradek.net.default_tls import default_context
from odradek.net.expiry_warnings import ExpiryWarnings
from odradek.security.certificate_expiry import CertificateExpiry, expiries_in

log = logging.getLogger(__name__)

FilePath = str | os.PathLike[str]
ReadExpiries = Callable[[], list[CertificateExpiry]]

_contexts: weakref.WeakSet[RenewingContext] = weakref.WeakSet()
_contexts_lock = threading.Lock()
_warnings = ExpiryWarnings()


@final
class RenewingContext(ssl.SSLContext):
    """An `SSLContext` for any library. Each connection uses the result of `build`, which is called again after one of `files` has changed.

    `build` must do all configuration except ALPN. The constructor raises the errors of its first call.
    `read_expiries` is needed if some certificates are not in PEM files. `inline` has those that are in no file.
    """

    def __new__(
        cls,
        build: Callable[[], ssl.SSLContext],
        files: Iterable[FilePath | None],
        read_expiries: ReadExpiries | None = None,
        inline: str = "",
    ) -> Self:
        # A library that bypassed the two `wrap` methods would get a context that trusts no peer and has no certificate.
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(
        self,
        build: Callable[[], ssl.SSLContext],
        files: Iterable[FilePath | None],
        read_expiries: ReadExpiries | None = None,
        inline: str = "",
    ) -> None:
        self._build = build
        self._files = [os.fspath(one) for one in files if one]
        self._lock = threading.Lock()
        self._protocols: list[str] | None = None
        self._versions = file_versions(self._files)
        self._context = build()
        # Libraries read these two.
        self.check_hostname = self._context.check_hostname
        self.verify_mode = self._context.verify_mode
        self.sources = (inline, *self._files)
        self._read_expiries = read_expiries
        self._expiries: list[CertificateExpiry] = []
        self._expiries_context: ssl.SSLContext | None = None
        with _contexts_lock:
            _contexts.add(self)

    def expiries(self) -> list[CertificateExpiry]:
        """The certificates of the current context. They are read once per renewal."""
        if not all(map(os.path.isfile, self._files)):
            # The context may be unused, with its files deleted.
            return self._expiries
        if (context := self.current()) is not self._expiries_context:
            # `current` reports unusable files.
            with suppress(OSError, OdradekError):
                self._expiries = self._read_expiries() if self._read_expiries else _expiries_in_files(self._files)
                self._expiries_context = context
        return self._expiries

    def current(self) -> ssl.SSLContext:
        """The context for the next connection."""
        with self._lock:
            if (versions := file_versions(self._files)) != self._versions:
                self._versions = versions
                self._reload()
            if self._protocols is not None:
                self._context.set_alpn_protocols(self._protocols)
            return self._context

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        self._protocols = list(alpn_protocols)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        return self.current().wrap_socket(*arguments, **options)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return self.current().wrap_bio(*arguments, **options)

    def _reload(self) -> None:
        files = ", ".join(self._files)
        try:
            self._context = self._build()
        except (OSError, ValueError, OdradekError) as error:
            log.error(
                "renewed certificate cannot be used; keeping the old one",
                extra={"files": files, "reason": str(error), "help": "fix the file before the old certificate expires"},
            )
        else:
            log.info("certificates were reloaded", extra={"files": files})


def process_expiries() -> set[CertificateExpiry]:
    """The certificates of every `RenewingContext` in this process."""
    with _contexts_lock:
        # A service has many equal contexts, such as one for each user.
        contexts = {context.sources: context for context in _contexts}.values()
    return {expiry for context in contexts for expiry in context.expiries()}


def warn_of_expiries() -> None:
    """Log the certificates in this process that expire soon, each at most once a day."""
    _warnings.check(process_expiries(), time.time_ns() // 1_000_000)


def _expiries_in_files(files: Iterable[str]) -> list[CertificateExpiry]:
    return [expiry for file in files for expiry in expiries_in(Path(file).read_text(encoding="latin-1"), file)]


def server_context(certificate: str, key: str | None, password: str | None) -> RenewingContext:
    """The context of a server with these PEM files. Raises StartRefused if they are unusable."""

    def build() -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.set_ciphers(forward_secret_suites())
        try:
            context.load_cert_chain(certificate, key, password or "")
        except OSError as error:
            with_key = "" if key is None else f" with the key in {key}"
            raise StartRefused(
                f"the certificate in {certificate}{with_key} cannot be used: {error}; "
                "the files must be in PEM format, and a certificate needs its key"
            ) from error
        return context

    return RenewingContext(build, [certificate, key])


def trusting_context(ca_file: FilePath | None) -> RenewingContext:
    """A `default_context` that follows renewals of `ca_file`. Raises OSError."""
    return RenewingContext(lambda: default_context(ca_file), [ca_file])


def file_versions(files: Sequence[str]) -> object:
    """Return a value that changes whenever the content or the permissions of one of the files change."""
    found: list[tuple[int, ...]] = []
    for path in files:
        try:
            status = os.stat(path)
        except OSError:
            found.append(())
        else:
            found.append((status.st_mtime_ns, status.st_ctime_ns, status.st_size, status.st_ino))
    return found
