"""What a node exposes: listeners that other machines can reach without authenticating, and files that other users can read."""

from __future__ import annotations

import os
import stat
from ipaddress import ip_address

from odradek.cli.node.machine_addresses import is_local_only
from odradek.config.broker.listeners import LOCALHOST, WILDCARD_HOSTS, listeners, requires_authentication
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback


def exposure_notice(settings: Settings) -> str | None:
    """The warning, or None if every listener is local or requires authentication."""
    open_listeners = [
        endpoint for endpoint in listeners(settings) if _is_far_reaching(endpoint.host) and not requires_authentication(settings, endpoint)
    ]
    if not open_listeners:
        return None
    endpoint = open_listeners[0]
    where = f"port {endpoint.port} of {endpoint.host or 'this machine'}"
    return (
        f"anyone who can reach {where} can read, write and delete all data: listener {endpoint.name} requires no authentication. "
        "`odradek up --secure` creates a user and a certificate; see docs/security.md"
    )


def loopback_name_notice(host: str | None) -> str | None:
    """The warning for a `--host` that looks reachable from other machines but resolves to loopback, or None."""
    if host is None or is_loopback(host.strip("[]")) or not is_local_only(host):
        return None
    return f"other machines cannot reach this node: {host} resolves to a loopback address here. Correct /etc/hosts, or pass an IP address"


def new_cluster_notice(host: str | None) -> str | None:
    """The warning for a machine that has created a cluster without `--join`, or None if it cannot have had peers at this `--host`."""
    if host is None or host in WILDCARD_HOSTS or is_loopback(host.strip("[]")):
        return None
    return "this machine has created a new cluster. If it replaces a member of another, stop it, empty its data directory, and add --join"


def make_new_files_private(settings: Settings, *, keeps_group: bool = False) -> None:
    """Restrict this process's umask if the node has authentication or ACLs, which a reader of its files would bypass."""
    if settings[AUTHORIZER_CLASS_NAME] or any(requires_authentication(settings, one) for one in listeners(settings)):
        private = stat.S_IRWXG | stat.S_IRWXO
        os.umask(os.umask(private) | (stat.S_IRWXO if keeps_group else private))


def _is_far_reaching(host: str) -> bool:
    """Whether other machines may be able to reach a listener on `host`."""
    if host.lower() == LOCALHOST:
        return False
    try:
        return not ip_address(host).is_loopback
    except ValueError:
        # The host is a wildcard or a name, and names rarely resolve to loopback.
        return True
