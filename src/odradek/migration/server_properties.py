"""Converts the server.properties of a ZooKeeper-based broker to that of a KRaft node.

The controller listener copies the security settings of the inter-broker listener, so the migration never adds an unprotected port to a
protected cluster. Config provider variables are resolved for every decision, but stay variables in the new file.

`AclAuthorizer` becomes `StandardAuthorizer`, and settings that Kafka 4 removed are dropped or replaced. The setting
`log.message.timestamp.after.max.ms` keeps its old, unlimited default.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.base.identifiers import NodeId
from odradek.base.secret_sources import system_sources
from odradek.config.bounds import LONG_MAX
from odradek.config.broker.provided_values import resolve_variables
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.config.broker.settings_file import SettingProblems, load_broker_settings, without_effect
from odradek.config.broker.unknown_names import was_dropped
from odradek.migration.config_conversion import BROKER_PREFIX, belongs_in_file, without_removed
from odradek.migration.findings import Findings
from odradek.migration.password_decoder import UndecodablePassword, decode_password, is_encrypted

_CONTROLLER: Final = "CONTROLLER"
_PROTOCOL_MAP: Final = "listener.security.protocol.map"
_DEFAULT_PROTOCOLS: Final = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL"
_AUTHORIZER: Final = "authorizer.class.name"
_ZOOKEEPER_AUTHORIZERS: Final = ("kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer")
_STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_ACL_ENSEMBLE: Final = "authorizer.zookeeper.url"
# The conversion starts from the operator's value of these settings, and extends or replaces it.
_CONVERTED: Final = ("listeners", _PROTOCOL_MAP, _AUTHORIZER)
_ANONYMOUS: Final = "User:ANONYMOUS"
# Java trims only these characters from a setting.
_JAVA_WHITESPACE: Final = "".join(map(chr, range(0x21)))
_USERNAME: Final = re.compile(r'\busername\s*=\s*"?([^"\s;]+)')


@dataclass(frozen=True, slots=True, kw_only=True)
class Choices:
    """The operator's choices: the controller quorum, and settings to set in or remove from every new file."""

    controllers: Mapping[NodeId, HostAndPort]
    assignments: Mapping[str, str] = field(default_factory=dict)
    removals: Collection[str] = ()

    @property
    def voters(self) -> str:
        """The value of `controller.quorum.voters`."""
        return ",".join(f"{node_id}@{_address(*address)}" for node_id, address in sorted(self.controllers.items()))


def is_dedicated_controller(properties: Mapping[str, str]) -> bool:
    """Whether the file describes a new controller-only node instead of an old broker."""
    return properties.get("process.roles", "").strip() == "controller"


def resolved(properties: Mapping[str, str]) -> dict[str, str]:
    """The values that a broker would use. A variable that cannot be resolved is kept, and the validation of the new file reports it."""
    return {name: text.strip(_JAVA_WHITESPACE) for name, text in resolve_variables(properties, system_sources()).properties.items()}


def log_directories_of(properties: Mapping[str, str]) -> list[str]:
    """The log directories that a file names, or Kafka's default."""
    return [path.rstrip("/") or "/" for path in _log_directories_as_written(properties)]


def _log_directories_as_written(properties: Mapping[str, str]) -> list[str]:
    properties = resolved(properties)
    return _items(properties.get("log.dirs") or properties.get("log.dir") or "/tmp/kafka-logs")


def _metadata_directory(properties: Mapping[str, str]) -> str:
    """The value of `metadata.log.dir`. Apache Kafka takes any other spelling of a log directory for a second directory."""
    directories = _log_directories_as_written(properties)
    chosen = resolved(properties).get("metadata.log.dir")
    if not chosen:
        return directories[0]
    for directory in directories:
        if directory != chosen and os.path.realpath(directory) == os.path.realpath(chosen):
            return directory
    return properties["metadata.log.dir"].strip()


def convert_properties(
    old: Mapping[str, str], node_id: int, dynamic: Mapping[str, str], choices: Choices, findings: Findings
) -> dict[str, str]:
    """Return the node's new settings. `dynamic` is the broker's dynamic config in ZooKeeper."""
    owner = f"node {node_id}"
    kept = {name: value for name, value in old.items() if name not in choices.removals}
    new = kept | dict(choices.assignments)
    if not is_dedicated_controller(old):
        _check_acl_location(resolved(new), owner, findings)
        kept |= _from_dynamic(resolved({**old, **choices.assignments}), dynamic, choices, owner, findings)
        # Assignments may stand for the old broker's --override options, so they are converted too.
        new = _modernized(kept | dict(choices.assignments), owner, findings)
        _add_roles(new, _controller_listener_name(kept, node_id, choices), node_id, choices, owner, findings)
    new["controller.quorum.voters"] = choices.voters
    new |= {name: value for name, value in choices.assignments.items() if name in new and name not in _CONVERTED}
    # The default is the first log directory, so reordering log.dirs would otherwise lose the metadata log.
    new["metadata.log.dir"] = _metadata_directory(new)
    ids = (resolved(new).get("node.id"), choices.assignments.get("broker.id", str(node_id)))
    if log_directories_of(new) != log_directories_of(old) or set(ids) != {str(node_id)}:
        findings.blockers.append(f"{owner}: --set and --unset cannot change log.dirs, broker.id or node.id; put them in the file")
    if new["controller.quorum.voters"] != choices.voters:
        findings.blockers.append(f"{owner}: --set cannot change controller.quorum.voters; use --controllers")
    _check_controller_access(resolved(new), owner, findings)
    _validate(new, owner, findings)
    return new


