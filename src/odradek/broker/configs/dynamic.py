"""The node's current settings: its static properties merged with the dynamic broker configs.

Whenever the cluster-wide or per-broker configs change in the metadata, the layers are merged again and subscribers are notified. A stored
value that this node cannot apply (a setting that is not dynamic, or a value written by a newer node) is logged and ignored. If the
remaining values conflict, the node keeps its previous settings. A stored config therefore never brings down a running node.

Components that react to changes subscribe with `on_change`; others read `configuration[SETTING]` when they need it. Handlers never read a
dynamic setting from the static settings.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import TypeVar

from odradek.base.errors import SettingError
from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.contradictions import refuse_contradictions
from odradek.config.broker.dynamic import DYNAMIC_SETTINGS, NOTHING, applicable, base_name, merged_settings
from odradek.config.broker.own_settings import WRITE_CACHING as BROKER_WRITE_CACHING
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.setting import Effect, Setting
from odradek.config.settings import Settings
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.config.topic.settings import WRITE_CACHING
from odradek.config.topic.syncing import COORDINATOR_TOPICS, asks_for_syncs
from odradek.config.topic.table import TOPIC_SETTINGS, topic_log_configuration
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage

log = logging.getLogger(__name__)

T = TypeVar("T")
_INVALID_SETTING_HELP = "correct the dynamic setting; the previous value or the default applies until then"


@dataclass(frozen=True, slots=True)
class SettingsChange:
    """The settings before and after a change, and the image that caused it."""

    before: Settings
    after: Settings
    image: MetadataImage

    def has_changed(self, *settings: Setting[object]) -> bool:
        """Whether any of `settings` has changed."""
        return any(self.before[setting] != self.after[setting] for setting in settings)


class DynamicConfiguration:
    """The current settings of this node; a metadata subscriber (`broker.quorum.metadata_publisher`)."""

    __slots__ = ("_checks", "_cluster", "_current", "_node_id", "_own", "_static", "_subscribers")

    def __init__(self, static: Settings, node_id: int) -> None:
        self._static = static
        self._node_id = node_id
        self._current = static
        self._cluster: Mapping[str, str] = NOTHING
        self._own: Mapping[str, str] = NOTHING
        self._subscribers: list[Callable[[SettingsChange], None]] = []
        self._checks: list[Callable[[Settings], None]] = []

    def __getitem__(self, setting: Setting[T]) -> T:
        return self._current[setting]

    @property
    def static(self) -> Settings:
        """The settings that the node was started with."""
        return self._static

    @property
    def current(self) -> Settings:
        """A snapshot of the effective settings. A change replaces it with a new object."""
        return self._current

    @property
    def cluster(self) -> Mapping[str, str]:
        """The cluster-wide dynamic defaults that this node accepts."""
        return self._cluster

    @property
    def own(self) -> Mapping[str, str]:
        """The per-broker dynamic configs that this node accepts."""
        return self._own

    def derived(self, read: Callable[[], T]) -> Callable[[], T]:
        """Return a cached version of `read`, which is recomputed only after the settings change."""
        made_of: Settings | None = None
        made: T

        def current() -> T:
            nonlocal made_of, made
            if made_of is not self._current:
                made, made_of = read(), self._current
            return made

        return current

    def on_change(self, subscriber: Callable[[SettingsChange], None]) -> None:
        """Call `subscriber` after each change, in order of subscription."""
        self._subscribers.append(subscriber)

    def before_change(self, check: Callable[[Settings], None]) -> None:
        """Register a validator, which rejects a proposed change by raising SettingError."""
        self._checks.append(check)

    def check(self, wanted: Settings) -> None:
        """Raises SettingError if a validator rejects `wanted`."""
        for check in self._checks:
            check(wanted)

    def log_configuration(self, topic: str, image: MetadataImage) -> LogConfiguration:
        """Return the log configuration of `topic`. A stored override that this node cannot parse is logged and ignored."""
        overrides = image.configs.of_topic(topic)
        # Local retention deletes a segment once its copy is recorded in the remote log metadata, which must survive a power loss.
        if topic == REMOTE_LOG_METADATA_TOPIC or (topic in COORDINATOR_TOPICS and self._caches_all_but_some_topics(image)):
            overrides = {WRITE_CACHING.name: "false", **overrides}
        try:
            return topic_log_configuration(overrides, self._current)
        except SettingError as error:
            log.error("cannot apply the topic's settings", extra={"topic": topic, "reason": str(error), "help": _INVALID_SETTING_HELP})
        return topic_log_configuration({name: text for name, text in overrides.items() if _is_readable(name, text)}, self._current)

    def _caches_all_but_some_topics(self, image: MetadataImage) -> bool:
        if not self._current[BROKER_WRITE_CACHING]:
            return False
        by_resource = image.configs.by_resource
        return any(resource.type == ResourceType.TOPIC and asks_for_syncs(configs) for resource, configs in by_resource.items())

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Apply changed broker configs, and notify subscribers if the effective settings differ."""
        for topic in delta.configs.changed_topics:
            _warn_of_inert(TOPIC_SETTINGS, image.configs.of_topic(topic), f"topic {topic}")
        is_cluster_changed = delta.configs.is_changed(ResourceType.BROKER, CLUSTER_DEFAULT)
        if not is_cluster_changed and not delta.configs.is_changed(ResourceType.BROKER, str(self._node_id)):
            return
        self._cluster = _taken(image.configs.of_cluster(), "all brokers", is_per_broker=False)
        self._own = _taken(image.configs.of_broker(self._node_id), f"broker {self._node_id}", is_per_broker=True)
        try:
            after = merged_settings(self._static, self._cluster, self._own)
            refuse_contradictions(after)
        except SettingError as error:
            log.error("settings were not changed", extra={"reason": str(error), "help": _INVALID_SETTING_HELP})
            return
        self._replace(after, image)

    def _replace(self, after: Settings, image: MetadataImage) -> None:
        before, self._current = self._current, after
        if before == after:
            return
        names = sorted(name for name in {*before.given, *after.given} if before.given.get(name) != after.given.get(name))
        log.info("settings changed", extra={"settings": ",".join(names)})
        change = SettingsChange(before, after, image)
        for subscriber in self._subscribers:
            try:
                subscriber(change)
            except Exception:
                # The other subscribers must still be notified, and the new settings remain in effect.
                log.exception("failed to apply a settings change", extra={"settings": ",".join(names)})


def _taken(stored: Mapping[str, str], of_whom: str, *, is_per_broker: bool) -> Mapping[str, str]:
    taken, complaints = applicable(stored, is_per_broker=is_per_broker)
    for complaint in complaints:
        log.error("ignoring an invalid stored setting", extra={"of": of_whom, "reason": complaint, "help": _INVALID_SETTING_HELP})
    _warn_of_inert(DYNAMIC_SETTINGS, taken, of_whom)
    return taken


def _warn_of_inert(table: Mapping[str, Setting[object]], stored: Mapping[str, str], of_whom: str) -> None:
    inert = [name for name in sorted(stored) if (setting := table.get(base_name(name))) is None or setting.effect is Effect.INERT]
    if inert:
        log.warning("settings have no effect in this version", extra={"settings": ",".join(inert), "of": of_whom})


def _is_readable(name: str, text: str) -> bool:
    setting = TOPIC_SETTINGS.get(name)
    if setting is None:
        return False
    try:
        setting.parse(text)
    except SettingError:
        return False
    return True
