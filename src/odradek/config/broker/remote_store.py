"""The configuration of the remote store for tiered storage.

Apache Kafka loads a Java plugin for its store. Here `odradek.remote.store.url` selects the store, and the settings under `rsm.config.`
(`remote.log.storage.manager.impl.prefix`) configure it: `rsm.config.endpoint`, `rsm.config.access_key_id`. These values are never
displayed. Credentials that are not configured are read from the environment, as each provider's tools do.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.quick_tuple import NamedTuple
from odradek.config.broker.automatic_replication import automatic_values
from odradek.config.broker.own_settings import REMOTE_STORE_URL
from odradek.config.broker.remote_settings import (
    REMOTE_LOG_METADATA_MANAGER_IMPL_PREFIX,
    REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME,
    REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX,
    REMOTE_LOG_STORAGE_SYSTEM_ENABLE,
)
from odradek.config.settings import Settings

SCHEMES: Final = ("s3", "gs", "az", "file")
EXAMPLES: Final = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY"


class StoreAddress(NamedTuple):
    """A store's URL and the options for its client library. `options` can contain credentials: never display them."""

    url: str
    options: Mapping[str, str]

    @property
    def scheme(self) -> str:
        return self.url.partition("://")[0].lower()

    @property
    def path(self) -> str:
        """The directory of a file:// store."""
        return self.url.partition("://")[2]

    def __repr__(self) -> str:
        return f"StoreAddress({self.url})"


def store_address(settings: Settings) -> StoreAddress | None:
    """Return the node's remote store, or None if tiered storage is disabled.

    Raises:
        SettingError: the URL is missing or unsupported.
    """
    if not settings[REMOTE_LOG_STORAGE_SYSTEM_ENABLE]:
        return None
    url = settings[REMOTE_STORE_URL]
    if url is None:
        raise SettingError(_without_url(settings))
    prefix = settings[REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX]
    address = StoreAddress(url, {name[len(prefix) :]: text for name, text in settings.given.items() if name.startswith(prefix)})
    if address.scheme not in SCHEMES or "://" not in url:
        shown = "[hidden]" if "@" in url else url
        raise SettingError(f"Invalid value {shown} for configuration {REMOTE_STORE_URL.name}: it must have the form {EXAMPLES}")
    if "@" in address.path.partition("/")[0]:
        raise SettingError(
            f"Invalid value [hidden] for configuration {REMOTE_STORE_URL.name}: credentials in it would be shown; set them with "
            f"{prefix}NAME"
        )
    if address.scheme == "file" and not address.path.strip("/"):
        raise SettingError(f"Invalid value {url} for configuration {REMOTE_STORE_URL.name}: specify a directory, as in file:///mnt/archive")
    if not address.path.partition("/")[0] and address.scheme != "file":
        raise SettingError(
            f"Invalid value {url} for configuration {REMOTE_STORE_URL.name}: specify a bucket, as in {address.scheme}://BUCKET"
        )
    return address


def _without_url(settings: Settings) -> str:
    needed = f"{REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name}=true needs {REMOTE_STORE_URL.name}: {EXAMPLES}"
    plugin = settings.given.get(REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME.name)
    if plugin is None:
        return needed
    return (
        f"{needed}; {REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME.name}={plugin} is a Java class, which this node does not load, and the "
        "objects that it has stored cannot be read"
    )


class MetadataTopicSettings(NamedTuple):
    """The configuration of `__remote_log_metadata` (`TopicBasedRemoteLogMetadataManagerConfig`)."""

    partition_count: int
    replication_factor: int
    replicas_min_in_sync: int
    retention_ms: int


def metadata_topic_settings(settings: Settings, brokers_count: int = 1) -> MetadataTopicSettings:
    """Read the `rlmm.config.` settings, with Kafka's defaults. Automatic replication settings follow `brokers_count`.

    Raises:
        SettingError: a value is not a number or is out of range.
    """
    prefix = settings[REMOTE_LOG_METADATA_MANAGER_IMPL_PREFIX]
    automatic = automatic_values(settings, brokers_count)

    def number(name: str, default: int, minimum: int) -> int:
        full_name = f"{prefix}remote.log.metadata.topic.{name}"
        text = settings.given.get(full_name, str(default)).strip()
        if not text.lstrip("-").isdecimal() or int(text) < minimum:
            raise SettingError(f"Invalid value {text} for configuration {full_name}: it must be a number of at least {minimum}")
        return automatic.get(full_name, int(text))

    return MetadataTopicSettings(
        partition_count=number("num.partitions", 50, 1),
        replication_factor=number("replication.factor", 3, 1),
        replicas_min_in_sync=number("min.isr", 2, 1),
        retention_ms=number("retention.ms", -1, -1),
    )
