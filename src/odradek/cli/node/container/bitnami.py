"""The conventions of the bitnami/kafka image: `KAFKA_CFG_*` variables are settings, and other variables set up TLS and SASL.

Unlike that image, this module has no default passwords.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from pathlib import Path
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.path_checks import is_regular_file
from odradek.cli.node.container.apache import SINGLE_REPLICA
from odradek.cli.node.container.variables import (
    NEVER_IGNORED,
    PREFIX,
    ContainerNode,
    ScramUser,
    Variables,
    concerns_security,
    listener_protocols,
    read_text,
    settings_of,
    with_listener_prefixes,
)
from odradek.config.broker.security_support import is_security_name
from odradek.security.sasl.scram_credential import NUMBER_BY_MECHANISM

SETTING_PREFIX: Final = "KAFKA_CFG_"
DATA_DIRECTORY: Final = "bitnami/kafka/data"
CONFIG_DIRECTORY: Final = "bitnami/kafka/config"
_INSTALLED_CONFIG_DIRECTORY: Final = "opt/bitnami/kafka/config"
_CONFIG_DIRECTORIES: Final = (CONFIG_DIRECTORY, _INSTALLED_CONFIG_DIRECTORY)
_LISTENER_SETTINGS: Final = ("listeners", "controller.listener.names")
_MECHANISMS_DEFAULT: Final = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
# The image also accepts these without `CFG_`. It ignores all other settings in that form, so applying them could change a working cluster.
_ALIASED: Final = re.compile(
    r"(ADVERTISED_)?LISTENERS|(BROKER|NODE)_ID|CONTROLLER_QUORUM_VOTERS|PROCESS_ROLES|(DEFAULT|OFFSETS_TOPIC)_REPLICATION_FACTOR"
    r"|(AUTO_CREATE_TOPICS|DELETE_TOPIC)_ENABLE|INTER_BROKER_LISTENER_NAME|LISTENER_SECURITY_PROTOCOL_MAP|MESSAGE_MAX_BYTES"
    r"|LOG_(DIRS|FLUSH_INTERVAL_(MESSAGES|MS)|RETENTION_(BYTES|HOURS)|SEGMENT_BYTES)|SSL_ENDPOINT_IDENTIFICATION_ALGORITHM"
    r"|NUM_(IO_THREADS|NETWORK_THREADS|PARTITIONS|RECOVERY_THREADS_PER_DATA_DIR)|SOCKET_(RECEIVE_BUFFER|REQUEST_MAX|SEND_BUFFER)_BYTES"
    r"|TRANSACTION_STATE_LOG_(MIN_ISR|REPLICATION_FACTOR)|ZOOKEEPER_CONNECT"
)
_RENAMED: Final = {"LOGS_DIRS": "LOG_DIRS", "SEGMENT_BYTES": "LOG_SEGMENT_BYTES", "MAX_MESSAGE_BYTES": "MESSAGE_MAX_BYTES"}
# These configure the image's client tools, or its ZooKeeper connection.
_NOT_FOR_THE_NODE: Final = ("KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_SASL_MECHANISM", "KAFKA_ZOOKEEPER_")
# These apply only if a listener uses TLS or SASL, as in the image.
_OF_SECURED_LISTENERS: Final = re.compile(
    r"KAFKA_(TLS_(TYPE|CLIENT_AUTH|TRUSTSTORE_FILE)|CERTIFICATE_PASSWORD|CLIENT_(USERS|PASSWORDS)|(INTER_BROKER|CONTROLLER)_(USER|PASSWORD))"
    r"(_FILE)?"
)


def is_used(environment: Mapping[str, str], root: Path) -> bool:
    """Whether the environment is written for Bitnami's image. A stray `KAFKA_CFG_*` variable among Apache-style ones does not count."""
    has_settings = any(name.startswith(SETTING_PREFIX) for name in environment)
    is_apache_style = f"{PREFIX}PROCESS_ROLES" in environment and f"{SETTING_PREFIX}PROCESS_ROLES" not in environment
    return (has_settings and not is_apache_style) or mounted_file(root) is not None


def mounted_file(root: Path) -> Path | None:
    """The mounted server.properties, if there is one."""
    return _mounted(root, "server.properties")


def jaas_file(root: Path) -> Path | None:
    """The JAAS file that the image uses without a JVM option, if it is mounted."""
    return _mounted(root, "kafka_jaas.conf")


