"""The settings of a streams application, with Kafka Streams' names, and the client settings that follow from them.

A client setting without a prefix goes to every client that has it. `consumer.`, `main.consumer.`, `restore.consumer.`,
`global.consumer.`, `producer.` and `admin.` select clients, and `topic.` configures internal topics. An unknown name, an unsupported
value, and a client setting that the runtime has to control are errors.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Mapping
from typing import Final, TypeVar, final

from odradek.base.errors import SettingError, UnknownSetting
from odradek.config.broker.unknown_names import meant_by
from odradek.config.client import producer_settings
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.config.declaration import INERT, REFUSED, boolean, integer, listing, long, optional_integer, optional_string, password, string
from odradek.config.listen_address import parse_listen_address
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.validators import OneOf, OneOfAnyCase
from odradek.config.value_text import given_text
from odradek.streams.assignment.high_availability import AssignorSettings
from odradek.streams.assignment.task_id import HostInfo, parse_host
from odradek.streams.assignment.user_data import WATERMARKS_TAG
from odradek.streams.errors import ErrorHandler, StreamsError, error_handler

log = logging.getLogger("odradek.streams")

T = TypeVar("T")

APPLICATION_ID = string("application.id", "", "The group id, and the prefix of internal topics.")
APPLICATION_SERVER = string(
    "application.server", "", "The host:port at which other instances can query this one; by default query.listener."
)
QUERY_LISTENER = optional_string("query.listener", "The host:port of the server for queries and metrics. A port alone means 127.0.0.1.")
QUERY_USERS = optional_string("query.users.file", "The users file with which the query server authenticates requests.")
QUERY_CERTIFICATE = optional_string("query.ssl.certificate.location", "The query server's PEM certificate chain, which enables TLS.")
QUERY_KEY = optional_string("query.ssl.key.location", "The PEM key, unless it is in the certificate's file.")
QUERY_KEY_PASSWORD = password("query.ssl.key.password", "The password of that key.")
QUERY_CA = optional_string("query.ssl.ca.location", "The CA certificates that verify other instances; by default the system's.")
CLIENT_ID = string("client.id", "", "The prefix of the client ids; by default the application id and the process id.")
PROCESSING_GUARANTEE = string(
    "processing.guarantee", "exactly_once_v2", "exactly_once_v2 or at_least_once.", validator=OneOf(("at_least_once", "exactly_once_v2"))
)
COMMIT_INTERVAL_MS = long("commit.interval.ms", 100, "How often tasks commit; 30000 with at_least_once.", minimum=0)
NUM_STREAM_THREADS = integer("num.stream.threads", 1, "The number of worker processes.", minimum=1, maximum=256)
GROUP_PROTOCOL = string(
    "group.protocol", "classic", "The rebalance protocol: classic or streams.", validator=OneOfAnyCase(("classic", "streams"))
)
TOPOLOGY_DESCRIPTION_PUSH = boolean(
    "topology.description.push.enabled",
    True,
    "Whether a member of a streams group sends its topology's description if the broker requests it.",
)
POLL_MS = long("poll.ms", 100, "How long an idle worker waits for records before it checks its timers.", minimum=1)
MAX_TASK_IDLE_MS = long("max.task.idle.ms", 0, "How long a task waits for an empty input; -1 ignores even its lag.", minimum=-1)
BUFFERED_RECORDS = integer("buffered.records.per.partition", 1_000, "A partition with more waiting records is paused.", minimum=1)
TASK_TIMEOUT_MS = long("task.timeout.ms", 300_000, "How long tasks retry after timeouts and aborts without a commit.", minimum=0)
TIME_RULE = string(
    "stream.time.rule", "watermarks", "watermarks, or java for Kafka Streams' rule.", validator=OneOf(("watermarks", "java"))
)
WATERMARK_INTERVAL_MS = long("watermark.interval.ms", 500, "How often tasks commit and read watermarks.", minimum=10)
IDLE_PARTITION_MS = long("watermark.idle.partition.ms", 5_000, "How long a partition without new records holds time back.", minimum=0)
MAX_LEAD_RECORDS = long("watermark.max.lead.records", 200_000, "A task this far ahead of another task's backlog pauses.", minimum=1)
IDLE_TIMEOUT_MS = long("window.idle.timeout.ms", -1, "After this long without input, time follows the clock; -1 is never.", minimum=-1)
MAX_AHEAD_MS = long("timestamp.max.ahead.ms", -1, "A timestamp further ahead of the clock is an error; -1 is no limit.", minimum=-1)
LATE_TOPIC = optional_string("late.records.topic.name", "The topic for records that arrive after their window has closed.")
STATE_DIR = string("state.dir", "", "The directory for local state; by default a private one in the temporary directory.")
STATE_BACKEND = string(
    "state.backend", "sqlite", "The database of persistent stores: sqlite or rocksdb.", validator=OneOf(("sqlite", "rocksdb"))
)
STATE_CLEANUP_DELAY_MS = long("state.cleanup.delay.ms", 600_000, "How long the state of a task that has moved is kept.", minimum=0)
STATE_MAX_AGE_MS = long("state.cleanup.dir.max.age.ms", -1, "State that is older is deleted at startup; -1 keeps it.", minimum=-1)
ALLOW_GROUP_WRITE = boolean("allow.os.group.write.access", False, "Whether the user's group may write to the state directory.")
CACHE_BYTES = long("statestore.cache.max.bytes", 10_485_760, "The size of all store caches of the instance.", minimum=0)
NUM_STANDBY_REPLICAS = integer("num.standby.replicas", 0, "The number of standby replicas of each stateful task.", minimum=0)
MAX_WARMUP_REPLICAS = integer("max.warmup.replicas", 2, "How many extra replicas may restore tasks that are to move.", minimum=1)
ACCEPTABLE_RECOVERY_LAG = long("acceptable.recovery.lag", 10_000, "The lag at which a replica counts as caught up.", minimum=0)
PROBING_INTERVAL_MS = long("probing.rebalance.interval.ms", 600_000, "How often warm-up replicas are checked.", minimum=1_000)
RACK_AWARE_TAGS = listing("rack.aware.assignment.tags", (), "The client tags by which standbys are spread.")
REPLICATION_FACTOR = integer("replication.factor", -1, "The replication factor of internal topics; -1 is the broker's default.")
PURGE_INTERVAL_MS = long(
    "repartition.purge.interval.ms", 30_000, "How often processed repartition records and expired windows are deleted.", minimum=0
)
ADDITIONAL_RETENTION_MS = long(
    "windowstore.changelog.additional.retention.ms", 86_400_000, "Added to the retention of window changelogs.", minimum=0
)
TOPOLOGY_OPTIMIZATION = string("topology.optimization", "none", "The optimizations to apply: none, all, or a list.")
EXPLICIT_NAMING = boolean("ensure.explicit.internal.resource.naming", False, "Whether generated store and topic names are errors.")
TOPOLOGY_CHANGE = string(
    "topology.change.check", "fail", "fail or warn, for an incompatible topology change.", validator=OneOf(("fail", "warn"))
)
DEFAULT_DSL_STORE = string(
    "default.dsl.store", "rocksDB", "in_memory keeps all state in memory.", validator=OneOf(("rocksDB", "in_memory"))
)
DEAD_LETTER_TOPIC = optional_string("errors.dead.letter.queue.topic.name", "The topic for records that an error handler skips.")
DESERIALIZATION_HANDLER = string("deserialization.exception.handler", "fail", "fail, continue, or a function.")
PROCESSING_HANDLER = string("processing.exception.handler", "fail", "fail, continue, or a function.")
PRODUCTION_HANDLER = string("production.exception.handler", "fail", "fail, continue, or a function.")
UNCAUGHT_RESPONSE = string(
    "uncaught.exception.response",
    "shutdown_client",
    "When a worker fails: shutdown_client, shutdown_application or replace_thread.",
    validator=OneOf(("shutdown_client", "shutdown_application", "replace_thread")),
)

_JAVA_CLASS: Final = "it names a Java class"
_SERDES: Final = "pass key= and value= to the source or operator"
_UNSUPPORTED: Final = (
    *(optional_string(f"default.{side}.serde", _SERDES, effect=REFUSED) for side in ("key", "value")),
    *(
        optional_string(f"default.list.{side}.serde.{part}", _SERDES, effect=REFUSED)
        for side in ("key", "value")
        for part in ("inner", "type")
    ),
    optional_string("windowed.inner.class.serde", _SERDES, effect=REFUSED),
    optional_string("window.size.ms", _SERDES, effect=REFUSED),
    optional_string("default.timestamp.extractor", "pass a timestamp function to the source", effect=REFUSED),
    optional_string("default.client.supplier", _JAVA_CLASS, effect=REFUSED),
    optional_string("dsl.store.suppliers.class", "use default.dsl.store and state.backend", effect=REFUSED),
    optional_string("processor.wrapper.class", _JAVA_CLASS, effect=REFUSED),
    optional_string("rocksdb.config.setter", _JAVA_CLASS, effect=REFUSED),
    optional_string("task.assignor.class", _JAVA_CLASS, effect=REFUSED),
    optional_string("upgrade.from", "only the formats of Kafka Streams 4.3 are written", effect=REFUSED),
    string("dsl.store.format", "DEFAULT", "stores do not keep headers", effect=REFUSED),
    boolean("processing.exception.handler.global.enabled", False, "an error in a global processor always fails", effect=REFUSED),
    string("rack.aware.assignment.strategy", "none", "only rack.aware.assignment.tags is", effect=REFUSED),
    optional_integer("rack.aware.assignment.non_overlap_cost", "only rack.aware.assignment.tags is", effect=REFUSED),
    optional_integer("rack.aware.assignment.traffic_cost", "only rack.aware.assignment.tags is", effect=REFUSED),
    string("built.in.metrics.version", "latest", "there is one version", effect=REFUSED),
    string("default.interactive.query.isolation.level", "READ_UNCOMMITTED", "queries include uncommitted updates", effect=REFUSED),
    boolean("enable.transactional.statestores", False, "it selects a kind of Java store", effect=REFUSED),
    long("statestore.uncommitted.max.bytes", 67_108_864, "the limit of uncommitted writes is fixed", effect=REFUSED),
    long("log.summary.interval.ms", 120_000, "No summary is logged.", effect=INERT),
)
# This collects every Setting in the module's namespace. A client setting that is imported by name would no longer reach its client.
STREAMS_SETTINGS: Final[Mapping[str, Setting[object]]] = {
    setting.name: setting for setting in (*(one for one in tuple(globals().values()) if isinstance(one, Setting)), *_UNSUPPORTED)
}
_DEPRECATED_NAMES: Final = {
    "cache.max.bytes.buffering": CACHE_BYTES.name,
    "default.deserialization.exception.handler": DESERIALIZATION_HANDLER.name,
    "default.production.exception.handler": PRODUCTION_HANDLER.name,
}
_HANDLERS: Final = (DESERIALIZATION_HANDLER, PROCESSING_HANDLER, PRODUCTION_HANDLER)
_TABLE_BY_PREFIX: Final[Mapping[str, Mapping[str, object]]] = {
    **dict.fromkeys(("consumer.", "main.consumer.", "restore.consumer.", "global.consumer."), CONSUMER_SETTINGS),
    "producer.": PRODUCER_SETTINGS,
    "admin.": ADMIN_SETTINGS,
}
_TOPIC_PREFIX: Final = "topic."
_TAG_PREFIX: Final = "client.tag."
_MEMBER_ONLY: Final = ("group.id", "group.instance.id", "auto.offset.reset")
_EXACTLY_ONCE_COMMIT_INTERVAL_MS: Final = COMMIT_INTERVAL_MS.default
_AT_LEAST_ONCE_COMMIT_INTERVAL_MS: Final = 30_000
_TRANSACTION_TIMEOUT_MS: Final = 10_000
# The default of the broker's `transaction.max.timeout.ms`.
LONG_TRANSACTION_MS: Final = 900_000
AT_LEAST_ONCE_REMEDY: Final = "To accept duplicates after a crash instead, set processing.guarantee=at_least_once"
FETCH_WAIT_MS: Final = 100
_INT32_MAX: Final = (1 << 31) - 1


@final
class StreamsSettings:
    """The validated settings of one application. `settings[POLL_MS]` is typed."""

    def __init__(self, application_id: str, given: Mapping[str, object]) -> None:
        """Raises SettingError."""
        given = {name: os.fspath(value) if isinstance(value, os.PathLike) else value for name, value in given.items()}
        self._given = _with_current_names({name: value for name, value in given.items() if value is not None})
        for name in self._given:
            _check_known(name)
        if self._given.setdefault(APPLICATION_ID.name, application_id) != application_id:
            raise SettingError(f"application.id={self._given[APPLICATION_ID.name]} contradicts the application's name {application_id!r}")
        if not re.fullmatch(r"[a-zA-Z0-9._-]+", application_id) or application_id in (".", ".."):
            raise SettingError(f"the application id {application_id!r} is invalid: use only letters, digits, '.', '_' and '-'")
        self.application_id = application_id
        self.given = dict(given)
        self.handlers = {one.name: _handler(one.name, self._given.pop(one.name, one.default)) for one in _HANDLERS}
        self._values = _parse({name: given_text(name, value) for name, value in self._given.items() if name in STREAMS_SETTINGS})
        self.is_exactly_once = self[PROCESSING_GUARANTEE] == "exactly_once_v2"
        default_interval_ms = _EXACTLY_ONCE_COMMIT_INTERVAL_MS if self.is_exactly_once else _AT_LEAST_ONCE_COMMIT_INTERVAL_MS
        self.commit_interval_ms = self[COMMIT_INTERVAL_MS] if self._values.is_given(COMMIT_INTERVAL_MS) else default_interval_ms
        self.topic_settings = {name: given_text(name, value) for name, value in self._prefixed(_TOPIC_PREFIX).items()}
        self.tags = {name: str(value) for name, value in self._prefixed(_TAG_PREFIX).items()}
        self.follows_java = self[TIME_RULE] == "java"
        self.member_tags = self.tags if self.follows_java else self.tags | {WATERMARKS_TAG: "1"}
        self.query_listener = self._query_listener()
        self.endpoint = parse_host(self[APPLICATION_SERVER]) if self[APPLICATION_SERVER] else self.query_listener
        self._check_consistency()

    def __getitem__(self, setting: Setting[T]) -> T:
        return self._values[setting]

    def _query_listener(self) -> HostInfo | None:
        tls = (QUERY_KEY, QUERY_KEY_PASSWORD, QUERY_CA)
        for needed, dependents in ((QUERY_LISTENER, (QUERY_USERS, QUERY_CERTIFICATE, *tls)), (QUERY_CERTIFICATE, tls)):
            for setting in dependents:
                if self[setting] is not None and not (self[setting] and self[needed]):
                    raise SettingError(f"{setting.name} needs {needed.name}" if self[setting] else f"{setting.name} must not be empty")
        if not (text := self[QUERY_LISTENER]):
            return None
        listener = HostInfo(*parse_listen_address(QUERY_LISTENER.name, text))
        if listener.host in ("0.0.0.0", "::") and not self[APPLICATION_SERVER]:
            raise SettingError(
                f"query.listener={text} is a wildcard address, so application.server must have one that other instances can reach"
            )
        return listener

    def _check_consistency(self) -> None:
        for setting in (WATERMARK_INTERVAL_MS, IDLE_PARTITION_MS, MAX_LEAD_RECORDS, IDLE_TIMEOUT_MS):
            if self.follows_java and self[setting] != setting.default:
                raise SettingError(f"{setting.name} has no effect with stream.time.rule=java; remove one of the two settings")
        if self[APPLICATION_SERVER] and self.endpoint is None:
            raise SettingError(f"application.server={self[APPLICATION_SERVER]} is not of the form host:port")
        if missing := [name for name in self[RACK_AWARE_TAGS] if name not in self.tags]:
            raise SettingError(f"rack.aware.assignment.tags names {missing[0]}, but client.tag.{missing[0]} is not set")
        timeout_ms = _checked(PRODUCER_SETTINGS, self.producer("", "id"))[producer_settings.TRANSACTION_TIMEOUT_MS]
        if self.is_exactly_once and timeout_ms <= self.commit_interval_ms:
            problem = f"transaction.timeout.ms={timeout_ms} must be greater than commit.interval.ms={self.commit_interval_ms}"
            raise SettingError(f"{problem}, so lower the interval. {AT_LEAST_ONCE_REMEDY}")
        for consumer in (self.main_consumer("", 1), self.changelog_consumer("restore", ""), self.changelog_consumer("global", "")):
            _checked(CONSUMER_SETTINGS, consumer)

    @property
    def assignor(self) -> AssignorSettings:
        return AssignorSettings(
            standby_count=self[NUM_STANDBY_REPLICAS],
            warmup_count_max=self[MAX_WARMUP_REPLICAS],
            acceptable_recovery_lag=self[ACCEPTABLE_RECOVERY_LAG],
            probing_interval_ms=self[PROBING_INTERVAL_MS],
            tag_names=self[RACK_AWARE_TAGS],
        )

    def main_consumer(self, client_id: str, worker_number: int) -> dict[str, object]:
        """The settings of the consumer that reads the source topics."""
        # While a fetch waits for idle partitions, such as a table's, the busy partitions of that broker get no more records.
        defaults: dict[str, object] = {"max.poll.records": 2_000, "fetch.max.wait.ms": FETCH_WAIT_MS, "auto.offset.reset": "earliest"}
        # The results lack the records of a new source partition until the metadata shows it.
        defaults["metadata.max.age.ms"] = 10_000
        found = defaults | self._client("consumer.", "main.consumer.")
        if instance_id := found.get("group.instance.id"):
            found["group.instance.id"] = f"{instance_id}-{worker_number}"
        return self._consumer(found, client_id, {"group.id": self.application_id})

    def changelog_consumer(self, role: str, client_id: str) -> dict[str, object]:
        """The settings of the `restore` or the `global` consumer."""
        shared = {name: value for name, value in self._client("consumer.").items() if name not in _MEMBER_ONLY}
        found = {"max.poll.records": 1_000} | shared | self._prefixed(f"{role}.consumer.")
        return self._consumer(found, client_id, {"group.id": None, "group.instance.id": None, "auto.offset.reset": "none"})

    def _consumer(self, found: dict[str, object], client_id: str, fixed: dict[str, object]) -> dict[str, object]:
        fixed |= {"enable.auto.commit": False, "allow.auto.create.topics": False}
        fixed |= {"partition.assignment.strategy": None, "group.protocol": None}
        if self.is_exactly_once:
            _check_transactional(found, "isolation.level", "read_committed")
        return _with_fixed({"client.id": client_id, "isolation.level": "read_committed"} | found, fixed)

    def producer(self, client_id: str, transactional_id: str) -> dict[str, object]:
        """The settings of the producer. `transactional_id` is used only with exactly_once_v2."""
        defaults: dict[str, object] = {"client.id": client_id, "linger.ms": 100, "batch.size": 262_144}
        fixed: dict[str, object] = {"transactional.id": None}
        if self.is_exactly_once:
            _check_transactional(self._client("producer."), "enable.idempotence", "true")
            _check_transactional(self._client("producer."), "acks", "all", "-1")
            defaults |= {"transaction.timeout.ms": self._transaction_timeout_ms(), "delivery.timeout.ms": _INT32_MAX}
            fixed = {"transactional.id": transactional_id, "enable.idempotence": True}
        return _with_fixed(defaults | self._client("producer."), fixed)

    def _transaction_timeout_ms(self) -> int:
        """A transaction can stay open for a whole commit interval."""
        extra_ms = max(self.commit_interval_ms - _TRANSACTION_TIMEOUT_MS // 2, 0)
        return min(_TRANSACTION_TIMEOUT_MS + 2 * extra_ms, LONG_TRANSACTION_MS)

    def admin(self, client_id: str) -> dict[str, object]:
        """The settings of the admin client."""
        return {"client.id": client_id} | self._client("admin.")

    def _client(self, *prefixes: str) -> dict[str, object]:
        table = _TABLE_BY_PREFIX[prefixes[0]]
        found = {name: value for name, value in self._given.items() if name in table and name not in STREAMS_SETTINGS}
        for prefix in prefixes:
            found |= self._prefixed(prefix)
        return found

    def _prefixed(self, prefix: str) -> dict[str, object]:
        return {name.removeprefix(prefix): value for name, value in self._given.items() if name.startswith(prefix)}


def _with_current_names(given: dict[str, object]) -> dict[str, object]:
    for old, new in _DEPRECATED_NAMES.items():
        if old in given and new in given:
            raise SettingError(f"{old} is the deprecated name of {new}; set only one of them")
    return {_DEPRECATED_NAMES.get(name, name): value for name, value in given.items()}


def _check_known(name: str) -> None:
    if name.startswith((_TOPIC_PREFIX, _TAG_PREFIX)):
        return
    prefix = next((one for one in _TABLE_BY_PREFIX if name.startswith(one)), "")
    known = _TABLE_BY_PREFIX[prefix] if prefix else {**ADMIN_SETTINGS, **PRODUCER_SETTINGS, **CONSUMER_SETTINGS, **STREAMS_SETTINGS}
    if name.removeprefix(prefix) not in known:
        meant = meant_by(name.removeprefix(prefix), known)
        raise UnknownSetting(name, f"{prefix}{meant}" if meant in known else None)


def _checked(table: Mapping[str, Setting[object]], given: Mapping[str, object]) -> Settings:
    return Settings.of(table, {name: given_text(name, value) for name, value in given.items()})


def _parse(texts: Mapping[str, str]) -> Settings:
    values = Settings.of(STREAMS_SETTINGS, texts)
    for name, text in texts.items():
        setting = STREAMS_SETTINGS[name]
        if setting.effect is REFUSED and values[setting] != setting.default:
            raise SettingError(f"{name}={text} is not supported: {setting.doc}")
        if setting.effect is INERT and values[setting] != setting.default:
            log.info("the setting %s has no effect", name)
    return values


def _handler(name: str, given: object) -> ErrorHandler:
    try:
        return error_handler(name, given)
    except StreamsError as error:
        raise SettingError(str(error)) from None


def _check_transactional(found: Mapping[str, object], name: str, *allowed: str) -> None:
    if name in found and given_text(name, found[name]).lower() not in allowed:
        raise SettingError(f"exactly-once processing needs {name}={allowed[0]}, so remove {name}={found[name]}. {AT_LEAST_ONCE_REMEDY}")


def _with_fixed(found: dict[str, object], fixed: Mapping[str, object]) -> dict[str, object]:
    for name, value in fixed.items():
        if name in found and (value is None or given_text(name, found[name]).lower() != given_text(name, value).lower()):
            raise SettingError(f"{name}={found[name]} is not supported: the streams runtime controls this client setting")
    return found | {name: value for name, value in fixed.items() if value is not None}
