"""The file source delivers each line once and in order through rotations and restarts, or reports the loss."""

import asyncio
import gzip
import os
import random
import shutil
import subprocess
import time

import pytest

from odradek.connect.access.privileges import privileged
from odradek.connect.connectors import files
from odradek.connect.connectors.files import FileSource
from odradek.connect.connectors.log_files import log_set
from odradek.connect.plugin.harness import SourceRun
from odradek.connect.plugin.settings import settings_from
from tests.sampling import random_seed

LOGROTATE = shutil.which("logrotate") or shutil.which("/usr/sbin/logrotate")


class Task:
    """Commits each poll's records with their offsets, as an exactly-once worker does."""

    def __init__(self, run, path):
        self.run, self.path = run, path
        self.config = {"topic": "logs", "file": str(path), "rotate.wait.ms": "0", "batch.size": "20"}
        self.source = None
        self.offsets, self.lines, self.notices = {}, [], set()

    def poll(self):
        if self.source is None:
            context = SourceRun(self.config, [({"filename": name}, offset) for name, offset in self.offsets.items()])
            self.source = FileSource(settings_from(FileSource.settings_class, self.config), context)
            self.run(self.source.open())
        records = self.run(self.source.poll())
        offsets = [(one.source_partition, one.source_offset) for one in records] or self.source.idle_offsets()
        self.offsets |= {partition["filename"]: offset for partition, offset in offsets}
        self.lines += [one.value for one in records]
        self.notices |= {self.source.notice} - {None}
        return records

    def drain(self):
        while self.poll():
            pass
        return self.lines

    def stop(self):
        if self.source is not None:
            self.run(self.source.close())
        self.source = None


@pytest.fixture
def log(tmp_path):
    path = tmp_path / "app.log"
    path.touch()
    return path


@pytest.fixture
def task(log, monkeypatch):
    monkeypatch.setattr(files, "_PAUSE_S", 0)
    monkeypatch.setattr(log_set, "SCAN_INTERVAL_S", 0)
    with asyncio.Runner() as runner:
        task = Task(runner.run, log)
        yield task
        task.stop()


def append(path, *lines):
    with open(path, "a", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in lines)


def exercise(task, log, draw, rotate, steps):
    """`rotate` yields between its steps, where the task can poll or stop."""
    task.config["file"] = str(log.with_name(draw.choice(["app.log", "*.log", "app*"])))
    written = []

    def disturb():
        if draw.random() < 0.2:
            task.stop()
        if draw.random() < 0.25:
            draw.choice([task.poll, task.drain])()

    task.drain()
    for step in range(steps):
        if draw.random() < 0.4:
            for _ in rotate(step):
                disturb()
        else:
            lines = [] if log.exists() and log.stat().st_size else ["the same header"]
            lines += [f"{step} {number} {'é' * draw.choice([0, 9, 300])}" for number in range(draw.choice([1, 3, 50]))]
            append(log, *lines)
            written += lines
        disturb()
    log.touch()
    assert task.drain() == written
    assert [one for one in task.notices if "no file matches" not in one] == []


