"""The defaults of a built-in connector that was created before `configs.DEFAULTS_REVISION`.

A connector's record in the config topic has the revision of the defaults with which it was created, and an update keeps that revision. It
is 0 in data format 8 and in the records of Java workers, and 1 in data formats 9 and 10. The former defaults are added whenever a
configuration is read. They are never stored or returned, so `apply` finds no difference, and an exported configuration creates a connector
with today's defaults. A standalone worker has one revision for all connectors, in its offsets file.
"""

from __future__ import annotations

from typing import Final

from odradek.connect.core.configs import DEFAULTS_REVISION, Config
from odradek.connect.core.owners import APPLIED_DEFAULTS
from odradek.connect.core.reconciling import has_catalog
from odradek.connect.core.sink_upgrades import sink_defaults_before_2
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.plugin.settings import definitions_of

DECODE_DEBEZIUM_TYPES: Final = "decode.debezium.types"

# Such a connector's calls need no deadline, so a working connector may need far longer than today's default.
_DAY_MS: Final = str(24 * 3_600_000)
_DEFAULTS_BEFORE_1: Final = {DECODE_DEBEZIUM_TYPES: "false", "database.timeout.ms": _DAY_MS, "database.query.timeout.ms": _DAY_MS}
# The sinks have more in `sink_upgrades`.
_DEFAULTS_BEFORE_2: Final = {
    "open.transactions": "wait_if_possible",
    "timestamp.delay.interval.ms": "0",
    "tls.default.mode": "prefer",
    "topic.repair": "false",
    "zero.substitutes": "true",
    "column.include.generated": "false",
    "file.encoding.errors": "replace",
    "interval.handling.mode": "numeric",
}


def with_former_defaults(connector: ConnectorClass, config: Config, revision: int) -> Config:
    """A plugin's settings can have the same names as those of a built-in connector, but their defaults have not changed."""
    if revision >= DEFAULTS_REVISION or not connector.__module__.startswith("odradek."):
        return config
    former = {**_DEFAULTS_BEFORE_2, **sink_defaults_before_2(connector.__name__, config)}
    if revision < 1:
        former |= _DEFAULTS_BEFORE_1
    if has_catalog(config):
        del former["topic.repair"]
    if "changes" in config.get("connector.class", "").lower():
        former["record.format.initial"] = "legacy"
    if not config.get("http.response.record.offset.pointer", "").strip():
        former["http.record.filter.factory"] = "PassthroughRecordFilterFactory"
    setting_names = {definition.name for definition in definitions_of(connector.settings_class)}
    applied = {name: text for name, text in former.items() if name in setting_names and name not in config}
    applied |= {name: "prefer" for name in _timescale_modes(config) if name not in config}
    return {**config, **applied, APPLIED_DEFAULTS: ",".join(applied)} if applied else config


def _timescale_modes(config: Config) -> list[str]:
    """That transformation has its own connection."""
    types = [name for name, text in config.items() if name.startswith("transforms.") and name.endswith(".type") and "TimescaleDb" in text]
    return [f"{name.removesuffix('.type')}.database.sslmode" for name in types]


def skips_unsendable_records(revision: int) -> bool:
    """Whether `errors.tolerance` covers a record that is too large for the producer of an exactly-once source. In Kafka, it does not."""
    return revision >= 2


def checks_registry_credentials(revision: int) -> bool:
    """Whether validation rejects a converter that would send its credentials in plaintext."""
    return revision >= 2


def checks_cdc_creation(revision: int) -> bool:
    """Whether `create` checks a CDC source's privileges and ACLs. A standalone worker creates its former connectors at each start."""
    return revision >= 2


def has_former_default(config: Config, name: str) -> bool:
    return name in config.get(APPLIED_DEFAULTS, "").split(",")
