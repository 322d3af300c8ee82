"""`odradek up --secure`: nodes that speak TLS and want a login, from clients and from each other, without a configuration file.

Whoever logs in as `admin`, or as a node, may do everything; all others are users that the cluster keeps (SCRAM), or bearers of delegation
tokens, and may do what access control lists allow. `security_folder` has the files.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.cli.node.security_folder import USER, SecurityFolder, complete_folder, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER

LISTENER: Final = "SASL_SSL"
PLAIN_LISTENER: Final = "PLAINTEXT"
NODE_USER: Final = "node"
NODE_MECHANISM: Final = "PLAIN"
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
# What the options would have to agree on with `--secure`.
OWN_SETTINGS: Final = (
    "listener.security.protocol.map",
    "sasl.enabled.mechanisms",
    "ssl.keystore.location",
    "security.inter.broker.protocol",
)


def is_secured(properties: Mapping[str, str], data: Path, *, is_asked: bool) -> bool:
    """Whether a node has logins: `--secure` asks for them, and holds until the folder is taken away or the settings have others."""
    return is_asked or (security_folder_of(data).authority.exists() and _is_open(properties))


def _is_open(properties: Mapping[str, str]) -> bool:
    return not any(name in properties for name in OWN_SETTINGS) and f"{PLAIN_LISTENER}://" in properties["listeners"]


def secured(properties: Mapping[str, str], data: Path, host: str | None) -> tuple[dict[str, str], SecurityFolder]:
    """`properties` of a node with logins, and where clients find theirs. `data` is the directory that the folder with them stands beside.

    Raises:
        CommandFailed: the settings are secured in another way already, or the folder cannot be used.
    """
    if not _is_open(properties):
        what = next((name for name in OWN_SETTINGS if name in properties), "listeners")
        raise CommandFailed(f"--secure makes the settings of the listeners itself, and {what} is set", code=ExitCode.WRONG_USAGE)
    folder = security_folder_of(data)
    known = complete_folder(folder, reached_by(host, properties.get("advertised.listeners", "")))
    login = (
        f'PlainLoginModule required username="{NODE_USER}" password="{known.node_password}" '
        f'user_{NODE_USER}="{known.node_password}" user_{USER}="{known.user_password}";'
    )
    controllers = [name.strip() for name in properties["controller.listener.names"].split(",")]
    super_users = [f"User:{USER}", f"User:{NODE_USER}", properties.get("super.users", "")]
    return {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "delegation.token.secret.key": known.token_secret,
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
    }, folder


def check_folder_of_member(data: Path) -> None:
    """A node that joins has the folder of its cluster already.

    Raises:
        CommandFailed: it has not.
    """
    folder = security_folder_of(data)
    if not folder.authority.exists() or not folder.secrets.exists():
        raise CommandFailed(
            f"this node has nothing yet with which the nodes of the cluster would let it in: {folder.directory} is missing",
            help_line=f"copy that folder from one of them, as in: scp -r OTHER:DATA.security {folder.directory}",
        )


def how_clients_connect(folder: SecurityFolder, address: str) -> str:
    """What `up` prints beside the address."""
    return f"Clients log in with {folder.properties}, as in: odradek context add secured -b {address} --config {folder.properties} --use"


def reached_by(host: str | None, advertised: str = "") -> list[str]:
    """The names that stand in the certificate of a node that listens on `host`, and says `advertised` to clients."""
    names = ["localhost", "127.0.0.1", "::1"]
    if host is not None:
        names.append(socket.gethostname() if host in WILDCARD_HOSTS else host)
    names += [entry.partition("://")[2].rpartition(":")[0] for entry in advertised.split(",")]
    return list(dict.fromkeys(bare for name in names if (bare := name.strip().strip("[]"))))


def _with_logins(listeners: str) -> str:
    return listeners.replace(f"{PLAIN_LISTENER}://", f"{LISTENER}://")
