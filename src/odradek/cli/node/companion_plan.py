"""Decides the arguments and credentials of the servers that `odradek up` runs alongside its nodes.

The registry, Connect and SQL act with a node's credentials, so on a secured node their callers must authenticate. Users of the console and
the REST proxy authenticate to the cluster themselves. A server that takes passwords listens beyond loopback only with TLS, and the REST
proxy never does. The PostgreSQL port does so only if `--postgres-port` names it.
"""

from __future__ import annotations

import argparse
import logging
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.base.path_checks import path_exists
from odradek.broker.authentication.own_clients import own_client_settings
from odradek.broker.loopback import dialable
from odradek.cli.node.companion_choice import chosen_ports, default_postgres_port
from odradek.cli.node.security_folder import USER, SecurityFolder, read_node_password, read_user_password
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import WILDCARD_HOSTS, broker_listeners, requires_authentication
from odradek.config.broker.own_settings import AUDIT_FILE, AUDIT_TOPIC, SUPER_USERS
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.security.cluster_secret import NODE_USER
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.client_listener import HOST_DEFAULT
from odradek.supervisor.free_ports import free_server_port
from odradek.supervisor.server_kinds import CONNECT, CONSOLE, REGISTRY, REST, SQL, ServerKind
from odradek.supervisor.servers import ServerPlan

log = logging.getLogger("odradek.cli")

SQL_STATE_SUFFIX: Final = ".sql"
_PUBLIC_CLIENT_SETTINGS: Final = (
    "security.protocol",
    "sasl.mechanism",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.endpoint.identification.algorithm",
)


def plan_servers(options: argparse.Namespace, settings: Settings, logins: SecurityFolder | None, data: Path) -> list[ServerPlan]:
    """Plan the servers that the options request next to a formatted node. `logins` is the folder of `--secure`.

    Raises:
        CommandFailed: the node restricts access, and a server would not.
    """
    ports = chosen_ports(options)
    if not ports:
        return []
    login = own_client_settings(settings)
    has_acls = _has_acls(options, logins)
    access = _access_words(options, settings, logins)
    _check_access(ports, settings, login, has_users=bool(access))
    if has_acls:
        _check_acls(settings, login, logins)
    # Connect has always served plain HTTP on loopback, and programs rely on that.
    is_connect_exposed = has_acls and not is_loopback(options.host or HOST_DEFAULT)
    plans = []
    taken: set[int | None] = {*ports.values(), options.postgres_port, options.port}
    urls: dict[ServerKind, str] = {}
    for kind, port in ports.items():
        tls = None if kind is CONNECT and not is_connect_exposed else logins
        takes_passwords = bool(access) or "sasl.mechanism" in login
        host = HOST_DEFAULT if kind is REST or (takes_passwords and tls is None) else options.host or HOST_DEFAULT
        if port == 0 and (options.apply or ports.keys() & {SQL, CONSOLE, REST}):
            # Other servers need this one's URL before it starts, and the URL must survive a restart.
            port = free_server_port(host, taken)
            taken.add(port)
        words = ["--host", host, "--port", str(port), "--log-format", options.log_format]
        words += [word for level in options.log_level for word in ("--log-level", level)]
        if tls is not None:
            words += ["--tls-certificate", str(tls.node), "--tls-key", str(tls.node)]
            words += [] if kind is REST and REGISTRY not in ports else ["--tls-ca", str(tls.certificate)]
        words += [word for name in _allowed_hosts(options) for word in ("--allowed-host", name)]
        words += [*([] if kind in (CONSOLE, REST) else access), *_audit_words(settings)]
        if kind in (SQL, REST) and options.allow_origin:
            words += ["--set", f"access.control.allow.origin={','.join(options.allow_origin)}"]
        if kind in (SQL, CONSOLE):
            words += [word for other, url in urls.items() for word in (f"--{other.name}", url)]
        client_settings = _public_settings(login, has_audit_topic=bool(settings[AUDIT_TOPIC])) if kind in (CONSOLE, REST) else dict(login)
        if kind is SQL:
            words += ["--state-dir", str(_state_directory(data, settings))]
            words += _postgres_words(options, host, taken)
            client_settings |= _sql_settings(options, logins, login, is_connect_exposed=is_connect_exposed)
        elif kind is CONNECT and has_acls and REGISTRY in urls:
            client_settings |= {"schema.registry.url": urls[REGISTRY], **_registry_as_node("", logins, login)}
        elif kind is CONNECT and not access and ports.get(REGISTRY):
            client_settings["schema.registry.url"] = urls[REGISTRY]
        elif kind is CONSOLE:
            words += _console_access(host, is_open=not takes_passwords)
            words += [word for url in options.streams for word in ("--streams", url)]
        elif kind is REST:
            words += [] if options.is_rest_port_named else ["--or-free-port"]
            if REGISTRY in urls:
                words += ["--registry", urls[REGISTRY]]
                client_settings |= {"schema.registry.url": urls[REGISTRY], **({} if has_acls else _registry_login("", options, logins))}
        urls[kind] = _url(host, port, tls)
        plans.append(ServerPlan(kind, words, client_settings, urls[kind]))
    return plans


