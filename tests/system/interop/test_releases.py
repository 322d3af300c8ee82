"""The data directory of every release is served whole, and the interface of the last release is still there.

`keep_release.py` makes the archives: each is of a node that was killed, with what it showed a moment before.
"""

from __future__ import annotations

import json
import tarfile
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest

from odradek.cli.main import main
from tests.support.archives import unpack
from tests.support.metadata_propagation import listed_brokers
from tests.support.odradek_node import SOURCE, OdradekNode, free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.test_up_cluster import START_S_MAX, running_up
from tests.system.interop.keep_release import COMMITS, METRICS_SETTING, OFFERED, RELEASES, SHOWN, shown_by
from tests.system.interop.offered import offered_by
from tests.system.interop.rich_scenario import LASTING_SETTINGS
from tools.check_release import LAST_RELEASE, deliberate_removals

pytestmark = pytest.mark.always

# The data are from another day: nothing may be too old by now.
YEARS_MS = str(2**40)
SETTINGS = LASTING_SETTINGS | {
    "log.retention.ms": "-1",
    "log.cleaner.min.compaction.lag.ms": YEARS_MS,
    "offsets.retention.minutes": str(2**30),
    "producer.id.expiration.ms": str(2**31 - 1),
    "transactional.id.expiration.ms": str(2**31 - 1),
}
ARGUMENTS = [part for name, value in SETTINGS.items() for part in ("--set", f"{name}={value}")]


EACH_RELEASE = pytest.mark.parametrize("archive", sorted(RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])


def unpacked(archive: Path, folder: Path, about: str) -> dict[str, Any]:
    """What the release has noted in the file `about`; its directory `data` is now in the folder."""
    unpack(archive, folder)
    noted: dict[str, Any] = json.loads((folder / about).read_text())
    return noted


def without_internals(shown: dict[str, Any]) -> dict[str, Any]:
    """Coordinators go on writing into their topics."""
    return shown | {"partitions": {name: one for name, one in shown["partitions"].items() if not name.startswith("__")}}


def without_raised_minimum(shown: dict[str, Any]) -> dict[str, Any]:
    """A cluster that grows to three nodes raises these two settings in the background."""
    copied = json.loads(json.dumps(shown))
    del copied["broker_settings"]["min.insync.replicas"], copied["settings_by_topic"]["__transaction_state"]["min.insync.replicas"]
    return copied


def answer(capsys: pytest.CaptureFixture[str], *command: str) -> dict[str, Any]:
    """What a command says as JSON."""
    capsys.readouterr()
    assert main([*command, "-o", "json"]) == 0
    found: dict[str, Any] = json.loads(capsys.readouterr().out)
    return found


@pytest.mark.timeout(5 * START_S_MAX)
@EACH_RELEASE
def test_data_of_a_release_are_served_whole_and_get_replicas_when_the_node_grows(
    archive: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shown = without_internals(unpacked(archive, tmp_path, SHOWN))
    with running_up("--data", str(tmp_path / "data"), "--port", str(free_port()), *ARGUMENTS) as (first, address):
        assert without_internals(shown_by(address)) == shown
        with (
            running_up("--data", str(tmp_path / "2"), "--port", str(free_port()), "--join", address, *ARGUMENTS) as (_, second),
            running_up("--data", str(tmp_path / "3"), "--port", str(free_port()), "--join", address, *ARGUMENTS) as (_, third),
        ):
            for topic in shown["topic_ids"]:
                assert main(["topic", "alter", topic, "--replication-factor", "3", "--yes", "-b", second]) == 0

            def incomplete() -> list[dict[str, Any]]:
                found: list[dict[str, Any]] = answer(capsys, "cluster", "status", "-b", second)["partitions_out_of_sync"]
                return found

            wait_until(incomplete, accept=lambda found: found == [])
            voters = wait_until(
                lambda: [one["role"] for one in answer(capsys, "quorum", "describe", "-b", second)["nodes"]],
                accept=lambda roles: "observer" not in roles,
            )
            assert len(voters) == 3
            first.kill()
            wait_until(incomplete, accept=lambda found: found and all(one["leader"] in (2, 3) for one in found))
            wait_until(lambda: 1 not in listed_brokers(third), "node 3 to apply the failover")
            assert without_raised_minimum(without_internals(shown_by(third, node_id=3))) == without_raised_minimum(shown)


def test_every_part_has_an_archive_of_the_last_release() -> None:
    folders = [RELEASES, *(path for path in RELEASES.iterdir() if path.is_dir())]

    assert LAST_RELEASE.startswith(COMMITS[-1])
    assert [folder.name for folder in folders if not (folder / f"{COMMITS[-1]}.tar.xz").exists()] == []


@pytest.mark.parametrize(
    ("part", "pattern"),
    [
        ("link", "generated/standby-link.key"),
        ("processing", "data/totals-*-__positions-changelog-0/*.log"),
        ("processing", "data/*_command_summary-0/*.log"),
        ("sources", "data.sql/*_view-rows/*.state"),
    ],
)
def test_last_release_has_stored_the_files_of_format_10(part: str, pattern: str) -> None:
    """The services also start without most of these files, so a recording that lacks one would pass their tests."""
    with tarfile.open(RELEASES / part / f"{COMMITS[-1]}.tar.xz") as archive:
        assert any(member.size > 0 and fnmatch(member.name, pattern) for member in archive)


def test_commands_flags_keys_settings_and_metrics_of_the_last_release_are_still_there(tmp_path: Path) -> None:
    offered = unpacked(RELEASES / f"{COMMITS[-1]}.tar.xz", tmp_path, OFFERED)
    metrics_port = free_port()
    node = OdradekNode(tmp_path, SETTINGS | {METRICS_SETTING: str(metrics_port)})
    node.start()
    try:
        now = offered_by(SOURCE, node.bootstrap, metrics_port, node.data_directory, offered["flags"])
    finally:
        node.kill()
    gone = set()
    for kind, items_by_owner in offered.items():
        for owner, items in items_by_owner.items():
            if owner in now[kind]:
                gone |= {f"{kind} of {owner}: {item}" for item in items if item not in now[kind][owner]}
            else:
                gone.add(f"{kind} of {owner}")
    assert sorted(gone - deliberate_removals()) == []
