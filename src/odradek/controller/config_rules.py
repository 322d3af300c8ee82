"""The controller's validation of topic, group, broker and client metrics configs.

A broker validates its own configs before it forwards them, because only it knows its properties file. Bounds and defaults for topics and
groups come from the current settings of the controller's node, including dynamic ones (KAFKA-18928).
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused, SettingError
from odradek.config.broker.dynamic import applicable, merged_settings
from odradek.config.broker.log_settings import CORDONED_LOG_DIRS
from odradek.config.resource_type import RESOURCE_TYPES, ConfigSource, ResourceType
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.topic.table import TOPIC_SETTINGS, validate_topic_overrides
from odradek.controller.refusal import Refusal
from odradek.controller.topic_names import topic_name_complaint
from odradek.metadata.configs import ConfigResource
from odradek.metadata.feature_levels import CORDONED_DIRECTORIES_SINCE
from odradek.metadata.image import MetadataImage
from odradek.protocol.messages.create_topics import CreatableTopicConfigs


class ConfigRules:
    """Validates configs when topics are created and configs are altered. `static` holds the controller's static settings."""

    __slots__ = ("_node_id", "_static")

    def __init__(self, static: Settings, node_id: int) -> None:
        self._static = static
        self._node_id = node_id

    def complaint(self, image: MetadataImage, topic: str, overrides: Mapping[str, str]) -> Refusal | None:
        """Validate the configs of a new topic. Returns the error, or None."""
        return self.refusal(image, ConfigResource(ResourceType.TOPIC, topic), overrides)

    def effective(self, image: MetadataImage, overrides: Mapping[str, str]) -> list[CreatableTopicConfigs]:
        """Return all effective configs of a topic with `overrides`, as CreateTopics reports them."""
        layers = (
            (image.configs.of_broker(self._node_id), ConfigSource.DYNAMIC_BROKER),
            (image.configs.of_cluster(), ConfigSource.DYNAMIC_DEFAULT_BROKER),
            (self._static.given, ConfigSource.STATIC_BROKER),
        )
        return [
            _effective(setting, overrides, layers)
            for name, setting in TOPIC_SETTINGS.items()
            if not setting.is_internal or name in overrides
        ]

    def refusal(self, image: MetadataImage, resource: ConfigResource, after: Mapping[str, str]) -> Refusal | None:
        """Validate `after` as the new configs of `resource`. Returns the error, or None."""
        try:
            return self._refusal(image, resource, after)
        except SettingError as error:
            return Refusal(ErrorCode.INVALID_CONFIG, str(error))
        except RequestRefused as refused:
            return Refusal(refused.code, refused.message)

    def _refusal(self, image: MetadataImage, resource: ConfigResource, after: Mapping[str, str]) -> Refusal | None:
        stored = image.configs.of(resource.type, resource.name)
        match resource.type:
            case ResourceType.TOPIC:
                if not resource.name:
                    return Refusal(ErrorCode.INVALID_REQUEST, "Default topic resources are not allowed.")
                complaint = topic_name_complaint(resource.name)
                if complaint is not None:
                    return Refusal(ErrorCode.INVALID_TOPIC_EXCEPTION, complaint)
                validate_topic_overrides(_without_stored_unknowns(after, stored, TOPIC_SETTINGS), self._broker_settings(image), stored)
            case ResourceType.BROKER:
                is_too_old = image.features.metadata_version_or_minimum < CORDONED_DIRECTORIES_SINCE
                if is_too_old and CORDONED_LOG_DIRS.name in after:
                    return Refusal(
                        ErrorCode.INVALID_CONFIG,
                        f"The {CORDONED_LOG_DIRS.name} configuration value cannot be set because it requires metadata.version >= 4.3-IV0",
                    )
                return _broker_name_refusal(resource.name)
            case ResourceType.CLIENT_METRICS:
                from odradek.config.client_metrics.table import CLIENT_METRICS_SETTINGS, validate_client_metrics_overrides

                validate_client_metrics_overrides(resource.name, _without_stored_unknowns(after, stored, CLIENT_METRICS_SETTINGS))
            case ResourceType.GROUP:
                from odradek.config.group.table import GROUP_SETTINGS, validate_group_overrides

                if not resource.name:
                    return Refusal(ErrorCode.INVALID_REQUEST, "Default group resources are not allowed.")
                validate_group_overrides(_without_stored_unknowns(after, stored, GROUP_SETTINGS), self._broker_settings(image))
            case _:
                name = ResourceType(resource.type).name if resource.type in RESOURCE_TYPES else "UNKNOWN"
                return Refusal(ErrorCode.INVALID_REQUEST, f"Unknown resource type {name}")
        return None

    def _broker_settings(self, image: MetadataImage) -> Settings:
        """This node's static settings merged with its dynamic configs."""
        cluster, _ = applicable(image.configs.of_cluster(), is_per_broker=False)
        own, _ = applicable(image.configs.of_broker(self._node_id), is_per_broker=True)
        return merged_settings(self._static, cluster, own)


def _without_stored_unknowns(after: Mapping[str, str], stored: Mapping[str, str], known: Container[str]) -> dict[str, str]:
    """Omit the unchanged settings that only another release knows, so that they do not block other changes (KAFKA-19851)."""
    return {name: value for name, value in after.items() if name in known or name not in stored or stored[name] != value}


def _effective(
    setting: Setting[object], overrides: Mapping[str, str], layers: Sequence[tuple[Mapping[str, str], ConfigSource]]
) -> CreatableTopicConfigs:
    value, source = setting.default_text, ConfigSource.DEFAULT
    if setting.name in overrides:
        value, source = overrides[setting.name], ConfigSource.TOPIC
    else:
        named = ((layer, source, synonym) for layer, source in layers for synonym in setting.synonyms if synonym.setting.name in layer)
        found = next(((synonym.convert(layer[synonym.setting.name]), source) for layer, source, synonym in named), None)
        if found is not None:
            value, source = found
    return CreatableTopicConfigs(name=setting.name, value=value, config_source=source)


def _broker_name_refusal(name: str) -> Refusal | None:
    if not name:
        return None
    try:
        node_id = int(name)
    except ValueError:
        return Refusal(ErrorCode.INVALID_REQUEST, "Unable to parse broker name as a base 10 number.")
    return Refusal(ErrorCode.INVALID_REQUEST, "Invalid negative broker ID.") if node_id < 0 else None
