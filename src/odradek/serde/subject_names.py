"""Subject name strategies.

`TopicNameStrategy` uses one subject for a topic's values and one for its keys. `RecordNameStrategy` uses one per record type, and
`TopicRecordNameStrategy` one per topic and record type; both allow several types in a topic. The default, `AssociatedNameStrategy`, uses
the subject that the registry associates with the topic, and falls back to `TopicNameStrategy`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final
from urllib.parse import quote, urlencode

from odradek.base.errors import Misuse
from odradek.config.client import serde_settings as setting
from odradek.config.settings import Settings
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.errors import RegistryUnavailable, SerdeError, refusal_error
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient

# A strategy can be given as Java's class name, with or without its package, or by the Python client's name.
_NAMES: Final = {
    "topicnamestrategy": "TOPIC",
    "recordnamestrategy": "RECORD",
    "topicrecordnamestrategy": "TOPIC_RECORD",
    "associatednamestrategy": "ASSOCIATED",
}
_STRATEGIES: Final = ("TOPIC", "RECORD", "TOPIC_RECORD", "ASSOCIATED")
# The number of topics whose associated subject is cached.
TOPICS_MAX: Final = 1_000

# Maps the topic, `is_key` and the record's full name or title to a subject.
SubjectNames = Callable[[str, bool, str | None], str]


@final
class NamelessSubject(SerdeError):
    """The strategy cannot derive a subject name."""


@final
class NamedSubjects:
    """Names subjects according to a serializer's settings."""

    def __init__(self, registry: RegistryClient, settings: Settings) -> None:
        self._registry = registry
        self._cluster_id = settings[setting.KAFKA_CLUSTER_ID]
        self._of_keys = strategy_named(settings[setting.KEY_SUBJECT_NAME_STRATEGY])
        self._of_values = strategy_named(settings[setting.VALUE_SUBJECT_NAME_STRATEGY])
        self._fallback = settings[setting.FALLBACK_TYPE].upper()
        if self._fallback != "NONE" and strategy_named(self._fallback) == "ASSOCIATED":
            raise Misuse(f"{setting.FALLBACK_TYPE.name} must be TOPIC, RECORD, TOPIC_RECORD or NONE")
        self._associated: BoundedCache[tuple[str, bool], str | None] = BoundedCache(TOPICS_MAX)

    def __call__(self, topic: str, is_key: bool, record_name: str | None) -> str:
        """Raises NamelessSubject if the strategy cannot derive a name."""
        strategy = self._of_keys if is_key else self._of_values
        if strategy == "ASSOCIATED":
            tied = self._associated.get((topic, is_key), lambda: self._ask(topic, is_key))
            if tied is not None:
                return tied
            strategy = self._fallback
        return subject_name(strategy, topic, record_name, is_key=is_key)

    def _ask(self, topic: str, is_key: bool) -> str | None:
        query = urlencode({"resourceType": "topic", "associationType": "key" if is_key else "value"})
        path = f"/associations/resources/{quote(self._cluster_id, safe='')}/{quote(topic, safe='')}?{query}"
        found = self._registry.ask("GET", path)
        if isinstance(found, Refusal):
            if found.status in (404, 405):  # a registry without associations
                return None
            raise refusal_error(f"cannot look up the subject associated with {topic}", found)
        if not isinstance(found, list) or not all(isinstance(entry, dict) and "subject" in entry for entry in found):
            raise RegistryUnavailable(f"the response about the subject of {topic} is not from a schema registry; check schema.registry.url")
        if len(found) > 1:
            names = ", ".join(str(one["subject"]) for one in found)
            raise SerdeError(
                f"{topic} is associated with several subjects ({names}); set value.subject.name.strategy=TopicNameStrategy, or remove an "
                "association"
            )
        return str(found[0]["subject"]) if found else None


def strategy_named(name: str) -> str:
    """TOPIC, RECORD, TOPIC_RECORD or ASSOCIATED.

    Raises:
        Misuse: there is no such strategy.
    """
    found = _NAMES.get(name.rpartition(".")[2].lower(), name.upper())
    if found not in _STRATEGIES:
        raise Misuse(
            f"unknown subject name strategy {name}; use TopicNameStrategy, RecordNameStrategy, TopicRecordNameStrategy or "
            "AssociatedNameStrategy, or pass a function as `subject=`"
        )
    return found


def subject_name(strategy: str, topic: str, record_name: str | None, *, is_key: bool) -> str:
    """The subject name for a strategy that needs no registry request."""
    if strategy == "TOPIC":
        return f"{topic}-{'key' if is_key else 'value'}"
    if strategy == "NONE":
        raise NamelessSubject(f"no subject is associated with {topic}, and {setting.FALLBACK_TYPE.name}=NONE allows no fallback")
    if record_name is None:
        raise NamelessSubject(
            f"a record name strategy needs a schema with a name (record, message or title), but the schema for {topic} has none"
        )
    return record_name if strategy == "RECORD" else f"{topic}-{record_name}"