def registry_properties(options: argparse.Namespace, given: Mapping[str, str], logins: SecurityFolder | None) -> dict[str, str]:
    """The defaults that give schema validation and Iceberg tables the registry of `up`. Replaces a registry port of 0 in `options`."""
    ports = chosen_ports(options)
    if REGISTRY not in ports or "confluent.schema.registry.url" in given:
        return {}
    host = HOST_DEFAULT if (options.users is not None or options.kafka_acls) and logins is None else options.host or HOST_DEFAULT
    options.registry_port = ports[REGISTRY] or free_server_port(host, {*ports.values(), options.postgres_port, options.port})
    url = _url(host, options.registry_port, logins)
    found = {"confluent.schema.registry.url": url, **_trust("confluent.", logins), **_registry_login("confluent.", options, logins)}
    requires_credentials = options.users is not None or options.kafka_acls
    if not requires_credentials or "confluent.basic.auth.user.info" in found | dict(given):
        found["odradek.iceberg.registry"] = url
    return found


def _allowed_hosts(options: argparse.Namespace) -> list[str]:
    """Users reach the servers by the name that the node advertises."""
    if options.advertise is None or is_loopback(options.advertise.host):
        return list(options.allowed_host)
    return [*options.allowed_host, options.advertise.host]


def _postgres_words(options: argparse.Namespace, host: str, taken: set[int | None]) -> list[str]:
    """The arguments for the PostgreSQL port of a SQL server on `host`. Adds the port to `taken`."""
    if options.postgres_port is not None:
        port = options.postgres_port or free_server_port(host, taken)
        taken.add(port)
        return ["--postgres-port", str(port)]
    if not options.all:
        return []
    # The user did not name this port, so it must neither expose the server nor prevent its start.
    loopback = host if is_loopback(host) else HOST_DEFAULT
    if 0 in (options.port, options.sql_port):
        port = free_server_port(loopback, taken)
    else:
        port = default_postgres_port(loopback.strip("[]"), taken)
    taken.add(port)
    return ["--postgres-host", loopback, "--postgres-port", str(port), "--or-free-postgres-port"]


def _registry_login(prefix: str, options: argparse.Namespace, logins: SecurityFolder | None) -> dict[str, str]:
    if logins is None or options.users is not None:
        return {}
    user = f"{NODE_USER}:{read_node_password(logins)}" if _has_acls(options, logins) else f"{USER}:{read_user_password(logins)}"
    return {f"{prefix}basic.auth.user.info": user}


def _has_acls(options: argparse.Namespace, logins: SecurityFolder | None) -> bool:
    return bool(options.kafka_acls) or (logins is not None and options.users is None and not path_exists(logins.users))


