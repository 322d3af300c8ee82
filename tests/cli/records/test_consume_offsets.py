"""`odradek consume` prints only the requested range, and commits only what it has printed."""

import errno
import sys
import threading
from types import SimpleNamespace

from odradek.cli.context.store import FILE_NAME
from odradek.cli.main import main
from odradek.client.blocking import Producer
from tests.client.consumer.conftest import node as node
from tests.client.consumer.groups import Group, run


def test_failed_write_of_the_last_records_before_until_is_not_committed(node, monkeypatch):
    group = Group(node, 10)

    def write(data):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(sys, "stdout", SimpleNamespace(isatty=lambda: False, flush=lambda: None, buffer=SimpleNamespace(write=write)))

    assert main(["consume", group.name, "-g", group.name, "--until", "8", "-b", node.bootstrap]) != 0
    assert run(group.committed()) in (None, 0)


def test_from_beyond_the_end_waits_for_that_offset(node, capsys):
    group = Group(node, 2)
    writer = threading.Timer(1, lambda: run(group.write(5)))
    writer.start()

    assert main(["consume", group.name, "--from", "5", "-n", "2", "-f", r"%o\n", "-b", node.bootstrap]) == 0
    writer.join()
    assert capsys.readouterr().out.split() == ["5", "6"]


def test_from_beyond_the_end_prints_nothing_and_commits_the_end(node, capsys):
    group = Group(node, 2)

    assert main(["consume", group.name, "-g", group.name, "--from", "1000", "-e", "-b", node.bootstrap]) == 0
    assert (capsys.readouterr().out, run(group.committed())) == ("", 2)


def test_group_id_of_the_context_is_not_committed_to_without_g(node, tmp_path, monkeypatch):
    group = Group(node, 2)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "odradek").mkdir()
    (tmp_path / "odradek" / FILE_NAME).write_text(f"[here]\nbootstrap.servers={node.bootstrap}\ngroup.id={group.name}\n")

    assert main(["consume", group.name, "-e", "--context", "here"]) == 0
    assert main(["topic", "copy", group.name, f"{group.name}-copy", "--context", "here"]) == 0
    assert run(group.committed()) is None


def test_copy_from_a_deleted_offset_copies_what_is_left(node, capsys):
    group = Group(node, 5)

    async def delete_three():
        async with group.admin() as admin:
            (await admin.delete_records({group.first: 3})).all()

    run(delete_three())
    assert main(["topic", "copy", group.name, f"{group.name}-copy", "--from", "1", "-b", node.bootstrap]) == 0
    capsys.readouterr()
    assert main(["consume", f"{group.name}-copy", "-e", "-b", node.bootstrap]) == 0
    assert capsys.readouterr().out.split() == ["3", "4"]


def test_note_escapes_field_names(node, capsys):
    group = Group(node)
    with Producer(node.bootstrap) as producer:
        producer.send(group.name, rb'{"\u001b[2J": 1}')

    assert main(["consume", group.name, "-e", "--where", "value.amount > 1", "-b", node.bootstrap]) == 0
    assert r"\x1b[2J" in capsys.readouterr().err


def test_short_writes_of_unbuffered_output_lose_nothing(node, monkeypatch):
    group, written = Group(node, 3), bytearray()

    def write(data):
        written.extend(data[:1])
        return len(data[:1])

    buffer = SimpleNamespace(write=write, flush=lambda: None)
    monkeypatch.setattr(sys, "stdout", SimpleNamespace(isatty=lambda: False, flush=lambda: None, buffer=buffer))

    assert main(["consume", group.name, "-g", group.name, "-e", "-b", node.bootstrap]) == 0
    assert written == b"0\n1\n2\n"


def test_member_without_partitions_exits(node, monkeypatch, capsys):
    monkeypatch.setattr("odradek.cli.records.consume_range.UNASSIGNED_S_MAX", 0.1)

    assert main(["consume", "missing", "-g", "unassigned", "-e", "-b", node.bootstrap]) == 0
    assert "assigned no partition" in capsys.readouterr().err
