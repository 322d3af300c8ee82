"""Verifies token signatures with the keys at `sasl.oauthbearer.jwks.endpoint.url`, a file or an identity provider's endpoint.

The keys are fetched at startup, and again in the background on a timer or when a signature does not verify. Every JWKS replaces the old
keys, even if it has no usable key. They stay in use only while the provider returns no JWKS. Requires `joserfc`.
"""

from __future__ import annotations

import json
import logging
import threading
import urllib.request
from collections.abc import Callable
from functools import partial
from http.client import HTTPException, HTTPMessage
from typing import IO, TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.broker.authentication.sasl_gate import CallLater
from odradek.security.sasl.bearer import Claims, KeysPending, SignedClaims

if TYPE_CHECKING:
    from odradek.security.signing_keys import SigningKeys

log = logging.getLogger(__name__)

FETCH_TIMEOUT_S: Final = 10.0
KEYS_SIZE_MAX: Final = 1 << 20
# Tokens with invented key ids must not flood the provider with requests.
FETCH_INTERVAL_MS_MIN: Final = 10_000
REASONS_MAX: Final = 5
REFRESH_MS_MIN: Final = 1_000
# A client with an unknown key waits this long for a fetch. The services allow a broker 4 seconds to authenticate a user.
WAIT_MS_MAX: Final = 3_000


@final
class TokenKeys:
    """The keys of one identity provider. `in_background` runs the blocking fetches."""

    def __init__(self, url: str, refresh_ms: int, clock: Clock, in_background: Callable[[Callable[[], None]], object]) -> None:
        """Raises SettingError if the keys cannot be fetched."""
        self._url = url
        self._refresh_ms = refresh_ms
        self._clock = clock
        self._in_background = in_background
        self._fetched_at_ms = clock.monotonic_ms()
        # When a token last caused a fetch, and the number of that fetch.
        self._demanded_at_ms = self._fetched_at_ms - FETCH_INTERVAL_MS_MIN
        self._demanded_fetch = 0
        # Fetches are numbered, because a slow one must not restore the keys that a later one has dropped.
        self._started_fetch = 0
        self._applied_fetch = 0
        self._finished_fetch = 0
        self._lock = threading.Lock()
        try:
            self._keys = _fetched(url)
        except ImportError as error:
            raise SettingError(f"OAUTHBEARER with signed tokens needs a library: {install_command('security')}") from error
        except (OSError, ValueError, HTTPException) as error:
            raise SettingError(f"No keys from sasl.oauthbearer.jwks.endpoint.url={url}: {error}") from error
        if not self._keys.keys:
            reasons = "; ".join(["the JWKS has no usable signing key", *self._keys.skipped[:REASONS_MAX]])
            raise SettingError(f"No keys from sasl.oauthbearer.jwks.endpoint.url={url}: {reasons}")
        self._report_skipped(self._keys)

    def refresh_regularly(self, call_later: CallLater) -> None:
        """Fetch the keys on a timer. Otherwise a revoked key would admit the first client after any idle period."""

        def refresh() -> None:
            self._fetch_again()
            self.refresh_regularly(call_later)

        call_later(max(self._refresh_ms, REFRESH_MS_MIN) / 1000, refresh)

    def claims_of(self, token: str) -> Claims:
        """Verify a token's signature and return its claims.

        Raises:
            Misuse: the token is malformed, or none of the keys signed it.
            KeysPending: the provider may have a new key, and the keys are being fetched. Call again shortly.
        """
        from odradek.security.signing_keys import UnknownSigner

        now_ms = self._clock.monotonic_ms()
        has_failed = self._finished_fetch > self._applied_fetch
        refresh_ms = min(self._refresh_ms, FETCH_INTERVAL_MS_MIN) if has_failed else self._refresh_ms
        if now_ms - self._fetched_at_ms >= refresh_ms:
            self._fetch_again()
        try:
            return self._verify(token)
        except UnknownSigner:
            if now_ms - self._demanded_at_ms >= FETCH_INTERVAL_MS_MIN:
                self._demanded_at_ms = now_ms
                self._fetch_again()
                self._demanded_fetch = self._started_fetch
            if self._finished_fetch < self._demanded_fetch and now_ms - self._demanded_at_ms < WAIT_MS_MAX:
                raise KeysPending from None
        # The fetch may have finished since the first attempt.
        return self._verify(token)

    def _verify(self, token: str) -> Claims:
        claims, signer = self._keys.verify(token)
        return SignedClaims(claims, is_key_withdrawn=lambda: signer not in self._keys.thumbprints)

    def _fetch_again(self) -> None:
        self._fetched_at_ms = self._clock.monotonic_ms()
        self._started_fetch += 1
        self._in_background(partial(self._fetch, self._started_fetch))

    def _fetch(self, number: int) -> None:
        keys = None
        try:
            keys = _fetched(self._url)
        except (OSError, ValueError, HTTPException) as error:
            log.warning(
                "cannot refresh the JWKS; keeping the old keys",
                extra={"url": self._url, "reason": str(error), "help": "check that the identity provider responds"},
            )
        with self._lock:
            if keys is not None and number > self._applied_fetch:
                if keys.skipped != self._keys.skipped:
                    self._report_skipped(keys)
                if not keys.keys:
                    log.error(
                        "the JWKS has no usable signing key; rejecting all tokens",
                        extra={"url": self._url, "help": "the identity provider must publish an RSA, EC or OKP signing key"},
                    )
                self._keys = keys
                self._applied_fetch = number
            self._finished_fetch = max(self._finished_fetch, number)

    def _report_skipped(self, keys: SigningKeys) -> None:
        if keys.skipped:
            reasons = "; ".join(keys.skipped[:REASONS_MAX])
            log.warning(
                "skipping unusable entries of the JWKS",
                extra={"url": self._url, "reason": reasons, "help": "only RSA, EC and OKP signing keys are used"},
            )


class _NoDowngrade(urllib.request.HTTPRedirectHandler):
    """Rejects redirects away from HTTPS. Anyone who can replace the keys in transit can sign tokens for any user."""

    def redirect_request(
        self, req: urllib.request.Request, fp: IO[bytes], code: int, msg: str, headers: HTTPMessage, newurl: str
    ) -> urllib.request.Request | None:
        redirected = super().redirect_request(req, fp, code, msg, headers, newurl)
        if redirected is not None and req.type == "https" and redirected.type != "https":
            fp.close()
            raise ValueError("the endpoint redirects to a URL without TLS")
        return redirected


def _fetched(url: str) -> SigningKeys:
    from odradek.security.signing_keys import SigningKeys

    with urllib.request.build_opener(_NoDowngrade).open(url, timeout=FETCH_TIMEOUT_S) as response:
        data = response.read(KEYS_SIZE_MAX + 1)
    if len(data) > KEYS_SIZE_MAX:
        raise ValueError(f"the JWKS is larger than {KEYS_SIZE_MAX} bytes")
    try:
        return SigningKeys(json.loads(data))
    except (ValueError, RecursionError) as error:
        raise ValueError("the response is not a valid JWKS") from error
