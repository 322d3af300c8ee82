"""Builds each listener's SASL mechanisms from `sasl.enabled.mechanisms` and the settings of each mechanism."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.errors import Misuse, SettingError
from odradek.broker.authentication.login_modules import jaas_name, login_options
from odradek.broker.authentication.sasl_gate import CallLater, LoginRules
from odradek.broker.authentication.token_validation import OAUTHBEARER, TokenValidators
from odradek.config.broker.listeners import security_protocols
from odradek.config.broker.own_settings import CLUSTER_SECRET_FOLDER, PLAIN_ACCEPTS_SCRAM_USERS
from odradek.config.broker.table import (
    CONNECTION_FAILED_AUTHENTICATION_DELAY_MS,
    CONNECTIONS_MAX_REAUTH_MS,
    CONTROLLER_LISTENER_NAMES,
    SASL_ENABLED_MECHANISMS,
    SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES,
    SOCKET_REQUEST_MAX_BYTES,
)
from odradek.config.settings import Settings
from odradek.security.sasl.built_in_users import WithoutBuiltInUsers
from odradek.security.sasl.exchange import Mechanism
from odradek.security.sasl.plain import PlainExchange, VerifyRevocable, passwords_of
from odradek.security.sasl.scram import ScramExchange, TokenCredential
from odradek.security.sasl.scram_credential import DIGEST_BY_MECHANISM, ScramCredential
from odradek.security.sasl.stored_passwords import StoredPasswords

log = logging.getLogger(__name__)

PLAIN: Final = "PLAIN"
GSSAPI: Final = "GSSAPI"
SUPPORTED: Final = (PLAIN, *DIGEST_BY_MECHANISM, OAUTHBEARER, GSSAPI)
SECRET_SIZE: Final = 32

# Looks up the current SCRAM credential by mechanism and user.
FindCredential = Callable[[str, str], ScramCredential | None]
# Looks up a delegation token's credential by mechanism and token id.
FindToken = Callable[[str, str], TokenCredential | None]


@final
class ListenerLogins:
    """The SASL configuration of each listener. It is rebuilt when `settings_now` returns new settings."""

    __slots__ = (
        "_find_credential",
        "_find_token",
        "_rules_before",
        "_rules_by_listener",
        "_settings",
        "_settings_now",
        "_stored",
        "_validators",
        "_verify_revocable",
    )

    def __init__(
        self,
        settings_now: Callable[[], Settings],
        find_credential: FindCredential,
        find_token: FindToken,
        clock: Clock,
        in_background: Callable[[Callable[[], None]], object],
        call_later: CallLater,
        verify_revocable: VerifyRevocable | None = None,
    ) -> None:
        """`in_background` runs blocking work, such as fetching a JWKS."""
        self._validators = TokenValidators(clock, in_background, call_later)
        self._find_credential = find_credential
        self._find_token = find_token
        self._verify_revocable = verify_revocable
        # One thread bounds the CPU time that wrong passwords can take.
        hashing = ThreadPoolExecutor(1, thread_name_prefix="odradek-passwords")
        self._stored = StoredPasswords(find_credential, hashing, secrets.token_bytes(SECRET_SIZE))
        self._settings_now = settings_now
        self._settings: Settings | None = None
        self._rules_by_listener: dict[str, LoginRules | None] = {}
        # The last valid rules of each listener.
        self._rules_before: dict[str, LoginRules | None] = {}

    def rules_of(self, listener_name: str) -> LoginRules | None:
        """Return the listener's current rules, or None if it does not use SASL."""
        settings = self._settings_now()
        if settings is not self._settings:
            self._settings = settings
            self._rules_by_listener = {}
        if listener_name not in self._rules_by_listener:
            self._rules_by_listener[listener_name] = self._renewed(settings, listener_name)
        return self._rules_by_listener[listener_name]

    def check(self, settings: Settings, listener_name: str) -> None:
        """Raises SettingError if clients could not authenticate with `settings`."""
        self._rules(settings, listener_name)

    def _renewed(self, settings: Settings, listener_name: str) -> LoginRules | None:
        try:
            rules = self._rules(settings, listener_name)
        except SettingError as error:
            if listener_name not in self._rules_before:
                raise
            # The settings were validated, but possibly on another node, and a file may have been removed since.
            log.error(
                "new SASL settings are invalid; keeping the previous ones",
                extra={
                    "listener": listener_name,
                    "reason": str(error),
                    "help": "correct the dynamic settings; the previous ones apply only until the node restarts",
                },
            )
            return self._rules_before[listener_name]
        self._rules_before[listener_name] = rules
        return rules

    def _rules(self, settings: Settings, listener_name: str) -> LoginRules | None:
        """Raises SettingError if a mechanism is not supported, or its configuration is incomplete."""
        if not security_protocols(settings)[listener_name].has_sasl:
            return None
        names = [name.upper() for name in settings.of_listener(listener_name, SASL_ENABLED_MECHANISMS)]
        sessions = {name: settings.of_listener(listener_name, CONNECTIONS_MAX_REAUTH_MS, name) for name in names}
        return LoginRules(
            mechanisms={name: self._mechanism(settings, listener_name, name) for name in names},
            plain_passwords=passwords_of(login_options(settings, listener_name, PLAIN)) if PLAIN in names else {},
            session_ms_max={name: lifetime_ms for name, lifetime_ms in sessions.items() if lifetime_ms > 0},
            failure_delay_ms=settings[CONNECTION_FAILED_AUTHENTICATION_DELAY_MS],
            frame_size_max=settings[SOCKET_REQUEST_MAX_BYTES],
        )

    def _mechanism(self, settings: Settings, listener_name: str, name: str) -> Mechanism:
        if name not in SUPPORTED:
            raise SettingError(
                f"Invalid value {name} for configuration {SASL_ENABLED_MECHANISMS.name}: listener {listener_name} does not support it; "
                f"choose from {', '.join(SUPPORTED)}"
            )
        options = login_options(settings, listener_name, name)
        if name in DIGEST_BY_MECHANISM:
            secret = secrets.token_bytes(SECRET_SIZE)
            users, tokens = partial(self._find_credential, name), partial(self._find_token, name)
            return lambda: ScramExchange(name, users, secrets.token_urlsafe(SECRET_SIZE), secret, tokens)
        if name == OAUTHBEARER:
            return _external(settings, self._validators.mechanism(settings, listener_name))
        if name == GSSAPI:
            return _external(settings, _kerberos(settings, listener_name, options))
        passwords = passwords_of(options)
        has_scram_users = settings[PLAIN_ACCEPTS_SCRAM_USERS] and _is_for_clients_with_tls(settings, listener_name)
        if not passwords and not has_scram_users:
            raise SettingError(
                f"PLAIN has no users on listener {listener_name}: give each user a password with "
                f'{jaas_name(listener_name, name)}=PlainLoginModule required user_anna="...";'
            )
        stored = self._stored if has_scram_users else None
        return partial(PlainExchange, passwords, stored, self._verify_revocable, partial(self._plain_passwords, listener_name))

    def _plain_passwords(self, listener_name: str) -> Mapping[str, str]:
        rules = self.rules_of(listener_name)
        return {} if rules is None else rules.plain_passwords


