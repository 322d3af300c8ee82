"""Listeners of a node that want TLS or a login, and its way to those of others. A node whose listeners want neither loads none of this."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import final

from odradek.base.clock import Clock
from odradek.broker.authentication.known_tokens import KnownTokens
from odradek.broker.authentication.login_rules import ListenerLogins
from odradek.broker.authentication.node_network import check_node_networks, node_networks
from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.authentication.sasl_gate import Doorkeeper
from odradek.broker.authentication.tls_contexts import TlsContexts, listener_context
from odradek.config.broker.listeners import listeners
from odradek.config.broker.security_support import is_security_name
from odradek.config.settings import Settings
from odradek.metadata.image import MetadataImage
from odradek.net.listener import FrameDispatcher
from odradek.net.network import Network
from odradek.net.readiness import Readiness


@final
class Entrance:
    """`settings_now` and `image_now` have the settings and the metadata as they are."""

    def __init__(
        self,
        settings_now: Callable[[], Settings],
        image_now: Callable[[], MetadataImage],
        clock: Clock,
        loop: asyncio.AbstractEventLoop,
        network: Network,
        readiness: Readiness,
    ) -> None:
        """Raises SettingError where what the listeners of others want is not set."""
        self.to_controllers, self.to_brokers = node_networks(network, readiness, settings_now, clock)
        self.tls_of = TlsContexts(settings_now, clock).terms_of
        self._settings = settings = settings_now()
        self._settings_now = settings_now
        self._clock = clock
        self._loop = loop
        self._logins = ListenerLogins(
            settings_now,
            lambda mechanism, user: image_now().scram.credential(mechanism, user),
            KnownTokens(settings, lambda: image_now().delegation_tokens.tokens).find,
            clock,
            lambda work: loop.run_in_executor(None, work),
            loop.call_later,
        )

    def check(self) -> None:
        """Raises SettingError for a login that cannot work."""
        for endpoint in listeners(self._settings):
            self._logins.rules_of(endpoint.name)

    def check_change(self, wanted: Settings) -> None:
        """Try what somebody wants to set while this node runs. Raises SettingError where it could not let clients in with it."""
        if _of_security(wanted) == _of_security(self._settings_now()):
            # A certificate that has gone bad meanwhile must not stand in the way of anything else.
            return
        for endpoint in listeners(wanted):
            if endpoint.security_protocol.has_tls:
                listener_context(wanted, endpoint.name)
            self._logins.check(wanted, endpoint.name)
        check_node_networks(wanted)

    def before(self, dispatcher: FrameDispatcher) -> FrameDispatcher:
        """A dispatcher in front of `dispatcher`, which sees no request before it is known who the client is."""
        return Doorkeeper(dispatcher, self._logins.rules_of, self._clock, self._loop.call_later)

    def own_client_settings(self) -> dict[str, str]:
        """How a process beside this node gets in.

        Raises:
            SettingError: a file cannot be used, or user and password are missing.
        """
        return own_client_settings(self._settings)


def _of_security(settings: Settings) -> dict[str, str]:
    return {name: text for name, text in settings.given.items() if is_security_name(name)}
