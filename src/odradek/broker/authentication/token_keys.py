"""Verifies token signatures with the keys at `sasl.oauthbearer.jwks.endpoint.url`, a file or an identity provider's endpoint.

The keys are fetched at startup, and again in the background on a timer or when a signature does not verify. The old keys stay in use
until a fetch succeeds. Requires `joserfc`.
"""

from __future__ import annotations

import json
import logging
import urllib.request
from collections.abc import Callable
from http.client import HTTPException, HTTPMessage
from typing import IO, TYPE_CHECKING, Final, final

from odradek.base.clock import Clock
from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.broker.authentication.sasl_gate import CallLater
from odradek.security.sasl.bearer import Claims

if TYPE_CHECKING:
    from joserfc.jwk import KeySet

log = logging.getLogger("odradek.broker.authentication")

FETCH_TIMEOUT_S: Final = 10.0
KEYS_SIZE_MAX: Final = 1 << 20
HEADER_SIZE_MAX: Final = 64 << 10
# Tokens with invented key ids must not flood the provider with requests.
FETCH_INTERVAL_MS_MIN: Final = 10_000
REFRESH_MS_MIN: Final = 1_000
# Asymmetric algorithms only: with a shared secret, every node could issue tokens.
ALGORITHMS: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")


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
        try:
            self._keys = _fetched(url)
        except ImportError as error:
            raise SettingError(f"OAUTHBEARER with signed tokens needs a library: {install_command('security')}") from error
        except (OSError, ValueError, HTTPException) as error:
            raise SettingError(f"No keys from sasl.oauthbearer.jwks.endpoint.url={url}: {error}") from error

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
        """
        from joserfc import jws, jwt
        from joserfc.errors import DecodeError, ExceededSizeError, JoseError

        age_ms = self._clock.monotonic_ms() - self._fetched_at_ms
        if age_ms >= self._refresh_ms:
            self._fetch_again()
        # RFC 7515 allows private header fields, and a certificate chain in `x5c` takes several kilobytes.
        registry = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
        registry.max_header_length = HEADER_SIZE_MAX
        try:
            claims = jwt.decode(token, self._keys, registry=registry).claims
        except (TypeError, AttributeError, KeyError, RecursionError, DecodeError, ExceededSizeError) as error:
            raise Misuse("it is not a well-formed JWT") from error
        except (JoseError, ValueError) as error:
            if age_ms >= FETCH_INTERVAL_MS_MIN:
                self._fetch_again()
            raise Misuse("its signature does not match any key of the provider") from error
        if not isinstance(claims, dict):
            raise Misuse("it is not a well-formed JWT")
        return claims

    def _fetch_again(self) -> None:
        self._fetched_at_ms = self._clock.monotonic_ms()
        self._in_background(self._fetch)

    def _fetch(self) -> None:
        try:
            self._keys = _fetched(self._url)
        except (OSError, ValueError, HTTPException) as error:
            log.warning("cannot refresh the JWKS; keeping the old keys", extra={"url": self._url, "reason": str(error)})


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


def _fetched(url: str) -> KeySet:
    from joserfc.errors import JoseError
    from joserfc.jwk import KeySet

    with urllib.request.build_opener(_NoDowngrade).open(url, timeout=FETCH_TIMEOUT_S) as response:
        data = response.read(KEYS_SIZE_MAX + 1)
    if len(data) > KEYS_SIZE_MAX:
        raise ValueError(f"the JWKS is larger than {KEYS_SIZE_MAX} bytes")
    try:
        return KeySet.import_key_set(json.loads(data))
    except (JoseError, KeyError, TypeError) as error:
        raise ValueError("the response is not a valid JWKS") from error
