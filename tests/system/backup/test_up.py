"""`odradek up --backup-to` and the commands around it, on real processes."""

import json
import os
import shutil
import signal
import stat
import time
from functools import partial
from pathlib import Path

import pytest
import zstandard

from benchmarks.brokers.processes import process_tree
from odradek.backup.format import PREFIX
from odradek.cli.node.security_folder import current_secret, security_folder_of
from tests.backup.test_restore_command import PROPERTIES
from tests.broker.standby.test_security import AUTHORIZER
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.regions import Process, Region, odradek
from tests.support.s3_server import BUCKET, s3_server
from tests.support.shell_line import output_of, run_line

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(autouse=True)
def contexts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def histories(url="bucket"):
    return [json.loads(line) for line in run_line(f"odradek backup list {url} -o json").out.splitlines()]


def wait_for_points(histories_count=1, url="bucket"):
    wait_until(lambda: histories(url), "a point", accept=lambda found: sum(bool(row["points"]) for row in found) == histories_count)


def wait_for_later_point():
    now_ms = time.time_ns() // 1_000_000
    return wait_until(lambda: histories()[0]["last_point_ms"], "a later point", accept=lambda point_ms: point_ms > now_ms)


def wait_for_status(region, text):
    command = f"odradek status --timeout 30s --context {region.name}"
    return wait_until(lambda: run_line(command).out, text, accept=lambda output: text in output)


def wait_for_output(process, text):
    wait_until(process.output, text, accept=lambda output: text in output)


def contents_of(folder):
    """Every stored byte, and the decompressed headers."""
    contents = [path.read_bytes() for path in folder.rglob("*") if path.is_file()]
    headers = [content[PREFIX.size :][: PREFIX.unpack_from(content)[2]] for content in contents if content.startswith(b"ODRB")]
    return b"".join([*contents, *map(zstandard.decompress, headers)])


def backup_process_id(region):
    process_ids = process_tree(region.process.process_id)
    (process_id,) = [number for number in process_ids if b"\0backup\0" in Path(f"/proc/{number}/cmdline").read_bytes()]
    return process_id


def voters_count(region):
    return sum(node["role"] != "observer" for node in json.loads(region.run("quorum", "describe", "-o", "json"))["nodes"])


def save_context(region):
    output_of("context", "add", region.name, "--replace", "-b", region.bootstrap, "--config", f"{region.name}.security/client.properties")


def produce(region, value):
    assert run_line(f"odradek produce orders --context {region.name}", f"{value}\n".encode()).code == 0


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--backup-to data/backup", "must not contain each other"),
        ("--backup-to data/backup --nodes 3", "must not contain each other"),
        ("--backup-to ftp://host/a", "is not the URL of a backup"),
        ("--backup-to s3://key:secret@bucket", "cannot have credentials"),
        ("--backup-window 1d", "applies only to --backup-to"),
        ("--backup-to bucket --backup-window 1s", "at least 1m"),
    ],
)
def test_wrong_option_is_rejected_before_anything_is_written(tmp_path, words, error):
    ran = run_line(f"odradek up --data data --port 0 {words}")

    assert (ran.code, error in ran.err) == (2, True), ran
    assert list(tmp_path.iterdir()) == []


