"""The checks of `odradek backup restore`, and its continuation. No node starts here (`tests/system/backup`)."""

import os
import re
import subprocess
import sys
from collections import namedtuple

import msgspec
import pytest

from odradek.backup import restore as library
from odradek.backup.errors import BackupError
from odradek.backup.histories import choose_point, histories_in
from odradek.backup.names import POINT, ObjectName, parse_name
from odradek.backup.original_check import has_advanced, observation_ms, replaced_histories
from odradek.backup.reader import HistoryReader
from odradek.cli.backup.restore import point_time
from odradek.cli.node.security_folder import complete_folder, current_secret, security_folder_of
from odradek.cli.problems import ExitCode
from odradek.storage.files.filesystem import RealFileSystem
from tests.backup.restore_buckets import SIZE, write_bucket
from tests.support.shell_line import run_line

Backup = namedtuple("Backup", ["folder", "first_ms", "second_ms"])
PROPERTIES = """\
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:9093
log.dirs=logs
"""


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bucket")
    return Backup(folder, *write_bucket(folder))


@pytest.fixture
def restore(backup, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("odradek.cli.backup.restore.observation_ms", lambda *_: 0)
    umask = os.umask(0o022)
    yield lambda arguments: run_line(f"odradek backup restore {backup.folder} {arguments}")
    os.umask(umask)


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and not path.suffix.endswith("index")}


def log_of(directory):
    return b"".join(path.read_bytes() for path in sorted(directory.glob("orders-0/*.log")))


def test_time_selects_the_point_and_nothing_else_changes(restore, backup, tmp_path):
    before = files_in(backup.folder)

    assert "dry run" in restore("--data none --dry-run").out
    assert restore(f"--data first --at @{backup.first_ms}").code == restore("--data last").code == 0
    assert len(log_of(tmp_path / "first")) < SIZE < 50 * SIZE < len(log_of(tmp_path / "last"))
    assert sorted(path.name for path in tmp_path.iterdir()) == ["first", "last"]
    assert files_in(backup.folder) == before


def test_printed_times_select_their_points(restore, backup):
    points = sorted(parse_name(str(path.relative_to(backup.folder))) for path in backup.folder.glob(f"*/*/*.{POINT}"))
    expected_ms = [points[0].time_ms, points[-1].time_ms]

    listed = run_line(f"odradek backup list {backup.folder}").out.splitlines()[1].split()[1:3]
    verified = re.search(r"from (.+) to (.+)", run_line(f"odradek backup verify {backup.folder}").out).groups()
    earliest = re.search(r"its first is from (.+)", restore("--data new --at 2001-01-01T00:00Z").err)[1]

    assert [point_time(text).position.timestamp_ms for text in listed] == expected_ms
    assert (list(verified), earliest) == (listed, listed[0])
    assert f"point: {earliest}," in restore(f"--data new --dry-run --at {earliest}").out


def test_new_cluster_in_the_bucket_does_not_hide_the_lost_one():
    """A service manager has started the usual `odradek up --backup-to` on an empty disk."""
    lost, empty, restored = (
        ObjectName(history, 1, "0" * 12, POINT, time_ms) for history, time_ms in (("lost/0", 1_000), ("empty/0", 2_000), ("new/70", 3_000))
    )
    histories = histories_in((str(name), 1) for name in (lost, empty))

    with pytest.raises(BackupError, match=r"--history: empty/0 \(from .*\), lost/0 \(from "):
        choose_point(histories, None)
    assert [choose_point(histories, 1_500), choose_point(histories, None, "lost"), choose_point(histories, None, "empty")] == [
        lost,
        lost,
        empty,
    ]
    assert choose_point(histories_in((str(name), 1) for name in (lost, empty, restored)), None) == restored


