"""`odradek migrate` on real directories, with a recorded tree in place of ZooKeeper, and a node that starts from the result."""

from __future__ import annotations

import json
import os
import socket

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.cli.output import status_line
from odradek.config.properties import format_properties, parse_properties
from odradek.migration import zookeeper_reader
from odradek.migration.findings import MigrationFailed
from odradek.storage.files.filesystem import RealFileSystem
from tests.migration.recorded import SEGMENT, WITHOUT_IDS, files_under, old_broker, recorded
from tests.migration.test_log_directories import OLD_MESSAGE
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port
from tests.support.shell_line import run_line

FILESYSTEM = RealFileSystem()


@pytest.fixture
def command(tmp_path, monkeypatch):
    """The command line that migrates broker 1. It is the only replica of `orders`, which therefore does not wait for other brokers."""
    orders = {"partitions": {"0": [1], "1": [1], "2": [1]}}
    tree = recorded(WITHOUT_IDS, {"/config/brokers/1": None, "/config/topics/orders": None, "/brokers/topics/orders": orders})
    monkeypatch.setattr(zookeeper_reader, "read_tree", lambda *_: tree)
    monkeypatch.chdir(tmp_path)
    settings = old_broker(FILESYSTEM, tree, root=str(tmp_path)) | {"delegation.token.master.key": "a:b=c\\=d"}
    (tmp_path / "server.properties").write_text(format_properties(settings))
    return f"odradek migrate zookeeper -c server.properties --controllers 1@127.0.0.1:{free_port()}"


def with_fingerprint(command):
    return f"{command} --fingerprint {json.loads(run_line(f'{command} --dry-run -o json').out)['fingerprint']}"


def test_a_dry_run_writes_only_the_new_file(command, tmp_path):
    before = files_under(FILESYSTEM, f"{tmp_path}/1")
    ran = run_line(f"{command} --dry-run")

    assert ran.code == 0
    assert "topics: 6, partitions: 15" in ran.out
    assert files_under(FILESYSTEM, f"{tmp_path}/1") == before
    new = tmp_path / "kraft-1.properties"
    assert new.stat().st_mode & 0o777 == 0o600
    assert parse_properties(new.read_text())["delegation.token.secret.key"] == "a:b=c\\=d"
    assert run_line(f"{command} --dry-run --set num.partitions=many").code == 1


@pytest.mark.parametrize(
    ("tail", "code", "expected"),
    [
        (OLD_MESSAGE, 1, "before Kafka 0.11, which Odradek cannot serve: orders-0"),
        (b"\xff" * 40, 0, "could not read past an invalid or incomplete batch"),
        (bytes(40), 0, "read the headers of"),
    ],
    ids=["downgraded", "damaged", "preallocated"],
)
def test_format_check_names_what_it_skips_and_reads_it_on_request(command, tmp_path, monkeypatch, tail, code, expected):
    monkeypatch.setattr(status_line, "PLAIN_EVERY_S", 0)
    segment = tmp_path / "1/a/orders-0" / SEGMENT
    batch = segment.read_bytes()
    segment.write_bytes(batch + batch + tail)
    segment.with_name("leader-epoch-checkpoint").write_text("0\n1\n0 0\n")

    sampled = run_line(f"{command} --dry-run")
    assert sampled.code == 0
    assert f"not the other {len(batch + tail)} bytes" in sampled.out

    full = run_line(f"{command} --dry-run --check-all-batches")
    assert full.code == code
    assert expected in full.out
    assert ("could not read" in full.out) == ("could not read" in expected)
    assert "batches checked; segment 1 of 1 in log 1 of" in full.err


def test_nothing_changes_without_the_fingerprint_or_while_the_broker_runs(command, tmp_path):
    before = files_under(FILESYSTEM, f"{tmp_path}/1")
    assert "--fingerprint" in run_line(command).err
    lock = FILESYSTEM.lock(f"{tmp_path}/1/b/.lock")
    assert "in use by a running broker" in run_line(with_fingerprint(command)).err
    lock.release()
    (tmp_path / "kraft-1.properties").write_text("mine=1\n")
    assert "was not written by this command" in run_line(f"{command} --dry-run").err
    assert files_under(FILESYSTEM, f"{tmp_path}/1") == before


def test_a_rollback_restores_every_file(command, tmp_path):
    before = files_under(FILESYSTEM, f"{tmp_path}/1")
    assert run_line(with_fingerprint(command)).code == 0
    assert files_under(FILESYSTEM, f"{tmp_path}/1") != before
    assert run_line("odradek migrate rollback -c server.properties").code == 0
    assert files_under(FILESYSTEM, f"{tmp_path}/1") == before