def test_secured_backup_needs_an_administrator_has_no_secret_and_survives_a_rotation(tmp_path, request):
    # A secured restore changes the umask.
    request.addfinalizer(partial(os.umask, os.umask(0o022)))
    bucket = tmp_path / "bucket"
    with Region(tmp_path, "east") as east:
        east.start("--secure", "--backup-to", "bucket")
        save_context(east)
        wait_for_points()
        assert stat.S_IMODE(bucket.stat().st_mode) == 0o700
        assert "standby     -        none" in wait_for_status(east, "backup      ok")
        assert "standby" not in run_line("odradek doctor --context east").out

        assert run_line("odradek user create alice --password-stdin --context east", b"alices-password\n").code == 0
        east.run("acl", "create", "--user", "alice", "--read", "*", "--write", "*", "--yes")
        old = current_secret(security_folder_of(east.data))
        settings = (tmp_path / "east.security/client.properties").read_text()
        for password, error in (("wrong", "Invalid username or password"), ("alices-password", "only an administrator")):
            login = settings.replace(old.password_by_user["admin"], password).replace('"admin"', '"alice"').replace("=admin", "=alice")
            (tmp_path / "alice.properties").write_text(login)
            output_of("context", "add", "alice", "--replace", "-b", east.bootstrap, "--config", "alice.properties")
            service = Process(tmp_path, "alice", odradek("backup", "run", "stolen", "--context", "alice"))
            wait_until(lambda service=service: not service.is_running, "the rejection")
            assert (error in service.output(), "backs up to" in service.output()) == (True, False)
        assert "forget a backup" in run_line("odradek backup forget bucket --force --yes --context alice").err
        assert not [path for path in tmp_path.glob("stolen/**/*") if path.is_file()]

        # The permissions that the Helm chart gives its service.
        east.run("acl", "create", "--user", "alice", "--cluster-action", "cluster:", "--alter-configs", "cluster:", "--yes")
        output_of("context", "add", "alice", "--replace", "-b", east.bootstrap, "--config", "alice.properties")
        produce(east, "first")
        service = Process(tmp_path, "alice", odradek("backup", "run", "allowed", "--context", "alice"))
        try:
            wait_until(lambda: any(row["points"] for row in histories("allowed")) or not service.is_running, "a point")
            service.stop()
        finally:
            service.kill()
        east.run("backup", "forget", "allowed", "--yes")

        east.run("topic", "create", "configs", "--partitions", "1", "--set", "cleanup.policy=compact")
        config = json.dumps({"properties": {"connector.class": "jdbc-sink", "connection.password": "databases-password"}})
        assert run_line("odradek produce configs --key connector-out --context east", f"{config}\n".encode()).code == 0
        before_rotation_ms = wait_for_later_point()
        assert run_line("odradek backup verify bucket --compare --context east").code == 0
        assert "lacks their key" in run_line("odradek backup restore bucket --topic configs --as copy --context east").err
        output_of(
            "backup",
            "restore",
            "bucket",
            "--topic",
            "configs",
            "--as",
            "copy",
            "--secret",
            "east.security/cluster.secret",
            "--context",
            "east",
        )
        assert "databases-password" in run_line("odradek consume copy -e --context east").out

        output_of("cluster", "secret", "create", "--data", "east")
        assert "standby" not in output_of("cluster", "secret", "use", "--data", "east", "-b", east.bootstrap)
        east.process.stop()
        east.start("--secure", "--backup-to", "bucket")
        save_context(east)
        wait_for_later_point()
        output_of("cluster", "secret", "retire", "--data", "east", "-b", east.bootstrap)
        wait_for_status(east, "backup      ok")
        produce(east, "just-before-the-stop")
        east.process.stop()

    stored = contents_of(bucket)
    assert b"just-before-the-stop" in stored
    secrets = ["alices-password", "databases-password", "PRIVATE KEY"]
    for secret in (old, current_secret(security_folder_of(east.data))):
        secrets += [*secret.password_by_user.values(), secret.token_secret, secret.authority.splitlines()[1]]
    assert [secret for secret in secrets if secret.encode() in stored] == []
    assert run_line("odradek backup verify bucket").code == 0

    restore = "odradek backup restore bucket --rehearse --data"
    for name, point in (("latest", "latest"), ("earlier", f"@{before_rotation_ms}")):
        assert run_line(f"{restore} {name} --at {point} --secret east.security/cluster.secret").code == 0
        assert b"databases-password" in next((tmp_path / name).rglob("configs-0/*.log")).read_bytes()
    (tmp_path / "server.properties").write_text(f"{PROPERTIES}authorizer.class.name={AUTHORIZER}\n")
    configured = "odradek backup restore bucket --rehearse -c server.properties"
    assert "lacks their key" in run_line(configured).err
    assert run_line(f"{configured} --secret east.security/cluster.secret").code == 0
    assert b"databases-password" in next((tmp_path / "logs").rglob("configs-0/*.log")).read_bytes()
    assert "in place of their passwords" in run_line(f"{restore} lost --new-secret").out
    assert b'"connection.password": "[hidden]"' in next((tmp_path / "lost").rglob("configs-0/*.log")).read_bytes()


def test_unmounted_folder_is_not_replaced_until_the_backup_is_forgotten(tmp_path):
    bucket = tmp_path / "bucket"
    with Region(tmp_path, "east", services=["metrics"]) as east:
        east.start("--backup-to", "bucket")
        wait_for_status(east, "backup      ok")
        metrics = east.get("metrics", "/metrics")[1]
        assert f'odradek_backup_point_age_seconds{{url="file://{bucket}"}}' in metrics
        assert "odradek_standby" not in metrics
        east.process.stop()
        shutil.rmtree(bucket)
        bucket.mkdir()

        east.start("--backup-to", "bucket")

        wait_for_output(east.process, "mount its volume")
        wait_for_status(east, "has stopped")
        assert list(bucket.iterdir()) == []
        assert "backs up to" not in east.process.output()
        east.run("backup", "forget", "bucket", "--force", "--yes")
        wait_for_points()
        wait_for_output(east.process, f"Odradek backs up to file://{bucket}")


@pytest.mark.parametrize(("url", "cause"), [("file/bucket", "Cannot create the backup's folder"), ("file", "is a file")])
def test_backup_that_cannot_start_is_in_the_status_and_the_metrics_with_its_window(tmp_path, url, cause):
    (tmp_path / "file").write_text("")
    with Region(tmp_path, "east", services=["metrics"]) as east:
        east.start("--backup-to", url, "--backup-window", "30d")

        def unwrapped_status():
            return " ".join(run_line("odradek status --timeout 30s --context east").out.split())

        status = wait_until(unwrapped_status, cause, accept=lambda output: cause in output)
        assert ("has not started" in status, "window 30d" in status) == (True, True)
        assert f'odradek_backup_has_point{{url="file://{tmp_path / url}"}} 0' in east.get("metrics", "/metrics")[1]
        (tmp_path / "file").unlink()
        wait_for_status(east, "backup      ok")
        assert histories(url)[0]["window_ms"] == 30 * 86_400_000


