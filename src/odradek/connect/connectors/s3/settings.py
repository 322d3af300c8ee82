"""Every setting of Confluent's S3 sink: implemented, ignored or unsupported."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from odradek.config.setting import Importance
from odradek.connect.plugin.compatibility import Unsupported, each
from odradek.connect.plugin.settings import Password, setting
from odradek.connect.plugin.tls import TlsSettings

LOW: Final = Importance.LOW
HIGH: Final = Importance.HIGH


@dataclass(frozen=True, kw_only=True)
class BucketSettings(TlsSettings):
    """How the sink and the source reach the bucket."""

    s3_bucket_name: str = setting("The bucket.")
    s3_region: str = setting("The region of the bucket.", default="us-west-2")
    store_url: str | None = setting(
        "The URL of an S3-compatible store, gs:// for Google Cloud Storage, az:// for Azure Blob Storage, or file:///DIRECTORY.",
        default=None,
    )
    aws_access_key_id: str | None = setting("The access key ID; taken from the environment if unset.", default=None)
    aws_secret_access_key: Password | None = setting("The secret access key.", default=None)
    s3_credentials_provider_class: str = setting(
        "Set it to io.confluent.connect.s3.auth.AwsAssumeRoleCredentialsProvider to assume an IAM role.", default="", importance=LOW
    )
    s3_credentials_provider_sts_role_arn: str = setting("The IAM role to assume.", default="", importance=LOW)
    s3_credentials_provider_sts_role_session_name: str = setting("The name of the role session.", default="odradek", importance=LOW)
    s3_credentials_provider_sts_role_external_id: str = setting("The external ID that the role requires.", default="", importance=LOW)
    s3_credentials_provider_sts_region: str = setting("The region of STS; s3.region if unset.", default="", importance=LOW)
    s3_credentials_provider_aws_access_key_id: str = setting("Replaces aws.access.key.id for STS.", default="", importance=LOW)
    s3_credentials_provider_aws_secret_access_key: Password | None = setting("The secret of that key.", default=None, importance=LOW)
    s3_path_style_access_enabled: bool = setting(
        "Whether the bucket name is in the URL's path instead of its host name.", default=True, importance=LOW
    )
    s3_part_retries: int = setting(
        "How often to retry a request before the task backs off and reports the error in its status.", default=3, minimum=0
    )
    s3_ssea_name: str = setting("The server-side encryption algorithm: AES256, aws:kms or aws:kms:dsse.", default="")
    s3_sse_kms_key_id: str = setting("The KMS key for server-side encryption. It implies s3.ssea.name=aws:kms.", default="")
    s3_sse_customer_key: Password | None = setting("The base64 key for server-side encryption with a customer key (SSE-C).", default=None)
    s3_proxy_url: str = setting("The URL of an HTTP proxy for S3.", default="")
    s3_proxy_user: str = setting("The user for the proxy.", default="")
    s3_proxy_password: Password | None = setting("The password for the proxy.", default=None)


@dataclass(frozen=True, kw_only=True)
class ByteArraySettings(BucketSettings):
    """The layout of ByteArrayFormat objects, on which the sink and the source must agree."""

    format_bytearray_extension: str = setting("The extension of ByteArrayFormat objects.", default=".bin", importance=LOW)
    format_bytearray_separator: str | None = setting(
        "The text after each value in ByteArrayFormat; a newline if unset. If it is empty, the source reads each object as one record.",
        default=None, importance=LOW, is_verbatim=True,
    )  # fmt: skip

    @property
    def separator(self) -> bytes:
        """The bytes after each value."""
        return b"\n" if self.format_bytearray_separator is None else self.format_bytearray_separator.encode()


@dataclass(frozen=True, kw_only=True)
class S3Settings(ByteArraySettings):
    """Classes may be given with their packages, as in Java."""

    flush_size: int = setting("The number of records per partition after which its objects are written.", minimum=1)
    format_class: str = setting(
        "The object format: JsonFormat, ByteArrayFormat, AvroFormat or ParquetFormat.", default="JsonFormat", importance=HIGH
    )
    partitioner_class: str = setting(
        "The folder layout: DefaultPartitioner, FieldPartitioner, TimeBasedPartitioner, DailyPartitioner or HourlyPartitioner.",
        default="DefaultPartitioner", importance=HIGH,
    )  # fmt: skip
    partition_field_name: tuple[str, ...] = setting("The fields to partition by, for FieldPartitioner.", default=())
    partition_duration_ms: int = setting("The time span of one folder, for TimeBasedPartitioner.", default=3_600_000, minimum=1)
    path_format: str = setting("The folder pattern for TimeBasedPartitioner, such as 'year'=YYYY/'month'=MM/'day'=dd.", default="")
    timezone: str = setting("The time zone of time-based folders.", default="UTC")
    timestamp_extractor: str = setting(
        "The source of a record's time, for partitioning and rotation.", default="Wallclock", one_of=("Wallclock", "Record", "RecordField")
    )
    timestamp_field: str = setting("The timestamp field, for RecordField.", default="timestamp")
    rotate_interval_ms: int = setting("The span of record time after which an object is written; -1 disables it.", default=-1, minimum=-1)
    rotate_schedule_interval_ms: int = setting(
        "The wall-clock time after which an object is written; -1 disables it.", default=-1, minimum=-1
    )
    enable_conditional_writes: bool = setting(
        "Replace an object only with one that starts with the same records. With false, it is always overwritten.",
        default=True,
        importance=LOW,
    )
    positions_enabled: bool = setting(
        "Store the sink's progress in TOPICS.DIR/_odradek_positions, so that a crash repeats no record, and an emptied bucket fails the "
        "task.",
        default=True,
        importance=LOW,
    )
    topics_dir: str = setting("The top-level folder.", default="topics")
    file_delim: str = setting("The separator between the parts of an object's name.", default="+", importance=LOW)
    s3_compression_type: str = setting("The compression for JsonFormat and ByteArrayFormat.", default="none", one_of=("none", "gzip"))
    s3_part_size: int = setting("The part size of multipart uploads, in bytes.", default=26_214_400, minimum=5 << 20, importance=LOW)
    behavior_on_null_values: str = setting("How to handle tombstones.", default="fail", one_of=("fail", "ignore"), importance=LOW)
    decode_debezium_types: bool = setting(
        "Decode Debezium's dates, times and decimals in JSON, Parquet and folder names. With false, readers get its encodings.",
        default=True,
    )
    store_kafka_keys: bool = setting(
        "Also write the record keys, to NAME.keys.EXTENSION. A record without a key is an error.", default=False
    )
    keys_format_class: str = setting("The format of the key objects.", default="AvroFormat")
    store_kafka_headers: bool = setting("Also write the record headers, to NAME.headers.EXTENSION.", default=False)
    headers_format_class: str = setting("The format of the header objects.", default="AvroFormat")


IGNORED: Final[Mapping[str, str]] = {
    "storage.class": "store.url selects the store",
    "schema.compatibility": "a record with a different schema always starts a new object",
    "locale": "dates in paths are numeric",
    "directory.delim": "the delimiter is always /",
    **each("schemas.cache.config enhanced.avro.schema.support connect.meta.data allow.optional.map.keys",
        "Avro has one mapping"),
    "s3.acl.canned": "objects get no ACL, so the bucket's policy decides who may read them",
    **each("avro.codec parquet.codec s3.compression.level", "Avro is uncompressed, Parquet uses zstd, and gzip uses level 9"),
    **each(
        "s3.wan.mode s3.http.send.expect.continue s3.send.digest s3.retry.backoff.ms retry.backoff.ms s3.elastic.buffer.enable "
        "s3.elastic.buffer.init.capacity max.write.duration.ms shutdown.timeout.ms partitioner.max.open.files max.files.scan.limit",
        "it tunes the Java connector's client and buffers",
    ),
    "rotate.file.on.partition.change": "a change of the path does not rotate objects",
    "report.null.values.to.dlq": "ignored tombstones do not go to the dead letter queue",
    "json.decimal.format": "JSON objects always have decimals as numbers",
    **each("s3.object.behavior.on.tagging.error s3.object.tagging.key.value.pairs tombstone.encoded.partition",
           "it configures a feature that is not supported"),
}  # fmt: skip
UNSUPPORTED: Final[Mapping[str, Unsupported]] = {
    "s3.credentials.provider.*": Unsupported("it configures a credentials provider that is not supported"),
    "s3.object.tagging": Unsupported("objects are not tagged", ("false",)),
    "s3.schema.partition.affix.type": Unsupported("paths do not contain the schema name", ("NONE",)),
    "filename.offset.zero.pad.width": Unsupported("offsets in object names have 10 digits", ("10",)),
}
