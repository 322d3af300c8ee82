"""Decides the arguments and credentials of the servers that `odradek up` runs alongside its nodes.

The registry, Connect and SQL act with a node's credentials, so on a secured node their callers must authenticate. Users of the console and
the REST proxy authenticate to the cluster themselves. A server that takes passwords listens beyond loopback only with TLS, and the REST
proxy never does.
"""

from __future__ import annotations

import argparse
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.loopback import dialable
from odradek.cli.node.client_listener import HOST_DEFAULT
from odradek.cli.node.companion_choice import CONNECT, CONSOLE, REGISTRY, REST, SQL, ServerKind, chosen_ports
from odradek.cli.node.exposure import requires_authentication
from odradek.cli.node.free_ports import free_server_port
from odradek.cli.node.security_folder import USER, SecurityFolder, read_user_password
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS, broker_listeners
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem

SQL_STATE_SUFFIX: Final = ".sql"
_PUBLIC_CLIENT_SETTINGS: Final = (
    "security.protocol",
    "sasl.mechanism",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.endpoint.identification.algorithm",
)


@final
@dataclass(frozen=True, slots=True)
class ServerPlan:
    """`words` are arguments of the server's command. `client_settings` has secrets, which must not become arguments."""

    kind: ServerKind
    words: list[str]
    client_settings: dict[str, str] = field(repr=False)


def plan_servers(options: argparse.Namespace, settings: Settings, logins: SecurityFolder | None, data: Path) -> list[ServerPlan]:
    """Plan the servers that the options request next to a formatted node. `logins` is the folder of `--secure`.

    Raises:
        CommandFailed: the node restricts access, and a server would not.
    """
    ports = chosen_ports(options)
    if not ports:
        return []
    login = own_client_settings(settings)
    users = options.users or (None if logins is None else logins.users)
    _check_access(ports, settings, login, has_users=users is not None)
    plans = []
    taken = {*ports.values(), options.postgres_port, options.port}
    urls: dict[ServerKind, str] = {}
    for kind, port in ports.items():
        tls = None if kind is CONNECT else logins
        takes_passwords = users is not None or "sasl.mechanism" in login
        host = HOST_DEFAULT if kind is REST or (takes_passwords and tls is None) else options.host or HOST_DEFAULT
        if port == 0 and ports.keys() & {SQL, CONSOLE, REST}:
            # Other servers need this one's URL before it starts, and the URL must survive a restart.
            port = free_server_port(host, taken)
            taken.add(port)
        words = ["--host", host, "--port", str(port), "--log-format", options.log_format]
        words += [word for level in options.log_level for word in ("--log-level", level)]
        if tls is not None:
            words += ["--tls-certificate", str(tls.node), "--tls-key", str(tls.node)]
            words += [] if kind is REST and REGISTRY not in ports else ["--tls-ca", str(tls.certificate)]
        if users is not None and kind not in (CONSOLE, REST):
            words += ["--users", str(users)]
        if kind in (SQL, CONSOLE):
            words += [word for other, url in urls.items() for word in (f"--{other.name}", url)]
        client_settings = {name: one for name, one in login.items() if kind not in (CONSOLE, REST) or name in _PUBLIC_CLIENT_SETTINGS}
        if kind is SQL:
            words += ["--state-dir", str(_state_directory(data, settings))]
            if options.postgres_port is not None:
                postgres_port = options.postgres_port or free_server_port(host, taken)
                taken.add(postgres_port)
                words += ["--postgres-port", str(postgres_port)]
            client_settings |= {} if logins is None else _service_settings(logins, has_own_users=options.users is not None)
        elif kind is CONSOLE:
            words += _console_access(host, is_open=not takes_passwords)
            words += [word for url in options.streams for word in ("--streams", url)]
        elif kind is REST:
            words += [] if options.is_rest_port_named else ["--or-free-port"]
            if REGISTRY in urls:
                words += ["--registry", urls[REGISTRY]]
                client_settings |= {"schema.registry.url": urls[REGISTRY], **_registry_login("", options, logins)}
        urls[kind] = _url(host, port, tls)
        plans.append(ServerPlan(kind, words, client_settings))
    return plans


def registry_properties(options: argparse.Namespace, given: Mapping[str, str], logins: SecurityFolder | None) -> dict[str, str]:
    """The defaults with which a node validates schema ids against the registry of `up`. Replaces a registry port of 0 in `options`."""
    ports = chosen_ports(options)
    if REGISTRY not in ports or "confluent.schema.registry.url" in given:
        return {}
    host = HOST_DEFAULT if options.users is not None and logins is None else options.host or HOST_DEFAULT
    options.registry_port = ports[REGISTRY] or free_server_port(host, {*ports.values(), options.postgres_port, options.port})
    trust = {} if logins is None else {"confluent.ssl.truststore.location": str(logins.certificate)}
    return {
        "confluent.schema.registry.url": _url(host, options.registry_port, logins),
        **trust,
        **_registry_login("confluent.", options, logins),
    }


def _registry_login(prefix: str, options: argparse.Namespace, logins: SecurityFolder | None) -> dict[str, str]:
    if logins is None or options.users is not None:
        return {}
    return {f"{prefix}basic.auth.user.info": f"{USER}:{read_user_password(logins)}"}


def _url(host: str, port: int, tls: SecurityFolder | None) -> str:
    return f"{'http' if tls is None else 'https'}://{dialable(host.strip('[]'))}:{port}"


def _check_access(ports: Mapping[ServerKind, int], settings: Settings, login: Mapping[str, str], *, has_users: bool) -> None:
    if not settings[AUTHORIZER_CLASS_NAME] and not any(requires_authentication(settings, one) for one in broker_listeners(settings)):
        return
    if ports.keys() & {REGISTRY, CONNECT, SQL} and not has_users:
        raise CommandFailed(
            "--registry, --connect and --sql need --users on a node with authentication or ACLs",
            help_line="they act with the node's own permissions, so their callers must authenticate: pass --users FILE (docs/security.md)",
            code=ExitCode.WRONG_USAGE,
        )
    if (kind := next((one for one in (CONSOLE, REST) if one in ports), None)) and "sasl.mechanism" not in login:
        raise CommandFailed(
            f"--{kind.name} needs SASL on the inter-broker listener of a node with authentication or ACLs",
            help_line=f"its users would not have to sign in: run `odradek {kind.command}` separately, against a SASL listener",
            code=ExitCode.WRONG_USAGE,
        )


def _console_access(host: str, *, is_open: bool) -> list[str]:
    """The console is as reachable as the node. `up` has already warned if that exposes a node without authentication."""
    if is_loopback(host):
        return []
    return ["--allowed-host", socket.gethostname() if host in WILDCARD_HOSTS else host, *(["--allow-anonymous"] if is_open else [])]


def _service_settings(logins: SecurityFolder, *, has_own_users: bool) -> dict[str, str]:
    """How the SQL server reaches a secured registry and Connect worker. The passwords of the operator's own users are not known."""
    found = {"ksql.schema.registry.ssl.truststore.location": str(logins.certificate)}
    if not has_own_users:
        for service in ("schema.registry", "connect"):
            found[f"ksql.{service}.basic.auth.user.info"] = f"{USER}:{read_user_password(logins)}"
    return found


def _state_directory(data: Path, settings: Settings) -> Path:
    """A directory next to the data. It is named after the cluster, so that a new cluster never restores the old one's state."""
    meta = read_meta_properties(RealFileSystem(), metadata_log_directory(settings))
    return data.with_name(data.name + SQL_STATE_SUFFIX) / ("" if meta is None else meta.cluster_id.replace("/", "_"))