def test_two_clusters_and_two_histories_share_a_bucket_without_overwriting(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "west") as west, Region(tmp_path, "other") as other:
        east.start("--backup-to", "bucket")
        west.start("--standby-of", "east", "--backup-to", "bucket")
        produce(east, "first")
        west.run("standby", "status", "--wait", "--timeout", 90)
        wait_for_points()
        assert len(histories()) == 1
        east.process.stop()
        before = {path: path.read_bytes() for path in tmp_path.glob("bucket/*/*/*")}
        shutil.copytree("east", "copy")
        output_of("storage", "restore", "copy", "--data", "east", "--yes")

        west.run("standby", "promote", "--detach", "--yes")
        east.start("--backup-to", "bucket")
        other.start("--backup-to", "bucket")

        wait_for_points(4)
    assert {path: path.read_bytes() for path in before} == before
    assert run_line("odradek backup verify bucket").code == 0


def test_rehearsal_with_the_usual_options_neither_writes_nor_reports_a_backup(tmp_path):
    with Region(tmp_path, "east") as east, Region(tmp_path, "copy") as copy:
        east.start("--backup-to", "bucket")
        wait_for_points()
        assert "without --backup-to" in output_of("backup", "restore", "bucket", "--data", "copy", "--rehearse")

        copy.start("--backup-to", "bucket")

        wait_until(lambda: copy.process.output().count("give it its own URL") >= 3, "three starts of the service")
        assert "the backup is written" not in copy.process.output()
        assert "backs up to" not in copy.process.output()
        assert "file://" not in run_line("odradek status --context copy -o json").out
        assert len(list(tmp_path.glob("bucket/*"))) == 1


def test_one_machine_writes_and_another_takes_over_and_a_killed_service_is_restarted(tmp_path):
    with Region(tmp_path, "a") as first, Region(tmp_path, "b") as second, Region(tmp_path, "c") as third:
        machines = [first, second, third]
        words = ["--backup-to", "bucket", "--log-level", "odradek.backup=INFO", "--host", "127.0.0.1"]
        first.start(*words)
        wait_for_points()
        for machine in (second, third):
            machine.start(*words, "--join", first.bootstrap)
            wait_for_output(machine.process, "another service writes this backup")

        os.kill(backup_process_id(second), signal.SIGKILL)
        wait_for_output(second.process, "the backup is written at")
        wait_until(lambda: voters_count(first) == 3, "three voters")
        first.process.stop()

        wait_until(lambda: sum("the backup has started" in machine.process.output() for machine in machines[1:]) == 1, "a new writer")
        wait_until(lambda: len({path.name.split("-")[1] for path in tmp_path.glob("bucket/*/*/*.point")}) == 2, "its point")
    assert run_line("odradek backup verify bucket").code == 0


def test_wrong_bucket_is_reported_and_the_cluster_keeps_serving(tmp_path, monkeypatch):
    with s3_server("moto_server", tmp_path) as server, Region(tmp_path, "east", nodes=3) as east:
        for name, value in server.address.items():
            monkeypatch.setenv(f"ODRADEK_BACKUP_OPTION_{name.upper()}", value)
        east.start("--backup-to", "s3://missing")
        wait_for_output(east.process, "the bucket does not exist")
        produce(east, "served")
        wait_for_status(east, "is failing")
        assert "backs up to" not in east.process.output()
        assert "the bucket does not exist" in run_line("odradek backup run s3://missing --context east").err

        east.ports["service"] = free_port()
        words = ["backup", "run", f"s3://{BUCKET}/east", "--context", "east", "--metrics-port", east.ports["service"]]
        service = Process(tmp_path, "service", odradek(*words))
        try:
            wait_for_points(url=f"s3://{BUCKET}/east")
            assert "odradek_backup_service_writing 1" in east.get("service", "/metrics")[1]
            east.wait_until_active("service")
            service.stop()
        finally:
            service.kill()
        assert run_line(f"odradek backup verify s3://{BUCKET}/east").code == 0


def test_service_exits_if_the_cluster_cannot_be_reached():
    ran = run_line(f"odradek backup run bucket -b 127.0.0.1:{free_port()}")

    assert (ran.code, "cannot reach" in ran.err) == (1, True), ran


def test_default_client_quota_does_not_starve_the_backup(tmp_path):
    with Region(tmp_path, "east") as east:
        east.start("--backup-to", "bucket")
        wait_for_points()
        east.run("quota", "set", "--client-id", "*", "--fetch", "1kB", "--yes")
        assert run_line(f"odradek produce orders -b {east.bootstrap}", (b"x" * 10_000 + b"\n") * 200).code == 0

        wait_for_later_point()
        # A throttled fetch still gets its records, and only the next one waits.
        for _ in range(2):
            verified = run_line(f"odradek backup verify bucket --compare -b {east.bootstrap}")
            assert verified.code == 0, verified
