"""`odradek up --advertise`: gives clients an address that differs from the one at which the node listens, as behind NAT.

The client port becomes the listener `ADVERTISED`. The node's usual listener moves `INTERNAL_PORT_DISTANCE` higher, and keeps its name and
its role as the inter-broker listener. So nodes with and without the option replicate from each other, and can adopt it one at a time.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.broker.loopback import dialable
from odradek.cli.node.properties import controller_host
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import ADVERTISED_LISTENER, WILDCARD_HOSTS, advertised_listeners, broker_listeners, security_protocols
from odradek.config.broker.network_settings import (
    ADVERTISED_LISTENERS,
    INTER_BROKER_LISTENER_NAME,
    LISTENER_SECURITY_PROTOCOL_MAP,
    LISTENERS,
)
from odradek.config.broker.quorum_addresses import HostAndPort, parse_host_and_port
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.supervisor.client_listener import bracketed
from odradek.supervisor.node_defaults import PORT_MAX, internal_port

# In an advertised listener, this port stands for the one on which the node listens.
SAME_PORT: Final = 0
_GENERATED_SETTINGS: Final = (LISTENERS.name, ADVERTISED_LISTENERS.name, INTER_BROKER_LISTENER_NAME.name)


def advertised_address(text: str) -> HostAndPort:
    """Parse the argument of `--advertise`, for argparse.

    Raises:
        argparse.ArgumentTypeError: it is not HOST or HOST:PORT.
    """
    is_bare_ipv6 = text.count(":") > 1 and not text.startswith("[")
    has_port = ":" in text and not is_bare_ipv6 and not text.endswith("]")
    address = parse_host_and_port(text if has_port else f"{bracketed(text)}:{SAME_PORT}")
    if address is None or "://" in text or (has_port and address.port == SAME_PORT):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST or HOST:PORT")
    if address.host in WILDCARD_HOSTS:
        raise argparse.ArgumentTypeError(f"clients cannot connect to {text!r}; specify the name or address that they use")
    return address


def certificate_name(text: str) -> str:
    """Parse the argument of `--certificate-name`, for argparse. A certificate has no ports."""
    host = advertised_address(text).host
    if not host.isascii():
        raise argparse.ArgumentTypeError(f"write {text!r} in its ASCII form, which starts with xn--")
    return host


def reject_certificate_names(options: argparse.Namespace) -> None:
    """Call it for a node whose certificate `up` does not generate. Raises CommandFailed."""
    if options.certificate_name:
        raise CommandFailed("--certificate-name applies only to the certificate that --secure generates", code=ExitCode.WRONG_USAGE)


def check_advertise(options: argparse.Namespace, given: Mapping[str, str]) -> None:
    """Raises CommandFailed if `--advertise` conflicts with the user's settings, or its ports are out of range."""
    if options.advertise is None:
        return
    for name in _GENERATED_SETTINGS:
        if name in given:
            raise CommandFailed(
                f"{name} conflicts with the listeners that --advertise generates",
                help_line="remove it, and use --host and --port; or omit --advertise, and configure both listeners yourself",
                code=ExitCode.WRONG_USAGE,
            )
    if options.advertise.port + options.nodes - 1 > PORT_MAX:
        what = f"{options.nodes} nodes advertise consecutive ports from {options.advertise.port}, but the highest port is {PORT_MAX}"
        raise CommandFailed(what, code=ExitCode.WRONG_USAGE)


def advertise_notice(options: argparse.Namespace) -> str | None:
    """The warning for a node that advertises a remote address but listens on loopback by default, or None."""
    if options.advertise is None or options.host is not None or is_loopback(options.advertise.host):
        return None
    return "this node listens only on loopback, so only a tunnel or a local proxy can forward --advertise to it: add --host"


def with_advertised(properties: Mapping[str, str], advertised: HostAndPort | None, host: str | None, position: int = 0) -> dict[str, str]:
    """`properties` with a listener for the clients of `advertised`. `position` is the node's index on its machine.

    `properties` must already have their security settings, which both listeners then share.
    """
    if advertised is None:
        return dict(properties)
    settings = Settings.of(BROKER_SETTINGS, properties)
    (usual,) = broker_listeners(settings)
    internal_host = controller_host(host).strip("[]")
    internal = HostAndPort(internal_host, internal_port(usual.port))
    public = HostAndPort(advertised.host, SAME_PORT if advertised.port == SAME_PORT else advertised.port + position)
    controllers = [entry for entry in settings[LISTENERS] if not entry.upper().startswith(f"{usual.name}://")]
    protocols = security_protocols(settings) | {ADVERTISED_LISTENER: usual.security_protocol}
    # The first listener identifies the broker's machine, and several machines can share one public host.
    all_listeners = [f"{usual.name}://{internal}", f"{ADVERTISED_LISTENER}://{HostAndPort(usual.host, usual.port)}", *controllers]
    return {
        **_for_advertised_listener(properties, usual.name),
        **properties,
        LISTENERS.name: ",".join(all_listeners),
        ADVERTISED_LISTENERS.name: f"{usual.name}://{dialable(internal.host)}:{internal.port},{ADVERTISED_LISTENER}://{public}",
        LISTENER_SECURITY_PROTOCOL_MAP.name: ",".join(f"{name}:{protocol.name}" for name, protocol in protocols.items()),
    }


def _for_advertised_listener(properties: Mapping[str, str], usual_name: str) -> dict[str, str]:
    """Copies of the settings that have the usual listener's prefix."""
    usual_prefix = f"listener.name.{usual_name.lower()}."
    prefix = f"listener.name.{ADVERTISED_LISTENER.lower()}."
    return {prefix + name.removeprefix(usual_prefix): text for name, text in properties.items() if name.startswith(usual_prefix)}


def has_advertised_listener(settings: Settings) -> bool:
    return [endpoint.name for endpoint in broker_listeners(settings)][1:] == [ADVERTISED_LISTENER]


def public_and_internal(settings: Settings, bound_addresses: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    """Divide the addresses that a ready node reports into those for clients and the internal one, which only `--advertise` has."""
    if not has_advertised_listener(settings):
        return bound_addresses, ()
    internal, bound = bound_addresses
    public = next((endpoint for endpoint in advertised_listeners(settings) if endpoint.name == ADVERTISED_LISTENER), None)
    if public is None:
        return bound_addresses, ()
    port = public.port or int(bound.rpartition(":")[2])
    return [str(HostAndPort(public.host, port))], [internal]
