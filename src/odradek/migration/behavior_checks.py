"""Compares a node's new settings with the old cluster, to find behavior that would change although the settings are valid."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from odradek.config.broker.listeners import advertised_listeners, broker_listeners
from odradek.config.broker.settings_file import SettingProblems, load_broker_settings
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.migration.cluster_metadata import ClusterMetadata
from odradek.migration.findings import Findings, listed
from odradek.migration.server_properties import Choices, is_dedicated_controller, resolved
from odradek.migration.znodes import ACLS, BROKER_IDS, Tree, parsing
from odradek.protocol.internal_records.metadata import ConfigRecord

_UNCLEAN_ELECTION: Final = "unclean.leader.election.enable"
# In KRaft, the active controller applies its own value of these settings.
_READ_BY_CONTROLLERS: Final = (
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.leader.rebalance.enable",
    "default.replication.factor",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delegation.token.secret.key",
    "delete.topic.enable",
    "min.insync.replicas",
    "num.partitions",
    "super.users",
    _UNCLEAN_ELECTION,
)


def check_behavior(
    tree: Tree, cluster: ClusterMetadata, node_id: int, properties: Mapping[str, str], choices: Choices, findings: Findings
) -> None:
    """Check one node. `properties` are its new settings."""
    owner = f"node {node_id}"
    # An authorizer without ACLs admits only the super users. Controllers need it too, because they authorize forwarded requests.
    if "authorizer.class.name" not in properties and ACLS in tree.znodes:
        findings.blockers.append(
            f"{owner}: the cluster has used an authorizer, but the new file has none, so every client could do everything; pass the old "
            "brokers' authorizer and --override options with --set, or confirm that it is no longer used with --set authorizer.class.name="
        )
    if is_dedicated_controller(properties):
        return
    dedicated = sorted(choices.controllers.keys() - cluster.broker_ids - {node_id})
    if dedicated and (names := [name for name in _READ_BY_CONTROLLERS if name in properties]):
        findings.notices.append(f"{owner}: controllers {listed(dedicated)} need the same values of {', '.join(names)}")
    if str(node_id) in cluster.running_brokers:
        # The conversion has reported invalid settings.
        with suppress(SettingProblems):
            _check_registration(tree, node_id, load_broker_settings(properties), choices, findings)


def _check_registration(tree: Tree, node_id: int, settings: Settings, choices: Choices, findings: Findings) -> None:
    """Check that the file describes the running broker. It does not if the broker has --override options, or ignores `port`."""
    path = f"{BROKER_IDS}/{node_id}"
    registration = tree.document(path)
    if "endpoints" not in registration:
        return
    with parsing(path):
        protocols = registration["listener_security_protocol_map"]
        running = {f"{text} ({protocols[text.partition(':')[0]]})" for text in registration["endpoints"]}
        addresses = (text.partition("://") for text in registration["endpoints"])
        hosts = {name: address.rpartition(":")[0].strip("[]") for name, _, address in addresses}
    names = {endpoint.name for endpoint in broker_listeners(settings)}
    # A listener without a host was registered with the machine's name.
    configured = {
        f"{replace(it, host=it.host or hosts.get(it.name, ''))} ({it.security_protocol.name})"
        for it in advertised_listeners(settings) or broker_listeners(settings)
        if it.name in names
    }
    advice = "pass the old broker's --override options with --set, or remove settings that it ignores with --unset"
    if configured != running and not choices.assignments.keys() & {"listeners", "advertised.listeners"}:
        findings.blockers.append(
            f"node {node_id}: the broker advertises {', '.join(sorted(running))}, "
            f"but its file has {', '.join(sorted(configured))}; {advice}"
        )
    if registration.get("rack") and "broker.rack" not in settings.given:
        findings.blockers.append(f"node {node_id}: the broker is in rack {registration['rack']}, but its file has no broker.rack; {advice}")


def check_unclean_election(cluster: ClusterMetadata, files: Sequence[Mapping[str, str]], findings: Findings) -> None:
    """Warn if a partition may elect the first replica that starts. After a stop of the whole cluster, most replicas are out of the ISR."""
    enabling = [
        record
        for record in cluster.records
        if isinstance(record, ConfigRecord) and record.name == _UNCLEAN_ELECTION and (record.value or "").strip().lower() == "true"
    ]
    by_default = any(record.resource_type == ResourceType.BROKER for record in enabling) or any(
        resolved(file).get(_UNCLEAN_ELECTION, "").lower() == "true" for file in files
    )
    if by_default or enabling:
        scope = "by default" if by_default else f"for topics {listed(record.resource_name for record in enabling)}"
        findings.notices.append(
            f"{_UNCLEAN_ELECTION} is true {scope}, so the first replica to start becomes leader, and records written after its old broker "
            "stopped are lost; disable the setting, or stop the producers before the brokers"
        )
