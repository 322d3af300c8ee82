"""Builds what a start would build for TLS and SASL, without a node, to report every error (`odradek start --check`)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.base.clock import Clock
from odradek.base.errors import SettingError
from odradek.broker.authentication.credential_watch import CredentialWatch
from odradek.broker.authentication.login_rules import ListenerLogins
from odradek.broker.authentication.node_network import check_node_networks
from odradek.broker.authentication.tls_contexts import TlsContexts
from odradek.config.broker.listeners import listeners
from odradek.config.settings import Settings


def security_problems(settings: Settings, clock: Clock) -> list[str]:
    """Return the errors in the stores, JAAS entries, keytabs and mapping rules. Like a start, this fetches the keys at a JWKS URL."""
    contexts = TlsContexts(lambda: settings, clock)
    logins = ListenerLogins(lambda: settings, _nothing, _nothing, clock, _nothing, _nothing)
    steps: list[Callable[[], object]] = []
    for endpoint in listeners(settings):
        steps += [partial(contexts.terms_of, endpoint), partial(logins.check, settings, endpoint.name)]
    steps.append(partial(check_node_networks, settings))
    steps.append(partial(CredentialWatch, settings, [], clock))
    problems = []
    for step in steps:
        try:
            step()
        except SettingError as error:
            problems.append(str(error))
    # Listeners often share a store.
    return list(dict.fromkeys(problems))


def _nothing(*arguments: object) -> None:
    """No client authenticates during the check, so there are no credentials to find and no keys to refresh."""
