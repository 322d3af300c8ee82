"""Converts topic configs and dynamic broker configs of Kafka 2.8 to 3.9 to those of Kafka 4. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from odradek.config.bounds import LONG_MAX
from odradek.config.broker.dynamic import applicable, is_fixed_while_running
from odradek.config.broker.security_support import is_security_name
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.topic.settings import REMOTE_STORAGE_ENABLE
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.migration.findings import Findings, listed
from odradek.migration.password_decoder import is_encrypted
from odradek.migration.znodes import DEFAULT_ENTITY, Tree
from odradek.protocol.internal_records.metadata import ConfigRecord

# Releases before 0.11 wrote message formats v0 and v1.
_OLD_FORMAT: Final = re.compile(r"\s*0\.(8|9|10)\b")
_TIMESTAMP_DIFFERENCE: Final = "message.timestamp.difference.max.ms"
_FORMAT_VERSION: Final = "message.format.version"
_REMOVED: Final = (_TIMESTAMP_DIFFERENCE, _FORMAT_VERSION, "message.downconversion.enable")
BROKER_PREFIX: Final = "log."
_BROKERS: Final = "/config/brokers"
# The old authorizer reads these from the dynamic configs when it starts. A KRaft node's authorizer reads only the file.
_AUTHORIZER_SETTINGS: Final = ("super.users", "allow.everyone.if.no.acl.found")
# Kafka ignores dynamic key material without a listener prefix.
_IGNORED_PREFIXES: Final = ("ssl.keystore.", "ssl.truststore.", "ssl.key.password")


def without_removed(config: Mapping[str, str], prefix: str, owner: str, findings: Findings) -> dict[str, str]:
    """Drop or replace the log settings that Kafka 4 removed. Their names start with `prefix`, which is empty for a topic."""
    kept = {name: value for name, value in config.items() if name not in [prefix + removed for removed in _REMOVED]}
    if _OLD_FORMAT.match(config.get(prefix + _FORMAT_VERSION, "")):
        findings.blockers.append(
            f"{owner} has {prefix}{_FORMAT_VERSION}={config[prefix + _FORMAT_VERSION]}, a message format that Odradek cannot serve; "
            "remove the setting, and convert the old records with `odradek migrate records`"
        )
    if (difference := config.get(prefix + _TIMESTAMP_DIFFERENCE)) is not None:
        for name in (f"{prefix}message.timestamp.before.max.ms", f"{prefix}message.timestamp.after.max.ms"):
            # Kafka 3.6 to 3.9 treat the unlimited default as unset.
            if kept.get(name, str(LONG_MAX)).strip() == str(LONG_MAX):
                kept[name] = difference
    return kept


def topic_config_records(tree: Tree, topics: list[str], findings: Findings) -> Iterator[ConfigRecord]:
    """Yield the config overrides of `topics`."""
    topics_by_removed: dict[str, list[str]] = {}
    topics_by_unknown: dict[str, list[str]] = {}
    for topic in topics:
        stored = tree.config(f"/config/topics/{topic}")
        config = without_removed(stored, "", f"topic {topic}", findings)
        for name in sorted(stored.keys() - config.keys()):
            topics_by_removed.setdefault(name, []).append(topic)
        for name in sorted(config.keys() - TOPIC_SETTINGS.keys()):
            topics_by_unknown.setdefault(name, []).append(topic)
            del config[name]
        if config.get(REMOTE_STORAGE_ENABLE.name, "").strip().lower() == "true":
            findings.blockers.append(
                f"topic {topic} uses tiered storage, and the segments of a Java plugin are not migrated; mirror this cluster instead"
            )
        for name, value in config.items():
            yield ConfigRecord(resource_type=int(ResourceType.TOPIC), resource_name=topic, name=name, value=value)
    findings.blockers += [
        f"topics {listed(names)}: {name} is not a topic setting of Apache Kafka 4.3; delete it with kafka-configs"
        for name, names in topics_by_unknown.items()
    ]
    findings.notices += [f"{removal(name)}: topics {listed(names)}" for name, names in topics_by_removed.items()]


def removal(name: str) -> str:
    """Describe what happens to a setting that Kafka 4 removed."""
    if name.endswith(_TIMESTAMP_DIFFERENCE):
        return f"{name} becomes {name.replace('difference', 'before')} and {name.replace('difference', 'after')}"
    return f"{name} is dropped, as in Kafka 4"


def belongs_in_file(name: str, value: str) -> bool:
    """Whether a dynamic per-broker config moves to the broker's server.properties.

    A KRaft node opens its listeners before it reads the metadata log. Also, only the broker's own machine has the secret for its passwords.
    """
    return is_security_name(name) or is_fixed_while_running(name) or name == "advertised.listeners" or is_encrypted(value)


def dynamic_config_of(tree: Tree, broker_id: int) -> dict[str, str]:
    """The dynamic configs that may move to a broker's server.properties."""
    defaults = {name: value for name, value in tree.config(f"{_BROKERS}/{DEFAULT_ENTITY}").items() if name in _AUTHORIZER_SETTINGS}
    return defaults | {
        name: value for name, value in tree.config(f"{_BROKERS}/{broker_id}").items() if not name.startswith(_IGNORED_PREFIXES)
    }


def broker_config_records(tree: Tree, findings: Findings) -> Iterator[ConfigRecord]:
    """Yield the dynamic broker configs that stay dynamic."""
    for entity in tree.children(_BROKERS):
        is_default = entity == DEFAULT_ENTITY
        owner = "the dynamic default broker config" if is_default else f"the dynamic config of broker {entity}"
        stored = tree.config(f"{_BROKERS}/{entity}")
        config = without_removed(stored, BROKER_PREFIX, owner, findings)
        findings.notices += [f"{removal(name)}: {owner}" for name in sorted(stored.keys() - config.keys())]
        if ignored := [name for name in config if name.startswith(_IGNORED_PREFIXES)]:
            findings.notices.append(f"{owner}: settings that Kafka ignores without a listener prefix are dropped: {', '.join(ignored)}")
        moved = _AUTHORIZER_SETTINGS if is_default else [name for name, value in config.items() if belongs_in_file(name, value)]
        config = {name: value for name, value in config.items() if name not in (*ignored, *moved)}
        config, problems = applicable(config, is_per_broker=not is_default)
        findings.blockers += [f"{owner}: {problem}; change or delete the setting with kafka-configs" for problem in problems]
        for name, value in config.items():
            resource = CLUSTER_DEFAULT if is_default else entity
            yield ConfigRecord(resource_type=int(ResourceType.BROKER), resource_name=resource, name=name, value=value)
