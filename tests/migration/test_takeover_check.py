"""The checks that a ZooKeeper migration and a rolling replacement share, and those of a KRaft node alone."""

import json

import pytest

from odradek.base.identifiers import Uuid
from odradek.cli.node.location import LOCATION_FILE
from odradek.config.resource_type import ResourceType
from odradek.metadata.record_codec import encode_metadata_records
from odradek.migration.cluster_metadata import MIGRATED_METADATA_VERSION, convert_cluster, feature_records
from odradek.migration.findings import Findings
from odradek.protocol.internal_records.metadata import (
    AccessControlEntryRecord,
    BrokerFeature,
    ConfigRecord,
    RegisterBrokerRecord,
    TopicRecord,
)
from odradek.raft.snapshot_files import SnapshotId, encode_snapshot, write_snapshot
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.recovery.closed_logs import CLOSED_LOGS
from tests.cli.node.test_storage import CLUSTER_ID, properties_file
from tests.migration.recorded import SEGMENT, recorded
from tests.migration.test_record_conversion import new_batch, old_messages
from tests.support.shell_line import run_line

AUTHORIZER = "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer --set super.users=User:ANONYMOUS"
ORDERS = TopicRecord(name="orders", topic_id=Uuid(b"t" * 16))
RANGE_ACL = AccessControlEntryRecord(
    id=Uuid(b"a" * 16),
    resource_type=2,
    resource_name="orders",
    pattern_type=3,
    principal="User:ann",
    host="127.0.0.0/8",
    operation=3,
    permission_type=3,
)
RANGE_BLOCKER = "the ACL ALLOW User:ann READ on LITERAL TOPIC orders has the host range 127.0.0.0/8"


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    properties_file(tmp_path, [tmp_path / "data"])
    assert run_line(f"odradek storage format -s -t {CLUSTER_ID} -c server.properties").code == 0
    store(tmp_path / "data")
    return tmp_path / "data"


def store(data, *records):
    values = list(encode_metadata_records([*feature_records(), ORDERS, *records], MIGRATED_METADATA_VERSION))
    batches = encode_snapshot(values, epoch=1, last_contained_log_timestamp_ms=0, now_ms=0)
    write_snapshot(RealFileSystem(), f"{data}/__cluster_metadata-0", SnapshotId(10, 1), batches)


def checked(options=""):
    ran = run_line(f"odradek start --check server.properties -o json {options}")
    report = json.loads(ran.out)
    assert (ran.code == 0) == report["would_start"] == (not report["problems"])
    return report


def write_log(data, name, content):
    (data / name).mkdir()
    (data / name / SEGMENT).write_bytes(content)


def test_every_log_with_old_records_is_listed_until_the_printed_remedy_has_run(data):
    names = ["__consumer_offsets-0", *(f"orders-{index}" for index in range(8))]
    for name in names:
        write_log(data, name, old_messages([0, 1]))

    (problem,) = checked()["problems"]

    assert ", ".join(names) in problem
    assert run_line(problem.split("`")[1].replace("FILE", "server.properties")).code == 0
    assert checked()["problems"] == []


def test_first_start_after_kafka_rejects_old_records(data, monkeypatch):
    monkeypatch.setattr("odradek.broker.main.serve", lambda *_, **__: 0)
    write_log(data, "orders-0", old_messages([0]))
    (data / ".kafka_cleanshutdown").touch()

    ran = run_line("odradek start server.properties")

    assert ran.code == 1
    assert "cannot serve: orders-0" in ran.err


def test_batches_that_the_default_skips_are_read_on_request(data):
    write_log(data, "orders-0", new_batch(0, 0) + old_messages([1]))
    (data / "orders-0/leader-epoch-checkpoint").write_text("0\n1\n0 0\n")

    assert "--check-all-batches" in checked()["notices"][0]
    assert "cannot serve: orders-0" in checked("--check-all-batches")["problems"][0]


