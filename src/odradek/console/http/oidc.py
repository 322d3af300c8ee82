"""Sign-in at an OpenID Connect provider: the authorization code flow with PKCE, through Authlib.

An attempt belongs to the browser session that started it, and can be completed once. Access and refresh tokens never reach the browser.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final
from urllib.parse import urlsplit

import httpx2
from authlib.common.errors import AuthlibBaseError
from authlib.integrations.httpx_client import AsyncOAuth2Client
from authlib.integrations.starlette_client import OAuth, StarletteOAuth2App
from joserfc.errors import JoseError

from odradek.console.errors import Failure
from odradek.console.settings import OIDC_CALLBACK, OidcSettings
from odradek.net.loopback import is_loopback, is_private
from odradek.net.renewing_tls import trusting_context
from odradek.security.signing_keys import SigningKeys
from odradek.web.limits import RequestRate

log = logging.getLogger("odradek.console")

REQUEST_S_MAX: Final = 8.0
ATTEMPT_S_MAX: Final = 600
ATTEMPTS_MAX: Final = 10_000
ATTEMPTS_PER_SECOND: Final = 5
# A token is renewed after half of its lifetime, but at least this often, which notices a user whom the provider has disabled.
RENEWAL_S_MAX: Final = 300
_ENDPOINTS: Final = ("authorization_endpoint", "token_endpoint", "jwks_uri", "end_session_endpoint", "revocation_endpoint")
_TEMPORARY: Final = ("temporarily_unavailable", "server_error", "slow_down", "too_many_requests")


class _Attempt(NamedTuple):
    secrets: Mapping[str, str]
    console_url: str
    next_url: str
    started_s: float


@final
@dataclass(slots=True)
class Grant:
    """One user's tokens. `claims` are those of the first ID token, and `console_url` is the console as that user's browser reaches it."""

    tokens: dict[str, Any] = field(repr=False)
    claims: Mapping[str, Any]
    console_url: str
    renewal_s: float

    @property
    def access_token(self) -> str:
        return str(self.tokens["access_token"])


@final
class _Client(StarletteOAuth2App):
    async def fetch_jwk_set(self, force: bool = False) -> Any:
        """Return only the usable keys, because Authlib rejects a whole set for one entry."""
        keys = SigningKeys(await super().fetch_jwk_set(force)).keys
        if not keys:
            raise ValueError("its JWKS has no usable signing key")
        return {"keys": [key.as_dict() for key in keys]}


@final
class Provider:
    """The methods raise Failure: with status 403 if the provider or a check rejects the user, and 502 if the provider fails."""

    def __init__(self, settings: OidcSettings, now_s: Callable[[], float] = time.monotonic) -> None:
        self._settings, self._now_s = settings, now_s
        self._attempts: dict[str, _Attempt] = {}
        self._rate = RequestRate(ATTEMPTS_PER_SECOND, burst_s=10)
        self._http: dict[str, Any] = {
            "verify": trusting_context(settings.ca),
            "trust_env": not is_loopback(urlsplit(settings.issuer).hostname or ""),
            "timeout": REQUEST_S_MAX,
        }
        self._client: Any = OAuth().register(
            "provider",
            client_cls=_Client,
            client_id=settings.client_id,
            client_secret=settings.client_secret,
            server_metadata_url=f"{settings.issuer.rstrip('/')}/.well-known/openid-configuration",
            authorize_params={"audience": settings.audience} if settings.audience else None,
            client_kwargs={"scope": settings.scope, "code_challenge_method": "S256", **self._http},
        )

    async def start(self, session_id: str, address: str, console_url: str, next_url: str) -> str:
        """Return the provider's URL at which the user authenticates."""
        if self._rate.wait_s(address, self._now_s()):
            raise Failure("Too many sign-ins", "Wait a moment and try again.", status=429)
        async with self._calling():
            created = await self._client.create_authorization_url(console_url + OIDC_CALLBACK)
        if len(self._attempts) >= ATTEMPTS_MAX:
            del self._attempts[next(iter(self._attempts))]
        self._attempts[session_id] = _Attempt(created, console_url, next_url, self._now_s())
        return str(created["url"])

    async def finish(self, session_id: str, query: Mapping[str, str]) -> tuple[Grant, str]:
        """Redeem the code with which the browser has returned. Returns the grant and the page to open."""
        attempt = self._attempts.get(session_id)
        if (
            attempt is None
            or not hmac.compare_digest(attempt.secrets["state"].encode(), query.get("state", "").encode())
            or self._now_s() - attempt.started_s > ATTEMPT_S_MAX
        ):
            raise Failure("Sign-in failed", "It has expired, or was not started in this browser. Sign in again.", status=403)
        del self._attempts[session_id]
        if "code" not in query:
            raise Failure("Sign-in failed", f"The provider reports: {query.get('error_description') or query.get('error')}", status=403)
        async with self._calling():
            # Authlib would otherwise keep a withdrawn key until a token names an unknown one.
            await self._client.fetch_jwk_set(force=True)
            callback, verifier = attempt.console_url + OIDC_CALLBACK, attempt.secrets["code_verifier"]
            tokens = dict(await self._client.fetch_access_token(callback, code=query["code"], code_verifier=verifier))
            audience = {"aud": {"essential": True, "value": self._settings.client_id}}
            claims = await self._client.parse_id_token(tokens, attempt.secrets["nonce"], audience)
            if claims is None or not tokens.get("access_token"):
                raise ValueError("its response lacks the ID token or the access token")
            return Grant(tokens, claims, attempt.console_url, self._renewal_s(tokens)), attempt.next_url

    async def renew(self, grant: Grant) -> None:
        """Refresh the tokens if that is due and possible. Calls must not overlap, because a refresh token may work only once."""
        if self._now_s() < grant.renewal_s or not grant.tokens.get("refresh_token"):
            return
        async with self._calling() as metadata, self._token_client() as client:
            # The keys come first, so that a failure to fetch them does not use up the refresh token.
            await self._client.fetch_jwk_set(force=True)
            tokens = dict(await client.refresh_token(metadata["token_endpoint"], refresh_token=grant.tokens["refresh_token"]))
            await self._client.parse_refreshed_id_token(tokens, grant.claims)
            grant.tokens, grant.renewal_s = grant.tokens | tokens, self._renewal_s(tokens)

    async def sign_out(self, grant: Grant) -> str | None:
        """Revoke the refresh token, and return the URL that ends the session at the provider, as far as it supports them."""
        # Only this process had the token, so a provider that is down does not prevent the sign-out.
        with suppress(Failure):
            async with self._calling() as metadata, self._token_client() as client:
                if metadata.get("revocation_endpoint") and (token := grant.tokens.get("refresh_token")):
                    await client.revoke_token(metadata["revocation_endpoint"], token, token_type_hint="refresh_token")
        async with self._calling() as metadata:
            if not metadata.get("end_session_endpoint"):
                return None
            return str((await self._client.create_logout_url(f"{grant.console_url}/", grant.tokens["id_token"]))["url"])

    def _token_client(self) -> AsyncOAuth2Client:
        return AsyncOAuth2Client(self._settings.client_id, self._settings.client_secret, **self._http)

    def _renewal_s(self, tokens: Mapping[str, Any]) -> float:
        return self._now_s() + min(float(tokens.get("expires_in") or 60) / 2, RENEWAL_S_MAX)

    @asynccontextmanager
    async def _calling(self) -> AsyncIterator[Mapping[str, Any]]:
        """Yield the provider's metadata, and convert the errors of the block."""
        try:
            async with asyncio.timeout(REQUEST_S_MAX):
                metadata = await self._client.load_server_metadata()
                for name in _ENDPOINTS:
                    if (url := metadata.get(name)) and not (url.startswith("http") and is_private(url)):
                        raise ValueError(f"its {name} does not use HTTPS")
                yield metadata
        except (AuthlibBaseError, JoseError) as error:
            raise Failure("Sign-in failed", str(error), status=502 if error.error in _TEMPORARY else 403) from error
        except (httpx2.HTTPError, OSError, ValueError, LookupError, RuntimeError) as error:
            reason = f"{self._settings.issuer}: {str(error) or 'no response in time'}"
            log.warning(
                "the OIDC provider failed",
                extra={
                    "reason": reason,
                    "help": "check oidc.issuer, its certificate and the network; sessions last while their tokens are valid",
                },
            )
            raise Failure("The identity provider failed", reason, status=502) from error
