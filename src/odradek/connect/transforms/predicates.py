"""Predicates select the records to which a transformation applies."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, ClassVar, Protocol, final

from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.settings import NoSettings, setting
from odradek.connect.transforms.routing import java_pattern


class Predicate(Protocol):
    """A condition on a record."""

    def test(self, record: ConnectRecord) -> bool: ...


@dataclass(frozen=True, kw_only=True)
class HasHeaderKeySettings:
    """Only the header's name is compared, not its value."""

    name: str = setting("The header's name.")


@final
class HasHeaderKey:
    """`org.apache.kafka.connect.transforms.predicates.HasHeaderKey`."""

    settings_class: ClassVar[Any] = HasHeaderKeySettings

    def __init__(self, settings: HasHeaderKeySettings) -> None:
        self._name = settings.name

    def test(self, record: ConnectRecord) -> bool:
        """Whether the record has a header with the configured name."""
        return any(one.key == self._name for one in record.headers)


@final
class RecordIsTombstone:
    """`org.apache.kafka.connect.transforms.predicates.RecordIsTombstone`."""

    settings_class: ClassVar[Any] = NoSettings

    def __init__(self, settings: NoSettings) -> None:
        pass

    def test(self, record: ConnectRecord) -> bool:
        """Whether the value is null."""
        return record.value is None


@dataclass(frozen=True, kw_only=True)
class TopicNameMatchesSettings:
    """The pattern must match the whole topic name."""

    pattern: str = setting("The regular expression that must match the whole topic name.")


@final
class TopicNameMatches:
    """`org.apache.kafka.connect.transforms.predicates.TopicNameMatches`."""

    settings_class: ClassVar[Any] = TopicNameMatchesSettings

    def __init__(self, settings: TopicNameMatchesSettings) -> None:
        self._pattern = java_pattern("pattern", settings.pattern)

    def test(self, record: ConnectRecord) -> bool:
        """Whether the topic's name matches."""
        return self._pattern.fullmatch(record.topic) is not None