def configure(node: ContainerNode, variables: Variables, root: Path, *, has_jaas_file: bool) -> None:
    """Derive the node's settings. As in the image, a server.properties in /bitnami/kafka/config replaces the variables.

    Raises:
        SettingError: a certificate or password is missing, or a security variable is not understood.
    """
    ids = [variables.take_secret("KAFKA_CLUSTER_ID"), variables.take_secret("KAFKA_KRAFT_CLUSTER_ID"), variables.take("CLUSTER_ID")]
    node.cluster_id = next(filter(None, ids), None)
    prefixed = variables.take_all(SETTING_PREFIX)
    file = Path(node.file.name)
    # The image applies the variables despite a file in /opt/bitnami/kafka/config.
    if mounted_file(root) == file and (file.parent == root / CONFIG_DIRECTORY or not prefixed):
        node.properties = dict(node.file.properties)
        left = prefixed | variables.take_all(PREFIX)
        _reject_security_variables(left, f"{node.file.name} replaces it")
        node.ignored += left
        return
    given = settings_of(prefixed, SETTING_PREFIX)
    others = variables.take_all(PREFIX)
    for name in list(others):
        short = _RENAMED.get(name.removeprefix(PREFIX), name.removeprefix(PREFIX))
        if _ALIASED.fullmatch(short):
            given |= settings_of({short: others.pop(name)}, "")
    properties = node.properties = with_listener_prefixes({**SINGLE_REPLICA, **node.file.properties, **given})
    # As in the image, the TLS and SASL variables override the file, but not the `KAFKA_CFG_*` variables.
    fixed = with_listener_prefixes({name: properties[name] for name in _LISTENER_SETTINGS if name in properties} | given)
    node.image_ignores_log_dirs = file.parent == root / _INSTALLED_CONFIG_DIRECTORY and "log.dirs" not in given
    rest = Variables(others)
    protocols = listener_protocols(properties)
    if any(protocol.endswith("SSL") for protocol in protocols.values()):
        _configure_tls(properties, fixed, rest, root)
    if any(protocol.startswith("SASL_") for protocol in protocols.values()):
        properties.setdefault("sasl.enabled.mechanisms", _MECHANISMS_DEFAULT)
        _configure_sasl(node, fixed, rest, has_jaas_file=has_jaas_file)
    left = rest.take_all(PREFIX)
    _reject_security_variables({name: "" for name in left if not _OF_SECURED_LISTENERS.fullmatch(name)}, "it is not understood")
    node.ignored += left


def _reject_security_variables(variables: Mapping[str, str], reason: str) -> None:
    for name in variables:
        (setting,) = settings_of({name.removeprefix(SETTING_PREFIX): ""}, PREFIX)
        if (concerns_security(name) or is_security_name(setting)) and not name.startswith(_NOT_FOR_THE_NODE):
            raise SettingError(f"{name} would have no effect because {reason}, and {NEVER_IGNORED}; remove it")


def _mounted(root: Path, name: str) -> Path | None:
    return next((path for directory in _CONFIG_DIRECTORIES if is_regular_file(path := root / directory / name)), None)


def _configure_tls(properties: dict[str, str], fixed: Container[str], variables: Variables, root: Path) -> None:
    kind = (variables.take_secret("KAFKA_TLS_TYPE") or "JKS").upper()
    if kind not in ("JKS", "PEM"):
        raise SettingError(f"KAFKA_TLS_TYPE must be JKS or PEM, not {kind}")

    def certificate_file(name: str) -> Path:
        path = _mounted(root, f"certs/{name}")
        if path is None:
            raise SettingError(f"a listener uses TLS, but {name} is not mounted in {root / CONFIG_DIRECTORY}/certs")
        return path

    derived = {"ssl.client.auth": variables.take_secret("KAFKA_TLS_CLIENT_AUTH") or "required"}
    password = variables.take_secret("KAFKA_CERTIFICATE_PASSWORD")
    passwords = ["ssl.key.password"]
    truststore = variables.take("KAFKA_TLS_TRUSTSTORE_FILE")
    has_truststore = bool(properties.keys() & {"ssl.truststore.location", "ssl.truststore.certificates"})
    if not has_truststore or (truststore and "ssl.truststore.certificates" not in fixed):
        properties.pop("ssl.truststore.certificates", None)
        derived["ssl.truststore.location"] = truststore or str(certificate_file(f"kafka.truststore.{kind.lower()}"))
    has_keystore = bool(properties.keys() & {"ssl.keystore.location", "ssl.keystore.key"})
    if kind == "JKS":
        passwords += ["ssl.keystore.password", "ssl.truststore.password"]
        if not has_keystore:
            derived["ssl.keystore.location"] = str(certificate_file("kafka.keystore.jks"))
    elif not has_keystore:
        derived["ssl.keystore.key"] = read_text(certificate_file("kafka.keystore.key"), "KAFKA_TLS_TYPE")
        derived["ssl.keystore.certificate.chain"] = read_text(certificate_file("kafka.keystore.pem"), "KAFKA_TLS_TYPE")
    if password is not None:
        derived |= dict.fromkeys(passwords, password)
    for listener, protocol in listener_protocols(properties).items():
        if protocol.endswith("SSL") and (client_auth := variables.take(f"KAFKA_TLS_{listener}_CLIENT_AUTH")):
            derived[f"listener.name.{listener.lower()}.ssl.client.auth"] = client_auth
    properties.update({name: value for name, value in derived.items() if name not in fixed})


