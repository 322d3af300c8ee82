"""The settings of the SQL engine, with ksqlDB's names.

`ksql.streams.X` and the bare name `X` both set X of Streams and the Kafka clients. An unknown name and an unsupported value are errors. A
request may override only what tunes its own queries, never an address, a path or a credential.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from typing import Final, TypeVar, final

from odradek.base.errors import SettingError, UnknownSetting
from odradek.base.java.regex import compile_pattern
from odradek.config.broker.unknown_names import meant_by
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.config.declaration import INERT, REFUSED, boolean, integer, listing, long, optional_string, password, string
from odradek.config.redaction import is_secret, redacted_text
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.validators import OneOfAnyCase
from odradek.config.value_text import given_text
from odradek.sql.errors import SqlError
from odradek.sql.faults import ALLOW_INCOMPLETE_SETTING, ALLOW_MIXED_COMMITS_SETTING, ALLOW_SHRINK_SETTING
from odradek.sql.language.dialect import (
    COLLATIONS_SETTING,
    DATE_ORDER_SETTING,
    DEFAULT_COLLATION_SETTING,
    DEFAULT_DATE_ORDER,
    DIALECT_SETTING,
    TIME_ZONE_SETTING,
    Dialect,
    zone_named,
)
from odradek.streams.settings import StreamsSettings

log = logging.getLogger("odradek.sql")

T = TypeVar("T")

# The start of the names of the topics and groups that any SQL server keeps for itself.
INTERNAL_PREFIX: Final = "_confluent-ksql-"
_INT_MAX: Final = (1 << 31) - 1
_INTERNAL_TOPICS: Final = ("_confluent.*", "__confluent.*", "_schemas", "__consumer_offsets", "__transaction_state", "__share_group_state")
_CONNECT_TOPICS: Final = ("connect-configs", "connect-offsets", "connect-status", "connect-statuses")

LISTENERS = optional_string("listeners", "The URL to listen on; by default http://127.0.0.1:8088.")
ADVERTISED_LISTENER = optional_string("ksql.advertised.listener", "The URL at which the other servers reach this one.")
AUTHENTICATION = string(
    "authentication.method", "NONE", "BASIC requires --kafka-acls or --users.", validator=OneOfAnyCase(("NONE", "BASIC"))
)
ACCESS_VALIDATOR = string(
    "ksql.access.validator.enable", "off", "`on` and `auto` require --kafka-acls.", validator=OneOfAnyCase(("on", "off", "auto"))
)
ALLOWED_ORIGINS = listing("access.control.allow.origin", (), "The origins of web pages that may call the API.")
ALLOWED_METHODS = listing("access.control.allow.methods", (), "The methods that those pages may use. Empty allows all.")
ALLOWED_HEADERS = listing("access.control.allow.headers", (), "The headers that those pages may send. Empty allows those of the API.")
SERVICE_ID = string("ksql.service.id", "default_", "Servers with the same id share their streams, tables and queries.")
QUERIES_FILE = optional_string("ksql.queries.file", "Run this file's queries, and accept no statements (headless mode).")
FUNCTIONS_FOLDER = optional_string("ksql.extension.dir", "The folder with user functions.")
REGISTRY_URL = optional_string("ksql.schema.registry.url", "The schema registry. Its client settings have the same prefix.")
CONNECT_URL = string("ksql.connect.url", "http://127.0.0.1:8083", "The Connect worker for connector statements.")
CONNECT_USER = password("ksql.connect.basic.auth.user.info", "USER:PASSWORD for the Connect worker.")
CONNECT_USER_FILE = optional_string("ksql.connect.basic.auth.credentials.file", "A properties file with `username` and `password`.")
CONNECT_TOKEN = password("ksql.connect.bearer.auth.token", "A bearer token for the Connect worker.")
CONNECT_CA = optional_string("ksql.connect.ssl.ca.location", "The CA certificates that verify the Connect worker.")
CONNECT_CERTIFICATES = password("ksql.connect.ssl.truststore.certificates", "The same as PEM text; by default the context's.")
CONNECT_TIMEOUT_MS = long("ksql.connect.request.timeout.ms", 30_000, "The timeout of a request to the Connect worker.", minimum=1)
COMMAND_REPLICAS = integer("ksql.internal.topic.replicas", -1, "The command topic's replicas; -1 is up to 3.", minimum=-1)
COMMAND_MIN_ISR = integer("ksql.internal.topic.min.insync.replicas", -1, "Its min.insync.replicas; -1 is the broker's.", minimum=-1)
COMMAND_TIMEOUT_MS = long("ksql.server.command.response.timeout.ms", 30_000, "How long a statement waits for Kafka.", minimum=1)
HIDDEN_TOPICS = listing("ksql.hidden.topics", (*_INTERNAL_TOPICS, *_CONNECT_TOPICS), "Patterns of topics that SHOW TOPICS omits.")
READ_ONLY_TOPICS = listing(
    "ksql.readonly.topics", (*_INTERNAL_TOPICS, *_CONNECT_TOPICS), "Patterns of topics that statements cannot write or delete."
)
DENIED_OVERRIDES = listing("ksql.properties.overrides.denylist", (), "Settings that SET and requests cannot override.")
INSERTS_ENABLED = boolean("ksql.insert.into.values.enabled", True, "Whether INSERT VALUES and /inserts-stream work.")
PULL_ENABLED = boolean("ksql.pull.queries.enable", True, "Whether SELECT without EMIT works.")
PERSISTENT_MAX = integer("ksql.query.persistent.active.limit", 200, "The most persistent queries.", minimum=0)
PUSH_MAX = integer("ksql.max.push.queries", 100, "The most concurrent push queries and PRINT statements per server.", minimum=0)
SUBSCRIPTIONS_MAX = integer("ksql.max.subscriptions", 5_000, "The most subscriptions per server.", minimum=0)
PULL_MAX = integer("ksql.query.pull.max.concurrent.requests", 256, "The most concurrent pull queries per server.", minimum=1)
PULL_RATE_MAX = integer("ksql.query.pull.max.qps", _INT_MAX, "The most pull queries per second and server.", minimum=1)
ADHOC_MAX = integer("ksql.query.adhoc.max.concurrent", 8, "The most concurrent ad hoc queries per server.", minimum=1)
QUEUE_MAX = integer("ksql.query.queue.max.size", 1_000, "The most pull or ad hoc queries that wait for a slot; 0 rejects them.", minimum=0)
QUEUE_TIMEOUT_MS = long("ksql.query.queue.timeout.ms", 300_000, "How long a query may wait for a slot.", minimum=1)
IDLE_RESULTS_BYTES = long(
    "ksql.query.idle.results.max.bytes", 2 << 30, "The temporary disk space for results that clients are not reading.", minimum=0
)
CONNECTIONS_MAX = integer("ksql.postgres.max.connections", 400, "The most PostgreSQL connections per server.", minimum=1)
USER_PERCENT_MAX = integer("ksql.query.user.max.percent", 50, "One user's share of the limits on queries and connections.", minimum=1)
ADHOC_BYTES = long("ksql.query.adhoc.max.bytes", 256 << 20, "The memory for the sorts, groups and joins of an ad hoc query.", minimum=1)
ADHOC_SPILL_BYTES = long("ksql.query.adhoc.max.spill.bytes", 8 << 30, "The temporary disk space of an ad hoc query.", minimum=0)
ADHOC_CACHE_BYTES = long(
    "ksql.query.adhoc.cache.max.bytes", 256 << 20, "The memory for decoded columns per server; 0 disables it.", minimum=0
)
PUSH_STATE_BYTES = long("ksql.query.push.max.state.bytes", 1 << 30, "The disk space for the state of a push query.", minimum=1)
COPIES_BYTES = long(
    "ksql.query.copies.max.bytes", 256 << 20, "The memory for copies of views, and again for those of captured tables.", minimum=0
)
COPIES_SPILL_BYTES = long(
    "ksql.query.copies.max.spill.bytes", 8 << 30, "Their disk space. The default does not apply to captured tables.", minimum=0
)
COPIES_INDEX_BYTES = long(
    "ksql.query.copies.max.index.bytes", 32 << 30, "The disk space for the indexes of followed tables; 0 disables them.", minimum=0
)
LOG_TOPIC = optional_string("ksql.logging.processing.topic.name", "The processing log; by default SERVICE_ID + ksql_processing_log.")
LOG_CREATES_TOPIC = boolean("ksql.logging.processing.topic.auto.create", True, "Whether a server creates that topic.")
LOG_PARTITIONS = integer("ksql.logging.processing.topic.partitions", 1, "Its partition count.", minimum=1)
LOG_REPLICAS = integer("ksql.logging.processing.topic.replication.factor", -1, "Its replicas; -1 is the broker's default.", minimum=-1)
LOG_CREATES_STREAM = boolean("ksql.logging.processing.stream.auto.create", True, "Whether a new cluster gets a stream over it.")
LOG_STREAM = string("ksql.logging.processing.stream.name", "KSQL_PROCESSING_LOG", "The name of that stream.")
LOG_INCLUDES_ROWS = boolean("ksql.logging.processing.rows.include", False, "Whether the processing log has the failed records.")
RETRY_INITIAL_MS = long("ksql.query.retry.backoff.initial.ms", 1_000, "The delay before a failed query restarts.", minimum=1)
RETRY_MAX_MS = long("ksql.query.retry.backoff.max.ms", 60_000, "That delay doubles up to this value.", minimum=1)
ERRORS_KEPT = integer("ksql.query.error.max.queue.size", 10, "How many errors of a query EXPLAIN shows.", minimum=1)
IDLE_TIMEOUT_S = integer("ksql.idle.connection.timeout.seconds", 600, "A client that reads nothing this long is dropped.", minimum=1)
SHUTDOWN_TIMEOUT_MS = long("ksql.streams.shutdown.timeout.ms", 30_000, "How long a stopping query may take to commit.", minimum=0)

# A request can override the following settings.
TABLE_SCANS = boolean("ksql.query.pull.table.scan.enabled", True, "Whether a pull query may read a whole table.")
RANGE_SCANS = boolean("ksql.query.pull.range.scan.enabled", True, "Whether a key range may be read while table scans are off.")
PULL_LIMITS = boolean("ksql.query.pull.limit.clause.enabled", True, "Whether a pull query may have LIMIT.")
STREAM_PULLS = boolean("ksql.query.pull.stream.enabled", True, "Whether a pull query may read a stream.")
STANDBY_READS = boolean("ksql.query.pull.enable.standby.reads", False, "Whether standby and restoring replicas answer pull queries.")
PULL_TIMEOUT_MS = long("ksql.query.pull.forwarding.timeout.ms", 30_000, "How long a pull query waits for a partition.", minimum=0)
CATCH_UP_MS = long("ksql.query.pull.catch.up.ms", 0, "How long a pull query waits until earlier records are processed.", minimum=0)
OWN_WRITES = boolean(
    "ksql.query.read.your.writes", False, "Whether a query waits until it includes everything that its sources' databases have committed."
)
OWN_WRITES_TIMEOUT_MS = long("ksql.query.read.your.writes.timeout.ms", 30_000, "How long that wait may take before it fails.", minimum=1)
OWN_WRITES_POSITION = string(
    "ksql.query.read.your.writes.position",
    "",
    "The `TIMELINE:LSN` or GTID of a commit. A query waits only until it includes that commit. A server cannot set it.",
)
SESSION_POSITION = string(
    "ksql.session.position",
    "",
    "How far a session has read its followed tables. Another session that sets it reads no earlier commit. A server cannot set it.",
)
SMALL_TABLE_READS = boolean(
    "ksql.query.small.table.reads.enabled", True, "Whether a scan of a small followed table avoids DuckDB, and its wait for the topics."
)
ADHOC_STRICT = boolean("ksql.query.adhoc.strict", False, "Whether an unreadable record or field fails an ad hoc query.")
ALLOW_INCOMPLETE = boolean(
    ALLOW_INCOMPLETE_SETTING, False, "Whether the standard dialect returns a result that is known to be wrong, with a warning."
)
ALLOW_MIXED_COMMITS = boolean(
    ALLOW_MIXED_COMMITS_SETTING, False, "Whether the standard dialect combines relations that can be at different commits of one database."
)
ASSERT_TOPIC_MS = integer("ksql.assert.topic.default.timeout.ms", 1_000, "The default timeout of ASSERT TOPIC.", minimum=0)
ASSERT_SCHEMA_MS = integer("ksql.assert.schema.default.timeout.ms", 1_000, "The default timeout of ASSERT SCHEMA.", minimum=0)
SUBSTITUTION = boolean("ksql.variable.substitution.enable", True, "Whether ${name} is replaced.")
OWNER = string("ksql.owner", "", "The owner of a session's new definitions; by default its user. A server cannot set it.")
ROLE = string("ksql.role", "", "The role as which a session acts, as after SET ROLE. A server cannot set it.")
ARITHMETIC = string(
    "ksql.arithmetic",
    "exact",
    "With `ksqldb`, integers wrap around and STDDEV_SAMP is the variance.",
    validator=OneOfAnyCase(("exact", "ksqldb")),
)
DIALECT = string(
    DIALECT_SETTING,
    "standard",
    "With `standard`, a query gives PostgreSQL's result or an error. ksqlDB's REST clients and headless files default to `ksqldb`.",
    validator=OneOfAnyCase(("ksqldb", "standard")),
)
TIME_ZONE = string(TIME_ZONE_SETTING, "UTC", "The time zone of the standard dialect.")
DATE_ORDER = string(
    DATE_ORDER_SETTING,
    DEFAULT_DATE_ORDER,
    "How the standard dialect reads `03/04/2026`: `MDY`, `DMY`, or with `YMD` as an error.",
    validator=OneOfAnyCase(("MDY", "DMY", "YMD")),
)
COLLATIONS = boolean(COLLATIONS_SETTING, True, "With `false`, the text of captured tables compares by code point, whatever its collation.")
DEFAULT_COLLATION = string(
    DEFAULT_COLLATION_SETTING, "", "The collation of a query that reads no followed table. Connecting to a source's database sets it."
)
ALLOW_SHRINK = boolean(
    ALLOW_SHRINK_SETTING, False, "Whether dbt may rebuild a `table` model after its sources have deleted records that it has counted."
)
# The planner reads these. A command records their values, so that it is planned in the same way on every server.
PLANNING: Final[tuple[Setting[object], ...]] = (
    DIALECT,
    TIME_ZONE,
    DATE_ORDER,
    ARITHMETIC,
    COLLATIONS,
    ALLOW_SHRINK,
    string("ksql.output.topic.name.prefix", "", "The prefix of the topics of CREATE ... AS and of plain tables."),
    string("ksql.persistence.default.format.key", "KAFKA", "The default KEY_FORMAT."),
    optional_string("ksql.persistence.default.format.value", "The default VALUE_FORMAT."),
    optional_string("ksql.persistence.wrap.single.values", "The default WRAP_SINGLE_VALUE.", validator=OneOfAnyCase(("true", "false"))),
    boolean("ksql.timestamp.throw.on.invalid", False, "Whether an invalid TIMESTAMP column stops the query."),
    boolean("ksql.fail.on.deserialization.error", False, "Whether an unreadable record stops the query."),
    boolean("ksql.fail.on.production.error", True, "Whether a result that cannot be written stops the query."),
)

# These switch on what is always on here, or tune threads, metrics and JVM features that do not exist here.
_WITHOUT_EFFECT: Final = re.compile(
    r"ksql\.(heartbeat|lag\.reporting|query\.push\.v2|transient\.query\.cleanup|queryanonymizer|endpoint|metrics|logging\.server)\..+"
    r"|ksql\.(verticle\.instances|worker\.pool\.size|server\.websockets\.num\.threads|server\.install\.dir|healthcheck\.interval\.ms"
    r"|udf\.collect\.metrics|udf\.enable\.security\.manager|internal\.http2\.max\.pool\.size|query\.stream\.disconnect\.check"
    r"|query\.pull\.(metrics\.enabled|interpreter\.enabled|(router\.)?thread\.pool\.size)"
    r"|local\.commands\.location|query\.status\.running\.threshold\.seconds|connect\.basic\.auth\.credentials\.source)"
    r"|confluent\.support\..+|authentication\.realm"
)
_ALWAYS_ON: Final = ("suppress", "lambdas", "headers.columns", "udfs", "create.or.replace", "source.table.materialization")
_UNSUPPORTED: Final[tuple[Setting[object], ...]] = (
    *(boolean(f"ksql.{name}.enabled", True, "this feature is always on", effect=REFUSED) for name in _ALWAYS_ON),
    boolean("ksql.cast.strings.preserve.nulls", True, "a cast of NULL is always NULL", effect=REFUSED),
    boolean("ksql.nested.error.set.null", True, "a failed element is always NULL", effect=REFUSED),
    boolean("ksql.runtime.feature.shared.enabled", False, "each query is a separate Streams application", effect=REFUSED),
    long("ksql.query.pull.max.allowed.offset.lag", (1 << 63) - 1, "use ksql.query.pull.catch.up.ms", effect=REFUSED),
    optional_string("ksql.connect.worker.config", "run `odradek connect`, and set ksql.connect.url", effect=REFUSED),
    optional_string("ksql.internal.listener", "servers reach each other through `listeners`", effect=REFUSED),
    optional_string("ksql.metastore.backup.location", "export the command topic instead", effect=REFUSED),
    optional_string("ksql.security.extension.class", "it names a Java class; use --kafka-acls or --users", effect=REFUSED),
    optional_string("ksql.authentication.plugin.class", "it names a Java class; use --kafka-acls or --users", effect=REFUSED),
    optional_string("authentication.roles", "the permissions come from --kafka-acls or --users", effect=REFUSED),
    optional_string("authentication.skip.paths", "only the health checks work without credentials", effect=REFUSED),
    string("ssl.client.authentication", "NONE", "clients authenticate with a password or a token", effect=REFUSED),
    boolean("ssl.client.auth", False, "clients authenticate with a password or a token", effect=REFUSED),
    optional_string("ksql.resource.extension.class", "It names ksqlDB's license check.", effect=INERT),
)
SQL_SETTINGS: Final[Mapping[str, Setting[object]]] = {
    one.name: one for one in (*(one for one in tuple(globals().values()) if isinstance(one, Setting)), *PLANNING, *_UNSUPPORTED)
}
OVERRIDABLE: Final = frozenset(
    one.name
    for one in (
        *(TABLE_SCANS, STREAM_PULLS, STANDBY_READS, PULL_TIMEOUT_MS, CATCH_UP_MS, ASSERT_TOPIC_MS, ASSERT_SCHEMA_MS, SUBSTITUTION),
        *(RANGE_SCANS, PULL_LIMITS, ADHOC_STRICT, ALLOW_INCOMPLETE, OWNER, OWN_WRITES, OWN_WRITES_TIMEOUT_MS, DEFAULT_COLLATION),
        *(ROLE, OWN_WRITES_POSITION, SESSION_POSITION, SMALL_TABLE_READS, ALLOW_MIXED_COMMITS),
        *PLANNING,
        *(one for one in _UNSUPPORTED if one.name.startswith("ksql.") and one.effect is REFUSED),
    )
)
_OVERRIDABLE_STREAMS: Final = re.compile(
    r"(consumer\.|producer\.)?(auto\.offset\.reset|isolation\.level|max\.poll\.records|max\.poll\.interval\.ms|session\.timeout\.ms"
    r"|heartbeat\.interval\.ms|fetch\.max\.wait\.ms|fetch\.min\.bytes|compression\.type|linger\.ms|batch\.size|acks|max\.request\.size"
    r"|transaction\.timeout\.ms|delivery\.timeout\.ms|request\.timeout\.ms)"
    r"|processing\.guarantee|commit\.interval\.ms|statestore\.cache\.max\.bytes|num\.stream\.threads|num\.standby\.replicas|poll\.ms"
    r"|max\.task\.idle\.ms|task\.timeout\.ms|replication\.factor|state\.backend|topic\..+|watermark\.idle\.partition\.ms"
)
_OVERRIDDEN_THREADS_MAX: Final = 64
_STREAMS_PREFIX: Final = "ksql.streams."
_REGISTRY_PREFIX: Final = "ksql.schema.registry."
_FUNCTIONS_PREFIX: Final = "ksql.functions."
_RENAMED: Final = {
    "cache.max.bytes.buffering": "statestore.cache.max.bytes",
    "consumer.auto.offset.reset": "auto.offset.reset",
    "ksql.connect.ssl.truststore.location": CONNECT_CA.name,
    "advertised.listener": ADVERTISED_LISTENER.name,
}
_STREAMS_DEFAULTS: Final = {
    "bootstrap.servers": "127.0.0.1:9092",
    "auto.offset.reset": "latest",
    "isolation.level": "read_committed",
    # A new query records its guarantee, so this applies to the stored queries that have none, and to push queries.
    "processing.guarantee": "at_least_once",
    # A server that was killed blocks its partitions for this long.
    "session.timeout.ms": "10000",
    "heartbeat.interval.ms": "1000",
}
OFFSET_RESET: Final = "auto.offset.reset"
GUARANTEE: Final = "processing.guarantee"
EXACTLY_ONCE: Final = {GUARANTEE: "exactly_once_v2"}
# These replace the server's values for a materialized view.
VIEW_SETTINGS: Final = EXACTLY_ONCE
_COMMIT_INTERVAL_MS: Final = "2000"
_PRIVATE_KEY: Final = "key.pem"


@final
class SqlSettings:
    """Validated settings. `settings[PUSH_MAX]` is typed, and `streams` has the settings of Streams and the clients."""

    def __init__(self, given: Mapping[str, object], *, is_for_ksqldb: bool = False) -> None:
        """`is_for_ksqldb` selects the defaults of ksqlDB's REST clients and of headless files. Raises SettingError."""
        self.is_for_ksqldb = is_for_ksqldb
        self.given = ({DIALECT.name: "ksqldb"} if is_for_ksqldb else {}) | normalized(given)
        self.without_effect = sorted(name for name in self.given if _has_no_effect(name))
        self.registry = {name.removeprefix(_REGISTRY_PREFIX): text for name, text in self.given.items() if _is_registry_client(name)}
        self.functions = {name: text for name, text in self.given.items() if name.startswith(_FUNCTIONS_PREFIX)}
        self._values = Settings.of(SQL_SETTINGS, {name: text for name, text in self.given.items() if name in SQL_SETTINGS})
        self.streams = dict(_STREAMS_DEFAULTS)
        for name, text in self.given.items():
            if (setting := SQL_SETTINGS.get(name)) is not None:
                if setting.effect is REFUSED and self._values[setting] != setting.default:
                    raise SettingError(f"{name}={text} is not supported: {setting.doc}")
            elif not (_has_no_effect(name) or _is_registry_client(name) or name in self.functions):
                if name.startswith("ksql."):
                    meant = meant_by(name, SQL_SETTINGS)
                    raise UnknownSetting(name, meant if meant in SQL_SETTINGS else None)
                self.streams[name] = text
        self._check()
        self.dialect = Dialect(True, self[TIME_ZONE], self[DATE_ORDER].upper()) if self[DIALECT].lower() == "standard" else Dialect()

    def _check(self) -> None:
        self.streams["auto.offset.reset"] = self.streams["auto.offset.reset"].lower()
        if self.streams.get("processing.guarantee") in ("exactly_once", "exactly_once_beta"):
            self.streams["processing.guarantee"] = "exactly_once_v2"
        if self.streams.get("processing.guarantee") != "exactly_once_v2":
            self.streams.setdefault("commit.interval.ms", _COMMIT_INTERVAL_MS)
        for name in self.streams:
            if name.startswith(("query.", "application.")) or name.endswith("exception.handler"):
                raise SettingError(f"{name} is not supported: the SQL engine controls this Streams setting")
        if self.streams["auto.offset.reset"] not in ("earliest", "latest"):
            raise SettingError(f"auto.offset.reset must be earliest or latest, not {self.streams['auto.offset.reset']!r}")
        if not re.fullmatch(r"[a-zA-Z0-9._-]{1,100}", self[SERVICE_ID]):
            raise SettingError(f"ksql.service.id={self[SERVICE_ID]} is invalid: use up to 100 letters, digits, '.', '_' and '-'")
        for setting in (HIDDEN_TOPICS, READ_ONLY_TOPICS):
            try:
                compile_pattern("|".join(self[setting]))
            except re.error as error:
                raise SettingError(f"{setting.name} has an invalid regular expression: {error}") from error
        try:
            zone_named(self[TIME_ZONE])
        except ValueError as error:
            raise SettingError(f"{TIME_ZONE.name} is invalid: {error}") from error
        self.validated_streams = StreamsSettings("sql", self.streams)

    def __getitem__(self, setting: Setting[T]) -> T:
        return self._values[setting]

    def matches(self, patterns: Setting[tuple[str, ...]], topic: str) -> bool:
        return any(compile_pattern(pattern).fullmatch(topic) for pattern in self[patterns])

    @property
    def starts_at_latest(self) -> bool:
        """Whether a push query skips the existing records of a stream."""
        return self.streams["auto.offset.reset"] == "latest"

    @property
    def allows_mixed_commits(self) -> bool:
        return self[ALLOW_MIXED_COMMITS] or not self.dialect.is_standard

    @property
    def persistent_start(self) -> str | None:
        """Where a new persistent query starts in its streams. None if neither the user nor ksqlDB's protocol determines it."""
        if OFFSET_RESET in self.given:
            return self.streams[OFFSET_RESET]
        return "latest" if self.is_for_ksqldb and not self.dialect.is_standard else None

    @property
    def planning(self) -> dict[str, str]:
        """The settings that influence a plan. Commands in ksqlDB's dialect stay equal to those of earlier releases."""
        recorded = [one for one in (SERVICE_ID, *PLANNING) if self.dialect.is_standard or one not in (DIALECT, TIME_ZONE)]
        recorded = [one for one in recorded if one not in (COLLATIONS, ALLOW_SHRINK, DATE_ORDER) or self[one] != one.default]
        return {one.name: given_text(one.name, value) for one in recorded if (value := self[one]) is not None}

    @property
    def topic_prefix(self) -> str:
        """The start of the names of the command topic, the groups and the internal topics."""
        return INTERNAL_PREFIX + self[SERVICE_ID]

    @property
    def peer_topic(self) -> str:
        return f"{self.topic_prefix}_peer_keys"

    @property
    def has_credentials(self) -> bool:
        """Whether the engine authenticates to Kafka, the registry or Connect, and so has permissions that its callers may lack."""
        secrets = ("ssl.keystore.location", "ssl.keystore.key", "auth.user.info", "auth.token", "auth.credentials.file")
        is_sasl = any(name.endswith("security.protocol") and text.upper().startswith("SASL") for name, text in self.given.items())
        is_tls = any(name.endswith("security.protocol") and text.upper() == "SSL" for name, text in self.given.items())
        used = (name for name in self.given if name.endswith(secrets) and (is_tls or name.startswith("ksql.")))
        return is_sasl or any(used) or "@" in (self[REGISTRY_URL] or "")

    def with_overrides(self, overrides: Mapping[str, object]) -> SqlSettings:
        """Apply the properties of a request or session. Raises SqlError."""
        if not overrides:
            return self
        try:
            changes = normalized(overrides)
            denied = set(map(_current_name, self[DENIED_OVERRIDES]))
            if found := sorted(denied & changes.keys()):
                raise SqlError(f"One or more properties overrides set locally are prohibited by the KSQL server: [{', '.join(found)}]")
            for name in changes:
                if not is_overridable(name):
                    _explain_rejection(name)
            settings = SqlSettings(self.given | changes, is_for_ksqldb=self.is_for_ksqldb)
            if int(changes.get("num.stream.threads", 1)) > _OVERRIDDEN_THREADS_MAX:
                raise SettingError(f"num.stream.threads can be at most {_OVERRIDDEN_THREADS_MAX}")
            return settings
        except SettingError as error:
            raise SqlError(f"Invalid property: {error}") from None

    def visible(self) -> dict[str, str | None]:
        """The current values by their names in SHOW PROPERTIES, with secrets hidden."""
        values: dict[str, str | None] = {
            name: self.given.get(name, None if one.default is None else given_text(name, one.default))
            for name, one in SQL_SETTINGS.items()
            if one.effect not in (INERT, REFUSED)
        }
        values |= self.functions | {_REGISTRY_PREFIX + name: text for name, text in self.registry.items()}
        values |= {_STREAMS_PREFIX + name: text for name, text in self.streams.items() if name != GUARANTEE or name in self.given}
        return {name: text and hidden(name, text) for name, text in sorted(values.items())}


