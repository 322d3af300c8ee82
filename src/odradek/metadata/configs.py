"""Dynamic configs in the metadata log: for topics, brokers, the cluster default, groups and client metrics subscriptions.

The image maps each resource to its raw string values and knows nothing about their meaning or defaults. Resources without configs are
omitted, so that images with the same content are equal (`ConfigurationsImage.java`). Unknown config names are kept, because a record from a
newer node must survive our snapshots.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field
from types import MappingProxyType

from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.metadata.layered_map import updated
from odradek.protocol.internal_records.metadata import ConfigRecord

_NOTHING: Mapping[str, str] = MappingProxyType({})


class ConfigResource(NamedTuple):
    """A configurable resource. `type` is Kafka's id, and may be one that `ResourceType` does not define."""

    type: int
    name: str


@dataclass(frozen=True, slots=True)
class ConfigsImage:
    """Config values by resource and name."""

    by_resource: Mapping[ConfigResource, Mapping[str, str]] = field(default_factory=dict)

    def of(self, resource_type: int, name: str) -> Mapping[str, str]:
        """Return the configs of a resource, which may be empty."""
        # A plain tuple equals the named one, and is much cheaper to create.
        return self.by_resource.get((resource_type, name), _NOTHING)  # type: ignore[call-overload, no-any-return]

    def of_topic(self, name: str) -> Mapping[str, str]:
        return self.of(ResourceType.TOPIC, name)

    def of_broker(self, node_id: int) -> Mapping[str, str]:
        """Return the per-broker configs."""
        return self.of(ResourceType.BROKER, str(node_id))

    def of_cluster(self) -> Mapping[str, str]:
        """Return the cluster-wide default broker configs."""
        return self.of(ResourceType.BROKER, CLUSTER_DEFAULT)

    def names(self, resource_type: int) -> list[str]:
        """Return the names of the resources of this type that have configs."""
        return sorted(resource.name for resource in self.by_resource if resource.type == resource_type)

    def records(self) -> Iterator[ConfigRecord]:
        """Yield the records that rebuild this image."""
        for resource in sorted(self.by_resource):
            for name, value in self.by_resource[resource].items():
                yield ConfigRecord(resource_type=resource.type, resource_name=resource.name, name=name, value=value)


NO_CONFIGS = ConfigsImage()


class ConfigsDelta:
    """Changes to a `ConfigsImage`. The configs of each touched resource are copied once."""

    __slots__ = ("_before", "_changed")

    def __init__(self, before: ConfigsImage) -> None:
        self._before = before
        self._changed: dict[ConfigResource, dict[str, str]] = {}

    @property
    def changed(self) -> Mapping[ConfigResource, Mapping[str, str]]:
        """The full configs of every resource that a record touched, even if no value changed (KAFKA-14136)."""
        return self._changed

    def is_changed(self, resource_type: int, name: str) -> bool:
        """Whether a record touched this resource."""
        return ConfigResource(resource_type, name) in self._changed

    @property
    def changed_topics(self) -> list[str]:
        """The topics that a record touched."""
        return [resource.name for resource in self._changed if resource.type == ResourceType.TOPIC]

    def replay_config(self, record: ConfigRecord) -> None:
        """Set or, with a null value, remove one setting."""
        resource = ConfigResource(record.resource_type, record.resource_name)
        settings = self._changed.get(resource)
        if settings is None:
            settings = self._changed[resource] = dict(self._before.by_resource.get(resource, _NOTHING))
        if record.value is None:
            settings.pop(record.name, None)
        else:
            settings[record.name] = record.value

    def remove_topic(self, name: str) -> None:
        """Remove the configs of a deleted topic."""
        resource = ConfigResource(ResourceType.TOPIC, name)
        if resource in self._changed or resource in self._before.by_resource:
            self._changed[resource] = {}

    def remove_everything(self) -> None:
        """Remove the configs of all resources."""
        self._changed = {resource: {} for resource in self._before.by_resource}

    def apply(self) -> ConfigsImage:
        """Return the new image, or the same object if nothing changed."""
        if not self._changed:
            return self._before
        kept = {resource: settings for resource, settings in self._changed.items() if settings}
        emptied = [resource for resource, settings in self._changed.items() if not settings]
        return ConfigsImage(updated(self._before.by_resource, kept, emptied))