def _external(settings: Settings, mechanism: Mechanism) -> Mechanism:
    """Restrict a mechanism whose user names come from an outside system. Only a cluster with a cluster secret has built-in users."""
    if not settings[CLUSTER_SECRET_FOLDER]:
        return mechanism
    return lambda: WithoutBuiltInUsers(mechanism())


def _is_for_clients_with_tls(settings: Settings, listener_name: str) -> bool:
    return security_protocols(settings)[listener_name].has_tls and listener_name not in settings[CONTROLLER_LISTENER_NAMES]


def _kerberos(settings: Settings, listener_name: str, options: Mapping[str, str]) -> Mechanism:
    # Imported here because few nodes use Kerberos.
    from odradek.net.kerberos import KerberosService, Keytab, default_realm
    from odradek.security.kerberos_names import LocalNames
    from odradek.security.sasl.kerberos import KerberosExchange

    try:
        service, realm = KerberosService(Keytab.named_in(options)), default_realm()
    except Misuse as error:
        raise SettingError(
            f"GSSAPI cannot be used on listener {listener_name}: {error}. Specify a keytab in {jaas_name(listener_name, GSSAPI)}, as in: "
            'Krb5LoginModule required useKeyTab=true keyTab="..." principal="kafka/HOST@REALM";'
        ) from error
    try:
        names = LocalNames(settings.of_listener(listener_name, SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES), realm)
    except Misuse as error:
        raise SettingError(f"Invalid value for configuration {SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES.name}: {error}") from error
    return lambda: KerberosExchange(service.begin, names)
