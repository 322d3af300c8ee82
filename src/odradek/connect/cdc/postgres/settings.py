"""Every setting of Debezium's PostgreSQL connector: implemented, ignored or unsupported."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final
from urllib.parse import parse_qsl

from odradek.base.errors import SettingError
from odradek.changes.database_url import parse_addresses
from odradek.changes.url_options import LIBPQ_OPTIONS
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.debezium_types import UNAVAILABLE_VALUE
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import MODES, Tls


@dataclass(frozen=True, kw_only=True)
class ChangesSettings(CdcSettings):
    """The implemented settings."""

    database_hostname: str = setting("The host of the server.")
    database_port: int = setting("The port of the server.", default=5432, minimum=1, maximum=65_535)
    database_other_hosts: str = setting(
        "More servers, as `HOST:PORT,...`. The connector uses the first server that is a primary.", default=""
    )
    database_hostaddr: str = setting("The IP address of each server, in place of a lookup. TLS still verifies the host's name.", default="")
    database_user: str = setting("A user with the REPLICATION attribute.")
    database_password: Password | None = setting("The user's password.", default=None)
    database_dbname: str = setting("The database to capture.")
    database_sslmode: str | None = setting("The same as tls.mode.", default=None, one_of=MODES)
    database_sslrootcert: str | None = setting("The same as tls.ca.file.", default=None)
    database_sslcert: str | None = setting("The same as tls.certificate.file.", default=None)
    database_sslkey: str | None = setting("The same as tls.key.file. It must be in PEM format, not DER.", default=None)
    database_sslpassword: Password | None = setting("The same as tls.key.password.", default=None)
    database_sslcrl: str = setting("A PEM file with certificate revocation lists. It needs a CA file.", default="")
    database_libpq_options: str = setting(
        "More of libpq's options, as in a URL: `channel_binding=require&connect_timeout=10`. They cannot name a host or a file.", default=""
    )
    slot_name: str = setting("The replication slot, which retains the WAL until the changes are in Kafka.", default="debezium")
    slot_drop_on_stop: bool = setting("Drop the slot when the task stops. Changes made while it is stopped are lost.", default=False)
    slot_failover: bool | None = setting(
        "Create a slot that standbys synchronize, and publish only changes that the `synchronized_standby_slots` have received. "
        "It needs PostgreSQL 17. If such a slot is lost, the offsets must be reset. If it is unset, a source with `table.catalog` "
        "uses a failover slot where the server has them, and replaces a lost one.",
        default=None,
    )
    status_update_interval_ms: int = setting(
        "How often to check the publication, advance an idle offset, and send a keepalive, which is sent at least four times per "
        "`wal_sender_timeout`.",
        default=10_000,
        minimum=0,
    )
    publication_name: str = setting("The publication to stream.", default="dbz_publication")
    publication_autocreate_mode: str = setting(
        "How to create a missing publication. It sends updates and deletes only of tables with a replica identity. With filtered, "
        "captured tables are also added to an existing one at each start.",
        default="all_tables", one_of=("all_tables", "filtered", "disabled"),
    )  # fmt: skip
    publish_via_partition_root: bool = setting(
        "Publish the rows of a partition to the topic of its partitioned table, even if the partition is captured too.", default=False
    )
    column_include_generated: bool = setting(
        "With topic.repair, publish [generated columns](reference/cdc.md#generated-columns) that the WAL would lack.", default=True
    )
    schema_include_list: tuple[str, ...] = setting("Regular expressions for the schemas to capture; all if empty.", default=())
    schema_exclude_list: tuple[str, ...] = setting("Regular expressions for the schemas to skip.", default=())
    snapshot_mode: str = setting(
        "When to read the existing rows: at the first start, at every start, never, or also after a gap in the changes (when_needed).",
        default="initial", one_of=("initial", "always", "never", "no_data", "when_needed"),
    )  # fmt: skip
    time_precision_mode: str = setting(
        "How to represent dates, times and timestamps. connect uses Kafka Connect's types, which have only milliseconds.",
        default="adaptive", one_of=("adaptive", "adaptive_time_microseconds", "microseconds", "connect"),
    )  # fmt: skip
    include_unknown_datatypes: bool | None = setting(
        "In the debezium format, true publishes composite types and multiranges as bytes, and false omits them unless they are in the key. "
        "Otherwise they are text.", default=None,
    )  # fmt: skip
    interval_handling_mode: str = setting(
        "Represent an interval as microseconds with average months, which is Debezium's default, or exactly in ISO 8601. "
        "auto keeps numeric for a connector whose offset comes from Debezium or an earlier release, and is otherwise string.",
        default="auto", one_of=("auto", "numeric", "string"),
    )  # fmt: skip
    hstore_handling_mode: str = setting("How to represent hstore.", default="json", one_of=("json", "map"))
    unavailable_value_placeholder: str = setting(
        "The value of a TOASTed column that an update did not change, without REPLICA IDENTITY FULL.", default=UNAVAILABLE_VALUE
    )
    unavailable_value_mode: str = setting(
        "With reselect, such a value is read from the table by the record key, so it can be newer than its event.",
        default="placeholder", one_of=("placeholder", "reselect"),
    )  # fmt: skip
    extension_types: str = setting(
        "How to represent the types of pgvector and PostGIS. auto keeps text for a connector whose offset comes from an earlier release, "
        "and for a new one with record.format=legacy.", default="auto", one_of=("auto", "debezium", "text"),
    )  # fmt: skip
    schema_whitelist: tuple[str, ...] = setting("Debezium 1's name for schema.include.list.", default=())
    schema_blacklist: tuple[str, ...] = setting("Debezium 1's name for schema.exclude.list.", default=())

    @property
    def schema_filter(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The patterns of the schemas to capture, and of those to skip."""
        return self.schema_include_list or self.schema_whitelist, self.schema_exclude_list + self.schema_blacklist

    @property
    def libpq_options(self) -> dict[str, str]:
        """Those of every connection, apart from the address, the credentials and the TLS files."""
        return {"application_name": f"odradek {self.topic_prefix}"} | {
            name: text for name, text in self._given_options() if name in LIBPQ_OPTIONS
        }

    def _given_options(self) -> list[tuple[str, str]]:
        return parse_qsl(self.database_libpq_options, keep_blank_values=True)

    def problems(self) -> dict[str, str]:
        problems = super().problems()
        if any(name not in LIBPQ_OPTIONS for name, _ in self._given_options()):
            problems["database.libpq.options"] = f"database.libpq.options accepts only {', '.join(LIBPQ_OPTIONS)}"
        if self.database_sslcrl and not (self.tls.verifies_certificate and self.tls.ca_file):
            problems["database.sslcrl"] = "database.sslcrl has no effect without a CA file and a TLS mode that verifies the certificate"
        return problems | self._address_problems()

    def _address_problems(self) -> dict[str, str]:
        try:
            others = parse_addresses(self.database_other_hosts, self.database_port) if self.database_other_hosts else []
        except SettingError:
            return {"database.other.hosts": "database.other.hosts must be a list of HOST:PORT"}
        if others and self.libpq_options.get("target_session_attrs", "any") not in ("any", "primary", "read-write"):
            return {"database.other.hosts": "with several hosts, the connector follows the primary: remove target_session_attrs"}
        if self.database_hostaddr and not _has_ip_addresses(self.database_hostaddr, 1 + len(others)):
            return {"database.hostaddr": "database.hostaddr must have one numeric IP address for each host, separated by commas"}
        return {}

    @property
    def has_generated_columns(self) -> bool:
        """Whether the connector publishes them. A computed value needs the complete large values that `topic.repair` provides."""
        return self.table_catalog or (self.topic_repair and self.column_include_generated)

    @property
    def uses_existing_publication(self) -> bool:
        return self.publication_autocreate_mode.lower() == "disabled"

    @property
    def tls(self) -> Tls:
        """How to secure the connection."""
        original = Tls(
            ca_file=self.database_sslrootcert or None,
            certificate_file=self.database_sslcert or None,
            key_file=self.database_sslkey or None,
            key_password=self.database_sslpassword,
        )
        return self.tls_over(original.with_mode(self.database_sslmode, self._hosts()))

    def _hosts(self) -> list[str]:
        if self.database_hostaddr:
            return self.database_hostaddr.split(",")
        others = []
        # `problems` reports an invalid list.
        with suppress(SettingError):
            others = parse_addresses(self.database_other_hosts, self.database_port) if self.database_other_hosts else []
        return [self.database_hostname, *(host for host, _ in others)]


