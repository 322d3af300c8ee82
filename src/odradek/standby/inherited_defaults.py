"""A standby needs its primary's broker defaults for topics, but must not turn static settings into dynamic ones for good.

Suppose the primary has the static `log.retention.hours=720`, and the standby has 168. The standby stores 720 hours as a cluster-wide
default, so that a promotion deletes no records, and marks it as *inherited* in place of 168. The mark keeps the default from being copied
back as a dynamic one. After a promotion, the default is removed once the operator has changed the static setting of every broker.
If both clusters have the same static setting, nothing is stored.

0.6.0 stored such defaults without a mark. They cannot be distinguished from an operator's, so they are marked as *frozen* and reported.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence

from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.topic.followed_defaults import FOLLOWED_DEFAULTS
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_state import standby_state, standby_values, value_changes, value_record, values_under
from odradek.protocol.internal_records.metadata import ConfigRecord

# The result of `followed_defaults` for the static settings of each broker.
StaticDefaults = Sequence[Mapping[str, str]]


def snapshot_marks(image: MetadataImage) -> dict[str, str]:
    """The values from which a standby learns which of this primary's defaults are dynamic, and which of those are frozen."""
    values = standby_values(image)
    marks = {name: value for name, value in values.items() if name.startswith(stored.FROZEN_DEFAULT)}
    for name, value in _dynamic_defaults(image).items():
        marks[f"{stored.DYNAMIC_DEFAULT}{name}"] = value
    return marks


def following_records(image: MetadataImage, primary: MetadataImage, static: StaticDefaults) -> list[ConfigRecord]:
    """The records that give a standby the effective defaults of `primary`, which is a snapshot's metadata."""
    dynamic = values_under(primary, stored.DYNAMIC_DEFAULT)
    wanted: dict[str, str] = {}
    inherited: dict[str, str] = {}
    for name, value in primary.configs.of_cluster().items():
        if name not in FOLLOWED_DEFAULTS:
            continue
        own_values = sorted({defaults[name] for defaults in static if name in defaults})
        if name in dynamic:
            wanted[name] = dynamic[name]
        elif own_values != [value]:
            wanted[name] = value
            inherited[name] = json.dumps(own_values)
    present = image.configs.of_cluster()
    records = [_default_record(name, wanted.get(name)) for name in FOLLOWED_DEFAULTS if present.get(name) != wanted.get(name)]
    records += value_changes(image, stored.INHERITED_DEFAULT, inherited)
    records += value_changes(image, stored.FROZEN_DEFAULT, values_under(primary, stored.FROZEN_DEFAULT))
    if stored.DEFAULTS_MARKED not in standby_values(image):
        records.append(value_record(stored.DEFAULTS_MARKED, ""))
    return records


def frozen_records(image: MetadataImage) -> list[ConfigRecord]:
    """Mark the defaults of a promoted cluster that last followed its primary with 0.6.0."""
    if not standby_state(image).generation or stored.DEFAULTS_MARKED in standby_values(image):
        return []
    marks = [value_record(f"{stored.FROZEN_DEFAULT}{name}", "") for name in _dynamic_defaults(image)]
    return [*marks, value_record(stored.DEFAULTS_MARKED, "")]


def release_records(image: MetadataImage, static: StaticDefaults) -> list[ConfigRecord]:
    """Remove the inherited defaults of a primary whose static settings have since been changed. `static` must cover every broker."""
    records = []
    for name, text in values_under(image, stored.INHERITED_DEFAULT).items():
        overridden_values = set(json.loads(text)) - {image.configs.of_cluster().get(name)}
        if all(name in defaults and defaults[name] not in overridden_values for defaults in static):
            records += [_default_record(name, None), value_record(f"{stored.INHERITED_DEFAULT}{name}", None)]
    return records


def warnings(image: MetadataImage) -> Iterator[str]:
    """Report the defaults that override a primary's static settings, although no operator may have chosen them."""
    if standby_state(image).role != stored.PRIMARY:
        return
    origins = {
        stored.INHERITED_DEFAULT: "was inherited from the former primary",
        stored.FROZEN_DEFAULT: "may have been stored by a failover with Odradek 0.6.0",
    }
    present = image.configs.of_cluster()
    for prefix, origin in origins.items():
        for name in sorted(values_under(image, prefix).keys() & present.keys()):
            yield (
                f"the cluster-wide {name}={present[name]} {origin}, and overrides the brokers' static settings. "
                f"To use those, run `odradek config alter broker --unset {name}`. "
                f"To keep the value, run `odradek config alter broker --set {name}={present[name]}`"
            )


def _dynamic_defaults(image: MetadataImage) -> dict[str, str]:
    inherited = values_under(image, stored.INHERITED_DEFAULT)
    return {name: value for name, value in image.configs.of_cluster().items() if name in FOLLOWED_DEFAULTS and name not in inherited}


def _default_record(name: str, value: str | None) -> ConfigRecord:
    return ConfigRecord(resource_type=ResourceType.BROKER, resource_name=CLUSTER_DEFAULT, name=name, value=value)