def _access_words(options: argparse.Namespace, settings: Settings, logins: SecurityFolder | None) -> list[str]:
    if _has_acls(options, logins):
        return ["--kafka-acls", "--super-users", settings[SUPER_USERS]]
    users = options.users or (None if logins is None else logins.users)
    return [] if users is None else ["--users", str(users)]


def _public_settings(login: Mapping[str, str], *, has_audit_topic: bool) -> dict[str, str]:
    """The console and the REST proxy use the node's SASL credentials only to write the audit topic."""
    return {name: one for name, one in login.items() if name in _PUBLIC_CLIENT_SETTINGS or (has_audit_topic and name.startswith("sasl."))}


def _audit_words(settings: Settings) -> list[str]:
    return [f"--audit-{name}={settings[one]}" for name, one in (("file", AUDIT_FILE), ("topic", AUDIT_TOPIC)) if settings[one]]


def _check_acls(settings: Settings, login: Mapping[str, str], logins: SecurityFolder | None) -> None:
    if not settings[AUTHORIZER_CLASS_NAME] or "sasl.mechanism" not in login:
        raise CommandFailed(
            "--kafka-acls needs an authorizer, and SASL on the inter-broker listener", help_line="add --secure", code=ExitCode.WRONG_USAGE
        )
    if logins is not None and path_exists(logins.users):
        # Otherwise a start without the flag would admit the file's users again, and stop every team's connectors and queries.
        unused = logins.users.rename(logins.users.with_suffix(".json.unused"))
        log.warning("Kafka's users and ACLs now govern the services, also without --kafka-acls", extra={"users_file": str(unused)})


def _url(host: str, port: int, tls: SecurityFolder | None) -> str:
    return f"{'http' if tls is None else 'https'}://{dialable(host.strip('[]'))}:{port}"


def _check_access(ports: Mapping[ServerKind, int], settings: Settings, login: Mapping[str, str], *, has_users: bool) -> None:
    if not settings[AUTHORIZER_CLASS_NAME] and not any(requires_authentication(settings, one) for one in broker_listeners(settings)):
        return
    if ports.keys() & {REGISTRY, CONNECT, SQL} and not has_users:
        raise CommandFailed(
            "--registry, --connect and --sql need --users or --kafka-acls on a node with authentication or ACLs",
            help_line="they act with the node's own permissions, so their callers must authenticate (docs/security.md)",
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


def _sql_settings(
    options: argparse.Namespace, logins: SecurityFolder | None, login: Mapping[str, str], *, is_connect_exposed: bool
) -> dict[str, str]:
    """How the SQL server reaches a secured registry and Connect worker. The passwords of the operator's own users are not known."""
    if _has_acls(options, logins):
        return _registry_as_node("ksql.", logins, login) | (_trust("ksql.connect.", logins) if is_connect_exposed else {})
    registry, connect = (_registry_login(f"ksql.{service}.", options, logins) for service in ("schema.registry", "connect"))
    return _trust("ksql.schema.registry.", logins) | registry | connect


def _registry_as_node(prefix: str, logins: SecurityFolder | None, login: Mapping[str, str]) -> dict[str, str]:
    found = _trust(f"{prefix}schema.registry.", logins)
    if "sasl.password" in login:
        found[f"{prefix}schema.registry.basic.auth.user.info"] = f"{login['sasl.username']}:{login['sasl.password']}"
    return found


def _trust(prefix: str, logins: SecurityFolder | None) -> dict[str, str]:
    return {} if logins is None else {f"{prefix}ssl.truststore.location": str(logins.certificate)}


def _state_directory(data: Path, settings: Settings) -> Path:
    """A directory next to the data. It is named after the cluster, so that a new cluster never restores the old one's state."""
    meta = read_meta_properties(RealFileSystem(), metadata_log_directory(settings))
    return data.with_name(data.name + SQL_STATE_SUFFIX) / ("" if meta is None else meta.cluster_id.replace("/", "_"))