def _configure_sasl(node: ContainerNode, fixed: Container[str], variables: Variables, *, has_jaas_file: bool) -> None:
    properties = node.properties
    clients = _client_users(variables)
    controller = (variables.take_secret("KAFKA_CONTROLLER_USER") or "controller_user", variables.take_secret("KAFKA_CONTROLLER_PASSWORD"))
    broker = (variables.take_secret("KAFKA_INTER_BROKER_USER") or "user", variables.take_secret("KAFKA_INTER_BROKER_PASSWORD"))
    enabled = _words(properties["sasl.enabled.mechanisms"].upper())
    scram = {(mechanism, name): password for mechanism in enabled for name, password in clients.items()}
    inter_broker = properties.get("inter.broker.listener.name") or properties.get("security.inter.broker.protocol", "")
    for listener, protocol in listener_protocols(properties).items():
        if not protocol.startswith("SASL_"):
            continue
        prefix = f"listener.name.{listener.lower()}."
        users, own, own_mechanism, needed = clients, None, "", "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
        if listener in _words(properties.get("controller.listener.names", "").upper()):
            own_mechanism = properties.get("sasl.mechanism.controller.protocol", "GSSAPI").upper()
            properties.setdefault(f"{prefix}sasl.enabled.mechanisms", own_mechanism)
            users, own, needed = {}, controller, "KAFKA_CONTROLLER_PASSWORD"
        elif listener == inter_broker.upper():
            own_mechanism = properties.get("sasl.mechanism.inter.broker.protocol", "GSSAPI").upper()
            own, needed = broker, "KAFKA_INTER_BROKER_PASSWORD"
        mechanisms = _words(properties.get(f"{prefix}sasl.enabled.mechanisms", ",".join(enabled)).upper())
        is_configured = has_jaas_file or any(name.startswith(prefix) and name.endswith("sasl.jaas.config") for name in properties)
        if not (users if own is None else own[1]):
            if is_configured:
                continue
            raise SettingError(f"listener {listener} uses SASL, and there is no default password; set {needed}")
        login: dict[str, str] = {}
        if own is not None and own[1] is not None:
            login, users = {"username": own[0], "password": own[1]}, {**users, own[0]: own[1]}
            scram[own_mechanism, own[0]] = own[1]
        for mechanism in [] if has_jaas_file else mechanisms:
            name = f"{prefix}{mechanism.lower()}.sasl.jaas.config"
            if name in fixed:
                continue
            if mechanism == "PLAIN":
                properties[name] = _entry("PlainLoginModule", login | {f"user_{user}": secret for user, secret in users.items()})
            elif mechanism.startswith("SCRAM-"):
                properties[name] = _entry("ScramLoginModule", login)
    node.scram_users = [
        ScramUser(mechanism, name, secret) for (mechanism, name), secret in scram.items() if mechanism in NUMBER_BY_MECHANISM
    ]


def _client_users(variables: Variables) -> dict[str, str]:
    names = _words(variables.take_secret("KAFKA_CLIENT_USERS") or "")
    passwords = _words(variables.take_secret("KAFKA_CLIENT_PASSWORDS") or "")
    if not names and len(passwords) == 1:
        names = ["user"]
    if len(names) != len(passwords):
        raise SettingError("KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS must have the same number of entries")
    return dict(zip(names, passwords, strict=True))


def _words(text: str) -> list[str]:
    return text.replace(",", " ").replace(";", " ").split()


def _entry(module: str, options: Mapping[str, str]) -> str:
    def quoted(text: str) -> str:
        return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'

    return " ".join([module, "required", *(f"{quoted(name)}={quoted(value)}" for name, value in options.items())]) + ";"
