"""Confluent's transformations and those of kafka-connect-transform-common."""

import gzip
from datetime import datetime

import pytest

from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INT64, struct_of
from odradek.connect.transforms.chain import transformation_of

CONFLUENT = "io.confluent.connect.transforms."
COMMON = "com.github.jcustenborder.kafka.connect.transform.common."


@pytest.mark.parametrize(
    ("kind", "settings", "attribute", "expected"),
    [
        (CONFLUENT + "Drop$Key", {}, "key", None),
        (CONFLUENT + "Drop$Value", {}, "value", None),
        (CONFLUENT + "GzipDecompress$Key", {}, "key", b"plain"),
        (CONFLUENT + "ExtractTopic$Value", {"field": "to"}, "topic", "other"),
        (CONFLUENT + "ExtractTopic$Value", {"field": "none", "skip.missing.or.null": "true"}, "topic", "day-four"),
        (CONFLUENT + "MessageTimestampRouter", {"message.timestamp.keys": "none,at"}, "topic", "day-four-1970.01.02"),
        (CONFLUENT + "TombstoneHandler", {}, "topic", "day-four"),
        (COMMON + "ChangeTopicCase", {"from": "LOWER_HYPHEN", "to": "UPPER_CAMEL"}, "topic", "DayFour"),
        (COMMON + "ExtractTimestamp$Value", {"field.name": "at"}, "timestamp", 86_400_000),
    ],
)
def test_transformation(kind, settings, attribute, expected):
    record = ConnectRecord("day-four", {"to": "other", "at": 86_400_000}, gzip.compress(b"plain"))
    assert getattr(transformation_of(kind, settings, "").apply(record), attribute) == expected


def test_tombstones_missing_fields_and_the_current_time():
    assert transformation_of(CONFLUENT + "TombstoneHandler", {}, "").apply(ConnectRecord("t")) is None
    with pytest.raises(DataError, match="no topic name"):
        transformation_of(CONFLUENT + "ExtractTopic$Value", {"field": "to"}, "").apply(ConnectRecord("t", {}))
    record = ConnectRecord("t", {"n": 1}, value_schema=struct_of({"n": INT64}))
    stamped = transformation_of(COMMON + "TimestampNowField$Value", {"fields": "now"}, "").apply(record)
    assert (type(stamped.value["now"]), list(stamped.value_schema.by_name)) == (datetime, ["n", "now"])


def test_debeziums_new_router_has_another_default_key_field():
    router = transformation_of("io.debezium.transforms.ToLogicalTopicRouter", {"topic.regex": "(.*)_1", "topic.replacement": "$1"}, "")
    routed = router.apply(ConnectRecord("users_1", {}, {"id": 1}))
    assert (routed.topic, routed.key) == ("users", {"id": 1, "__dbz__sourceIdentifier": "users_1"})
