"""Runs the ZooKeeper procedure of docs/reference/migration.md on real clusters: `python -m tests.system.migration.run`.

Each run migrates three brokers machine by machine, rolls back, and migrates again. Odradek and then Apache Kafka start from the result,
and must show the same records, offsets, settings and permissions. A run takes a few minutes.
"""

from __future__ import annotations

import argparse
import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from odradek.migration.zookeeper_reader import Ensemble, read_tree
from tests.support.reference_kafka import java_command, short_run
from tests.system.migration import clients
from tests.system.migration.zookeeper_cluster import NODE_IDS, PATIENCE_S, ZooKeeperCluster

PAGE: Final = Path(__file__).resolve().parents[3] / "docs" / "reference" / "migration.md"
# With protocol 2.7, topics have no ids.
RUNS: Final = {"2.8": ("2.8.2", None), "2.8-without-ids": ("2.8.2", "2.7"), "3.9": ("3.9.1", None)}
ODRADEK: Final = (sys.executable, "-m", "odradek.cli.main")
NO_TOPIC_ID: Final = "A" * 22


def odradek(*arguments: str, directory: Path | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*ODRADEK, *arguments], cwd=directory, capture_output=True, text=True, check=False)


def documented(cluster: ZooKeeperCluster, node_id: int, word: str, fingerprint: str = "", *, code: int = 0) -> str:
    """Run the page's first `odradek migrate` command that contains `word`, on the machine of `node_id`."""
    lines = PAGE.read_text().replace("\\\n", "").splitlines()
    line = next(line for line in lines if line.startswith("odradek migrate ") and word in line)
    line = line.replace("zk1:2181", f"127.0.0.1:{cluster.zookeeper_port}").replace("$CONTROLLERS", cluster.controllers)
    words = shlex.split(line.replace("$FINGERPRINT", fingerprint))[1:]
    if "zookeeper" in words:
        words += ["--sasl-user", "kafka", "--password-file", str(cluster.directory / "zookeeper-password")]
    done = odradek(*words, directory=cluster.home(node_id))
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def migrate(cluster: ZooKeeperCluster) -> str:
    """Migrate each machine, and return the fingerprint."""
    report = documented(cluster, 1, "--dry-run")
    fingerprint = re.findall(r"^fingerprint: (\w+)$", report, re.MULTILINE)[0]
    for node_id in NODE_IDS:
        assert f"migrated node {node_id}" in documented(cluster, node_id, "--fingerprint", fingerprint)
    return fingerprint


def check_zookeeper_access(cluster: ZooKeeperCluster) -> None:
    """SASL, mTLS and the digest scheme work, and an unreadable znode or an untrusted server is an error."""
    plain, secure, home = f"127.0.0.1:{cluster.zookeeper_port}", f"127.0.0.1:{cluster.zookeeper_tls_port}", cluster.directory
    password = ("--password-file", str(home / "zookeeper-password"))

    def dry_run(address: str, *options: str) -> str:
        done = odradek("migrate", "zookeeper", "--dry-run", "--zookeeper", address, *options)
        return done.stdout + done.stderr

    assert "denied access to /config/" in (output := dry_run(f"{plain}/kafka")), output
    (home / "wrong-password").write_text("wrong")
    wrong = ("--sasl-user", "kafka", "--password-file", str(home / "wrong-password"))
    assert (output := dry_run(f"{plain}/kafka", *wrong)).startswith("error: "), output
    assert "no Kafka cluster" in (output := dry_run(plain)), output
    tls = ("--tls-ca", str(home / "ca.pem"), "--tls-certificate", str(home / "operator.pem"), "--sasl-user", "kafka", *password)
    assert "scram credentials: 2" in (output := dry_run(f"{secure}/kafka", *tls)), output
    assert "Hostname mismatch" in (output := dry_run(f"localhost:{cluster.zookeeper_tls_port}/kafka", *tls)), output
    client = KazooClient(plain)
    client.start()
    client.ensure_path("/other/cluster")
    client.create("/other/cluster/id", b'{"id": "other"}', acl=[make_digest_acl("operator", "zk-secret", read=True)])
    client.stop()
    client.close()
    assert "denied access" in (output := dry_run(f"{plain}/other")), output
    assert "cluster other" in (output := dry_run(f"{plain}/other", "--digest-user", "operator", *password)), output


def check_overrides_are_detected(cluster: ZooKeeperCluster) -> None:
    """A file that does not describe the running broker is a blocker."""
    other = cluster.directory / "other.properties"
    other.write_text((cluster.home(1) / "server.properties").read_text() + "advertised.listeners=INSIDE://127.0.0.1:1\n")
    credentials = ("--sasl-user", "kafka", "--password-file", str(cluster.directory / "zookeeper-password"))
    done = odradek("migrate", "zookeeper", "--dry-run", "--config", str(other), "--controllers", cluster.controllers, *credentials)
    assert "but its file has INSIDE://127.0.0.1:1 " in done.stdout, done.stdout + done.stderr