def test_earlier_damage_does_not_keep_verify_from_restoring_the_last_point(tmp_path):
    bucket = tmp_path / "bucket"
    write_bucket(bucket)
    (history,) = bucket.glob("*/*")
    # A point of a writer that has lost its lease. No later point needs it.
    base_sequence = int(min(history.glob("*.base")).name[:12])
    (history / f"{base_sequence + 1:012}-{'0' * 12}-1000-{base_sequence}.{POINT}").write_bytes(b"damaged")

    ran = run_line(f"odradek backup verify {bucket} --restore")

    assert (ran.code, "restored the point of" in ran.out) == (ExitCode.REFUSED, True), ran


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("--data used", "used is not empty"),
        ("--data used/file", "is not a directory"),
        ("--data new --at 17", "is not a time"),
        ("--data new --at 2001-01-01T00:00Z", "no point that early"),
        ("--data new --history other", "has no history other"),
        ("--data new --token abc", "mistyped"),
        ("--data new --token abc --nodes 2", "a token has the whole plan"),
        ("--data new --brokers 1 2", "applies only to -c"),
        ("--data {bucket}/new", "inside the backup's folder"),
        ("-c server.properties --brokers 2 3", "node 1 is a broker, but the restore has the brokers 2 3"),
    ],
)
def test_rejected_restore_writes_nothing(restore, backup, tmp_path, arguments, error):
    (tmp_path / "used").mkdir()
    (tmp_path / "used/file").write_text("mine")
    (tmp_path / "server.properties").write_text(PROPERTIES)
    before = set(tmp_path.rglob("*"))

    ran = restore(arguments.format(bucket=backup.folder))

    assert ran.code != 0
    assert error in ran.err
    assert set(tmp_path.rglob("*")) == before


def test_restore_needs_space_for_every_replica(restore, tmp_path, monkeypatch):
    monkeypatch.setattr(RealFileSystem, "usable_bytes", lambda *_: 100_000)

    assert "has space for" in restore("--data three --nodes 3").err
    assert restore("--data one").code == 0


def test_shorter_retention_of_a_node_is_reported(restore, tmp_path):
    (tmp_path / "server.properties").write_text(f"{PROPERTIES}log.retention.hours=1\n")

    assert "this node has log.retention.ms=3600000, but the original had 604800000" in restore("-c server.properties --dry-run").out


@pytest.mark.parametrize("nodes_count", [1, 3])
def test_interrupted_restore_starts_no_node_and_continues_at_its_point(restore, backup, tmp_path, monkeypatch, nodes_count):
    def interrupted(*arguments):
        yield next(read_batches(*arguments))
        raise KeyboardInterrupt

    read_batches, arguments = library.read_batches, f"--data new --nodes {nodes_count}"
    with monkeypatch.context() as patch:
        patch.setattr(library, "read_batches", interrupted)
        assert "Repeat the command" in restore(arguments).err

    assert "run `odradek backup restore` again" in run_line(f"odradek up {arguments} --port 0").err
    assert "unfinished restore with the point of" in restore(f"{arguments} --at @{backup.first_ms}").err
    assert "unfinished restore with other options" in restore(f"{arguments} --rehearse").err
    assert "continuing" in restore(f"{arguments} --at 1m").out
    assert restore("--data whole").code == 0
    directories = [path.parent for path in (tmp_path / "new").rglob("meta.properties")]
    assert [log_of(directory) for directory in directories] == [log_of(tmp_path / "whole")] * nodes_count
    assert list((tmp_path / "new").rglob("odradek-restore")) == []


def test_damaged_object_is_named(restore, backup, tmp_path):
    copy = tmp_path / "copy"
    for path, content in files_in(backup.folder).items():
        target = copy / path.relative_to(backup.folder)
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content.replace(b"b" * SIZE, b"c" * SIZE))

    ran = run_line(f"odradek backup restore {copy} --data new")

    assert re.search(r"the object \S+ has a wrong checksum", ran.err)
    assert run_line(f"odradek backup restore {copy} --data earlier --at @{backup.first_ms}").code == 0


