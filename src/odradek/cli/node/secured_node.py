"""`odradek up --secure`: TLS, SASL and ACLs for clients and between nodes, without a configuration file.

`admin` and the nodes are super users. All other clients authenticate as SCRAM users or with a delegation token, and need ACLs. A node that
was secured once never falls back to plaintext while its `security_folder` exists: settings that conflict with it stop the start.
"""

from __future__ import annotations

import shlex
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NoReturn

from odradek.base.errors import SettingError
from odradek.base.path_checks import path_exists
from odradek.cli.node.machine_addresses import machine_addresses
from odradek.cli.node.security_folder import USER, SecurityFolder, complete_folder, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS, listeners, requires_authentication
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME, STANDARD_AUTHORIZER
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.security.cluster_secret import NODE_USER

LISTENER: Final = "SASL_SSL"
PLAIN_LISTENER: Final = "PLAINTEXT"
NODE_MECHANISM: Final = "PLAIN"
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
# `--secure` generates these settings, so the operator cannot set them too.
OWN_SETTINGS: Final = (
    "listener.security.protocol.map",
    "sasl.enabled.mechanisms",
    "ssl.keystore.location",
    "ssl.truststore.location",
    "security.inter.broker.protocol",
    "odradek.cluster.secret.folder",
)


def is_secured(properties: Mapping[str, str], data: Path, *, is_asked: bool) -> bool:
    """Whether `secured` applies: with `--secure`, and afterwards until the folder is removed or `properties` fully replace it."""
    folder = security_folder_of(data)
    was_secured = any(path_exists(path) for path in (folder.authority, folder.secrets, folder.node))
    return is_asked or (was_secured and not _has_own_security(properties))


def _has_own_security(properties: Mapping[str, str]) -> bool:
    """Whether `properties` set an authorizer, and require TLS and authentication on every listener."""
    try:
        settings = Settings.of(BROKER_SETTINGS, properties)
        is_closed = all(one.security_protocol.has_tls and requires_authentication(settings, one) for one in listeners(settings))
    except SettingError:
        return False
    return is_closed and bool(settings[AUTHORIZER_CLASS_NAME])


def _refuse_conflict(name: str, data: Path) -> NoReturn:
    folder = security_folder_of(data).directory
    raise CommandFailed(
        f"{name} conflicts with the settings that --secure generates",
        help_line=f"remove it. To configure security yourself, omit --secure, and either move {folder} away "
        "or set an authorizer, TLS and authentication for every listener (docs/security.md)",
        code=ExitCode.WRONG_USAGE,
    )


def secured(
    properties: Mapping[str, str], data: Path, host: str | None, advertised: HostAndPort | None = None, further_names: Sequence[str] = ()
) -> tuple[dict[str, str], SecurityFolder]:
    """Return `properties` with TLS, SASL and an authorizer added, and the security folder next to the `data` directory.

    `host`, `advertised` and `further_names` are the options of `up`. The certificate is valid for all of them.

    Raises:
        CommandFailed: a setting conflicts with the generated ones, or the folder cannot be used.
    """
    for name in OWN_SETTINGS:
        if name in properties:
            _refuse_conflict(name, data)
    if f"{PLAIN_LISTENER}://" not in properties["listeners"]:
        _refuse_conflict("listeners", data)
    folder = security_folder_of(data)
    names = reached_by(host, properties.get("advertised.listeners", ""))
    if advertised is not None and advertised.host not in names:
        names.append(advertised.host)
    known = complete_folder(folder, list(dict.fromkeys([*names, *further_names])))
    login = (
        f'PlainLoginModule required username="{NODE_USER}" password="{known.node_password}" '
        f'user_{NODE_USER}="{known.node_password}" user_{USER}="{known.user_password}";'
    )
    controllers = [name.strip() for name in properties.get("controller.listener.names", "").split(",") if name.strip()]
    super_users = [f"User:{USER}", f"User:{NODE_USER}", properties.get("super.users", "")]
    has_oauth = any(name.endswith("sasl.oauthbearer.jwks.endpoint.url") for name in properties)
    completed = {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "delegation.token.secret.key": known.token_secret,
        "odradek.sasl.plain.accepts.scram.users": "true",
        "odradek.ssl.renewal.authority": str(folder.authority),
        "odradek.cluster.secret.folder": str(folder.directory),
        **({f"listener.name.{LISTENER.lower()}.sasl.enabled.mechanisms": ",".join((*MECHANISMS, "OAUTHBEARER"))} if has_oauth else {}),
        **properties,
        **{name: _with_logins(properties[name]) for name in ("listeners", "advertised.listeners") if name in properties},
        "listener.security.protocol.map": ",".join(f"{name}:{LISTENER}" for name in (LISTENER, *controllers)),
        "security.inter.broker.protocol": LISTENER,
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "sasl.mechanism.inter.broker.protocol": NODE_MECHANISM,
        "sasl.mechanism.controller.protocol": NODE_MECHANISM,
        **{f"listener.name.{name.lower()}.plain.sasl.jaas.config": login for name in (LISTENER, *controllers)},
        "super.users": ";".join(filter(None, super_users)),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(folder.node),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(folder.certificate),
    }
    for name, text in properties.items():
        if name.startswith(("ssl.", "sasl.", "listener.name.")) and completed[name] != text:
            _refuse_conflict(name, data)
    return completed, folder


def check_folder_of_member(data: Path) -> None:
    """Check that a joining node has a copy of its cluster's security folder.

    Raises:
        CommandFailed: the folder is missing.
    """
    folder = security_folder_of(data)
    if not path_exists(folder.authority) or not path_exists(folder.secrets):
        raise CommandFailed(
            f"this node has no credentials for the cluster: {folder.directory} is missing",
            help_line="copy DATA.security/cluster.secret from another node, and pass it with --secret FILE",
        )


def how_clients_connect(folder: SecurityFolder, address: str) -> str:
    """The connection hint that `up` prints after the ready line."""
    return (
        f"Clients authenticate with {folder.properties}, for example: odradek context add secured -b {address} --config "
        f"{shlex.quote(str(folder.properties))} --use"
    )


def reached_by(host: str | None, advertised: str = "") -> list[str]:
    """The subject alternative names for the certificate of a node with this `host` and these `advertised` listeners."""
    names = ["localhost", "127.0.0.1", "::1"]
    if host in WILDCARD_HOSTS:
        # A single broker advertises the address that the client connected to.
        names += [socket.gethostname(), *machine_addresses()]
    elif host is not None:
        names.append(host)
    names += [entry.partition("://")[2].rpartition(":")[0] for entry in advertised.split(",")]
    return list(dict.fromkeys(bare for name in names if (bare := name.strip().strip("[]"))))


def _with_logins(text: str) -> str:
    return text.replace(f"{PLAIN_LISTENER}://", f"{LISTENER}://")
