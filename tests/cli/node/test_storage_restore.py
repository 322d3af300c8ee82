import shutil
from functools import partial

import pytest

from odradek.base.errors import StartRefused
from odradek.base.restored_history import EPOCH_JUMP_MIN, first_producer_id
from odradek.cli.main import main
from odradek.client.blocking import Producer
from odradek.records.batch import decode_records, iterate_batches
from odradek.storage.files.filesystem import RealFileSystem
from tests.support.node_in_process import NodeInProcess


def write(node, value):
    with Producer(f"127.0.0.1:{node.port}") as producer:
        producer.send("orders", value, partition=0).result()


def files(root):
    return {path.relative_to(root): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def test_restore_starts_a_new_history_and_an_interrupted_one_blocks_the_start(tmp_path, capsys, monkeypatch):
    data, backup = tmp_path / "data", tmp_path / "backup"
    command = ["storage", "restore", str(backup), "--data", str(data), "--yes"]
    running = partial(NodeInProcess, {"log.dirs": str(data)}, RealFileSystem())
    with running() as node:
        write(node, "saved")
    shutil.copytree(data, backup)
    with running() as node:
        write(node, "lost")
        assert main(command) == 1
        assert "a node is running" in capsys.readouterr().err
    with monkeypatch.context() as patch:
        patch.setattr("odradek.cli.storage.restore.mark_restored", lambda *_: None)
        main(command)
    with pytest.raises(StartRefused, match="did not finish"), running():
        pass
    assert main(command) == 0
    with running() as node:
        write(node, "new")
    log = b"".join(path.read_bytes() for path in sorted(data.glob("orders-0/*.log")))
    assert [one.value for position, _ in iterate_batches(log) for one in decode_records(log, position)] == [b"saved", b"new"]
    _, (_, new) = iterate_batches(log)
    assert new.partition_leader_epoch > EPOCH_JUMP_MIN
    assert new.producer_id > first_producer_id(EPOCH_JUMP_MIN)


@pytest.fixture
def formatted(tmp_path, monkeypatch):
    """Node 1 with the directories a and b, their backups, and node 2 with c and d."""
    monkeypatch.chdir(tmp_path)
    for node_id, directories in ((1, "a,b"), (2, "c,d")):
        (tmp_path / f"{node_id}.properties").write_text(
            f"process.roles=broker,controller\nnode.id={node_id}\nlog.dirs={directories}\ncontroller.listener.names=CONTROLLER\n"
            "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n"
        )
        assert main(["storage", "format", "--standalone", "-t", "5L6g3nShT-eMCtK--X86sw", "-c", f"{node_id}.properties"]) == 0
    for name in "ab":
        shutil.copytree(name, f"old-{name}")
    (tmp_path / "notes").mkdir()
    for name in ("notes", "b"):
        (tmp_path / name / "later").write_text("text")
    return tmp_path


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("old-a --yes", "the number of backups is 1"),
        ("old-b old-a --yes", "has no metadata log"),
        ("old-a old-a --yes", "copies of the same directory"),
        ("c d --yes", "a backup of node 2"),
        ("a old-b --yes", "overlaps"),
        ("old-a notes --yes", "not a copy of a data directory"),
        ("old-a --data notes --yes", "neither empty nor a data directory"),
        ("--yes", "either the backups or --in-place"),
        ("old-a old-b", "needs confirmation"),
        ("old-a old-b --dry-run", "nothing was changed"),
    ],
)
def test_restore_changes_nothing_unless_it_fits_and_is_confirmed(formatted, capsys, words, text):
    before = files(formatted)
    main(["storage", "restore", *words.split(), *([] if "--data" in words else ["-c", "1.properties"])])
    assert text in "".join(capsys.readouterr())
    assert files(formatted) == before


def test_restore_replaces_each_directory_even_if_one_is_gone(formatted):
    shutil.rmtree("a")
    assert main(["storage", "restore", "old-a", "old-b", "-c", "1.properties", "--yes"]) == 0
    (formatted / "a" / "odradek-restore-epoch").unlink()
    for name in "ab":
        (formatted / name / "odradek-restore").unlink()
        assert files(formatted / name) == files(formatted / f"old-{name}")
