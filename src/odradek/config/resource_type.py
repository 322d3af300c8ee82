"""The enums of the config APIs: resource types, alter operations and config sources."""

from __future__ import annotations

from enum import IntEnum

# The name of the BROKER resource that holds the cluster-wide defaults.
CLUSTER_DEFAULT = ""


class ResourceType(IntEnum):
    """A config resource type. BROKER_LOGGER is local to a node and never written to the metadata log."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


RESOURCE_TYPES = frozenset(ResourceType)


class AlterOperation(IntEnum):
    """An IncrementalAlterConfigs operation, with Kafka's ids."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class ConfigSource(IntEnum):
    """The source of a config value, with the ids of DescribeConfigs."""

    UNKNOWN = 0
    TOPIC = 1
    DYNAMIC_BROKER = 2
    DYNAMIC_DEFAULT_BROKER = 3
    STATIC_BROKER = 4
    DEFAULT = 5
    DYNAMIC_BROKER_LOGGER = 6
    CLIENT_METRICS = 7
    GROUP = 8
