"""Runs the opening examples of the operators' guides, with free ports and temporary folders."""

import json
import re
import shlex
import subprocess
from pathlib import Path

import httpx
import pytest

from tests.console.harness import started
from tests.docs.guide_text import fragment_with
from tests.docs.test_documents import text_of
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.shell_line import run_line


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def opening_commands(page):
    opening = text_of(f"docs/{page}.md").partition("\n## ")[0]
    commands = re.findall(r"^    (\S.*)", opening, re.MULTILINE)
    assert commands
    return commands


def succeed(line):
    ran = run_line(line)
    assert ran.code == 0, (line, ran)
    return ran.out


def running(up):
    return started(Path.cwd(), *shlex.split(up)[1:], f"--port={free_port()}", ready=r"(?<=Kafka clients at )\S+")


@pytest.mark.parametrize("page", ["production", "troubleshooting"])
def test_checks_pass_on_a_healthy_node(page, kafka):
    for line in opening_commands(page):
        succeed(f"{line} -b {kafka.bootstrap}")


def test_upgrade_starts_with_the_data_format():
    (version,) = opening_commands("upgrade")

    assert "format" in succeed(version)


def test_example_file_passes_its_check():
    example, format_storage, check = opening_commands("operations")
    succeed(example)
    file = Path("server.properties")
    file.write_text(file.read_text().replace(":9092", f":{free_port()}").replace(":9093", f":{free_port()}"))

    succeed(re.sub(r"\$\((.*?)\)", lambda inner: succeed(inner[1]).strip(), format_storage))
    succeed(check)


@pytest.mark.timeout(300)
def test_cluster_has_three_brokers():
    (up,) = opening_commands("cluster")

    with running(up) as address:
        wait_until(lambda: "3 of 3 up" in run_line(f"odradek cluster status -b {address}").out, "three brokers")


@pytest.mark.timeout(300)
def test_node_serves_metrics_compacts_and_is_restored():
    port = str(free_port())
    up, curl = (line.replace("9308", port) for line in opening_commands("monitoring"))
    copy, restore = fragment_with(text_of("docs/backup.md"), "cp -a").splitlines()

    with running(f"{up} --data data --set log.cleaner.backoff.ms=100") as address:
        for line in opening_commands("compaction"):
            succeed(f"{line} -b {address}".replace("--yes", f"--yes --timeout {TIMEOUT_S:.0f}s"))
        metrics = httpx.get(curl.removeprefix("curl "), timeout=TIMEOUT_S, trust_env=False).text
    subprocess.run(shlex.split(copy), check=True)
    succeed(f"{restore} --yes")

    assert "kafka_controller_kafkacontroller_offlinepartitionscount" in metrics
    assert Path("data/odradek-restore").exists()


@pytest.mark.timeout(300)
def test_fork_runs_next_to_its_original_with_another_id():
    copy, fork, up = opening_commands("moving")
    with running("odradek up --data data") as address:
        succeed(f"odradek topic create orders -b {address}")

    subprocess.run(shlex.split(copy), check=True)
    succeed(f"{fork} --yes")

    with running("odradek up --data data") as address, running(up) as forked_address:
        original, forked = (json.loads(succeed(f"odradek cluster status -o json -b {where}")) for where in (address, forked_address))
        assert original["cluster_id"] != forked["cluster_id"]
        assert "orders" in succeed(f"odradek topic list -b {forked_address}")


@pytest.mark.timeout(300)
def test_segments_reach_the_remote_store(tmp_path):
    archive = tmp_path / "archive"
    mkdir, up, *writes, status = (line.replace("/tmp/archive", str(archive)) for line in opening_commands("tiered-storage"))
    subprocess.run(shlex.split(mkdir), check=True)

    with running(up) as address:
        for line in writes:
            succeed(f"{line} -b {address}")
        wait_until(lambda: list(archive.rglob("*.log")), "a remote segment")
        assert "orders" in succeed(f"{status} -b {address}")