@pytest.mark.parametrize("sample", range(40))
def test_generated_rotations_deliver_each_line_once(task, log, sample):
    print("seed", seed := random_seed())
    draw = random.Random(seed)
    copies, is_dated, compresses, is_delayed = (sample >> bit & 1 for bit in range(4))
    rotated = []

    def rotate(step):
        for index, path in enumerate(() if is_dated else rotated):
            rotated[index] = path.rename(f"{log}.{len(rotated) - index + 1}{'.gz' * (path.suffix == '.gz')}")
            yield
        rotated.append(log.with_name(f"app.log-{20260100 + step}" if is_dated else "app.log.1"))
        if copies:
            data = log.read_bytes()
            for size in (len(data) // 2, len(data)):
                rotated[-1].write_bytes(data[:size])
                yield
        else:
            log.rename(rotated[-1])
            if rotated[-1].stat().st_size:
                yield
        log.write_bytes(b"")
        yield
        if compresses and len(rotated) > is_delayed:
            plain = rotated[-1 - is_delayed]
            packed = rotated[-1 - is_delayed] = plain.with_name(f"{plain.name}.gz")
            packed.write_bytes(b"\x1f")
            yield
            packed.write_bytes(gzip.compress(plain.read_bytes()))
            shutil.copystat(plain, packed)
            plain.unlink()

    exercise(task, log, draw, rotate, 40)


@pytest.mark.skipif(LOGROTATE is None, reason="logrotate is not installed")
@pytest.mark.parametrize("method", ["create", "copytruncate"])
@pytest.mark.parametrize("options", ["", "compress", "compress,delaycompress", "dateext,compress", "olddir old", "extension .log"])
def test_logrotate_loses_no_line(task, log, method, options):
    print("seed", seed := random_seed())
    log.with_name("old").mkdir()
    task.config["rotated.directory"] = "old"
    config = log.with_name("rotate.conf")
    config.touch(0o600)

    def rotate(step):
        config.write_text("\n".join([f'"{log}" {{', "rotate 50", method, f"dateformat -%Y%m%d{step:02}", *options.split(","), "}\n"]))
        subprocess.run([LOGROTATE, "--force", "--state", log.with_name("state"), config], check=True)
        yield

    exercise(task, log, random.Random(seed), rotate, 25)


@pytest.mark.parametrize("restarts", [False, True])
def test_other_content_in_the_same_inode_is_reported_and_read_from_its_start(task, log, restarts):
    append(log, "a")
    task.drain()
    if restarts:
        task.stop()
    append(log, "destroyed")
    log.write_text("b\nc\n")
    assert task.drain() == ["a", "b", "c"]
    assert f"lines of {log} may be lost: it was truncated" in task.source.notice


@pytest.mark.parametrize("restarts", [False, True])
def test_rotated_files_that_expired_unread_are_reported(task, log, restarts):
    append(log, "a")
    os.utime(log, (1, 1))
    task.drain()
    if restarts:
        task.stop()
    for line in ("expired", "b", "c"):
        log.rename(f"{log}.1")
        append(log, line)
    assert task.drain() == ["a", "b", "c"]
    assert "may be lost" in task.source.notice


def test_a_renamed_file_is_read_until_it_is_quiet(task, log):
    task.config["rotate.wait.ms"] = "3600000"
    append(log, "a")
    task.drain()
    old = log.rename(f"{log}.1")
    append(log, "new")
    assert task.drain() == ["a"]
    old.write_text("a\nlate\nunterminated")
    os.utime(old, (0, time.time() - 7200))
    assert task.drain() == ["a", "late", "unterminated", "new"]
    append(old, "too late")
    task.drain()
    assert "raise rotate.wait.ms" in task.source.notice


def test_an_offset_with_only_a_position_continues_and_gains_an_identity(task, log):
    append(f"{log}.2", "x")
    append(log, "a")
    task.offsets[str(log)] = {"position": 2}
    assert task.drain() == []
    task.stop()
    append(log, "b")
    log.rename(f"{log}.1")
    append(log, "c")
    assert (task.drain(), task.notices) == (["b", "c"], set())


def test_the_gap_of_a_writer_without_append_mode_is_skipped(task, log):
    log.write_bytes(bytes(600_000) + b"a\n")
    assert task.drain() == ["a"]


@pytest.mark.parametrize(("module", "suffix"), [("gzip", "gz"), ("bz2", "bz2"), ("lzma", "xz"), ("zstandard", "zst")])
@pytest.mark.parametrize("is_backdated", [False, True])
def test_a_compressed_file_is_resumed(task, log, module, suffix, is_backdated):
    append(log, "a")
    task.drain()
    task.stop()
    log.with_name(f"app.log.1.{suffix}").write_bytes(pytest.importorskip(module).compress(b"a\nb\n"))
    if is_backdated:
        os.utime(f"{log}.1.{suffix}", (1, 1))
    log.write_text("c\n")
    assert (task.drain(), task.notices) == (["a", "b", "c"], set())


@pytest.mark.parametrize("follows", [False, True])
def test_a_pattern_finds_new_files_and_follows_links_only_on_request(task, log, follows):
    task.config |= {"file": f"{log.parent}/**/*.log", "follow.symlinks": str(follows), "filename.as.key": "true"}
    task.drain()
    append(log.with_name("new.log"), "a")
    assert [one.key for one in task.poll()] == [str(log.with_name("new.log"))]
    for link, target in {"link.log": "linked", "app.log.1": "private"}.items():
        append(log.with_name(target), target)
        log.with_name(link).symlink_to(target)
    assert task.drain() == ["a"] + ["linked"] * follows
    assert bool(task.notices) != follows


def test_a_pattern_needs_an_administrator():
    assert privileged(FileSource, {"file": "*.log"}, {}, None) == ["the connector FileSource"]
