"""The console's rules that need no browser."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from odradek.base.errors import StartRefused
from odradek.client import TopicPartition
from odradek.client.admin.core.group_description import GroupDescription, MemberDescription
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.config.redaction import redacted_config
from odradek.console.cluster.rebalances import rebalance_waits
from odradek.console.errors import Failure
from odradek.console.http.fields import Fields
from odradek.console.pages.sql_sharing import shared_parameters
from odradek.console.records.files import parse_records
from odradek.console.records.scan import Scan
from odradek.console.records.values import Row, Shown
from odradek.console.settings import ClusterSettings, ConsoleSettings
from odradek.web.serving import ServerAddress

SASL = {"security.protocol": "SASL_SSL"}


@given(st.lists(st.lists(st.none() | st.integers(0, 5), max_size=30), min_size=1, max_size=4), st.integers(1, 4), st.booleans())
@example(logs=[[None, 1, 0, 0]], limit=2, is_backward=False)
@example(logs=[[None, None, 0, 0], [None, 1, 0]], limit=2, is_backward=False)
def test_paging_shows_every_match_once_whatever_the_timestamps(logs, limit, is_backward):
    """Each log has the timestamps of its matches, and None for other records."""
    null = Shown("null")
    rows = [[Row(index, at, time, null, null, 0) for at, time in enumerate(log) if time is not None] for index, log in enumerate(logs)]
    ranges = {index: OffsetRange(0, len(log)) for index, log in enumerate(logs)}
    shown = []
    for _ in range(200):
        scan = Scan(ranges, limit, is_backward=is_backward)
        for index, window in scan.windows():
            found = [row for row in rows[index] if window.first <= row.offset < window.until]
            scan.add(found[-limit - 1 :] if is_backward else found[: limit + 1])
        shown += scan.rows
        ranges = {index: OffsetRange(0, at) if is_backward else OffsetRange(at, len(logs[index])) for index, at in scan.cursor.items()}

    assert sorted(shown, key=lambda row: (row.partition, row.offset)) == [row for log in rows for row in log]


def test_rebalance_names_the_member_that_has_to_revoke():
    def member(name, assigned, target):
        partitions = [tuple(TopicPartition("t", one) for one in indexes) for indexes in (assigned, target)]
        return MemberDescription(
            **dict.fromkeys(("instance_id", "rack_id", "subscribed_regex", "is_classic")),
            **dict(zip(("assignment", "target_assignment"), partitions, strict=True)),
            member_id="1",
            client_id=name,
            host="",
            epoch=1,
            subscribed_topics=(),
        )

    members = (member("slow", (0, 1, 2), (0,)), member("new", (), (1, 2)))
    names = dict.fromkeys(("group_id", "type", "protocol_type", "assignor"), "")
    group = GroupDescription(**names, state="Reconciling", coordinator_id=1, epoch=2, assignment_epoch=2, members=members)

    assert rebalance_waits(group) == [
        "slow (1) has to revoke t 1–2, which it does on its next poll.",
        "new (1) is waiting for another member to revoke t 1–2.",
    ]


def test_secrets_are_hidden_by_name_type_and_position_in_a_url():
    config = {
        "pin": "s3cret",
        "aws.secret.access.key": "s3cret",
        "a": "postgresql://u:s3cret@db/x",
        "b": "jdbc:x://db?password=s3cret&ssl=1",
    }
    plain = {"key.converter": "JsonConverter", "password": "${env:PASSWORD}"}

    assert "s3cret" not in str(redacted_config(config, {"pin"}))
    assert redacted_config(plain) == plain


@pytest.mark.parametrize(
    ("file_format", "text"),
    [
        ("csv", 'id, name\n1, "Ada"\n'),
        ("csv", "\ufeffsep=;\r\nid;name;;\r\n1;Ada;;\r\n"),
        ("csv", "\nid,name\n1,Ada"),
        ("json", '[{"id":"1","name":"Ada"}]'),
        ("json", '{\n  "id":"1",\n  "name":"Ada"\n}\n'),
    ],
)
def test_import_reads_the_files_that_produce_reads(file_format, text):
    assert [tuple(one[:2]) for one in parse_records(text, file_format, "id")] == [(b"1", b'{"id":"1","name":"Ada"}')]


def test_import_takes_the_key_from_a_nested_field():
    assert [one.key for one in parse_records('{"a":{"id":7}}\n{"a":{"id":null}}', "json", "a.id")] == [b"7", None]


def test_csv_import_makes_objects_and_names_a_bad_line():
    assert [tuple(one[:2]) for one in parse_records('id;name\r\n7;"a;b"\r\n', "csv", "id")] == [(b"7", b'{"id":"7","name":"a;b"}')]
    with pytest.raises(Failure, match="line 3"):
        list(parse_records("id\n1\n2,3\n", "csv", ""))


def settings(host, *, allows_anonymous=False, **cluster):
    clusters = [ClusterSettings(name="c", bootstrap="127.0.0.1:9092", **cluster)]
    return ConsoleSettings(clusters=clusters, address=ServerAddress(host, 0), allows_anonymous=allows_anonymous)


@pytest.mark.parametrize("client", [{}, {"security.protocol": "SSL"}])
@pytest.mark.parametrize("host", ["0.0.0.0", "", "::", "127.example"])
def test_cluster_without_sign_in_needs_a_flag_beyond_loopback(host, client):
    with pytest.raises(StartRefused, match="--allow-anonymous"):
        settings(host, client=client).check()
    settings(host, client=client, allows_anonymous=True).check()
    settings(host, client=SASL).check()


def test_shared_service_credentials_are_rejected_where_users_sign_in():
    with pytest.raises(StartRefused, match="all users would share"):
        settings("127.0.0.1", client=SASL, connect="http://admin:secret@127.0.0.1:8083").check()


@pytest.mark.parametrize("dialect", ["ksqldb", "standard"])
@pytest.mark.parametrize(
    "script",
    [
        "CREATE SINK s FROM v INTO 'https://hooks.example.com/hunter2';",
        "CREATE SOURCE shop FROM 'postgresql://app:hunter2@db/shop';",
        "SHOW TOPICS; CREATE SINK CONNECTOR c WITH ('x'='hunter2');",
        "EXPLAIN CREATE SINK CONNECTOR c WITH ('x'='hunter2');",
        "CREATE STREAM s (a INT) WITH (kafka_topic='t', api_key='hunter2');",
        "DEFINE x = 'hunter2';",
        "SET 'x' = 'hunter2';",
        "ALTER SYSTEM 'x' = 'hunter2';",
        "INSERT INTO users VALUES ('ada', 'hunter2');",
        "SELECT * FROM users WHERE pwd IN ('hunter2');",
        "SELECT url_extract_host('https://hooks.example.com/hunter2');",
        "SELECT 'hunter2",
        "SELECT 1; /* hunter2",
        "SELECT 1 /* hunter2 */ + 1; -- hunter2",
        "hunter2",
        pytest.param("SELECT " + "(" * 3_000 + "hunter2", id="nested"),
    ],
)
def test_script_shares_no_secret(script, dialect):
    assert "hunter2" not in str(shared_parameters(script, Fields([("dialect", dialect)])))


@pytest.mark.parametrize(
    "script",
    [
        "SELECT * FROM staff WHERE job = 'secretary' AND note <> '-- none';",
        "SET 'auto.offset.reset' = 'earliest';\nSELECT * FROM orders EMIT CHANGES;",
        "EXPLAIN SELECT 1;",
        "SHOW CONNECTORS;",
        "PAUSE SINK `copy`;",
        "DROP SOURCE `shop`;",
    ],
)
def test_script_without_a_secret_is_shared_as_typed(script):
    assert shared_parameters(script, Fields(()))["q"] == script
