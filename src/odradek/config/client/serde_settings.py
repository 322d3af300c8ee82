"""Settings of serializers and deserializers with schemas, as Confluent's clients name them."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.declaration import HIGH, INERT, LOW, REFUSED, boolean, integer, optional_string, string
from odradek.config.setting import Setting

AUTO_REGISTER_SCHEMAS = boolean(
    "auto.register.schemas",
    True,
    "Whether a schema that a subject does not have is registered. Off with use.latest.version.",
    importance=HIGH,
)
USE_LATEST_VERSION = boolean("use.latest.version", False, "Write, and read, with the newest version of the subject.", importance=HIGH)
USE_LATEST_WITH_METADATA = optional_string(
    "use.latest.with.metadata", "Use the latest version that has these metadata properties, such as `major=2,team=shop`."
)
USE_SCHEMA_ID = integer("use.schema.id", -1, "Write with the schema that has this id.", minimum=-1)
USE_SCHEMA_GUID = optional_string("use.schema.guid", "Write with the schema that has this GUID.")
NORMALIZE_SCHEMAS = boolean("normalize.schemas", False, "Whether schemas are normalized, so that the order of their parts does not matter.")
KEY_SUBJECT_NAME_STRATEGY = string(
    "key.subject.name.strategy", "AssociatedNameStrategy", "How the subject of keys is named: by topic, record or both."
)
VALUE_SUBJECT_NAME_STRATEGY = string("value.subject.name.strategy", "AssociatedNameStrategy", "How the subject of values is named.")
KAFKA_CLUSTER_ID = string("subject.name.strategy.kafka.cluster.id", "-", "The cluster id used to look up a topic's associated subject.")
FALLBACK_TYPE = string("subject.name.strategy.fallback.type", "TOPIC", "The strategy for topics without an associated subject.")
KEY_SCHEMA_ID_SERIALIZER = string(
    "key.schema.id.serializer", "PrefixSchemaIdSerializer", "Where a key's schema id is written: before the key, or in a header."
)
VALUE_SCHEMA_ID_SERIALIZER = string(
    "value.schema.id.serializer", "PrefixSchemaIdSerializer", "Where a value's schema id is written: before the value, or in a header."
)
KEY_SCHEMA_ID_DESERIALIZER = string(
    "key.schema.id.deserializer",
    "DualSchemaIdDeserializer",
    "Where a key's schema id is read: from the header and then the prefix, or only from the prefix.",
)
VALUE_SCHEMA_ID_DESERIALIZER = string(
    "value.schema.id.deserializer",
    "DualSchemaIdDeserializer",
    "Where a value's schema id is read: from the header and then the prefix, or only from the prefix.",
)

VALIDATE_STRICT = boolean("validate.strict", True, "Avro: whether a value with fields that the schema lacks is rejected.")
AVRO_REMOVE_JAVA_PROPERTIES = boolean(
    "avro.remove.java.properties", False, "Register schemas without `avro.java.string` and similar properties."
)
VALIDATE = boolean("validate", True, "JSON Schema: whether values are checked when they are written and read.")
JSON_FAIL_INVALID_SCHEMA = boolean("json.fail.invalid.schema", True, "The Java client's name for `validate`.")
REFERENCE_SUBJECT_NAME_STRATEGY = string(
    "reference.subject.name.strategy",
    "DefaultReferenceSubjectNameStrategy",
    "Protobuf: the subject of an imported file is its name; QualifiedReferenceSubjectNameStrategy replaces slashes with dots.",
)
REFERENCE_LOOKUP_ONLY = boolean("reference.lookup.only", False, "Protobuf: never register imported files.")
SKIP_KNOWN_TYPES = boolean("skip.known.types", True, "Protobuf: omit imports of well-known types.")

# Accepted so that a configuration can be shared with other clients.
_WITHOUT_USE = (
    boolean("specific.avro.reader", False, "Pass the class instead.", importance=LOW, effect=INERT),
    boolean("avro.use.logical.type.converters", True, "Dates, decimals and UUIDs are always Python's own.", importance=LOW, effect=INERT),
    boolean("latest.compatibility.strict", True, "Every value is checked against the schema it is written with.", effect=INERT),
    boolean("id.compatibility.strict", True, "Every value is checked against the schema it is written with.", effect=INERT),
    boolean("json.fail.unknown.properties", True, "Classes decide about fields that they lack.", effect=INERT),
    string("schema.format", "", "The client requests schemas in the format that it needs.", importance=LOW, effect=INERT),
    boolean("propagate.schema.tags", False, "Tags are the registry's.", importance=LOW, effect=INERT),
    boolean("use.deprecated.format", False, "The deprecated message index format is read but never written.", effect=REFUSED),
)

SERDE_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row
    for row in (
        AUTO_REGISTER_SCHEMAS,
        USE_LATEST_VERSION,
        USE_LATEST_WITH_METADATA,
        USE_SCHEMA_ID,
        USE_SCHEMA_GUID,
        NORMALIZE_SCHEMAS,
        KEY_SUBJECT_NAME_STRATEGY,
        VALUE_SUBJECT_NAME_STRATEGY,
        KAFKA_CLUSTER_ID,
        FALLBACK_TYPE,
        KEY_SCHEMA_ID_SERIALIZER,
        VALUE_SCHEMA_ID_SERIALIZER,
        KEY_SCHEMA_ID_DESERIALIZER,
        VALUE_SCHEMA_ID_DESERIALIZER,
        VALIDATE_STRICT,
        AVRO_REMOVE_JAVA_PROPERTIES,
        VALIDATE,
        JSON_FAIL_INVALID_SCHEMA,
        REFERENCE_SUBJECT_NAME_STRATEGY,
        REFERENCE_LOOKUP_ONLY,
        SKIP_KNOWN_TYPES,
        *_WITHOUT_USE,
    )
}