def _check_acl_location(old: Mapping[str, str], owner: str, findings: Findings) -> None:
    def location(connect: str) -> tuple[set[str], str]:
        servers, _, chroot = connect.partition("/")
        return set(_items(servers)), chroot.strip("/")

    if old.get(_ACL_ENSEMBLE) and location(old[_ACL_ENSEMBLE]) != location(old.get("zookeeper.connect", "")):
        findings.blockers.append(
            f"{owner}: the ACLs are stored at {_ACL_ENSEMBLE}={old[_ACL_ENSEMBLE]}, which is not migrated; copy them to the cluster's "
            f"ZooKeeper with kafka-acls --authorizer-properties, and use --unset {_ACL_ENSEMBLE}"
        )


def _from_dynamic(old: Mapping[str, str], dynamic: Mapping[str, str], choices: Choices, owner: str, findings: Findings) -> dict[str, str]:
    secrets = [old[name] for name in ("password.encoder.secret", "password.encoder.old.secret") if name in old]
    moved = {}
    for name, value in dynamic.items():
        if not belongs_in_file(name, value) or name in choices.assignments or name in choices.removals:
            continue
        try:
            moved[name] = decode_password(value, secrets) if is_encrypted(value) else value
        except UndecodablePassword as error:
            findings.blockers.append(f"{owner}: cannot decrypt the dynamic config {name}: {error}; correct that, or use --unset {name}")
    if moved:
        findings.notices.append(f"{owner}: dynamic configs move to the new file, with passwords in plain text: {', '.join(moved)}")
    return moved


def _modernized(old: Mapping[str, str], owner: str, findings: Findings) -> dict[str, str]:
    new = without_removed(old, BROKER_PREFIX, owner, findings)
    # Kafka 4 lowered this default to one hour, which would reject records that the old brokers accepted.
    new.setdefault("log.message.timestamp.after.max.ms", str(LONG_MAX))
    if "delegation.token.master.key" in old:
        new.setdefault("delegation.token.secret.key", old["delegation.token.master.key"])
    if old.get(_AUTHORIZER, "").strip() in _ZOOKEEPER_AUTHORIZERS:
        new[_AUTHORIZER] = _STANDARD_AUTHORIZER
    port = old.get("port", "9092").strip()
    new.setdefault("listeners", f"PLAINTEXT://{_address(old.get('host.name', '').strip(), port)}")
    if old.keys() & {"advertised.host.name", "advertised.port"}:
        host = old.get("advertised.host.name", old.get("host.name", "")).strip()
        new.setdefault("advertised.listeners", f"PLAINTEXT://{_address(host, old.get('advertised.port', port).strip())}")
    for name in ("quota.producer.default", "quota.consumer.default"):
        if old.get(name, str(LONG_MAX)).strip() != str(LONG_MAX):
            findings.blockers.append(
                f"{owner}: Kafka 4 has no {name}; set a default client quota with kafka-configs, and use --unset {name}"
            )
    # The ZooKeeper authorizer can have its own connection settings.
    new = {name: value for name, value in new.items() if not was_dropped(name.removeprefix("authorizer.")) and name != "broker.id"}
    if dropped := sorted(old.keys() - new.keys() - {"broker.id"}):
        findings.notices.append(f"{owner}: settings that Kafka 4 removed are dropped or replaced: {', '.join(dropped)}")
    return new


def _controller_listener_name(old: Mapping[str, str], node_id: int, choices: Choices) -> str:
    """CONTROLLER, unless the operator chose a name or the old broker uses that one, as many do for their control plane."""
    if chosen := _items(choices.assignments.get("controller.listener.names", "")):
        return chosen[0].upper()
    address = choices.controllers.get(NodeId(node_id))
    port = _ports(resolved({**old, **choices.assignments})).get(_CONTROLLER)
    is_taken = _CONTROLLER in _protocols(resolved(old)) or port not in (None, address and str(address[1]))
    return f"KRAFT_{_CONTROLLER}" if is_taken else _CONTROLLER