def normalized(given: Mapping[str, object]) -> dict[str, str]:
    """Convert values to text, and names to the one form that `SqlSettings.given` has."""
    return {_current_name(name): given_text(name, value) for name, value in given.items() if value is not None}


def is_overridable(name: str) -> bool:
    name = _current_name(name)
    return name in OVERRIDABLE or _OVERRIDABLE_STREAMS.fullmatch(name) is not None or _has_no_effect(name)


def is_producer_setting(name: str) -> bool:
    name = name.removeprefix(_STREAMS_PREFIX)
    return name.startswith("producer.") or name in PRODUCER_SETTINGS


def ignored_by_circuit(overrides: Mapping[str, object]) -> list[str]:
    """The names of a session's settings that tune only a Streams application or its consumers."""
    # Every view has its own guarantee and starting offset.
    general = {*VIEW_SETTINGS, "auto.offset.reset"}
    names = (name for name in normalized(overrides) if _OVERRIDABLE_STREAMS.fullmatch(name))
    return sorted(name for name in names if name not in general and not is_producer_setting(name))


def hidden(name: str, text: str) -> str:
    """Hide a secret value, and the credentials in a URL. As in ksqlDB, any setting of a function counts as a secret."""
    if is_secret(name) or _PRIVATE_KEY in name or name.startswith(_FUNCTIONS_PREFIX):
        return "[hidden]"
    return redacted_text(re.sub(r"(?<=://)(?:(?!://).)*@", "[hidden]@", text))


def _current_name(name: str) -> str:
    while name not in SQL_SETTINGS and name.startswith(_STREAMS_PREFIX):
        name = name.removeprefix(_STREAMS_PREFIX)
    return _RENAMED.get(name, name)


def _has_no_effect(name: str) -> bool:
    return _WITHOUT_EFFECT.fullmatch(name) is not None or (name in SQL_SETTINGS and SQL_SETTINGS[name].effect is INERT)


def _is_registry_client(name: str) -> bool:
    return name.startswith(_REGISTRY_PREFIX) and name != REGISTRY_URL.name


def _explain_rejection(name: str) -> None:
    try:
        SqlSettings({name: ""})
    except UnknownSetting as error:
        hint = error.meant and f"Did you mean {error.meant}?"
        raise SqlError(f"Not recognizable as ksql, streams, consumer, or producer property: '{name}'", hint=hint) from None
    except SettingError:
        # The setting exists, and the empty value is invalid.
        pass
    raise SqlError(f"The property '{name}' cannot be overridden.", hint="Set it in the server's configuration.")
