"""Decides how a listener validates OAUTHBEARER tokens.

Each setting is read with the mechanism prefix first, then with the listener prefix, then for the whole node. A listener accepts unsigned
tokens only if it has an `OAuthBearerLoginModule` entry under its mechanism prefix, as Apache Kafka requires, and none of its settings
suggests that signatures were meant to be checked.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, final
from urllib.parse import urlsplit

from odradek.base.clock import Clock
from odradek.base.errors import SettingError
from odradek.broker.authentication.sasl_gate import CallLater
from odradek.config.broker.own_settings import GROUPS_CLAIM_NAME
from odradek.config.broker.security_support import BROKER_JWT_VALIDATOR, SIGNED_TOKEN_HANDLERS, UNSIGNED_TOKEN_HANDLER
from odradek.config.broker.table import (
    SASL_JAAS_CONFIG,
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE,
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER,
    SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS,
    SASL_OAUTHBEARER_EXPECTED_AUDIENCE,
    SASL_OAUTHBEARER_EXPECTED_ISSUER,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS,
    SASL_OAUTHBEARER_JWKS_ENDPOINT_URL,
    SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS,
    SASL_OAUTHBEARER_SUB_CLAIM_NAME,
    SASL_SERVER_CALLBACK_HANDLER_CLASS,
)
from odradek.config.settings import LISTENER_PREFIX, Settings
from odradek.net.loopback import is_private
from odradek.security.jaas import parse_login_module
from odradek.security.sasl.bearer import BearerExchange, Claims, TokenRules, unsigned_claims
from odradek.security.sasl.exchange import Mechanism

log = logging.getLogger(__name__)

OAUTHBEARER: Final = "OAUTHBEARER"
LOGIN_MODULE: Final = "OAuthBearerLoginModule"


@final
class TokenValidators:
    """The OAUTHBEARER mechanisms of a node. Listeners with the same JWKS endpoint share its keys, which are fetched once."""

    __slots__ = ("_call_later", "_clock", "_in_background", "_verifiers", "_warned")

    def __init__(self, clock: Clock, in_background: Callable[[Callable[[], None]], object], call_later: CallLater | None = None) -> None:
        """Without `call_later`, keys are refreshed only when a client authenticates."""
        self._call_later = call_later
        self._clock = clock
        self._in_background = in_background
        self._verifiers: dict[tuple[str, int], Callable[[str], Claims]] = {}
        self._warned: set[str] = set()

    def mechanism(self, settings: Settings, listener_name: str) -> Mechanism:
        """Raises SettingError if the settings contradict each other or the keys cannot be fetched."""
        url = settings.of_listener(listener_name, SASL_OAUTHBEARER_JWKS_ENDPOINT_URL, OAUTHBEARER)
        handler = settings.of_listener(listener_name, SASL_SERVER_CALLBACK_HANDLER_CLASS, OAUTHBEARER)
        allows_any_audience = settings.of_listener(listener_name, SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE, OAUTHBEARER)
        allows_any_issuer = settings.of_listener(listener_name, SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER, OAUTHBEARER)
        rules = TokenRules(
            user_claim=settings.of_listener(listener_name, SASL_OAUTHBEARER_SUB_CLAIM_NAME, OAUTHBEARER),
            groups_claim=settings[GROUPS_CLAIM_NAME],
            issuer=settings.of_listener(listener_name, SASL_OAUTHBEARER_EXPECTED_ISSUER, OAUTHBEARER),
            audiences=frozenset(settings.of_listener(listener_name, SASL_OAUTHBEARER_EXPECTED_AUDIENCE, OAUTHBEARER)),
            clock_skew_ms=settings.of_listener(listener_name, SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS, OAUTHBEARER) * 1000,
            checks_audience=url is not None and not allows_any_audience,
        )
        if url is None:
            _check_unsigned_is_intended(settings, listener_name, handler, rules)
            if listener_name not in self._warned:
                self._warned.add(listener_name)
                log.warning(
                    "OAUTHBEARER accepts unsigned tokens",
                    extra={
                        "listener": listener_name,
                        "help": "any client can claim any identity; outside tests, set sasl.oauthbearer.jwks.endpoint.url",
                    },
                )
            return lambda: BearerExchange(unsigned_claims, rules)
        if handler == UNSIGNED_TOKEN_HANDLER:
            raise SettingError(
                f"Listener {listener_name} has both {SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name} and {handler}, which checks no signatures; "
                "remove one of them"
            )
        if rules.issuer is None and not allows_any_issuer:
            raise SettingError(
                f"Listener {listener_name} would accept the tokens of every issuer that shares its keys, such as a provider's other "
                f"tenants: set {SASL_OAUTHBEARER_EXPECTED_ISSUER.name} to the iss claim of your tokens. "
                f"If the keys belong to one issuer, you can set {SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER.name}=true instead"
            )
        if not rules.audiences and not allows_any_audience:
            self._report_missing_audience(settings, listener_name)
        verify = self._verifier(url, settings.of_listener(listener_name, SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS, OAUTHBEARER))
        self._report_unencrypted(listener_name, url)
        return lambda: BearerExchange(verify, rules)

    def _report_unencrypted(self, listener_name: str, url: str) -> None:
        """The warning omits the URL, which can contain credentials."""
        warning = f"{listener_name} {url}"
        if is_private(url) or urlsplit(url).scheme not in ("http", "ftp") or warning in self._warned:
            return
        self._warned.add(warning)
        log.warning(
            "the JWKS is fetched without TLS",
            extra={
                "listener": listener_name,
                "help": f"anyone on the network path can forge tokens; use https: or file: in {SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name}",
            },
        )

    def _report_missing_audience(self, settings: Settings, listener_name: str) -> None:
        """Warn that only tokens without an audience pass, or raise SettingError if the opt-out is explicitly false.

        Apache Kafka does not start in either case. A provider without audiences would then need the opt-out, which accepts more tokens.
        """
        expected, opt_out = SASL_OAUTHBEARER_EXPECTED_AUDIENCE, SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE
        listener_prefix = f"{LISTENER_PREFIX}{listener_name.lower()}."
        prefixes = ("", listener_prefix, f"{listener_prefix}oauthbearer.")
        if any(prefix + opt_out.name in settings.given for prefix in prefixes):
            raise SettingError(
                f"Listener {listener_name} has {opt_out.name}=false, but no {expected.name}; set that, or change false to true"
            )
        warning = f"{listener_name} {expected.name}"
        if warning not in self._warned:
            self._warned.add(warning)
            log.warning(
                "OAUTHBEARER has no expected value for a claim",
                extra={
                    "listener": listener_name,
                    "missing": expected.name,
                    "help": "set the missing setting; until then, the listener may accept tokens that were issued for another service",
                },
            )

    def _verifier(self, url: str, refresh_ms: int) -> Callable[[str], Claims]:
        # Imported here because it loads urllib, which nodes without signed tokens do not need.
        from odradek.broker.authentication.token_keys import TokenKeys

        if (url, refresh_ms) not in self._verifiers:
            keys = TokenKeys(url, refresh_ms, self._clock, self._in_background)
            if self._call_later is not None:
                keys.refresh_regularly(self._call_later)
            self._verifiers[url, refresh_ms] = keys.claims_of
        return self._verifiers[url, refresh_ms]


def _check_unsigned_is_intended(settings: Settings, listener_name: str, handler: str | None, rules: TokenRules) -> None:
    validator = settings.of_listener(listener_name, SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS, OAUTHBEARER)
    expects_signatures = (
        handler in SIGNED_TOKEN_HANDLERS or validator == BROKER_JWT_VALIDATOR or rules.issuer is not None or rules.audiences
    )
    prefix = f"{LISTENER_PREFIX}{listener_name.lower()}.oauthbearer."
    # An entry without this prefix was written for another mechanism or another listener. `login_options` has checked the syntax.
    entry = settings.given.get(f"{prefix}{SASL_JAAS_CONFIG.name}")
    if expects_signatures or not entry or parse_login_module(entry).name != LOGIN_MODULE:
        raise SettingError(
            f"Listener {listener_name} cannot verify OAUTHBEARER tokens: set {prefix}{SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name}. "
            f"To accept unsigned tokens in development, set {prefix}{SASL_JAAS_CONFIG.name}={LOGIN_MODULE} required; "
            "and no issuer, audience or validator"
        )
