"""Finds stored state that Odradek would serve differently than the previous broker did. It changes nothing, and that broker may be running.

Both kinds of takeover use these checks. `migrate zookeeper` applies them to the converted metadata, and `kraft_check` to a node's own.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.clock import Clock
from odradek.base.errors import SettingError
from odradek.broker.authentication.start_problems import security_problems
from odradek.config.broker.dynamic import DYNAMIC_SETTINGS, applicable, check_broker_change, merged_settings, refuse_unsupported
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.security_support import is_security_name
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.group.table import GROUP_SETTINGS
from odradek.config.resource_type import ResourceType
from odradek.config.settings import Settings
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.metadata.feature_levels import CIDR_ACLS_SINCE, METADATA_VERSION_NAMES
from odradek.metadata.image import MetadataImage
from odradek.migration.findings import Findings, listed
from odradek.security.host import network_of

CHANGE_SETTING: Final = "change or delete the setting with kafka-configs"
_RESOURCES: Final = (("topics", ResourceType.TOPIC, TOPIC_SETTINGS), ("groups", ResourceType.GROUP, GROUP_SETTINGS))


def check_record_formats(node_id: int, old_format_logs: Sequence[object], findings: Findings) -> None:
    if old_format_logs:
        findings.blockers.append(
            f"node {node_id}: logs have records in a message format from before Kafka 0.11, which Odradek cannot serve: "
            f"{listed(old_format_logs)}; stop the broker, and convert them with `odradek migrate records --config FILE`"
        )


def check_resource_configs(image: MetadataImage, findings: Findings) -> None:
    """Check the configs of topics and groups. A node would use the default in place of an invalid value."""
    for label, resource_type, table in _RESOURCES:
        resources_by_error: dict[str, list[str]] = defaultdict(list)
        resources_by_unknown_name: dict[str, list[str]] = defaultdict(list)
        for resource in image.configs.names(resource_type):
            for name, value in image.configs.of(resource_type, resource).items():
                if name not in table:
                    resources_by_unknown_name[name].append(resource)
                    continue
                try:
                    table[name].parse(value)
                except SettingError as error:
                    resources_by_error[str(error)].append(resource)
        for message, resources in resources_by_error.items():
            findings.blockers.append(f"{label} {listed(resources)}: {message}; {CHANGE_SETTING}")
        for name, resources in resources_by_unknown_name.items():
            findings.notices.append(f"{name} has no effect, as in Apache Kafka 4: {label} {listed(resources)}")


def check_dormant_acls(image: MetadataImage, findings: Findings) -> None:
    """Check the ACLs of a broker before Kafka 4.4, which stores a CIDR range as a host but never matches it."""
    for entry in image.acls.entries.values():
        acl = entry.as_acl()
        if acl is None or network_of(acl.host) is None:
            continue
        # The last ACL of a resource closes it to everyone else, even if that ACL never matches.
        caution = "with allow.everyone.if.no.acl.found=true, first make sure that the resource has another ACL"
        findings.blockers.append(
            f"the ACL {acl.permission.name} {acl.principal} {acl.operation.name} on {acl.pattern.name} {acl.resource.name} {acl.name} "
            f"has the host range {acl.host}, which the old broker never matched and Odradek would enforce; remove it with kafka-acls "
            f"({caution}). It can be added again from metadata.version {METADATA_VERSION_NAMES[CIDR_ACLS_SINCE]}"
        )


def check_broker_configs(static: Settings, image: MetadataImage, clock: Clock, findings: Findings) -> None:
    """Check that the node can apply its dynamic configs on top of its file, and can open the stores that they name."""
    node_id = static[NODE_ID]
    default_owner = f"node {node_id}: the dynamic default broker config"
    defaults = _usable_configs(image.configs.of_cluster(), default_owner, findings, is_per_broker=False)
    owner = f"node {node_id}: its dynamic config"
    overrides = _usable_configs(image.configs.of_broker(node_id), owner, findings, is_per_broker=True)
    if not defaults and not overrides:
        return
    try:
        merged = merged_settings(static, defaults, overrides)
        check_broker_change(static, merged, overrides, defaults, is_per_broker=True)
    except SettingError as error:
        findings.blockers.append(f"{owner} conflicts with its file: {error}; {CHANGE_SETTING}")
        return
    if not any(is_security_name(name) for name in (*defaults, *overrides)):
        return
    problems_of_file = security_problems(static, clock)
    for problem in security_problems(merged, clock):
        if problem not in problems_of_file:
            findings.blockers.append(f"{owner}: {problem}; {CHANGE_SETTING}")


def _usable_configs(stored: Mapping[str, str], owner: str, findings: Findings, *, is_per_broker: bool) -> dict[str, str]:
    """Return the dynamic configs that would take effect, and report the others."""
    static_only = [name for name in stored if name in BROKER_SETTINGS and name not in DYNAMIC_SETTINGS]
    if static_only:
        findings.notices.append(f"{owner} has settings that apply only in the file, as in Apache Kafka 4: {listed(static_only)}")
    dynamic = {name: value for name, value in stored.items() if name not in static_only}
    usable, problems = applicable(dynamic, is_per_broker=is_per_broker)
    for name, value in list(usable.items()):
        try:
            refuse_unsupported({name: value})
        except SettingError as error:
            problems.append(str(error))
            del usable[name]
    for problem in problems:
        findings.blockers.append(f"{owner}: {problem}; put any value that the node needs in its file, and then {CHANGE_SETTING}")
    return usable