@pytest.fixture
def secrets(backup, tmp_path, monkeypatch):
    """The backup looks like that of a secured cluster, whose secret was rotated from `old` to `new` after the first point."""
    folders = {name: security_folder_of(tmp_path / name) for name in ("old", "new", "other")}
    for folder in folders.values():
        complete_folder(folder, ["localhost"])
    state_at = HistoryReader.state_at

    def secured_state_at(reader, name):
        state = state_at(reader, name)
        secret_id = current_secret(folders["old" if name.time_ms <= backup.first_ms else "new"]).id
        vars(state)["origin"] = msgspec.structs.replace(state.origin, is_secured=True, secret_id=secret_id)
        return state

    monkeypatch.setattr(HistoryReader, "state_at", secured_state_at)
    return {name: folder.cluster_secret for name, folder in folders.items()}


def test_secured_cluster_is_never_restored_open(restore, secrets, tmp_path):
    (tmp_path / "server.properties").write_text(PROPERTIES)

    assert "needs the cluster secret" in restore("--data shop").err
    assert "has rotated it" in restore(f"--data shop --secret {secrets['old']}").err
    assert restore("-c server.properties").code == ExitCode.WRONG_USAGE
    assert not any((tmp_path / name).exists() for name in ("shop", "shop.security", "logs"))
    assert restore("--data shop --new-secret").code == 0
    assert security_folder_of(tmp_path / "shop").authority.exists()
    assert {path.stat().st_mode & 0o077 for path in (tmp_path / "shop").rglob("*")} == {0}


@pytest.mark.parametrize("name", ["old", "new"])
def test_every_machine_needs_the_secret_that_the_first_has_chosen(restore, secrets, backup, tmp_path, name):
    first = restore(f"--data first --machines 2 --at @{backup.first_ms} --secret {secrets[name]}")
    token = re.search(r"--secret FILE (--token \S+)", first.out)[1]

    assert "needs the cluster secret" in restore(f"--data second {token}").err
    assert "the restore needs" in restore(f"--data second {token} --secret {secrets['new' if name == 'old' else 'old']}").err
    assert restore(f"--data second {token} --secret {secrets[name]}").code == 0
    assert len({current_secret(security_folder_of(tmp_path / data)).id for data in ("first", "second", name)}) == 1


def listing(**seconds_by_cluster):
    objects = []
    for cluster_id, seconds in seconds_by_cluster.items():
        for sequence, second in enumerate(seconds):
            objects.append((point_name(f"{cluster_id}/0", sequence, second * 1_000), 1))
    return histories_in(objects)


def point_name(history, sequence, time_ms):
    return str(ObjectName(history, sequence, "9f2c41d07a3e", POINT, time_ms))


def test_original_and_its_replacement_are_observed_but_an_unrelated_cluster_is_not():
    histories = listing(original=[0, 8, 16], replacement=[100, 130, 160], unrelated=[5, 165])

    assert [history.name for history in replaced_histories(histories, "original/0")] == ["original/0", "replacement/0"]
    assert [observation_ms(histories["original/0"], now_ms) for now_ms in (0, 20_000, 3_600_000)] == [14_000, 14_000, 0]
    assert observation_ms(histories["replacement/0"], 165_000) == 47_000
    assert not has_advanced(histories["original/0"], histories)
    assert has_advanced(histories["original/0"], listing(original=[0, 8, 16, 24]))


def test_restore_starts_without_asyncio():
    program = "import sys, odradek.cli.backup.restore; sys.exit('asyncio' in sys.modules)"

    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


def test_commands_need_no_library_of_the_table_formats(backup, tmp_path):
    program = (
        "import sys; sys.modules.update(dict.fromkeys(['pyiceberg', 'pyarrow', 'pandas', 'numpy'])); "
        "from odradek.cli.main import main; sys.exit(main())"
    )
    for words in (["restore", "--data", tmp_path / "data", "--rehearse"], ["verify", "--restore"], ["list"]):
        command = [sys.executable, "-c", program, "backup", words[0], backup.folder, *words[1:]]
        finished = subprocess.run(command, capture_output=True, text=True, check=False)
        assert finished.returncode == 0, finished.stderr