def _has_ip_addresses(text: str, count: int) -> bool:
    try:
        return len([ip_address(address) for address in text.split(",")]) == count
    except ValueError:
        return False


IGNORED: Final[Mapping[str, str]] = {
    "plugin.name": "the connector always uses pgoutput, which is part of PostgreSQL",
    **each(
        "heartbeat.interval.ms heartbeat.topics.prefix topic.heartbeat.prefix topic.heartbeat.name",
        "no heartbeat records are written; the slot advances automatically while the captured tables are idle",
    ),
    **each(
        "max.queue.size max.queue.size.in.bytes queue.provider.type poll.dispatch.interval.ms snapshot.fetch.size query.fetch.size",
        "the connector reads one batch of max.batch.size at a time",
    ),
    **each(
        "slot.max.retries slot.retry.delay.ms retriable.restart.connector.wait.ms errors.max.retries internal.custom.retriable.exception "
        "custom.retriable.exception",
        "the task reconnects until the server responds",
    ),
    **each(
        "database.query.timeout.ms connection.validation.timeout.ms executor.shutdown.timeout.ms snapshot.lock.timeout.ms "
        "lsn.flush.timeout.ms lsn.flush.timeout.action internal.create.slot.command.timeout",
        "the connector does not time out statements",
    ),
    **each(
        "snapshot.delay.ms streaming.delay.ms snapshot.max.threads snapshot.max.threads.multiplier legacy.snapshot.max.threads "
        "snapshot.tables.order.by.row.count snapshot.isolation.mode snapshot.locking.mode snapshot.locking.mode.custom.name "
        "snapshot.scan.all.columns.force",
        "a snapshot starts immediately and reads one table at a time, in name order, without locks",
    ),
    **each(
        "incremental.snapshot.* signal.poll.interval.ms signal.emit.* signal.kafka.*",
        "signals are read with each poll, and their position and the progress of a snapshot are part of the source offset",
    ),
    **each(
        "snapshot.mode.custom.name "
        "snapshot.mode.configuration.based.* snapshot.query.mode.custom.name transaction.metadata.factory "
        "notification.sink.topic.name signal.file",
        "it configures a feature that is not supported",
    ),
    **each(
        "include.schema.changes include.schema.comments schema.history.* database.history.* database.server.id database.include.list "
        "database.exclude.list database.whitelist database.allowPublicKeyRetrieval",
        "it does not apply to PostgreSQL",
    ),
    **each(
        "custom.metric.tags statistics.metrics.enabled internal.advanced.metrics.enable openlineage.integration.* "
        "offset.activity.monitor.interval.ms xmin.fetch.interval.ms",
        "Debezium's metrics, lineage events and xmin are not reported",
    ),
    **each(
        "schema.refresh.mode topic.cache.size memory.management.* table.ignore.builtin guardrail.collections.limit.action",
        "table definitions come from the WAL and the catalog, and system tables are never captured",
    ),
    **each(
        "offset.mismatch.strategy slot.seek.to.known.offset.on.start internal.slot.seek.to.known.offset.on.start "
        "internal.log.position.check.enable",
        "the stored offset is always checked against the slot and the server",
    ),
    "message.prefix.exclude.list": "logical decoding messages are never published",
    "money.fraction.digits": "the scale comes from the server's lc_monetary",
    "database.tcpKeepAlive": "TCP keepalive is always on",
    "custom.sanitize.pattern": "setting values are never logged",
    "event.processing.failure.handling.mode": "a WAL message that cannot be decoded always fails the task",
}
_JAVA: Final = "it names a Java class"
UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    "column.mask.*": Unsupported("the masks are column.mask.with.N.chars and column.mask.hash.ALGORITHM.with.salt.SALT"),
    **each("converters post.processors sourceinfo.struct.maker database.sslfactory database.connection.factory.class", Unsupported(_JAVA)),
    "topic.naming.strategy": Unsupported(f"{_JAVA}; RegexRouter renames topics", ("io.debezium.schema.SchemaTopicNamingStrategy",)),
    "snapshot.select.statement.overrides*": Unsupported("a snapshot reads all rows of a table"),
    "snapshot.query.mode": Unsupported("a snapshot reads all rows of a table", ("select_all",)),
    "skip.messages.without.change": Unsupported("every update is published", ("false",)),
    "message.prefix.include.list": Unsupported("logical decoding messages are never published"),
    **each("column.propagate.source.type datatype.propagate.source.type", Unsupported("schemas do not carry the source column types")),
    "replica.identity.autoset.values": Unsupported("the connector does not alter tables; run ALTER TABLE ... REPLICA IDENTITY"),
    **each("database.initial.statements heartbeat.action.query", Unsupported("the connector runs no custom SQL")),
    "slot.stream.params": Unsupported("no parameters are passed to pgoutput"),
    "flush.lsn.source": Unsupported("the connector always advances the slot", ("true",)),
    "lsn.flush.mode": Unsupported("the connector always advances the slot", ("connector", "connector_and_driver")),
    "guardrail.collections.max": Unsupported("the number of captured tables is not limited", ("0",)),
}