@pytest.mark.parametrize("name", [CLOSED_LOGS, LOCATION_FILE])
def test_directory_that_odradek_has_served_has_no_notice_of_skipped_batches(data, name):
    write_log(data, "orders-0", new_batch(0, 0) + new_batch(1, 0))
    (data / "orders-0/leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
    (data / name).touch()

    assert checked()["notices"] == []
    write_log(data, "orders-1", old_messages([0]))
    assert "cannot serve: orders-1" in checked()["problems"][0]


@pytest.mark.parametrize(
    ("resource_type", "resource", "name", "value", "kind"),
    [
        (ResourceType.TOPIC, "orders", "segment.bytes", "1000", "problems"),
        (ResourceType.TOPIC, "orders", "remote.storage.enable", "true", "problems"),
        (ResourceType.TOPIC, "orders", "message.format.version", "2.8", "notices"),
        (ResourceType.GROUP, "billing", "consumer.session.timeout.ms", "never", "problems"),
        (ResourceType.BROKER, "1", "listeners", "PLAINTEXT://127.0.0.1:1", "problems"),
        (ResourceType.BROKER, "1", "cordoned.log.dirs", "/elsewhere", "problems"),
        (ResourceType.BROKER, "1", "advertised.listeners", "PLAINTEXT://127.0.0.1:1", "notices"),
        (ResourceType.BROKER, "", "log.segment.bytes", "1000", "problems"),
    ],
)
def test_stored_config_that_would_not_apply_is_reported(data, resource_type, resource, name, value, kind):
    store(data, ConfigRecord(resource_type=resource_type, resource_name=resource, name=name, value=value))

    report = checked()

    assert report["problems"] + report["notices"] == report[kind]
    (finding,) = report[kind]
    assert name in finding


def test_dynamic_keystore_is_opened(data, tmp_path):
    (tmp_path / "renewed.jks").write_bytes(bytes.fromhex("feedfeed00000002") + bytes(24))
    name = "listener.name.ssl.ssl.keystore.location"
    store(data, ConfigRecord(resource_type=ResourceType.BROKER, resource_name="1", name=name, value=f"{tmp_path}/renewed.jks"))

    listeners = "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0"
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"
    problem = checked(f"--set listeners={listeners} --set {protocols} --set ssl.keystore.password=secret")["problems"][-1]

    assert "its dynamic config" in problem
    assert "JKS" in problem


@pytest.mark.parametrize(("supported_level", "blocker_count"), [(30, 1), (33, 0)], ids=["4.3", "4.4"])
def test_host_range_blocks_only_if_the_previous_release_ignored_it(data, supported_level, blocker_count):
    feature = BrokerFeature(name="metadata.version", min_supported_version=7, max_supported_version=supported_level)
    store(data, RANGE_ACL, RegisterBrokerRecord(broker_id=1, features=[feature]))

    assert [problem.partition(",")[0] for problem in checked(AUTHORIZER)["problems"]] == [RANGE_BLOCKER] * blocker_count


def test_host_range_blocks_a_zookeeper_migration():
    acl = {"principal": "User:ann", "host": "127.0.0.0/8", "operation": "Read", "permissionType": "Allow"}
    findings = Findings()

    convert_cluster(recorded(changes={"/kafka-acl/Topic/orders": {"acls": [acl]}}), findings)

    assert [blocker.partition(",")[0] for blocker in findings.blockers] == [RANGE_BLOCKER]


def test_acls_without_an_authorizer_need_a_confirmation(data):
    store(data, RANGE_ACL)

    (problem,) = checked()["problems"]

    assert checked(problem.rpartition(" with ")[2])["problems"] == []


@pytest.mark.parametrize("spelling", ["{}/", "{}/.", "{}//"])
def test_another_spelling_of_a_log_directory_is_the_same_directory(data, spelling):
    report = checked(f"--set log.dirs={spelling.format(data)} --set metadata.log.dir={data} --set cordoned.log.dirs={data}")

    assert (len(report["directories"]), report["problems"]) == (1, [])


def test_directory_that_is_listed_twice_is_reported(data, tmp_path):
    (tmp_path / "link").symlink_to(data)

    assert "is the same directory as" in checked(f"--set log.dirs={data},{tmp_path}/link")["problems"][0]