def test_a_node_serves_the_old_records_and_can_then_not_be_rolled_back(command, tmp_path):
    migration = with_fingerprint(command)
    assert run_line(migration).code == 0
    settings = parse_properties((tmp_path / "kraft-1.properties").read_text()) | {"controller.quorum.bootstrap.servers": ""}

    with NodeInProcess(settings, FILESYSTEM) as node:
        client = {"bootstrap.servers": f"127.0.0.1:{node.port}"}
        producer = Producer(client | {"enable.idempotence": True})
        producer.produce("orders", b"new", partition=1)
        assert producer.flush(30) == 0
        consumer = Consumer(client | {"group.id": "unused", "enable.auto.commit": False})
        consumer.assign([TopicPartition("orders", 1, 0)])
        assert [message.value() for message in consumer.consume(2, 30)] == [b"old", b"new"]
        consumer.close()

    assert not list(tmp_path.glob("1/*/*-stray"))
    assert "joined a KRaft quorum" in run_line("odradek migrate rollback -c server.properties").err
    assert "already been used by a KRaft node" in run_line(migration).out


def test_an_unreachable_zookeeper_is_reported_with_the_reason():
    with pytest.raises(MigrationFailed, match=r"cannot read from ZooKeeper.*refused"):
        zookeeper_reader.read_tree(zookeeper_reader.Ensemble(connect=f"127.0.0.1:{free_port()}", timeout_s=0.5))


@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_the_old_file_is_read_as_the_broker_read_it(command, tmp_path, mark):
    file = tmp_path / "server.properties"
    file.write_text(f"{mark}{file.read_text()}delegation.token.master.key=clé\n", encoding="utf-8")

    assert run_line(f"{command} --dry-run").code == 0
    new = parse_properties((tmp_path / "kraft-1.properties").read_text())
    assert new["delegation.token.secret.key"] == "clé".encode().decode("iso-8859-1")


def test_a_dry_run_opens_the_keystores_and_jaas_entries(command, tmp_path):
    (tmp_path / "keystore.jks").write_bytes(bytes.fromhex("feedfeed00000002") + bytes(24))
    secured = {
        "listeners": "PLAINTEXT://127.0.0.1:0,INSIDE://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INSIDE:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "ssl.keystore.location": str(tmp_path / "keystore.jks"),
    }
    with (tmp_path / "server.properties").open("a") as file:
        file.write(format_properties(secured))
    ran = run_line(f"{command} --dry-run")

    assert ran.code == 1
    assert "keytool" in ran.out
    assert "PLAIN has no users on listener INSIDE" in ran.out


def test_a_dry_run_tries_the_controller_port(command):
    with socket.create_server(("127.0.0.1", int(command.rpartition(":")[2]))):
        assert "blocker: node 1: cannot listen on port" in run_line(f"{command} --dry-run").out


def test_root_does_not_write_to_the_directories_of_another_user(command, tmp_path, monkeypatch):
    if os.geteuid() == 0:
        os.chown(tmp_path / "1" / "a", 1, 1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)

    for line in (command, "odradek migrate rollback -c server.properties"):
        assert "does not belong to root" in run_line(line).err


def test_a_migration_does_not_discard_the_settings_of_the_dry_run(command, tmp_path):
    option, new = "--set log.retention.hours=-1", tmp_path / "kraft-1.properties"
    migration = with_fingerprint(f"{command} {option}")
    ran = run_line(migration.replace(option, ""))
    assert (ran.code, "kraft-1.properties: log.retention.hours; pass the --set" in ran.out) == (1, True)

    new.write_text(new.read_text() + "log.cleanup.policy=compact\n")
    assert "blocker: node 1: settings differ from the existing kraft-1.properties: log.cleanup.policy;" in run_line(migration).out
    assert "notice: node 1: settings differ" in run_line(f"{command} {option} --dry-run").out
    assert run_line(migration).code == 0


def test_a_dry_run_keeps_the_file_of_a_migrated_node(command, tmp_path):
    option, new = "--set log.retention.hours=-1", tmp_path / "kraft-1.properties"
    migration = with_fingerprint(f"{command} {option}")
    assert run_line(migration).code == 0
    before = new.read_text()

    assert run_line(f"{command} {option} --dry-run").code == 0
    assert run_line(f"{command} --dry-run").code == 1
    assert new.read_text() == before

    new.unlink()
    assert run_line(migration.replace(option, "")).code == 0
    assert "log.retention.hours" not in new.read_text()


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize(
    ("host", "super_users", "expected"),
    [
        ("127.0.0.1", "User:CN=admin; User:CN=kafka1", "blockers: 0"),
        ("127.0.0.1", "User:CN=admin", "blocker: node 1: super.users must contain User:CN=kafka1,"),
        ("kafka1", "User:CN=kafka1", "blocker: node 1: nodes could not connect to the listener CONTROLLER at 127.0.0.1"),
    ],
)
def test_a_dry_run_checks_the_certificate_of_a_controller(command, tmp_path, protocol, host, super_users, expected):
    authority = Authority()
    secured = {
        "listener.security.protocol.map": "PLAINTEXT:SSL",
        "ssl.keystore.location": authority.issue("kafka1", host=host).write(tmp_path / "key.pem"),
        "ssl.truststore.location": authority.write(tmp_path / "ca.pem"),
        "ssl.client.auth": "required",
        "ssl.enabled.protocols": protocol,
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": super_users,
    }
    with (tmp_path / "server.properties").open("a") as file:
        file.write(format_properties(secured))

    assert expected in run_line(f"{command} --dry-run").out