def _add_roles(new: dict[str, str], name: str, node_id: int, choices: Choices, owner: str, findings: Findings) -> None:
    values = resolved(new)
    protocols = _protocols(values)
    inter_broker = (values.get("inter.broker.listener.name") or values.get("security.inter.broker.protocol") or "PLAINTEXT").upper()
    protocols.setdefault(name, protocols.get(inter_broker, inter_broker))
    address = choices.controllers.get(NodeId(node_id))
    new["node.id"] = str(node_id)
    new["process.roles"] = "broker" if address is None else "broker,controller"
    new["controller.listener.names"] = name
    new[_PROTOCOL_MAP] = ",".join(f"{listener}:{protocol}" for listener, protocol in protocols.items())
    prefix = f"listener.name.{inter_broker.lower()}."
    new |= {f"listener.name.{name.lower()}.{key.removeprefix(prefix)}": value for key, value in new.items() if key.startswith(prefix)}
    if protocols[name].startswith("SASL"):
        new["sasl.mechanism.controller.protocol"] = new.get("sasl.mechanism.inter.broker.protocol", "GSSAPI")
    if address is not None and name not in _ports(values):
        new["listeners"] = f"{new['listeners'].strip()},{name}://{_address(*address)}"
    if address is not None:
        findings.notices.append(
            f"{owner}: the new listener {name} at {_address(*address)} uses {protocols[name]}, with the settings of {inter_broker}"
        )


def _check_controller_access(new: Mapping[str, str], owner: str, findings: Findings) -> None:
    """Check that the controllers can elect a leader, which they must do before they load any ACL or SCRAM credential."""
    listener = next(iter(_items(new.get("controller.listener.names", ""))), _CONTROLLER)
    protocol = _protocols(new).get(listener.upper(), "PLAINTEXT")
    mechanism = new.get("sasl.mechanism.controller.protocol", "GSSAPI").strip() if protocol.startswith("SASL") else ""
    jaas = new.get(f"listener.name.{listener.lower()}.{mechanism.lower()}.sasl.jaas.config")
    if mechanism.startswith("SCRAM"):
        findings.blockers.append(
            f"{owner}: controllers cannot authenticate each other with {mechanism}, because its credentials are in the metadata log; "
            f"configure PLAIN or mTLS for the listener {listener} with --set"
        )
    elif mechanism and jaas is None:
        findings.blockers.append(
            f"{owner}: the JAAS file of the old broker is not migrated; add listener.name.LISTENER.MECHANISM.sasl.jaas.config for each "
            f"SASL listener, including {listener}"
        )
    if not new.get(_AUTHORIZER, "").strip():
        return
    super_users = _items(new.get("super.users", ""), ";")
    username = _USERNAME.search(jaas or "") if mechanism == "PLAIN" else None
    client_auth = new.get(f"listener.name.{listener.lower()}.ssl.client.auth", new.get("ssl.client.auth", "none")).lower()
    is_anonymous = protocol == "PLAINTEXT" or (protocol == "SSL" and client_auth == "none")
    principal = _ANONYMOUS if is_anonymous else username and f"User:{username[1]}"
    if is_anonymous and principal not in super_users:
        findings.blockers.append(
            f"{owner}: controllers connect to each other before they load ACLs, but the listener {listener} does not authenticate them; "
            f"configure PLAIN or mTLS for it with --set. With {_ANONYMOUS} in super.users, any unauthenticated client could do everything"
        )
    elif not super_users or (principal and principal not in super_users):
        findings.blockers.append(
            f"{owner}: super.users must contain {principal or 'the principal of the brokers'}, because controllers connect to each other "
            f"before they load ACLs; add it with --set"
        )
    elif not principal:
        findings.notices.append(f"{owner}: check that super.users contains the principal of every broker and controller")


def _validate(new: Mapping[str, str], owner: str, findings: Findings) -> None:
    try:
        settings = load_broker_settings(new)
    except SettingProblems as problems:
        findings.blockers += [f"{owner}: {sentence} (use --set or --unset)" for sentence in problems.sentences]
        return
    for reason, names in without_effect(settings).items():
        findings.notices.append(f"{owner}: settings without effect ({reason}): {', '.join(names)}")


def _protocols(properties: Mapping[str, str]) -> dict[str, str]:
    pairs = (item.upper().partition(":") for item in _items(properties.get(_PROTOCOL_MAP, _DEFAULT_PROTOCOLS)))
    return {listener.strip(): protocol.strip() for listener, _, protocol in pairs}


def _ports(properties: Mapping[str, str]) -> dict[str, str]:
    return {item.partition(":")[0].upper(): item.rpartition(":")[2] for item in _items(properties.get("listeners", ""))}


def _items(text: str, separator: str = ",") -> list[str]:
    return [item.strip() for item in text.split(separator) if item.strip()]


def _address(host: str, port: int | str) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