def check_same(cluster: ZooKeeperCluster, state: list[str], records: dict, *, is_kraft: bool) -> None:
    clients.wait_until_in_sync(cluster)
    expected, found = set(state), set(cluster.admin("print"))
    if is_kraft:
        # Kafka 2.8 describes a SCRAM user by the URL-encoded name of its znode, although clients authenticate with the real name.
        expected = {unquote(line) if line.startswith("user ") else line for line in expected}
        difference = "config orders message.timestamp.difference.max.ms=86400000"
        expected = expected - {difference} | {difference.replace("difference", side) for side in ("before", "after")}
        if any(line.endswith(NO_TOPIC_ID) for line in state):
            expected, found = ({line for line in lines if not line.startswith("id ")} for lines in (expected, found))
    assert found == expected, f"missing: {sorted(expected - found)}; unexpected: {sorted(found - expected)}"
    assert clients.read_all(cluster) == records


def copy_tree(cluster: ZooKeeperCluster) -> dict[str, list[object]]:
    tree = read_tree(Ensemble(connect=f"127.0.0.1:{cluster.zookeeper_port}/kafka", sasl_user="kafka", password="zk-secret"))
    return {path: [znode.data.decode(), znode.version, znode.created_zxid] for path, znode in sorted(tree.znodes.items())}


def prove(cluster: ZooKeeperCluster, record_to: Path | None) -> None:
    cluster.start_zookeeper()
    cluster.start(cluster.old_broker, "old")
    clients.wait_until_in_sync(cluster)
    cluster.admin("create")
    applications = clients.Applications(cluster)
    state, records = cluster.admin("print"), clients.read_all(cluster)
    print(documented(cluster, 1, "--dry-run"), flush=True)
    assert "in use by a running broker" in documented(cluster, 1, "--fingerprint", "0", code=1)
    check_zookeeper_access(cluster)
    check_overrides_are_detected(cluster)

    cluster.stop_together()
    stale = migrate(cluster)
    attempt = subprocess.run(cluster.old_broker(1), capture_output=True, text=True, check=False, timeout=PATIENCE_S)
    assert attempt.returncode != 0, "an old broker must not start on migrated directories"
    for node_id in NODE_IDS:
        documented(cluster, node_id, "rollback")
    cluster.start(cluster.old_broker, "old")
    check_same(cluster, state, records, is_kraft=False)
    print(f"rolled back: {len(state)} facts and {sum(map(len, records.values()))} records are the same", flush=True)

    cluster.stop_in_turn()
    tree = copy_tree(cluster)
    if record_to is not None:
        record_to.write_text("{\n" + ",\n".join(f"{json.dumps(path)}: {json.dumps(znode)}" for path, znode in tree.items()) + "\n}\n")
    assert "fingerprint is not" in documented(cluster, 1, "--fingerprint", stale, code=1)
    migrate(cluster)
    assert copy_tree(cluster) == tree
    disks = list(cluster.directory.glob("machine-*/disk-*"))
    for disk in disks:
        shutil.copytree(disk, disk.with_name(f"copy-of-{disk.name}"))

    def new_file(node_id: int) -> str:
        return str(cluster.home(node_id) / f"kraft-{node_id}.properties")

    cluster.start(lambda node_id: [*ODRADEK, "start", new_file(node_id)], "odradek")
    check_same(cluster, state, records, is_kraft=True)
    applications.check_old_producers_continue(cluster)
    del applications
    clients.check_new_clients(cluster)
    cluster.kill()
    assert "has joined a KRaft quorum" in documented(cluster, 1, "rollback", code=1)
    assert not list(cluster.directory.glob("machine-*/disk-*/*-stray"))
    print("Odradek serves the same cluster, and its clients continue", flush=True)

    for disk in disks:
        shutil.rmtree(disk)
        disk.with_name(f"copy-of-{disk.name}").rename(disk)
    cluster.start(lambda node_id: java_command(short_run("-Xms256m", "-Xmx512m"), "INFO", "kafka.Kafka", [new_file(node_id)]), "kafka")
    check_same(cluster, state, records, is_kraft=True)
    clients.check_new_clients(cluster)
    print("Apache Kafka serves the same cluster", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", choices=RUNS, help="default: all of them")
    parser.add_argument("--record", type=Path, metavar="FILE", help="save the ZooKeeper tree, for the tests in tests/migration")
    options = parser.parse_args()
    for name in [options.release] if options.release else RUNS:
        directory = Path(tempfile.mkdtemp(prefix="odradek-migration-"))
        print(f"Apache Kafka {name}; a failed run keeps its logs in {directory}", flush=True)
        version, protocol = RUNS[name]
        cluster = ZooKeeperCluster(version, directory, protocol)
        try:
            prove(cluster, options.record)
        finally:
            cluster.close()
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
